/**
 * Runs the commands of modules on the leader, and proposes their effects. Redis, ZooKeeper and dqlite replicate effects, too.
 *
 * ```
 * call -> waiting -> run -> in flight -> applied -> result
 *            ^                              |
 *            +---- a read was not current --+
 * ```
 *
 * A run sees the applied state, and the writes of the runs in flight. This is only a guess, which makes many commands on one key fast.
 * Safety depends only on the log entry, which has no effect unless all its reads are still current when it is applied.
 *
 * If an entry has no effect, the guesses of later entries may be wrong. So nothing runs until all entries in flight are applied. Then the
 * calls run again. Clients take turns, and the calls of each keep the order of their arrival.
 *
 * The runs of one turn can share an entry; see `shared-entries.ts`.
 */

import type { LogIndex } from "../../../core/types.ts";
import { isError, isStackOverflow, rejection, type RaftError } from "../../../raft/errors.ts";
import type { CompletionHandler } from "../../../raft/interfaces/results.ts";
import { payloadIn, withPayload, type SessionResult } from "../../../raft/codec/sessions.ts";
import type { ClientCommand, Rewriter } from "../../../raft/server/server.ts";
import type { Keys } from "../../keys/state/keys.ts";
import {
  attributed,
  callsModule,
  decodeCommand,
  encodeCommand,
  FORMAT_VERSION,
  isCall,
  resultAt,
  senderOf,
} from "../../protocol/commands.ts";
import type { StoreCommand, StoreResult } from "../../protocol/commands.ts";
import { notYet } from "../protocol/module-calls.ts";
import type { StoredValue } from "../../protocol/values.ts";
import { overheadOf } from "./memory-limit.ts";
import type { CallCounts, CallEnd } from "./call-counts.ts";
import type { Runner } from "./context.ts";
import { isKnown } from "./outcomes.ts";
import { Run, type RunState } from "./recorded-effects.ts";
import { inEntries } from "./shared-entries.ts";
import type { Task } from "./time-limit.ts";
import { atLimit } from "../../../raft/util/bounds.ts";
import { Line, Shares, SHED, Shedder } from "../../../raft/util/load-shedding.ts";

/** Number of conflicts after which a call gets priority: other client commands are held back until the call has run again. */
const CONFLICTS_BEFORE_HOLDING = 2;

const GONE = rejection("RAFT_ABORTED", "the client has gone");

const COUNT_IS_BEHIND = notYet(
  "expiry",
  "the command reads a count, and many rows of its table are still expiring",
);

interface PendingCommand extends Task {
  readonly from: ClientCommand;
  readonly command: StoreCommand<"call" | "finish-call">;
  /** Position in the order of arrival. */
  readonly number: number;
  conflicts: number;
  /** Whether the call needs an entry of its own: it ends a job, or a shared entry with it was refused. */
  isAlone: boolean;
  /** The end of the run whose effects are in flight. */
  end?: CallEnd;
}

type Writes = ReadonlyMap<string, StoredValue | undefined>;

/** A call in flight, and the writes that later runs expect of it. */
interface Proposed {
  readonly call: PendingCommand;
  readonly writes: Writes;
}

const NO_WRITES: Writes = new Map();

export class CommandRunner implements Rewriter {
  readonly #runner: Runner;
  readonly #counts: CallCounts;
  readonly #waiting = new Line<PendingCommand>();
  /** The number and the size of the calls that wait or are in flight. */
  readonly #calls = new Shares();
  readonly #bytes = new Shares();
  readonly #shedder = new Shedder();
  #inFlight = 0;
  #bytesInFlight = 0;
  #arrived = 0;
  /** For each key and each entry of an index, the writes of the last run in flight that has written it. */
  readonly #writers = new Map<string, Writes>();
  /** Whether new runs must wait until all entries in flight have completed. */
  #isDraining = false;
  #isTurnDue = false;
  /** The calls of the last turn that could not read a row, each with its error. */
  readonly #unreadable = new Map<PendingCommand, unknown>();
  /** Other commands of clients that wait for the next run. `undefined` if they need not wait. */
  #held: ClientCommand[] | undefined;

  constructor(runner: Runner, counts: CallCounts) {
    this.#counts = counts;
    this.#runner = runner;
  }

  wants(bytes: Uint8Array): boolean {
    return this.#held !== undefined || isCall(payloadIn(bytes));
  }

