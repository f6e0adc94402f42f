/**
 * Tracks each read until it is answered. A linearizable read (thesis 6.4) waits for the next turn, then until a majority has confirmed the
 * leader, then until the confirmed index is applied. A lease read needs no confirmation while the leader lease lasts. A local read only
 * waits until no `apply` is running. After that the state machine is asked.
 *
 * If the state machine returns a `Wait`, the query runs again when it is woken. It needs no second confirmation: the state only gets newer.
 */

import { assert } from "../../core/assert.ts";
import type { Input, ReadOutcome } from "../../core/ready.ts";
import type { RaftState } from "../../core/state.ts";
import type { LogIndex, Write } from "../../core/types.ts";
import { isRaftError, messageOf, rejection, type LeaderHint, type RaftError } from "../errors.ts";
import type { Clock } from "../interfaces/clock.ts";
import type { CompletionHandler } from "../interfaces/results.ts";
import type { AgreedTime } from "../interfaces/hooks/wall-time.ts";
import type { ExtendedMachine } from "../interfaces/hooks/hooks.ts";
import { repeated, Wait } from "../interfaces/waiting.ts";
import { isPromise } from "../util/promises.ts";
import { applyError } from "./failures.ts";
import { refusalError } from "./proposals.ts";
import { atLimit } from "../util/bounds.ts";
import { Line, Shares, SHED, Shedder, type QueueTimeout } from "../util/load-shedding.ts";

/** The kinds of reads, which `NodeReadOptions` describes. */
export type Consistency = "linearizable" | "lease" | "local";

/** Maximum number of queries that wait for a change. Clients may use only half of them. */
const MAX_WAITING = 262_144;

/** Takes the place of a query: the read only waits until the state machine is current. Its answer is `undefined`. */
export const NO_QUERY: unique symbol = Symbol("no query");

export interface Read<Query, Answer> {
  readonly query: Query | typeof NO_QUERY;
  readonly handler: CompletionHandler<Answer>;
  readonly requestId: number;
  /** Only the reads of clients have it. */
  readonly timeout?: QueueTimeout | undefined;
  /** Whether the read has the consistency `"local"`. Set by `Reads`. */
  readonly isLocal?: boolean;
}

/** A component that serves reads under this member's read lease (`core/lease.ts`). Its methods must not throw. */
export interface ReadLeaseHolder {
  /** Returns whether the holder wants a read lease at `now`. */
  isReading(now: number): boolean;
  /** Called in each turn, before its messages leave and `write` starts. At that point, no other member knows that this member has the entries in `write`. */
  onTurn(state: Readonly<RaftState>, write: Write | undefined): void;
  /** Called when the state up to `index` must no longer be used, because it is wrong or the member has stopped. */
  onInvalid(index: LogIndex): void;
}

interface ConfirmedReads<Query, Answer> {
  readonly index: LogIndex;
  readonly reads: readonly Read<Query, Answer>[];
}

interface ReadHooks {
  readonly clock: Pick<Clock, "now">;
  /** Returns the error for a query that has met damage, if the node can go on. */
  readonly refusalFor?: (cause: unknown) => RaftError | undefined;
  /** Called if a query finds other damage, or if the disk fails. The node must stop then. */
  readonly onDamage: (error: RaftError) => void;
  /** Called when a query was woken. `answer` must then be called soon. */
  readonly onWake: () => void;
  readonly agreedTime?: AgreedTime;
  /** Leaves the remaining queries to the next turn if they are slow. */
  readonly slice?: { readonly isOver: boolean; begin(): void };
}

