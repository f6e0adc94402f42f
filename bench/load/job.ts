/** Messages between the benchmark and its load processes. Each is a line of JSON, so that other languages can take part. */

import type { Counts } from "./histogram.ts";

export interface Job {
  /**
   * `lock` takes and releases a lock that no other writer wants. Only quorate and etcd have it, over TCP. `enqueue` adds a job to a
   * queue, and ends when the job has finished. Its latency is the time until the handler of the job starts. Only quorate and BullMQ
   * have it, over TCP.
   */
  readonly operation: "put" | "get" | "lock" | "enqueue";
  /** If set, `enqueue` runs a workflow with such steps, and has no latency. DBOS has only plain steps. */
  readonly steps?: "plain" | "undoable";
  /** Whether `enqueue` of quorate gives each job a random id, which the queue must search among its finished jobs. */
  readonly withIds?: boolean;
  /** If set, a `put` of a service calls a command: `row` changes a row of the module `counter`, and `seat` is the command of the README. */
  readonly incrementBy?: "row" | "seat";
  /** The call of a service of the shop. `fill` and `migration` last until their work is done. `watch` opens `keys` watches. */
  readonly shop?: "fill" | "command" | "list" | "join" | "watch" | "migration" | "nothing";
  /** Number of commands per second that a service of the shop sends next to its load. */
  readonly commandsPerSecond?: number;
  /** Whether etcd's lock service takes the locks. By default, etcd's client library does. */
  readonly byLockService?: boolean;
  /** Whether an embedded load runs in a follower. Default: in the leader. */
  readonly atFollower?: boolean;
  /** Whether every tenth writer of the store reads 100 rows after each `put`. */
  readonly thenScans?: boolean;
  /** Whether a command of `replicate` is followed by a local read. */
  readonly thenReads?: boolean;
  /** If set, each turn of the event loop takes this many milliseconds on all members of `replicate`. */
  readonly turnMs?: number | undefined;
  /** Whether each of three services runs this load. */
  readonly atAll?: boolean;
  /** Whether the keys are those of the module `counter`, and a query reads them. Other systems ignore it. */
  readonly inModule?: boolean;
  /** If set, services use this adapter. A `put` of `limit` counts a request, and one of `socket.io` ends when another server has the packet. */
  readonly adapter?: "session" | "limit" | "socket.io" | "volatile socket.io" | "keyv";
  /** If set, this share of the operations of a closed loop are gets, and the keys have a zipfian distribution. */
  readonly readShare?: number;
  /** Number of writers of a closed loop. */
  readonly concurrency: number;
  /** Operations per second of an open loop, which replaces the closed one. */
  readonly perSecond?: number;
  /** Time limit of a `put` of quorate or etcd. With it, an open loop never waits for answers before it sends more. */
  readonly timeoutMs?: number;
  /** Whether an open loop sends each operation on time, however many are unanswered. */
  readonly isUnbounded?: boolean;
  /** Number of shared connections. An embedded load has none. */
  readonly connections: number;
  /** Size of the value of a `put`. */
  readonly valueBytes: number;
  /** Duration of the load before the measurement. */
  readonly warmUpMs: number;
  /** Duration of the measurement. */
  readonly measureMs: number;
  /** Number of different keys. Default 10,000. */
  readonly keys?: number;
  /** Ends a closed loop after this number of operations, if that is earlier. */
  readonly operations?: number;
}

/** Asks a member to collect its garbage, or to block each turn of its event loop until the next such job. */
export type ProbeJob =
  { readonly probe: "collect" } | { readonly probe: "block"; readonly turnMs: number };

/** Maximum value of `measureMs`, for jobs that end after a number of operations. */
export const UNLIMITED_MS: number = 2 ** 31 - 1;

/** A job of the section `snapshots`, which all members get at once. */
export type LargeStateJob =
  | { readonly large: "fill"; readonly rows: number }
  | { readonly large: "snapshots" | "comparison" | "backup" }
  | { readonly large: "copy"; readonly to: { readonly id: string; readonly address: string } };

/** A job for the file of `--state-machine`. `watch` begins to measure stalls, and `report` ends that. */
export type OwnStateJob =
  | { readonly own: "set up" | "watch" | "report" }
  | { readonly own: "walk"; readonly perSecond: number | undefined };

export interface LoadResult {
  /** Number of successful responses within `elapsedMs`. */
  readonly count: number;
  readonly elapsedMs: number;
  /**
   * Latencies in microseconds. For a closed loop, those of the responses within the measured time. For an open loop, those of
   * all operations that were due in this time, counted from the moment when they were due.
   */
  readonly latency: Counts;
  readonly failed: number;
  /** Number of failed operations that certainly had no effect. */
  readonly rejected?: number | undefined;
  /** Number of operations that an open loop with `timeoutMs` has begun within `elapsedMs`. */
  readonly offered?: number | undefined;
  /** Message of the first error. */
  readonly failure?: string | undefined;
  /** Size of the JavaScript objects and buffers of a member that has collected its garbage. */
  readonly heapBytes?: number;
  /** Maximum resident memory of a member since its start. */
  readonly peakBytes?: number;
  /** The longest waits of a `LargeStateJob` or an `OwnStateJob`, by their names. */
  readonly longestMs?: Readonly<Record<string, number>>;
}

/** Messages of a child process. */
export type FromChild =
  | { readonly type: "ready" }
  | { readonly type: "role"; readonly role: string }
  | { readonly type: "applied"; readonly afterMs: number }
  /** The warm-up has ended and the measurement begins. */
  | { readonly type: "begin" }
  /** The measurement has ended. */
  | { readonly type: "end" }
  | { readonly type: "result"; readonly result: LoadResult }
  | { readonly type: "error"; readonly message: string };
