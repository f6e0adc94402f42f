/**
 * Runs queries in the caller's thread, which reads the database of the member in its process (`tables/mirror.ts`). A row is then parsed
 * once, and passes no message.
 *
 * Before a query runs, the member confirms a read with the leader, and sends the changes that are not in its database yet. Queries that
 * begin together share that request. They pass the same `QueryRunner` as on a member, so they have the same limits and errors. If anything
 * is in the way, such as a flush, an overdue key or an incomplete index, the result is dropped and a member runs the query.
 *
 * The read of a row blocks this thread. So after a slow one, the member runs all queries until its own reads are fast.
 */

import { isRaftError, rejection } from "../../../raft/errors.ts";
import { DeadlineTimer } from "../../../raft/util/scope.ts";
import type { Clock } from "../../../raft/interfaces/clock.ts";
import type { Logger } from "../../../raft/interfaces/logger.ts";
import { Wait } from "../../../raft/interfaces/waiting.ts";
import { Mirror } from "../../../tables/mirror.ts";
import type { StoreReader } from "../../../tables/records.ts";
import type { StoreBounds } from "../../protocol/bounds.ts";
import { callName, mayAnswer } from "../../releases/protocol.ts";
import type { VersionedValue } from "../../protocol/results.ts";
import { lastPassed } from "../protocol/rows.ts";
import type {
  CountedCall,
  MirrorLink,
  OwnOutcome,
  OwnQueries,
  RunQuery,
} from "../../protocol/shared-memory.ts";
import { prefixIn } from "../../protocol/values.ts";
import { ENTRIES_TABLE, ROWS_TABLE, withEntries } from "../state/indexes.ts";
import { versionedValueCodec } from "../../state/record-codecs.ts";
import type { MirrorAnswer, Setup } from "./mirror-source.ts";
import { ReadTimer, Views } from "./views.ts";
import { indexesFor, QueryRunner, type Asked } from "./query-runner.ts";
import { TimeLimit } from "./time-limit.ts";

/** Time in milliseconds without a query after which the copied changes are dropped. */
const IDLE_MS = 30_000;

/** A query is rare if the last one was more than this many milliseconds ago. Catching up would then cost more than it saves. */
const RARE_MS = 1000;

/** While the disk is slow, this thread asks for the member's `pace` (its counts of queries and slow reads) at most once per interval. */
const PACE_MS = 1000;

/** The disk counts as fast again when the member has run this many queries without a slow read. */
const FAST_QUERIES = 20;

/**
 * Upper limit for `#calmMs`, which starts at `PACE_MS` and grows fourfold if the disk becomes slow again within this many milliseconds.
 * `FAST_QUERIES` alone is not enough, because most queries may read from memory.
 */
const MAX_CALM_MS = 64_000;

/** The caller's own time limit ends a query that waits for its turn. */
const NO_TIMEOUT = { since: 0, queueTimeoutMs: Infinity };

interface Surroundings {
  readonly store: StoreReader;
  readonly clock: Clock;
  readonly bounds: StoreBounds;
  readonly logger: Logger;
  /** Marks an error, so that it does not end the process as an unhandled rejection. */
  readonly survivable: (error: Error) => Error;
  /** See `QueryRunner` for these two. */
  readonly track?: <Value>(run: () => Value) => Value;
  readonly onLostTurn?: (isRunning: boolean) => void;
}

/** Each start of the member gets a new instance. */
export class CallerQueries implements OwnQueries {
  readonly #link: MirrorLink;
  readonly #parts: Surroundings;
  readonly #mirror: Mirror;
  readonly #views: Views;
  readonly #idle: DeadlineTimer;
  #runner: QueryRunner | undefined;
  #setup: Setup | undefined;
  /** The last request, and the next one, which all queries share that begin before it is sent. */
  #last: Promise<unknown> = Promise.resolve();
  #next: { isLease: boolean; readonly run: Promise<RunQuery | undefined> } | undefined;
  #askedAt = -Infinity;
  /** Set while the disk is slow. `since` is the pace of the member after its last slow read. */
  #slow: { since?: MirrorAnswer["pace"] & { readonly at: number } } | undefined;
  /** Time in milliseconds without a slow read after which `#slow` is cleared. `#fastAt` is the time at which it was last cleared. */
  #calmMs = PACE_MS;
  #fastAt = -Infinity;
  /** The calls that the member has yet to count. */
  readonly #counted: CountedCall[] = [];

  readonly #pause = (): Promise<void> => new Promise((resolve) => this.#parts.clock.defer(resolve));

