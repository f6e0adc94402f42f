/**
 * Applies committed entries to the state machine (section 5.3), one task at a time. Entries that are no longer in memory
 * are read from the storage. An exception of the state machine stops or halts the node: skipping the command would make its state
 * differ from the other members' state.
 */

import { assert } from "../../core/assert.ts";
import type { ApplyTask } from "../../core/ready.ts";
import type { CommandEntry, Entry, LogIndex, SnapshotMeta } from "../../core/types.ts";
import { isRaftError, RaftError, rejection } from "../errors.ts";
import { isPromise } from "../util/promises.ts";
import type { EntryRange, Storage } from "../interfaces/storage.ts";
import { applyError, storageError } from "./failures.ts";
import { restoreBackup } from "./backup-log.ts";
import { logBytesOf } from "../cluster/first-snapshot.ts";
import type { Clock } from "../interfaces/clock.ts";
import { Progress, type ReceivedState } from "./snapshots/incoming.ts";
import type { Snapshots } from "./snapshots/snapshots.ts";
import { storedChunks } from "./snapshots/stored.ts";
import type { Settings } from "./options.ts";
import type { Host } from "../cluster/part.ts";
import type { Parts } from "../cluster/parts.ts";

/** Memory limit of an apply task, as a multiple of `maxApplyBytes`. The task ends early at the limit: small commands can have large results. */
const GROWTH = 16;

/** Result of a task. */
export type ApplyResult<Result> =
  | { readonly type: "restored"; readonly index: LogIndex; readonly time: number }
  | {
      readonly type: "applied";
      readonly index: LogIndex;
      readonly entries: readonly Entry[];
      readonly results: readonly Result[];
    };

/** The rest of the node, as far as the applier needs it. */
interface ApplierHost extends Pick<Host, "track" | "wantTurn"> {
  readonly snapshots: Snapshots;
  readonly parts: Parts;
  readonly damage: { readonly halt: string | undefined };
  readonly haltOn: (error: unknown) => void;
}

export class Applier<Result> {
  /** The progress of the running restore. */
  progress: Progress | undefined;
  /** Ends tasks early if the state machine is slow. */
  readonly slice: TimeSlice;
  readonly #settings: Settings<Result, never>;
  readonly #node: ApplierHost;
  #index: LogIndex;
  #isStopped = false;
  /**
   * Whether the state came from another member and is not flushed yet. Such a state may be ahead of the log, whose last entries another
   * leader may still replace. So it is not flushed until the log catches up: after a restart, all entries up to a flushed index count as
   * committed.
   */
  #isReceived = false;
  /** Resolves when the work that was passed to `hold` has ended. Never rejects. */
  #held: Promise<void> | undefined;
  /** Resolves when all captures have begun. Never rejects. */
  #capturing: Promise<void> | undefined;

  /** `index` is the log index of the state that a durable state machine has found. */
  constructor(settings: Settings<Result, never>, node: ApplierHost, index: LogIndex) {
    this.#settings = settings;
    this.#node = node;
    this.#index = index;
    this.slice = new TimeSlice(settings.clock, settings.raft.heartbeatIntervalMs);
  }

  /**
   * Log index of the state. It can be higher than `lastApplied` of the core: after a restart, a durable state machine continues
   * with the state of its last flush.
   */
  get index(): LogIndex {
    return this.#index;
  }

