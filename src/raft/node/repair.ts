/**
 * Replaces a running member's state with another member's state. The log, the term and the vote stay, so the member goes on voting and
 * storing entries. It applies nothing and answers no clients in the meantime. Until the new state has arrived, a failure changes nothing.
 */

import { nameOf } from "../../core/bootstrap.ts";
import { membersOf } from "../../core/membership.ts";
import { clusterUidOf, configurationOf, type RaftState } from "../../core/state.ts";
import type { NodeId } from "../../core/types.ts";
import { isRaftError, messageOf, RaftError, rejection, type RaftErrorCode } from "../errors.ts";
import type { Repaired, Verification } from "../interfaces/verification.ts";
import { format } from "../util/format.ts";
import type { Applier } from "./applier.ts";
import { bytesOf } from "./snapshots/taker.ts";
import { inChunks } from "../interfaces/storage.ts";
import type { Snapshots } from "./snapshots/snapshots.ts";
import type { Sources } from "./snapshots/incoming.ts";
import { verdictFor } from "../cluster/verification/verdict.ts";
import type { Progress } from "../../core/progress.ts";
import type { Input } from "../../core/ready.ts";
import { transferTargetOf } from "../../core/transfer.ts";
import { Scope } from "../util/scope.ts";
import type { Settings } from "./options.ts";
import type { Host } from "../cluster/part.ts";
import type { Parts } from "../cluster/parts.ts";
import type { Proposals } from "./proposals.ts";

/** The rest of the node, as far as a repair needs it. */
interface RepairHost extends Pick<Host, "state" | "report" | "wantTurn"> {
  readonly applier: Pick<Applier<unknown>, "index" | "capture" | "hold" | "replace">;
  readonly proposals: Pick<Proposals<unknown>, "onRestored">;
  readonly snapshots: Snapshots;
  readonly parts: Parts;
  readonly damage: Damage;
  readonly availability: { readonly repairError: RaftError | undefined; readonly isWrong: boolean };
  readonly haltOn: (error: unknown) => void;
  onReplacing(): void;
}

/** Holds the repair of a member from its request to its end. There is at most one at a time. */
export class Repairs {
  current: Repair | undefined;
  readonly #settings: Settings;
  readonly #node: RepairHost;

  constructor(settings: Settings, node: RepairHost) {
    this.#settings = settings;
    this.#node = node;
  }