  add(from: ClientCommand): void {
    const payload = payloadIn(from.bytes);
    const command = isCall(payload) ? decodeCommand(payload, FORMAT_VERSION) : undefined;
    if (command === undefined || !callsModule(command)) {
      if (this.#held === undefined) this.#passOn(from);
      else this.#held.push(from);
      return;
    }
    const { sender } = from.timeout;
    const { moduleCalls, moduleCallBytes } = this.#runner.bounds;
    const isLarge = atLimit("moduleCallBytes", this.#bytes.isFullFor(sender, moduleCallBytes));
    if (atLimit("moduleCalls", this.#calls.isFullFor(sender, moduleCalls)) || isLarge) {
      const text = `${this.#calls.total} calls of modules are waiting already`;
      return from.handler.failed(from.id, rejection("RAFT_OVERLOADED", text));
    }
    this.#calls.add(sender, 1);
    this.#bytes.add(sender, from.bytes.length + overheadOf(command));
    this.#arrived += 1;
    const label = `${command.module}.${command.name}`;
    const number = this.#arrived;
    const isAlone = command.type === "finish-call";
    const call = { from, command, label, number, conflicts: 0, wasSlow: false, ms: 0, isAlone };
    this.#lineUp(call);
    this.#continue();
  }

  #lineUp(call: PendingCommand): void {
    this.#waiting.add(call, call.from.timeout.sender);
  }

  #passOn({ bytes, handler, id }: ClientCommand): void {
    this.#runner.host.submitEncoded(bytes, handler, id);
  }

  /** Asks for a turn if calls wait and may run. */
  #continue(): void {
    if (this.#isDraining && this.#inFlight === 0) {
      this.#isDraining = false;
      this.#writers.clear();
      // Other commands are held back for only one turn, so the call with the most conflicts must get that turn.
      const repeated = [...this.#waiting.all].filter(({ conflicts }) => conflicts > 0);
      repeated.sort((left, right) => right.conflicts - left.conflicts);
      this.#waiting.sort((left, right) => left.number - right.number, repeated);
    }
    const isFull = atLimit("effectsBytes", this.#bytesInFlight > this.#runner.bounds.effectsBytes);
    if (this.#isDraining || this.#isTurnDue || isFull) return;
    if (this.#waiting.size === 0) return this.#release();
    this.#isTurnDue = true;
    // The turn runs as a local read, so it never overlaps an `apply`, and the node handles the error of a damaged row.
    const visit = (keys: Keys): void => this.#turn(keys);
    const handler = {
      completed: () => this.#afterTurn(),
      failed: (_: number, error: RaftError) => {
        const calls = this.#unreadable.size > 0 ? this.#unreadable.keys() : this.#waiting.all;
        for (const call of Array.from(calls)) this.#fail(call, error);
        this.#unreadable.clear();
        this.#afterTurn();
      },
    };
    const { host, timeLimit } = this.#runner;
    timeLimit.waitForTurn(() => host.submitRead({ type: "visit", visit }, handler, 0, "local"));
  }

  #afterTurn(): void {
    this.#isTurnDue = false;
    this.#runner.timeLimit.endTurn();
    // The node may answer another read at once. The event loop must come first, because a turn can be long.
    if (this.#waiting.size > 0) this.#runner.timeLimit.defer(() => this.#continue());
    else this.#continue();
  }

  #turn(keys: Keys): void {
    if (this.#isDraining) return;
    this.#counts.publish();
    this.#dropAbandoned();
    if (this.#runner.host.isLeader) this.#runSome(keys);
    // The node refuses these calls, and names the leader.
    else
      for (const call of Array.from(this.#waiting.all))
        if (this.#waiting.delete(call)) this.#proposeUnchanged(call);
    this.#release();
    this.#shed();
  }

  #shed(): void {
    this.#shedder.search(this.#runner.clock.now(), (isLate) => {
      for (const call of this.#waiting.all) if (isLate(call.from.timeout)) this.#fail(call, SHED);
    });
  }

  #dropAbandoned(): void {
    for (const call of this.#waiting.all) if (call.from.isAbandoned()) this.#fail(call, GONE);
  }

  #runSome(keys: Keys): void {
    const { modules, timeLimit, host, rollout, bounds } = this.#runner;
    let running: PendingCommand | undefined;
    const state: RunState = {
      indexes: keys.indexes,
      releases: keys.releases,
      checkTime: () => timeLimit.check(),
      get: (key) => {
        try {
          const writes = this.#writers.get(key);
          return writes === undefined ? keys.table.get(key) : { value: writes.get(key) };
        } catch (error) {
          // The error is recorded here, because the command could catch it.
          if (running && !isStackOverflow(error)) this.#unreadable.set(running, error);
          throw error;
        }
      },
    };
    let previous: Run | undefined;
    let current: Run | undefined;
    const execute = (call: PendingCommand): Run => {
      const { command, conflicts, label } = (running = call);
      // The writes of the previous run become visible only now, when it is certain that the run has kept its time limit.
      if (previous !== undefined) this.#recordWrites(previous.writes);
      const run = new Run(command, state);
      current = run;
      const module = modules.get(command.module);
      // Refusals also go through the log, because the session may already have a result from an earlier copy of the call.
      if (!rollout.isActive) run.postpone(rollout.waiting);
      else if (atLimit("conflicts", conflicts > bounds.conflicts))
        run.postpone(notYet("conflict", `other writes keep changing the keys that ${label} reads`));
      else if (isKnown(module, "commands", command)) run.execute(module);
      else {
        const refusal = rollout.onUnknownCommand(command);
        if (isError(refusal)) run.fail(refusal);
        else run.postpone(refusal);
      }
      // `apply` would refuse a run that has read an outdated count, and the repeated conflicts would hold up all other calls.
      if (run.readsEntry((entry) => keys.isCountBehind(entry))) run.postpone(COUNT_IS_BEHIND);
      previous = this.#unreadable.has(call) ? undefined : run;
      return run;
    };
    const calls = [...this.#waiting];
    const { results, late } = timeLimit.runSome(calls, execute, host.logger);
    const runs = [...results];
    if (late !== undefined && current !== undefined && current !== runs.at(-1)) {
      current.fail(timeLimit.error(late.label));
      runs.push(current);
    }
    const isReadable = (_: unknown, at: number): boolean =>
      at < runs.length && !this.#unreadable.has(calls[at] as PendingCommand);
    this.#proposeRuns(calls.filter(isReadable), runs.filter(isReadable));
    for (const error of this.#unreadable.values()) throw error;
  }

  #proposeRuns(calls: readonly PendingCommand[], runs: readonly Run[]): void {
    const { host, rollout, bounds } = this.#runner;
    const release = rollout.record.active?.id;
    const all = calls.map((call, at) => {
      this.#waiting.serve(call);
      const run = runs[at] as Run;
      if (run.bug !== undefined) host.logger.warn(run.bug);
      this.#recordWrites(run.writes);
      const effects = run.effects();
      call.end = effects.outcome.type === "not-yet" ? undefined : effects.outcome.type;
      return { call, writes: run.writes, effects, size: run.size };
    });
    for (const entry of inEntries(all, bounds)) {
      const { call, effects } = entry[0] as (typeof all)[number];
      const parts = entry.map((each) => each.effects);
      // The runs have encoded all values themselves, except those of the end of a job: they come from a client, so the node must check them.
      const isChecked = effects.job === undefined;
      const bytes = entryFor(call, { type: "effects", parts, release, job: effects.job });
      // The effects are not kept, because the bound for entries in flight does not count them.
      this.#propose(
        entry.map((each) => ({ call: each.call, writes: each.writes })),
        bytes,
        isChecked,
      );
    }
  }

  #recordWrites(writes: Writes): void {
    for (const key of writes.keys()) this.#writers.set(key, writes);
  }

  #proposeUnchanged(call: PendingCommand): void {
    this.#propose([{ call, writes: NO_WRITES }], call.from.bytes, false);
  }

  #propose(entry: readonly Proposed[], bytes: Uint8Array, isChecked: boolean): void {
    const { length } = bytes;
    const isShared = entry.length > 1;
    const end = (onEach: (each: Proposed, position: number) => void): void => {
      this.#inFlight -= entry.length;
      this.#bytesInFlight -= length;
      entry.forEach(onEach);
      this.#continue();
    };
    const handler: CompletionHandler<unknown> = {
      completed: (_, index, value) => {
        const outcome = value as SessionResult<StoreResult>;
        if (!isShared) return end((each) => this.#onResult(each, index, outcome));
        // The session has refused the whole entry, for example because one of its calls is a duplicate.
        if (outcome.type !== "applied") return end((each) => this.#runAlone(each));
        end((each, at) => {
          const result = resultAt(outcome.result, at);
          this.#onResult(each, index, { type: "applied", index, result });
        });
      },
      failed: (_, error) => {
        const isOfSome = error.code === "RAFT_NO_SPACE" || error.code === "RAFT_TOO_LARGE";
        end((each) => {
          if (isShared && isOfSome && error.outcome === "rejected") return this.#runAlone(each);
          this.#forget(each.writes, false);
          this.#fail(each.call, error);
        });
      },
    };
    this.#inFlight += entry.length;
    this.#bytesInFlight += length;
    this.#runner.host.submitEncoded(bytes, handler, 0, isChecked);
  }

  #onResult(
    { call, writes }: Proposed,
    index: LogIndex,
    outcome: SessionResult<StoreResult>,
  ): void {
    const status = statusOfOwn(outcome, index);
    this.#forget(writes, status === "ended" || status === "ok");
    this.#count(call, status);
    if (status === "again") this.#onConflict(call);
    else this.#finish(call).completed(call.from.id, index, outcome);
  }

  /** Counts the last run of a call. `status` is `undefined` if its entry was not executed. */
  #count(call: PendingCommand, status: string | undefined): void {
    const { command, end, ms } = call;
    const hasEnded = end !== undefined && status !== undefined && status !== "again";
    const result = status === "ended" || status === "ok" ? end : "thrown";
    const conflicts = end !== undefined && status === "again" ? 1 : 0;
    this.#counts.add("command", command, hasEnded ? result : undefined, ms, conflicts);
    call.end = undefined;
    call.ms = 0;
  }

  /** Repeats a call whose shared entry was refused as a whole, so that it does not fail because of another call. */
  #runAlone({ call, writes }: Proposed): void {
    this.#forget(writes, false);
    this.#isDraining = true;
    this.#count(call, undefined);
    call.isAlone = true;
    this.#lineUp(call);
  }

  /** Forgets writes that are no longer in flight. */
  #forget(writes: Writes, hadEffect: boolean): void {
    for (const key of writes.keys())
      if (this.#writers.get(key) === writes) this.#writers.delete(key);
    if (!hadEffect && writes.size > 0) this.#isDraining = true;
  }

  #onConflict(call: PendingCommand): void {
    this.#isDraining = true;
    call.conflicts += 1;
    if (call.conflicts < CONFLICTS_BEFORE_HOLDING || this.#held !== undefined) {
      this.#lineUp(call);
      return;
    }
    // Proposes the call itself as a barrier, which has no effect. Once it is applied, so are all commands from before the hold.
    this.#held = [];
    this.#proposeUnchanged(call);
  }