/** @internal */
export class Reads<Query, Answer> {
  readonly #machine: Pick<ExtendedMachine<unknown, Query, Answer>, "query">;
  readonly #maxReads: number;
  readonly #hooks: ReadHooks;
  /** Queued reads by consistency. Local reads wait for the state machine to be idle. The others wait for the next turn. */
  readonly #queues: Record<Consistency, Read<Query, Answer>[]> = {
    linearizable: [],
    lease: [],
    local: [],
  };
  /** Reads that were ready when their handler was busy, or the time for reads was used up. */
  readonly #deferred = new Line<Read<Query, Answer>>();
  /** Number of the last batch that a turn has taken. */
  #batch = 0;
  readonly #unconfirmed = new Map<number, readonly Read<Query, Answer>[]>();
  #confirmed: ConfirmedReads<Query, Answer>[] = [];
  /** Queries whose promise is pending. */
  readonly #running = new Set<Read<Query, Answer>>();
  /** Number of reads without an answer, except those that wait or have waited for a change. */
  readonly #places = new Shares();
  /** Reads that wait or have waited for a change, each with its last `Wait`. */
  readonly #waiting = new Map<Read<Query, Answer>, Wait>();
  #woken: { readonly read: Read<Query, Answer>; readonly answer: (() => unknown) | undefined }[] =
    [];
  #answeredAt: LogIndex = 0;
  /** Number of times that the state was replaced. */
  #restores = 0;
  /** The reads that wait for their turn to run, and not for a change. */
  readonly #inLine = new Set<Read<Query, Answer>>();
  readonly #shedder = new Shedder();

  constructor(
    machine: Pick<ExtendedMachine<unknown, Query, Answer>, "query">,
    maxReads: number,
    hooks: ReadHooks,
  ) {
    this.#machine = machine;
    this.#maxReads = maxReads;
    this.#hooks = hooks;
  }

  /** Queues a read. Returns the reason if it was refused. `index` is its read index, if that is confirmed already. */
  add(
    given: Read<Query, Answer>,
    consistency: Consistency,
    index?: LogIndex,
  ): RaftError | undefined {
    const { query, handler, requestId, timeout } = given;
    if (atLimit("maxReads", this.#places.isFullFor(timeout?.sender, this.#maxReads)))
      return rejection("RAFT_OVERLOADED", `${this.#places.total} reads are waiting already`);
    this.#places.add(timeout?.sender, 1);
    const read: Read<Query, Answer> =
      consistency === "local" ? { query, handler, requestId, timeout, isLocal: true } : given;
    if (index === undefined) this.#queues[consistency].push(read);
    else this.#confirmed.push({ index, reads: [read] });
    return undefined;
  }

  /** Takes the queued reads of the given consistency as one batch for the core. Returns `undefined` if there are none. */
  take(consistency: "linearizable" | "lease"): (Input & { type: "read" }) | undefined {
    const reads = this.#takeQueue(consistency);
    if (reads.length === 0) return undefined;
    this.#batch += 1;
    this.#unconfirmed.set(this.#batch, reads);
    return { type: "read", batch: this.#batch, lease: consistency === "lease" };
  }

  /** Handles the core's confirmation or refusal of a batch. */
  onOutcome(outcome: ReadOutcome, leader: () => LeaderHint | undefined): void {
    const reads = this.#unconfirmed.get(outcome.batch) ?? [];
    this.#unconfirmed.delete(outcome.batch);
    if (outcome.refusal === undefined) this.#confirmed.push({ index: outcome.index, reads });
    else this.#fail(reads, refusalError(outcome.refusal, leader()));
  }

  /** Answers all reads that are ready. The state machine must be idle, and must have applied everything up to `lastApplied`. */
  answer(lastApplied: LogIndex): void {
    const { slice, onWake } = this.#hooks;
    assert(lastApplied >= this.#answeredAt, "no read gets an older state than an earlier read");
    this.#answeredAt = lastApplied;
    slice?.begin();
    if (this.#deferred.size > 0) this.#askDeferred(lastApplied);
    for (const read of this.#takeQueue("local")) this.#askNew(read, lastApplied);
    const isReady = ({ index }: ConfirmedReads<Query, Answer>): boolean => index <= lastApplied;
    if (this.#confirmed.some(isReady)) {
      const ready = this.#confirmed.filter(isReady);
      this.#confirmed = this.#confirmed.filter((each) => !isReady(each));
      for (const { reads } of ready) for (const read of reads) this.#askNew(read, lastApplied);
    }
    if (this.#deferred.size > 0) onWake();
    if (this.#deferred.size + this.#inLine.size > 0) this.#shed();
    if (this.#woken.length === 0) return;
    // Woken queries get a time slice of their own. One with an `answer` is never delayed, because the answer is for the present state.
    slice?.begin();
    for (const { read, answer } of this.#woken.splice(0))
      if (answer === undefined && slice?.isOver === true) this.#woken.push({ read, answer });
      else if (this.#waiting.has(read)) this.#ask(read, lastApplied, answer);
    if (this.#woken.length > 0) onWake();
  }

  /** Repeats all queries that wait, because the state machine has restored another state. */
  onRestored(): void {
    this.#restores += 1;
    this.#inLine.clear();
    for (const wait of this.#waiting.values()) wait.cancel();
    const idle = [...this.#waiting.keys()].filter((read) => !this.#running.has(read));
    this.#woken = idle.map((read) => ({ read, answer: undefined }));
  }

  /** Ends all reads. Later answers of running queries are ignored. */
  failAll(error: RaftError): void {
    const confirmed = this.#confirmed.map(({ reads }) => reads);
    const waiting = [
      this.#takeQueue("linearizable"),
      this.#takeQueue("lease"),
      ...this.#unconfirmed.values(),
      ...confirmed,
      [...this.#deferred.all],
      this.#takeQueue("local"),
      [...new Set([...this.#running, ...this.#waiting.keys()])],
    ];
    this.#unconfirmed.clear();
    this.#confirmed = [];
    this.#running.clear();
    for (const reads of waiting) this.#fail(reads, error);
  }

  #shed(): void {
    this.#shedder.search(this.#hooks.clock.now(), (isLate) => {
      for (const reads of [this.#inLine, this.#deferred.all])
        for (const read of reads) if (isLate(read.timeout)) this.#fail([read], SHED);
    });
  }

  #takeQueue(consistency: Consistency): readonly Read<Query, Answer>[] {
    const reads = this.#queues[consistency];
    if (reads.length > 0) this.#queues[consistency] = [];
    return reads;
  }

  /** Releases the place of a read that has ended. */
  #remove(read: Read<Query, Answer>): void {
    if (this.#deferred.size > 0) this.#deferred.delete(read);
    const wait = this.#waiting.size === 0 ? undefined : this.#waiting.get(read);
    if (wait === undefined) {
      this.#places.add(read.timeout?.sender, -1);
      return;
    }
    this.#waiting.delete(read);
    this.#inLine.delete(read);
    this.#running.delete(read);
    wait.cancel();
  }

  #fail(reads: readonly Read<Query, Answer>[], error: RaftError): void {
    for (const read of reads) this.#remove(read);
    for (const { handler, requestId } of reads) handler.failed(requestId, error);
  }

  #askNew(read: Read<Query, Answer>, index: LogIndex): void {
    if (this.#canAsk(read)) this.#ask(read, index);
    else this.#deferred.add(read, read.timeout?.sender);
  }

  #askDeferred(index: LogIndex): void {
    for (const read of Array.from(this.#deferred))
      if (this.#canAsk(read) && this.#deferred.serve(read)) this.#ask(read, index);
  }

  #canAsk({ handler }: Read<Query, Answer>): boolean {
    return handler.isBusy?.() !== true && this.#hooks.slice?.isOver !== true;
  }

  /** Runs the query of a read. If the state machine has woken the query with an `answer` function, calls that function instead. */
  #ask(read: Read<Query, Answer>, index: LogIndex, answer?: () => unknown): void {
    const { query } = read;
    const refusal = read.handler.refusal?.();
    if (refusal !== undefined) return this.#fail([read], refusal);
    const agreedTime = read.isLocal === true ? undefined : this.#hooks.agreedTime;
    let result: unknown;
    try {
      if (answer !== undefined) result = answer();
      else if (query !== NO_QUERY) result = this.#machine.query(query, index, agreedTime);
    } catch (cause) {
      return this.#onQueryFailed(read, cause);
    }
    if (!isPromise(result)) return this.#onResult(read, index, result);
    this.#running.add(read);
    const restores = this.#restores;
    result.then(
      (value: unknown) => {
        if (this.#running.delete(read))
          this.#onResult(read, index, restores === this.#restores ? value : withoutWaiting(value));
        else if (value instanceof Wait) value.cancel();
      },
      (cause: unknown) => {
        if (this.#running.delete(read)) this.#onQueryFailed(read, cause);
      },
    );
  }

  #onResult(read: Read<Query, Answer>, index: LogIndex, result: unknown): void {
    const { handler, requestId } = read;
    if (!(result instanceof Wait)) {
      this.#remove(read);
      return handler.completed(requestId, index, result as Answer);
    }
    const isFirst = !this.#waiting.has(read);
    this.#waiting.set(read, result);
    if (result.lineUp !== undefined) this.#inLine.add(read);
    result.lineUp?.(read.timeout?.sender);
    result.listen((answer) => {
      this.#inLine.delete(read);
      this.#woken.push({ read, answer });
      this.#hooks.onWake();
    });
    if (!isFirst) return;
    this.#places.add(read.timeout?.sender, -1);
    const cancel = (error: RaftError): void => {
      if (this.#waiting.has(read)) this.#fail([read], error);
    };
    if (this.#waiting.size <= MAX_WAITING) handler.waiting?.(requestId, index, cancel);
    else cancel(rejection("RAFT_OVERLOADED", `${MAX_WAITING} queries are waiting already`));
  }

  #onQueryFailed(read: Read<Query, Answer>, cause: unknown): void {
    if (isRaftError(cause, "RAFT_OVERLOADED"))
      return this.#fail([read], cause === SHED ? SHED : rejection(cause.code, cause.message));
    if (isRaftError(cause, "RAFT_NOT_LEADER") || isRaftError(cause, "RAFT_CONFLICT"))
      return this.#fail([read], cause);
    const refusal = this.#hooks.refusalFor?.(cause);
    if (refusal !== undefined) return this.#fail([read], refusal);
    const isDisk = isRaftError(cause, "RAFT_STORAGE_FAILED");
    if (!isDisk && !isRaftError(cause, "RAFT_CORRUPT"))
      return this.#fail([read], queryError(cause));
    // The code is not `RAFT_QUERY_FAILED`, so that clients ask another member.
    const error = isDisk ? cause : applyError("the state of this member is damaged", cause);
    this.#fail([read], rejection(error.code, error.message, { cause }));
    this.#hooks.onDamage(error);
  }
}

/** Replaces a `Wait` with one that repeats the query at once. The query ran on a state that has been replaced, so nothing would wake it. */
function withoutWaiting(result: unknown): unknown {
  if (!(result instanceof Wait)) return result;
  result.cancel();
  return repeated();
}

function queryError(cause: unknown): RaftError {
  return rejection("RAFT_QUERY_FAILED", `the query has failed: ${messageOf(cause)}`, { cause });
}