  /** Implements `RaftNode.repair`. A new repair begins once the state machine is idle. See the constructor of `Repair`. */
  request(from: readonly string[] | undefined): Promise<Repaired> {
    if (this.current !== undefined) return this.current.join(from);
    const { repairError } = this.#node.availability;
    if (repairError !== undefined) throw repairError;
    this.current = new Repair(this.#settings, this.#node, from, this.#node.parts.verifier.last);
    this.#node.wantTurn();
    return this.current.result;
  }

  /** Starts the current repair. The state machine must be idle. Rejects only with errors that must stop the node. */
  begin(repair: Repair): Promise<void> {
    const { applier, proposals } = this.#node;
    const work = repair.run().finally(() => {
      this.current = undefined;
      proposals.onRestored(applier.index);
      this.#node.wantTurn();
    });
    applier.hold(work);
    return work;
  }

  /** Starts a hand-over or a repair if the state is damaged. */
  onTurn(): void {
    const { state, damage, parts } = this.#node;
    const step = damage.nextStep(this.current !== undefined);
    if (step === "repair") {
      const ids = membersOf(configurationOf(state)).map(({ id }) => id);
      this.#heal(ids.filter((id) => !verdictFor(id, parts.verifier.last)?.mismatches));
    } else if (step !== undefined) this.#node.report(step);
  }

  /** Like `request`, without an operator. It keeps no backup, because no operator would delete it. A failure is only logged. */
  #heal(ids: readonly NodeId[]): void {
    const from = ids.map(nameOf).filter((name) => name !== this.#settings.name);
    if (from.length === 0) return;
    this.current = new Repair(this.#settings, this.#node, from, undefined);
    this.current.keepsBackup = false;
    this.current.result.catch(() => undefined);
  }
}

class Repair {
  /** Settles with the result for the caller. */
  readonly result: Promise<Repaired>;
  hasBegun = false;
  keepsBackup = true;
  #isStopped = false;
  readonly #settings: Settings;
  readonly #node: RepairHost;
  readonly #sources: Sources;
  readonly #names: readonly string[];
  #resolve: (repaired: Repaired) => void = () => undefined;
  #reject: (error: unknown) => void = () => undefined;

  /** `from` names the members that may supply the state. Default: the majority of the last check. Throws `RAFT_INVALID_OPTION`. */
  constructor(
    settings: Settings,
    node: RepairHost,
    from: readonly string[] | undefined,
    last: Verification | undefined,
  ) {
    this.#settings = settings;
    this.#node = node;
    const others = membersOf(configurationOf(node.state))
      .map(({ id }) => id)
      .filter((id) => nameOf(id) !== settings.name);
    const unknown = from?.find((name) => !others.some((id) => nameOf(id) === name));
    const names =
      from ?? last?.members.flatMap(({ id, result }) => (result === "equal" ? id : [])) ?? [];
    const ids = others.filter((id) => names.includes(nameOf(id)));
    this.#sources = new Map(
      ids.map((id) => [id, verdictFor(id, last)?.mismatches ? "RepairRequest" : "StateRequest"]),
    );
    this.#names = ids.map(nameOf);
    if (unknown !== undefined)
      throw rejection(
        "RAFT_INVALID_OPTION",
        `from must name other members, not ${format(unknown)}`,
      );
    if (ids.length === 0)
      throw rejection(
        "RAFT_INVALID_OPTION",
        "the last check has found no majority with the same state: run verify, or name a member in from",
      );
    this.result = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
  }

  /** Explains why the member answers no clients. */
  get waitingFor(): string {
    return `${this.#settings.name} is being repaired with the state of ${this.#names.join(" or ")}`;
  }

  /** Lets another caller wait for this repair. Throws `RAFT_CONFLICT` if the repair may use a member that is not in `from`. */
  join(from: readonly string[] = this.#names): Promise<Repaired> {
    if (this.#names.every((name) => from.includes(name))) return this.result;
    throw rejection("RAFT_CONFLICT", `${this.waitingFor}: wait until that has ended`);
  }

  stop({ code, message }: RaftError): void {
    this.#isStopped = true;
    this.#reject(new RaftError(code, message, { outcome: "unknown" }));
  }

  async run(): Promise<void> {
    this.hasBegun = true;
    const { applier, snapshots } = this.#node;
    const { logger } = this.#settings;
    logger.warn(this.waitingFor);
    let kept: string | undefined;
    try {
      kept = await applier.capture(() => this.#keepAside());
    } catch (cause) {
      const code = isRaftError(cause) ? cause.code : "RAFT_STORAGE_FAILED";
      return this.#fail(
        rejection(code, `cannot keep the present state aside: ${messageOf(cause)}`, { cause }),
      );
    }
    const received = this.#isStopped
      ? undefined
      : await snapshots.incoming.lostState.receive(applier.index, this.#sources);
    try {
      if (received === undefined)
        return await this.#fail(
          rejection("RAFT_TIMEOUT", `${this.#names.join(" and ")} did not send a state`),
          kept,
        );
      if (!snapshots.incoming.hasRoomToRestore)
        return await this.#fail(
          rejection(
            "RAFT_NO_SPACE",
            "the disk has no room for the new state next to the present one",
          ),
          kept,
        );
      this.#node.onReplacing();
      await applier.replace(received);
    } catch (error) {
      // The restore has met damage that was not known before.
      this.#node.haltOn(error);
      return await this.#fail(rejection("RAFT_STATE_DAMAGED", messageOf(error)));
    } finally {
      snapshots.onRepairEnded();
    }
    logger.warn(
      `has replaced its state at index ${received.index}${kept === undefined ? "" : `; the former one is in ${kept}`}`,
    );
    this.#resolve({ index: received.index, kept });
  }

  async #keepAside(): Promise<string | undefined> {
    const { storage, stateMachine, stateMachineName, clock } = this.#settings;
    const { applier, snapshots, state } = this.#node;
    if (storage.keepAside === undefined || !this.keepsBackup) return undefined;
    // Limits the backup to the free room, because a full disk would make the cluster refuse new data.
    let room = storage.diskUsage?.availableBytes ?? Infinity;
    const isStopped = (): boolean => this.#isStopped;
    async function* chunks(): AsyncGenerator<Uint8Array> {
      stateMachine.durable?.skipDamage?.();
      for await (const chunk of inChunks(bytesOf(stateMachine))) {
        if (isStopped()) throw rejection("RAFT_STOPPED", "this node has stopped");
        if ((room -= chunk.length) < 0)
          throw rejection("RAFT_NO_SPACE", "the disk has no room for a copy");
        yield chunk;
      }
    }
    const moment = { index: applier.index, term: state.currentTerm, time: snapshots.applied.time };
    const createdAt = Math.max(0, Math.floor(clock.wallTime()));
    return await storage.keepAside({
      ...moment,
      createdAt,
      stateMachine: stateMachineName,
      clusterUid: clusterUidOf(state),
      chunks: chunks(),
    });
  }