  #release(): void {
    const held = this.#held ?? [];
    this.#held = undefined;
    for (const each of held) this.#passOn(each);
  }

  #fail(call: PendingCommand, error: RaftError): void {
    this.#waiting.delete(call);
    this.#count(call, "failed");
    this.#finish(call).failed(call.from.id, error);
  }

  #finish({ from, command }: PendingCommand): ClientCommand["handler"] {
    this.#calls.add(from.timeout.sender, -1);
    this.#bytes.add(from.timeout.sender, -from.bytes.length - overheadOf(command));
    return from.handler;
  }
}

/** Returns the session command with the effects of a call, and of those that share its entry. It keeps the name of the sender, so that an application can end only its own jobs. */
function entryFor(
  { from: { bytes }, command }: PendingCommand,
  effects: StoreCommand<"effects">,
): Uint8Array {
  const payload = encodeCommand(effects);
  if (effects.parts.length > 1) return withPayload(bytes, payload, effects.parts.length);
  const sender = command.type === "call" ? undefined : senderOf(payloadIn(bytes) ?? payload);
  return withPayload(bytes, sender ? attributed(payload, sender.name, sender.isOperator) : payload);
}

/** Returns the status of the entry at `index`, or `undefined` if the session did not execute the entry, for example a duplicate. */
function statusOfOwn(outcome: SessionResult<StoreResult>, index: LogIndex): string | undefined {
  return outcome.type === "applied" && outcome.index === index ? outcome.result.status : undefined;
}
