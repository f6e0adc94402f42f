/**
 * Replaces a running member's state with another member's state. The log, the term and the vote stay, so the member goes on voting and
 * storing entries. It applies nothing and answers no clients in the meantime. Until the new state has arrived, a failure changes nothing.
 */

import { nameOf } from "../../core/founding.ts";
import { membersOf } from "../../core/membership.ts";
import { clusterUidOf, configurationOf } from "../../core/state.ts";
import type { RaftState } from "../../core/state.ts";
import { isRaftError, messageOf, RaftError, rejection } from "../../errors.ts";
import type { Repaired, Verification } from "../../interfaces/verification.ts";
import { format } from "../../util/check-options.ts";
import type { Applier } from "../applier.ts";
import type { NodeContext } from "../context.ts";
import { bytesOf, inChunks } from "../snapshots/chunks.ts";
import type { Snapshots, Sources } from "../snapshots/snapshots.ts";
import { verdictFor } from "./verdict.ts";

/** The rest of the node, as far as a repair needs it. */
interface RepairHost {
  readonly state: Readonly<RaftState>;
  readonly applier: Pick<Applier<unknown>, "index" | "hold" | "replace">;
  readonly snapshots: Snapshots;
  readonly onRestoring: () => void;
  readonly onEnd: () => void;
}

/** Holds the repair of a member from its request to its end. There is at most one at a time. */
export class Repairs {
  current: Repair | undefined;
  readonly #context: NodeContext;
  readonly #host: RepairHost;

  constructor(context: NodeContext, host: RepairHost) {
    this.#context = context;
    const onEnd = (): void => {
      this.current = undefined;
      host.onEnd();
    };
    this.#host = { ...host, onEnd };
  }

  /** Creates a repair, which begins once the state machine is idle. See the constructor of `Repair`. */
  request(from: readonly string[] | undefined, last: Verification | undefined): Promise<Repaired> {
    this.current = new Repair(this.#context, this.#host, from, last);
    return this.current.result;
  }

  /** Like `request`, for a damaged state. It keeps no backup, because no operator would delete it. A failure is only logged. */
  heal(last: Verification | undefined): void {
    const from = membersOf(configurationOf(this.#host.state))
      .flatMap(({ id }) => (verdictFor(id, last)?.strikes ? [] : nameOf(id)))
      .filter((name) => name !== this.#context.name);
    if (from.length === 0) return;
    this.current = new Repair(this.#context, this.#host, from, undefined);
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
  readonly #context: NodeContext;
  readonly #host: RepairHost;
  readonly #sources: Sources;
  readonly #names: readonly string[];
  #resolve: (repaired: Repaired) => void = () => undefined;
  #reject: (error: unknown) => void = () => undefined;

  /** `from` names the members that may supply the state. Default: the majority of the last check. Throws `RAFT_INVALID_OPTION`. */
  constructor(
    context: NodeContext,
    host: RepairHost,
    from: readonly string[] | undefined,
    last: Verification | undefined,
  ) {
    this.#context = context;
    this.#host = host;
    const others = membersOf(configurationOf(host.state))
      .map(({ id }) => id)
      .filter((id) => nameOf(id) !== context.name);
    const unknown = from?.find((name) => !others.some((id) => nameOf(id) === name));
    const names =
      from ?? last?.members.flatMap(({ id, result }) => (result === "equal" ? id : [])) ?? [];
    const ids = others.filter((id) => names.includes(nameOf(id)));
    this.#sources = new Map(
      ids.map((id) => [id, verdictFor(id, last)?.strikes ? "RepairRequest" : "StateRequest"]),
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
    return `${this.#context.name} is being repaired with the state of ${this.#names.join(" or ")}`;
  }

  /** Lets another caller wait for this repair. Throws `RAFT_CONFLICT` if the repair may use a member that is not in `from`. */
  join(from: readonly string[] = this.#names): Promise<Repaired> {
    if (this.#names.every((name) => from.includes(name))) return this.result;
    throw rejection("RAFT_CONFLICT", `${this.waitingFor}: wait until that has ended`);
  }

  /** Starts the repair. The state machine must be idle. Rejects only with errors that must stop the node. */
  begin(): Promise<void> {
    this.hasBegun = true;
    const work = this.#run().finally(() => this.#host.onEnd());
    this.#host.applier.hold(work);
    return work;
  }

  stop({ code, message }: RaftError): void {
    this.#isStopped = true;
    this.#reject(new RaftError(code, message, { outcome: "unknown" }));
  }

  async #run(): Promise<void> {
    const { applier, snapshots, state } = this.#host;
    const { logger } = this.#context;
    logger.warn(this.waitingFor);
    let kept: string | undefined;
    try {
      kept = await this.#context.capture(() => this.#keepAside());
    } catch (cause) {
      const code = isRaftError(cause) ? cause.code : "RAFT_STORAGE_FAILED";
      return this.#fail(
        rejection(code, `cannot keep the present state aside: ${messageOf(cause)}`, { cause }),
      );
    }
    const received = this.#isStopped
      ? undefined
      : await snapshots.receiveState(applier.index, state, this.#sources);
    try {
      if (received === undefined)
        return await this.#fail(
          rejection("RAFT_TIMEOUT", `${this.#names.join(" and ")} did not send a state`),
          kept,
        );
      if (!snapshots.hasRoomToRestore)
        return await this.#fail(
          rejection(
            "RAFT_NO_SPACE",
            "the disk has no room for the new state next to the present one",
          ),
          kept,
        );
      snapshots.onReplacing();
      this.#host.onRestoring();
      await applier.replace(received);
    } finally {
      snapshots.onRepairEnded();
    }
    logger.warn(
      `has replaced its state at index ${received.index}${kept === undefined ? "" : `; the former one is in ${kept}`}`,
    );
    this.#resolve({ index: received.index, kept });
  }

  async #keepAside(): Promise<string | undefined> {
    const { storage, stateMachine, stateMachineName, clock } = this.#context;
    const { applier, snapshots, state } = this.#host;
    if (storage.keepAside === undefined || !this.keepsBackup) return undefined;
    // The cluster would refuse new data if the backup took more.
    let room = storage.diskUsage?.roomBytes ?? Infinity;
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
    const moment = { index: applier.index, term: state.currentTerm, time: snapshots.appliedTime };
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
    if (kept !== undefined) await this.#context.storage.dropAside?.(kept).catch(() => undefined);
    if (!this.#isStopped)
      this.#context.logger.error(
        `the repair has failed, and the state is unchanged: ${error.message}`,
      );
    this.#reject(error);
  }
}