  /** Runs an apply task. Returns a promise only if the task must wait, for example for the storage or an asynchronous state machine. */
  run(task: ApplyTask): ApplyResult<Result> | Promise<ApplyResult<Result>> {
    const held = this.#held ?? this.#capturing;
    if (held !== undefined) return held.then(() => this.run(task));
    if (task.type === "restore") return this.#reach(task.snapshot);
    if (this.#isStopped) return { type: "applied", index: task.from - 1, entries: [], results: [] };
    const { pause } = this.#node.snapshots.taker;
    if (pause !== undefined) return pause.then(() => this.run(task));
    return task.entries === undefined ? this.#readAndApply(task) : this.#apply(task.entries);
  }

  /**
   * Throws `RAFT_CORRUPT` if the state is ahead of a new leader's log. Call it when this member becomes leader, with the index of its first
   * entry. A leader has all committed entries, so such a log has lost some. New commands at their indexes would be acknowledged but not
   * applied.
   */
  onElected(firstIndex: LogIndex): void {
    if (firstIndex > this.#index) return;
    const text = `the log ends at entry ${firstIndex - 1}, but the state contains entry ${this.#index}`;
    throw new RaftError("RAFT_CORRUPT", `the log has lost acknowledged writes: ${text}`);
  }

  /** Delays all tasks until `work` has ended. Call it only while no task is running. If `work` fails, no further `apply` starts. */
  hold(work: Promise<void>): void {
    this.#held = work.catch(() => this.stop()).then(() => (this.#held = undefined));
  }

  /** Whether a `capture` waits for its flush. No other flush may begin meanwhile. */
  get isCapturing(): boolean {
    return this.#capturing !== undefined;
  }

  /**
   * Calls `start`, which must capture the present state before its first `await`. Call it only while no task is running. Flushes first if
   * the state or the caller asks for that, and delays all tasks meanwhile.
   */
  capture<Value>(start: () => Promise<Value>, flushes = false): Promise<Value> {
    if (!flushes && this.#settings.stateMachine.durable?.readsFlushedState !== true) return start();
    const flushed = Promise.resolve(this.#capturing).then(async () => {
      if (this.#isStopped) throw rejection("RAFT_STOPPED", "this node has stopped");
      await this.save().catch(this.#node.haltOn);
    });
    // Registered first, so that `start` runs before the delayed tasks continue.
    const result = flushed.then(start);
    const capturing = flushed
      .catch(() => this.stop())
      .then(() => {
        if (this.#capturing === capturing) this.#capturing = undefined;
      });
    this.#capturing = capturing;
    this.#node.track(capturing.then(() => flushed).then(() => this.#node.wantTurn()));
    return result;
  }

  /** Replaces the state with a state from another member. The received state must not be older than the current state. */
  async replace(received: ReceivedState, reached: LogIndex = this.#index): Promise<void> {
    assert(received.index >= this.#index, "a received state is not older than the one it replaces");
    await this.#restore(received);
    this.#isReceived ||= received.index > reached;
    await this.save();
  }

  /** Flushes the state, unless it is ahead of the log or damage has halted the member. Call it only while no task is running. */
  async save(): Promise<void> {
    if (!this.#isReceived && this.#node.damage.halt === undefined) await this.#flush();
  }

  /** Starts no further `apply`, and lets a running `restore` fail at its next chunk. */
  stop(): void {
    this.#isStopped = true;
  }

  #apply(all: readonly Entry[]): ApplyResult<Result> | Promise<ApplyResult<Result>> {
    if ((all[0]?.index ?? Infinity) <= this.#index) return this.#skip(all);
    assert((all[0]?.index ?? 0) <= this.#index + 1, "the applied entries have no gap");
    // Stops at this index if the members are about to compare their states there.
    const awaited = this.#node.parts.verifier.awaitedIndex ?? 0;
    const entries = awaited > this.#index ? all.filter(({ index }) => index <= awaited) : all;
    const commands = entries.filter(isCommand);
    const { slice } = this;
    const results: Result[] = [];
    const add = (part: readonly Result[]): void => {
      for (const result of part) results.push(result);
    };
    const finish = (): ApplyResult<Result> => {
      const last = commands[results.length - 1];
      const isWhole = results.length === commands.length;
      const applied = isWhole ? entries : entries.slice(0, entries.indexOf(last as Entry) + 1);
      this.#index = applied.at(-1)?.index ?? this.#index;
      return { type: "applied", index: this.#index, entries: applied, results };
    };
    slice.begin();
    while (results.length < commands.length) {
      const from = results.length;
      const part = this.#call(commands.slice(from, from + slice.commands));
      if (part instanceof Promise) return part.then((late) => (add(late), finish()));
      add(part);
      if (this.#settings.hooks.applying?.stopsEarly === true || slice.isOver) break;
    }
    return finish();
  }

  /** Calls `apply` once, and checks the number of its results. */
  #call(commands: readonly CommandEntry[]): readonly Result[] | Promise<readonly Result[]> {
    const { stateMachine: machine, hooks, raft } = this.#settings;
    const { stopsEarly = false } = hooks.applying ?? {};
    const check = (results: readonly Result[]): readonly Result[] => {
      const count = Array.isArray(results) ? results.length : 0;
      if (count === commands.length || (stopsEarly && count > 0 && count < commands.length))
        return results;
      const got = Array.isArray(results) ? `${count} results` : `a ${typeof results}`;
      throw applyFailed(new Error(`apply returned ${got} for ${commands.length} commands`));
    };
    const apply = () =>
      stopsEarly ? machine.apply(commands, GROWTH * raft.maxApplyBytes) : machine.apply(commands);
    let results: readonly Result[] | Promise<readonly Result[]>;
    try {
      results = this.slice.measure(commands.length, stopsEarly, apply);
    } catch (cause) {
      throw applyFailed(cause);
    }
    if (!isPromise(results)) return check(results);
    return Promise.resolve(results).then(check, (cause: unknown) =>
      Promise.reject(applyFailed(cause)),
    );
  }

  /** Skips the entries that the state already contains, and ends the task there. */
  #skip(entries: readonly Entry[]): ApplyResult<Result> | Promise<ApplyResult<Result>> {
    const known = entries.filter(({ index }) => index <= this.#index);
    // No caller waits for these results.
    const results = known.filter(isCommand).map(() => undefined as Result);
    const index = known.at(-1)?.index ?? 0;
    return this.#reached({ type: "applied", index, entries: known, results });
  }

  /** Ends a task without new commands. Flushes a received state as soon as the log has reached it. */
  #reached(result: ApplyResult<Result>): ApplyResult<Result> | Promise<ApplyResult<Result>> {
    const isDue = this.#isReceived && result.index === this.#index;
    return isDue ? this.#flush().then(() => result) : result;
  }

  async #readAndApply({ from, to }: Pick<EntryRange, "from" | "to">): Promise<ApplyResult<Result>> {
    const { storage, raft } = this.#settings;
    // If the entries are compacted, a leader's snapshot has replaced them. Restoring it is the next task.
    const entries = await storedEntries(storage, { from, to, maxBytes: raft.maxApplyBytes });
    if (entries !== undefined && !this.#isStopped) return this.#apply(entries);
    return { type: "applied", index: from - 1, entries: [], results: [] };
  }

  /** Advances the state to the snapshot's index. A durable state machine is usually there already. */
  #reach({
    id,
    lastIncluded: { index },
    time,
  }: SnapshotMeta): ApplyResult<Result> | Promise<ApplyResult<Result>> {
    const result = { type: "restored", index, time } as const;
    if (this.#index >= index) return this.#reached(result);
    const { durable } = this.#settings.stateMachine;
    const reached = durable === undefined ? this.#restore({ id, index }) : this.#repair(id, index);
    return reached.then(() => result);
  }

  /** Advances a durable state to `index`. The state is behind if it was lost, or if a leader's snapshot has replaced the log. */
  async #repair(id: string, index: LogIndex): Promise<void> {
    const { stateMachine, hooks, storage, raft } = this.#settings;
    const { incoming } = this.#node.snapshots;
    const files = hooks.files && (await hooks.files.find(id));
    if (files !== undefined || (await storage.readChunk(id, 0)) !== undefined) {
      if (files === undefined && !incoming.hasRoomToRestore)
        await stateMachine.durable?.discard?.();
      await this.#restore({ id, index }, files);
      return await this.#flush();
    }
    while (this.#index < index && !this.#isStopped) {
      const range = { from: this.#index + 1, to: index, maxBytes: raft.maxApplyBytes };
      const entries = await storedEntries(storage, range);
      if (entries === undefined) {
        const received = await incoming.lostState.receive(index);
        return received && (await this.replace(received, index));
      }
      await this.#apply(entries);
    }
  }

  async #restore({ id, index }: ReceivedState, files?: AsyncIterable<Uint8Array>): Promise<void> {
    const { stateMachine: machine, storage } = this.#settings;
    let failure: unknown;
    // Records an error of the disk, because the state machine may wrap or swallow it.
    const read = (progress?: Progress) =>
      storedChunks(
        storage,
        id,
        () => this.#isStopped,
        (cause) => (failure = cause),
        progress,
      );
    if (files === undefined)
      this.progress = new Progress(
        this.#settings,
        "restores a snapshot",
        storage.snapshotBytes?.(id),
      );
    try {
      const chunks = files ?? read(this.progress);
      await restoreBackup(machine, { chunks, logBytes: logBytesOf(id) }, read());
    } catch (cause) {
      failure ??= applyError(`the state machine cannot restore snapshot ${id}`, cause);
    }
    this.progress = undefined;
    if (failure !== undefined) throw storageError(failure);
    this.#index = index;
    this.#node.parts.notify("onReplaced");
  }

  /** Asks a durable state to save itself and the metadata of the node. No other flush may be running. */
  flushAt(index: LogIndex): Promise<unknown> | undefined {
    return this.#settings.stateMachine.durable?.flush(index, [this.#node.parts.verifier.metadata]);
  }

  async #flush(): Promise<void> {
    await this.#node.snapshots.taker.flushing;
    await this.flushAt(this.#index);
    this.#isReceived = false;
  }
}

/** Reads entries from the storage. Resolves with `undefined` if they have been compacted. */
export async function storedEntries(
  storage: Storage,
  { from, to, maxBytes }: EntryRange,
): Promise<readonly Entry[] | undefined> {
  try {
    return await storage.readEntries({ from, to, maxBytes });
  } catch (error) {
    if (isRaftError(error, "RAFT_COMPACTED")) return undefined;
    throw error;
  }
}

function isCommand(entry: Entry): entry is CommandEntry {
  return entry.kind === "command";
}

function applyFailed(cause: unknown): Error {
  return applyError("the state machine has failed", cause);
}

/** Calls of `apply` stay this small while they take less than `CHEAP_MS`, because larger ones would save little. */
const FEW_COMMANDS = 16;
const CHEAP_MS = 0.5;

/** Limits the time for which the state machine blocks the event loop. No heartbeat is sent or answered in that time. */
export class TimeSlice {
  /** Maximum number of commands for the next call of `apply`. */
  commands: number = FEW_COMMANDS;
  readonly #clock: Clock;
  readonly #sliceMs: number;
  /** The estimated fixed cost of a call: the duration of the last call with one command, or of any faster call since. */
  #singleMs = 0;
  #endsAt = 0;

  constructor(clock: Clock, heartbeatIntervalMs: number) {
    this.#clock = clock;
    this.#sliceMs = heartbeatIntervalMs / 2;
  }

  begin(): void {
    this.#endsAt = this.#clock.now() + this.#sliceMs;
  }

  get isOver(): boolean {
    return this.#clock.now() >= this.#endsAt;
  }

  /**
   * Measures a call of `apply` with `count` commands, and chooses the size of the next one. A fixed small size would fail, because each call
   * can have a high cost, such as a transaction. The speed alone would fail, because slow commands can follow fast ones. It is enough only
   * for a state machine that limits its own work (`stopsEarly`).
   */
  measure<Results>(count: number, stopsEarly: boolean, apply: () => Results): Results {
    const startedAt = this.#clock.now();
    const results = apply();
    const tookMs = this.#clock.now() - startedAt;
    this.#singleMs = count === 1 ? tookMs : Math.min(this.#singleMs, tookMs);
    const factor = (this.#sliceMs + this.#singleMs) / tookMs;
    // Rounds away from `count`, so that even a small count changes and shows its effect on the time.
    const fitting = factor < 1 ? Math.floor(count * factor) : Math.ceil(count * factor);
    const isCheap = tookMs < CHEAP_MS && !isPromise(results);
    const trusted = stopsEarly ? Infinity : Math.max(FEW_COMMANDS, isCheap ? 0 : 2 * count);
    this.commands = Math.max(1, Math.min(fitting, trusted));
    return results;
  }
}