  /** Rejects the repair and deletes the backup `kept` of the old state, because repeated attempts would otherwise fill the disk. */
  async #fail(error: RaftError, kept?: string): Promise<void> {
    if (kept !== undefined) await this.#settings.storage.dropAside?.(kept).catch(() => undefined);
    if (!this.#isStopped)
      this.#settings.logger.error(
        `the repair has failed, and the state is unchanged: ${error.message}`,
      );
    this.#reject(error);
  }
}

/** The pause after an attempt, in election timeouts. It doubles each time, and resets if no damage is found within the longest pause. */
const FIRST_PAUSE = 2;
const MAX_PAUSE = 1200;

/** The pause between two checks of all files in milliseconds, and the speed of a check. */
const SCRUB_PAUSE_MS = 3_600_000;
const SCRUB_BYTES_PER_MS = 1000;

const WAY_OUT =
  'Keep the data folder: the member replaces the state as soon as an intact member can send one. If there is none, stop all members, run "quorate backup FILE --copies --data DIR..." with all their folders, and see "quorate help bootstrap"';

/**
 * Looks for damage, and heals a damaged state, whatever has found the damage.
 *
 * To stop and start with an empty state would be simpler. But the member would then depend on the votes and the states of the others, which
 * can be leaving or be damaged, too. So it hands over the leadership and repairs itself. It keeps voting, and keeps its state until another
 * one has arrived.
 *
 * A read that meets damage fails alone. A committed command must not fail on one member, and it may have changed a part of the state. So the
 * member *halts* then: it neither reads, applies nor flushes until it has another state.
 */
export class Damage {
  /** Whether the present state is known to be damaged. */
  isFound = false;
  /** Explains why this member has halted, if it has. */
  halt: string | undefined;
  readonly #settings: Settings;
  readonly #state: Readonly<RaftState>;
  readonly #sleep: Host["sleep"];
  readonly #running: Scope;
  #attempts = 0;
  #triedAt = -Infinity;
  #scrubAt = -Infinity;

  constructor(settings: Settings, { state, sleep }: Pick<Host, "state" | "sleep">) {
    this.#settings = settings;
    this.#state = state;
    this.#sleep = sleep;
    this.#running = new Scope(settings.clock);
    // The state machine could not load its data.
    if (this.#cause !== undefined) this.onHalt();
  }

  get #cause(): Error | undefined {
    return this.#settings.stateMachine.durable?.damage?.();
  }

  /** Whether damage can be the reason for this error of the state machine. */
  explains(error: unknown): boolean {
    const isOfState = isRaftError(error, "RAFT_CORRUPT") || isRaftError(error, "RAFT_APPLY_FAILED");
    return isOfState && this.#cause !== undefined;
  }

