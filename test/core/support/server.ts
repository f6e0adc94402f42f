/**
 * One core with a simulated disk and state machine. They complete their work at once; after `hold`, they complete it
 * only when a test calls `finishWrite`, `finishApply` or `finishRead`.
 */

import { defaultRaftOptions, promiseMsOf } from "../../../src/core/options.ts";
import type { Message } from "../../../src/core/message.ts";
import type { RaftOptions } from "../../../src/core/options.ts";
import { Raft } from "../../../src/core/raft.ts";
import type {
  ApplyTask,
  ChangeAnswer,
  Input,
  Proposed,
  ReadEntries,
  ReadOutcome,
  SendSnapshot,
} from "../../../src/core/ready.ts";
import type { RaftState } from "../../../src/core/state.ts";
import type {
  Entry,
  EntryId,
  LoggedConfiguration,
  SnapshotMeta,
  Term,
  Write,
} from "../../../src/core/types.ts";
import { Disk, must } from "../../../sim/tools/model-checker/disk.ts";
import { bytes, configuration, entries } from "./world.ts";

/** The initial state of a server. Each property has a default. */
export interface Setup {
  readonly id?: string;
  /** One letter per voter; `abc` by default. */
  readonly voters?: string;
  readonly outgoing?: string;
  readonly learners?: string;
  readonly term?: Term;
  readonly vote?: string;
  readonly commit?: number;
  /** The entries after `compacted`, or only their terms. */
  readonly log?: readonly Term[] | readonly Entry[];
  readonly snapshot?: EntryId;
  /** The last compacted entry; by default the last entry of the snapshot. */
  readonly compacted?: EntryId;
  readonly options?: Partial<RaftOptions>;
  readonly now?: number;
  readonly snapshots?: SnapshotStore;
}

/** The applied commands that each snapshot contains, by its id. All servers of a cluster share one store. */
export type SnapshotStore = Map<string, readonly Applied[]>;

export interface Applied {
  readonly index: number;
  readonly command: string;
}

export const ELECTION_MS = 100;
export const HEARTBEAT_MS = 10;

/** The work that a test can hold back. With `turns`, the core handles inputs but `takeReady` is not called. */
export type Holdable = "writes" | "applies" | "reads" | "turns";

export class Server {
  readonly id: string;
  options: RaftOptions;
  readonly disk: Disk;
  readonly snapshots: SnapshotStore;
  readonly held = new Set<Holdable>();
  raft: Raft;
  now: number;

  // Outputs that no test has taken yet.
  #messages: Message[] = [];
  proposed: Proposed[] = [];
  changes: ChangeAnswer[] = [];
  reads: ReadOutcome[] = [];
  sendSnapshots: SendSnapshot[] = [];

  // Work that has not been completed.
  writes: Write[] = [];
  readRequests: ReadEntries[] = [];
  applyTask: ApplyTask | undefined;

  /** The commands that the state machine has applied. */
  applied: Applied[] = [];
  #taken = 0;
  #restarts = 0;

  constructor(setup: Setup = {}) {
    this.id = setup.id ?? "a";
    this.now = setup.now ?? 1000;
    this.snapshots = setup.snapshots ?? new Map<string, Applied[]>();
    this.options = {
      ...defaultRaftOptions,
      electionTimeoutMs: ELECTION_MS,
      heartbeatIntervalMs: HEARTBEAT_MS,
      invariants: "all",
      id: this.id,
      seed: this.id.charCodeAt(0),
      ...setup.options,
    };
    this.disk = diskOf(setup, promiseMsOf(this.options));
    this.raft = Raft.open(this.options, this.disk.reopen(), this.now);
    // The server has been running for long without a leader. Otherwise it would refuse to vote at first.
    const state = this.raft.state as RaftState;
    state.leaderContact = state.stickyUntil = state.promisedUntil = -Infinity;
    this.turn();
  }

  get state(): Readonly<RaftState> {
    return this.raft.state;
  }

  get role(): string {
    return this.state.role;
  }

  get lastIndex(): number {
    return this.state.log.lastIndex;
  }

  /** Returns the messages that were sent since the last call. */
  sent(): Message[] {
    const messages = this.#messages;
    this.#messages = [];
    return messages;
  }

  /** Returns the messages of one type that were sent since the last call, and drops the others. */
  sentOf<T extends Message["type"]>(type: T): Extract<Message, { type: T }>[] {
    return this.sent().filter(
      (message): message is Extract<Message, { type: T }> => message.type === type,
    );
  }

  /** Passes an input to the core and does the work that results from it, unless it is held. */
  step(input: Input): this {
    this.raft.step(this.now, input);
    return this.held.has("turns") ? this : this.turn();
  }

  receive(message: Message): this {
    return this.step({ type: "message", message });
  }

  propose(...texts: string[]): this {
    return this.step({ type: "propose", commands: texts.map(bytes) });
  }

  read(batch = 0, lease = false): this {
    return this.step({ type: "read", batch, lease });
  }

  /** Advances the time, with a tick at each deadline of the core and at the end. */
  advance(ms: number): this {
    const end = this.now + ms;
    while (this.raft.deadline <= end) {
      this.now = Math.max(this.now, this.raft.deadline);
      this.step({ type: "tick" });
    }
    this.now = end;
    return this.step({ type: "tick" });
  }

  /** Advances the time to the next deadline of the core, for example the end of the election timeout. */
  timeOut(): this {
    this.now = Math.max(this.now, this.raft.deadline);
    return this.step({ type: "tick" });
  }

  hold(...what: Holdable[]): this {
    for (const each of what) this.held.add(each);
    return this;
  }