  constructor(link: MirrorLink, parts: Surroundings) {
    const { store, clock, bounds } = parts;
    this.#link = link;
    this.#parts = parts;
    const timer = new ReadTimer(clock);
    const get = (key: string): Uint8Array | undefined => {
      if (this.#slow !== undefined) throw rejection("RAFT_ABORTED", "the disk is slow");
      const before = timer.slowReads;
      const record = timer.time(() => store.get(key));
      if (timer.slowReads > before) this.#onSlowRead();
      return record;
    };
    this.#mirror = new Mirror({
      store: { get, pages: (keys) => store.pages(keys) },
      bounds,
      writes: () => link.board.writes,
      onOutdated: () => this.#views.outdate(),
      pause: this.#pause,
    });
    const open = (name: string) => this.#mirror.table(name, versionedValueCodec);
    const table = withEntries(open(ROWS_TABLE), open(ENTRIES_TABLE));
    const marked = <Row extends VersionedValue | undefined>(key: string, row: Row): Row =>
      this.#marked(key, row);
    this.#views = new Views({ table, releases: { marked } }, bounds);
    this.#idle = new DeadlineTimer(clock, () => this.#onIdle());
  }

  prepare(isLease: boolean): Promise<RunQuery | undefined> {
    if (this.#slow !== undefined) {
      // One query per interval asks whether the disk is fast again. The others go straight to the member.
      const isDue = this.#parts.clock.now() >= this.#askedAt + PACE_MS;
      if (!isDue || this.#next !== undefined) return Promise.resolve(undefined);
    }
    if (this.#next === undefined) {
      // The answers of one turn of the event loop often lead to several new queries.
      const run = this.#last
        .then(this.#pause)
        .then(() => this.#request())
        // An update that has failed is half applied.
        .catch(() => {
          this.forget();
          return undefined;
        });
      [this.#last, this.#next] = [run, { isLease, run }];
    }
    this.#next.isLease &&= isLease;
    return this.#next.run;
  }

  forget(): void {
    this.#idle.cancel();
    this.#views.outdate();
    this.#mirror.clear();
  }

  async #request(): Promise<RunQuery | undefined> {
    const consistency = this.#next?.isLease === true ? "lease" : "linearizable";
    this.#next = undefined;
    this.#reportCounts();
    const after = this.#mirror.last?.number;
    const now = this.#parts.clock.now();
    // While the disk is slow, no request counts as rare. The member may skip the answer to a rare one, and the answer carries its `pace`.
    const isRare = now > this.#askedAt + RARE_MS && this.#slow === undefined;
    this.#askedAt = now;
    const answer = await this.#link.request({ type: "update", after, isRare }, consistency);
    if (answer === undefined) return undefined;
    const { update, overdue, pace, setup = this.#setup } = answer as MirrorAnswer;
    this.#onPace(pace, now);
    // The changes were dropped in the meantime.
    if (!update.isFirst && this.#mirror.last === undefined) return undefined;
    if (!this.#mirror.isContinuedBy(update)) this.#views.outdate();
    this.#mirror.apply(update, (key) => this.#views.keep(key));
    this.#setup = setup;
    this.#idle.setFor(this.#askedAt + IDLE_MS);
    if (!update.isComplete || overdue === undefined || setup === undefined) return undefined;
    const { last } = this.#mirror;
    return async (module, target, reader) => {
      const isAllowed =
        setup.queries.has(callName(target)) && mayAnswer(setup.record, module, target.name);
      if (!isAllowed || last !== this.#mirror.last || this.#slow !== undefined) return undefined;
      try {
        return await this.#run({ module, target, reader }, setup, overdue);
      } catch (error) {
        if (isRaftError(error, "RAFT_CORRUPT"))
          this.#link.report({ type: "damage", text: error.message, writes: update.writes });
        return undefined;
      }
    };
  }

  #onSlowRead(): void {
    const isRelapse = this.#parts.clock.now() < this.#fastAt + MAX_CALM_MS;
    this.#calmMs = isRelapse ? Math.min(4 * this.#calmMs, MAX_CALM_MS) : PACE_MS;
    this.#slow = {};
  }

  #onPace(pace: MirrorAnswer["pace"], now: number): void {
    if (this.#slow === undefined) return;
    const { since } = this.#slow;
    if (since?.slowReads !== pace.slowReads) this.#slow.since = { ...pace, at: now };
    else if (pace.queries >= since.queries + FAST_QUERIES && now >= since.at + this.#calmMs)
      [this.#slow, this.#fastAt] = [undefined, now];
  }

  async #run(
    { module, target, reader }: Pick<Asked, "module" | "target" | "reader">,
    { indexes: all, record, commandTimeoutMs }: Setup,
    overdue: ReadonlySet<string>,
  ): Promise<OwnOutcome | undefined> {
    const { clock } = this.#parts;
    // Only `node:vm` could interrupt a query, and it starts a thread each time. So the limit is only checked at each read and at the end.
    this.#runner ??= new QueryRunner({
      ...this.#parts,
      timeLimit: new TimeLimit(clock, commandTimeoutMs, (run) => run()),
    });
    const found = new Set<string>();
    const isOverdue = (key: string): boolean => overdue.has(key) || overdue.has(prefixIn(key));
    const view = this.#views.open(module.name, overdue.size > 0 ? { isOverdue, found } : undefined);
    let counted: CountedCall | undefined;
    const count: Asked["count"] = (end, ms) =>
      (counted = [{ module: target.module, name: target.name }, end, ms]);
    const indexes = indexesFor(module, all, record);
    const asked = { module, target, reader, view, indexes, count, timeout: NO_TIMEOUT };
    const outcome = await this.#runner.ask(asked);
    if (outcome instanceof Wait || outcome.type === "not-yet" || found.size > 0) return undefined;
    if (outcome.isLate === true) return outcome;
    if (counted !== undefined && this.#counted.push(counted) === 1)
      clock.defer(() => this.#next ?? this.#reportCounts());
    return outcome;
  }

  /** The counts share the message of the next request, if there is one. */
  #reportCounts(): void {
    const calls = this.#counted.splice(0);
    if (calls.length > 0) this.#link.report({ type: "counts", calls });
  }

  /** Like `Releases.marked`. */
  #marked<Row extends VersionedValue | undefined>(key: string, row: Row): Row {
    const all = this.#setup?.record.begun ?? [];
    if (row === undefined || all.length === 0) return row;
    const begun = all.filter(({ prefix }) => key.startsWith(prefix));
    const migration = lastPassed(begun, row.modifiedIndex);
    return migration === undefined ? row : { ...row, migration };
  }

  #onIdle(): void {
    const end = this.#askedAt + IDLE_MS;
    if (this.#parts.clock.now() < end) this.#idle.setFor(end);
    else this.forget();
  }
}