  /** Returns the error for a query that has met damage. It is final on a leader that cannot hand over, because retries would disturb others. */
  refusalFor(cause: unknown): RaftError | undefined {
    if (!this.explains(cause)) return undefined;
    this.#lookForDamage();
    const { leadership } = this.#state;
    // A new leader does not know yet who has a state.
    const isNew = this.#since(leadership?.startedAt ?? 0) < FIRST_PAUSE;
    const isLast =
      leadership && !transferTargetOf(this.#state, leadership, (peer) => isNew || hasState(peer));
    return this.errorFor(cause, isLast ? "RAFT_STATE_DAMAGED" : "RAFT_NOT_LEADER");
  }

  /** Returns the error for a call that has met damage. `RAFT_CORRUPT` would tell an operator to replace the disk. */
  errorFor(cause: unknown, code: RaftErrorCode = "RAFT_STATE_DAMAGED"): RaftError {
    const text = `the state of ${this.#settings.name} is damaged: ${messageOf(cause)}. ${WAY_OUT}`;
    return rejection(code, text, { cause });
  }

  /** Halts the member, and returns the explanation. */
  onHalt(): string {
    if (this.halt !== undefined) return this.halt;
    const { name, logger } = this.#settings;
    this.halt = `${name} applies no commands and answers no clients, because its state is damaged: ${messageOf(this.#cause)}. ${WAY_OUT}`;
    logger.error(this.halt);
    [this.isFound, this.#attempts] = [true, 0];
    return this.halt;
  }

  onReplaced(): void {
    this.isFound = false;
    this.halt = undefined;
  }

  /** Records the damage that reads have found. Also checks the files at intervals, because damage can hide a record from all reads. */
  onTurn(): void {
    this.#lookForDamage();
    const { files } = this.#settings.hooks;
    if (files === undefined || this.isFound || this.#state.now < this.#scrubAt) return;
    this.#scrubAt = Infinity;
    const pace = async (bytes: number): Promise<void> => {
      await this.#running.sleep(bytes / SCRUB_BYTES_PER_MS);
      this.#running.signal.throwIfAborted();
    };
    void files.checkAll(pace).then(() => (this.#scrubAt = this.#state.now + SCRUB_PAUSE_MS));
  }

  stop(): void {
    this.#running.end();
  }

  /** Whether this damaged leader may be about to hand over. A new leader does not know yet who has a state. */
  get mayHandOver(): boolean {
    const { startedAt } = this.#state.leadership ?? {};
    if (!this.isFound || startedAt === undefined) return false;
    return this.#since(Math.max(startedAt, this.#triedAt)) < FIRST_PAUSE;
  }

  onFound(where: string): void {
    if (!this.isFound && this.#since(this.#triedAt) >= MAX_PAUSE) this.#attempts = 0;
    this.isFound = true;
    this.#sleep.wake();
    this.#settings.logger.error(`its state is damaged in ${where}, but not its log. ${WAY_OUT}`);
  }

  /** Returns the next attempt, if one is due. */
  nextStep(isRepairing: boolean): Input | "repair" | undefined {
    if (!this.isFound) return undefined;
    const { leadership, leader, now } = this.#state;
    if (isRepairing) this.#triedAt = now;
    const pause = Math.min(MAX_PAUSE, FIRST_PAUSE * 2 ** (this.#attempts - 1));
    if (leader === undefined || this.#since(this.#triedAt) < pause) return undefined;
    const target = leadership && transferTargetOf(this.#state, leadership, hasState)?.id;
    // A halted leader serves no clients anyway, and `Availability` hands over if it can.
    const keepsServing = leadership !== undefined && this.halt === undefined;
    if (leadership?.transfer || (keepsServing && target === undefined)) return undefined;
    this.#attempts += 1;
    this.#triedAt = now;
    return keepsServing ? { type: "transfer", target } : "repair";
  }

  #lookForDamage(): void {
    const cause = this.isFound ? undefined : this.#cause;
    if (cause !== undefined) this.onFound(`its database (${cause.message})`);
  }

  #since(time: number): number {
    return (this.#state.now - time) / this.#state.options.electionTimeoutMs;
  }
}

/** Whether a follower is known to have a state. It must have answered a heartbeat, because only that response reports a lost state. */
function hasState({ mode, round }: Progress): boolean {
  return mode === "replicate" && round > 0;
}