  release(...what: Holdable[]): this {
    for (const each of what) this.held.delete(each);
    return this.turn();
  }

  /** Completes the oldest write. */
  finishWrite(): this {
    const write = this.writes.shift();
    must(write !== undefined, "there is a write to complete");
    this.disk.apply(write);
    return this.step({ type: "persisted", sequence: write.sequence });
  }

  /** Completes the current apply task. */
  finishApply(): this {
    const task = this.applyTask;
    must(task !== undefined, "there is an apply task to complete");
    this.applyTask = undefined;
    return this.step({ type: "applied", index: this.#carryOut(task) });
  }

  /** Completes the oldest storage read. */
  finishRead(): this {
    const request = this.readRequests.shift();
    must(request !== undefined, "there is a storage read to complete");
    // If this server has stepped down since, some of the entries may have been removed.
    const to = Math.min(request.to, this.disk.lastIndex);
    const found = this.disk.read(request.from, to, request.maxBytes);
    const answer = found?.length === 0 ? undefined : found;
    return this.step({ type: "entriesRead", request, entries: answer });
  }

  /** Returns the entry at `index` from memory or from disk; `undefined` if the log does not contain it. */
  entryAt(index: number): Entry | undefined {
    const { tail, tailFirst, compacted } = this.state.log;
    if (index >= tailFirst) return tail[index - tailFirst];
    return index > compacted.index ? this.disk.entryAt(index) : undefined;
  }

  /** Takes a snapshot of the state machine and compacts the log up to `compactTo`. */
  snapshot(compactTo: number = this.state.lastApplied): this {
    const { lastApplied, snapshot } = this.state;
    this.#taken += 1;
    const id = `${this.id}-${this.state.currentTerm}-${lastApplied}-${this.#taken}`;
    this.snapshots.set(id, [...this.applied]);
    return this.step({
      type: "snapshotTaken",
      id,
      index: lastApplied,
      time: this.entryAt(lastApplied)?.time ?? snapshot.time,
      compactTo,
    });
  }

  /** Crashes and restarts the server, with `changed` options. Of the incomplete writes, only the first `survivors` are on disk. */
  restart(survivors = 0, changed: Partial<RaftOptions> = {}): this {
    this.options = { ...this.options, ...changed };
    this.#restarts += 1;
    for (const write of this.writes.slice(0, survivors)) this.disk.apply(write);
    this.writes = [];
    this.readRequests = [];
    this.applyTask = undefined;
    this.applied = [];
    this.sendSnapshots = [];
    this.reads = [];
    this.sent();
    const seed = this.options.seed + 1000 * this.#restarts;
    this.raft = Raft.open({ ...this.options, seed }, this.disk.reopen(), this.now);
    return this.turn();
  }

  turn(): this {
    const ready = this.raft.takeReady();
    this.#messages.push(...ready.messages);
    this.proposed.push(...ready.proposed);
    this.changes.push(...ready.changes);
    this.reads.push(...ready.reads);
    this.sendSnapshots.push(...ready.sendSnapshots);
    this.readRequests.push(...ready.readEntries);
    if (ready.write !== undefined) this.writes.push(ready.write);
    if (ready.apply !== undefined) this.applyTask = ready.apply;

    if (this.writes.length > 0 && !this.held.has("writes")) this.finishWrite();
    if (this.readRequests.length > 0 && !this.held.has("reads")) this.finishRead();
    if (this.applyTask !== undefined && !this.held.has("applies")) this.finishApply();
    return this;
  }

  #carryOut(task: ApplyTask): number {
    if (task.type === "restore") {
      this.applied = [...(this.snapshots.get(task.snapshot.id) ?? [])];
      return task.snapshot.lastIncluded.index;
    }
    const { from, to } = task;
    const found = task.entries ?? this.disk.read(from, to, this.options.maxApplyBytes);
    // A snapshot from the leader has replaced the log in the meantime.
    if (found === undefined) return from - 1;
    for (const each of found) {
      const last = this.applied.at(-1)?.index ?? 0;
      must(each.index > last, "each entry is applied once");
      this.applied.push({ index: each.index, command: textOf(each) });
    }
    return from + found.length - 1;
  }
}

function textOf(entry: Entry): string {
  if (entry.kind === "command") return new TextDecoder().decode(entry.payload);
  return entry.kind === "no-op" ? "" : JSON.stringify(entry.configuration);
}

function diskOf(setup: Setup, promiseMs: number): Disk {
  const lastIncluded = setup.snapshot ?? { term: 0, index: 0 };
  const compacted = setup.compacted ?? lastIncluded;
  const log = entriesOf(setup.log ?? [], compacted.index + 1);
  const initial: LoggedConfiguration = {
    index: 0,
    configuration: configuration(setup.voters ?? "abc", setup.outgoing, setup.learners),
  };
  const snapshot: SnapshotMeta = {
    id: lastIncluded.index === 0 ? "" : `set-up-${lastIncluded.term}-${lastIncluded.index}`,
    lastIncluded,
    time: lastIncluded.index,
    configuration: initial,
  };
  const currentTerm = setup.term ?? log.at(-1)?.term ?? lastIncluded.term;
  const hardState = {
    currentTerm,
    votedFor: setup.vote,
    commitIndex: setup.commit ?? 0,
    promiseMs,
  };
  return new Disk(hardState, snapshot, compacted, log);
}

function entriesOf(log: readonly Term[] | readonly Entry[], from: number): Entry[] {
  return log.map((each, at) =>
    typeof each === "number" ? (entries(from + at, [each])[0] ?? fail()) : each,
  );
}

function fail(): never {
  throw new Error("unreachable");
}
