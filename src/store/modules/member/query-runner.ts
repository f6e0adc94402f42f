/** Runs the queries of modules, on any member or in a caller. Each one reads a view of the keys, so it sees one log index while later commands are applied. */

import { isError, rejection } from "../../../raft/errors.ts";
import type { Timer } from "../../../raft/interfaces/clock.ts";
import type { Logger } from "../../../raft/interfaces/logger.ts";
import { repeated, Wait } from "../../../raft/interfaces/waiting.ts";
import type { Reader } from "../../../raft/server/server.ts";
import { isPromise } from "../../../raft/util/promises.ts";
import { notLeading } from "../../watch/member/broadcasts.ts";
import { readRows, rowOf, type Fits } from "./index-reads.ts";
import type { VisitQuery } from "../../member/state-machine.ts";
import type { View } from "./views.ts";
import type { IndexRangeOptions, IndexScanOptions, Row } from "../protocol/index-types.ts";
import { equalTo, rangesOf, rowFrom } from "../protocol/indexes.ts";
import type { EntryRange, IndexTarget } from "../protocol/indexes.ts";
import { allPages, pageOf, rangeQuery, type RangeOptions } from "../../keys/protocol/ranges.ts";
import { notYetError, type CallOutcome, type NotYet } from "../protocol/module-calls.ts";
import { keyIn, tablesIn } from "../protocol/define-module.ts";
import type { Module, ModuleTable, QueryTable } from "../protocol/define-module.ts";
import { mayAnswer, type ReleaseRecord } from "../../releases/protocol.ts";
import type { OwnOutcome } from "../../protocol/shared-memory.ts";
import { lengthOf, type StoredValue } from "../../protocol/values.ts";
import { readyIn, type Index } from "../state/indexes.ts";
import { Allowance, overheadOf } from "./memory-limit.ts";
import { AsyncQueries } from "./async-queries.ts";
import type { CallCounts, CallEnd } from "./call-counts.ts";
import type { Runner } from "./context.ts";
import { bugIn, copied, invoke, isKnown, returned, thrown, type Target } from "./outcomes.ts";
import { TURN_MS, type Task } from "./time-limit.ts";
import { atLimit } from "../../../raft/util/bounds.ts";
import { Line, SHED, Shedder, type QueueTimeout } from "../../../raft/util/load-shedding.ts";
import { lastMigrationOf, lenientReader, passedBy, readRow } from "../protocol/rows.ts";
import type { ReadRow } from "../protocol/rows.ts";
import type { KeptIndexes } from "../../releases/member/kept-indexes.ts";

/** Maximum duration of an `async` query in milliseconds. */
export const MAX_QUERY_MS = 5000;

/**
 * Number of reads after which a query checks how long the event loop has been blocked. Short queries never check, so they are not blamed
 * for the time that other queries take.
 */
const READS_PER_CHECK = 1024;

/** Extra bytes charged for each unanswered query, because its view and its callbacks need memory, too. */
const QUERY_BYTES = 768;

const CROWDED = rejection("RAFT_OVERLOADED", "the running queries have read too much together");

/** A call of a query. */
export interface Asked {
  readonly module: Module;
  readonly target: Target;
  readonly view: View;
  /** The indexes at the log index of the view. */
  readonly indexes: readonly Index[];
  readonly reader: Reader;
  readonly timeout: QueueTimeout;
  /** Counts the call, if it has run. */
  readonly count: (end: CallEnd, ms: number) => void;
}

interface Query extends Asked, Task {
  allowance: Allowance;
  /** Whether this query was stopped because the running queries together have read too much. */
  isCrowded?: boolean;
  /** Set if an index is not ready. It is kept here because the query could catch an error. */
  notYet?: NotYet;
  /** Ends the query. Without an outcome, it is refused because it has waited too long. */
  readonly end: (outcome?: OwnOutcome) => void;
  hasEnded: boolean;
  /** Ends an `async` query that takes too long. */
  timer?: Timer;
  /** The end of the turn in which the query has run. */
  ranAt?: number;
  /** In a caller, the number of range reads that have failed after `MAX_QUERY_MS`. */
  lateReads?: number;
}

interface Surroundings extends Pick<Runner, "clock" | "timeLimit" | "bounds"> {
  readonly logger: Logger;
  /**
   * Only set in the thread of a caller. There, a result is copied instead of encoded, and an invalid row ends the query.
   * The function marks an error, so that it does not end the process if a query has not awaited its promise yet.
   */
  readonly survivable?: (error: Error) => Error;
  /** In a caller, wraps each run of a query, so that the run's promises can be told from those of the service. */
  readonly track?: <Value>(run: () => Value) => Value;
  /** Called at the start and the end of the separate turn in which a caller continues a lost query; see `isLost`. */
  readonly onLostTurn?: ((isRunning: boolean) => void) | undefined;
}

/** Returns the query for the state machine. A member without the code sends the client to the leader, which refuses the call. */
export function queryFor(
  { modules, rollout, host, checkQuery }: Runner,
  queries: QueryRunner,
  counts: CallCounts,
  call: Pick<Asked, "target" | "reader" | "timeout">,
): VisitQuery {
  const { target } = call;
  const module = modules.get(target.module);
  const count: Asked["count"] = (end, ms) => counts.add("query", target, end, ms);
  const visit: VisitQuery["visit"] = (keys, openView) => {
    const hasCode = isKnown(module, "queries", target) && rollout.own.waitingFor === undefined;
    if (hasCode && mayAnswer(rollout.record, module, target.name)) {
      counts.publish();
      const view = openView(module.name);
      const indexes = indexesFor(module, keys.indexes.all, rollout.record, rollout.own.keptIndexes);
      const asked = { ...call, module, view, indexes, count };
      const ask = (code: Module) => {
        view.readers += 1;
        return queries.ask(
          code === module ? asked : { ...asked, module: code, count: () => undefined },
        );
      };
      const running = checkQuery?.(module, target.name, ask).finally(() => view.close());
      return (running ?? queries.ask(asked)).then((outcome) =>
        outcome instanceof Wait ? outcome : { type: "call", outcome },
      );
    }
    if (!host.isLeader) throw notLeading(host);
    return { type: "call", outcome: rollout.waiting };
  };
  if (host.isLeader && rollout.isActive && !isKnown(module, "queries", target)) {
    const text = `the active release lacks the query ${target.module}.${target.name}: deploy it in the option modules of the members`;
    throw rejection(modules.size > 0 ? "RAFT_VERSION_MISMATCH" : "RAFT_INVALID_COMMAND", text);
  }
  return { type: "visit", overhead: QUERY_BYTES + overheadOf(target.arguments), visit };
}

/** Returns the indexes as a module sees them. If its table has a migration that has not begun, an index waits, unless it is `kept`. */
export function indexesFor(
  module: Module,
  all: readonly Index[],
  { begun }: ReleaseRecord,
  kept?: KeptIndexes,
): readonly Index[] {
  const ahead = tablesIn(module).filter(
    ({ prefix, migrations }) => migrations.length > passedBy(begun, prefix, Infinity),
  );
  if (ahead.length === 0) return all;
  return all.map((index) => {
    const table = ahead.find(({ prefix }) => prefix === index.prefix);
    const isRight = table === undefined || kept?.staysUpTo(index, lastMigrationOf(table));
    return isRight ? index : { ...index, awaitsMigration: true };
  });
}

export class QueryRunner {
  readonly #runner: Surroundings;
  readonly #isInCaller: boolean;
  readonly #waiting = new Line<Query>();
  /** Not set in a caller. There, the application also stalls the event loop, so a stall says nothing about the queries. */
  readonly #async: AsyncQueries | undefined;
  readonly #shedder = new Shedder();
  #isTurnDue = false;
  /** The running queries that have read data. `#length` is the total length of that data. */
  readonly #readers = new Set<Query>();
  #length = 0;
  /** Number of range scans in progress. `#nextScans` has the functions that start the waiting scans. */
  #scans = 0;
  readonly #nextScans = new Set<() => void>();
  /** In a caller, the time until which queries go on without a pause in this turn of the event loop. */
  #sliceEnd: number | undefined;

  constructor(runner: Surroundings) {
    const { clock, timeLimit } = runner;
    this.#runner = runner;
    this.#isInCaller = runner.survivable !== undefined;
    const isCongested = (): boolean => this.#nextScans.size + timeLimit.paused > 0;
    if (!this.#isInCaller)
      this.#async = new AsyncQueries(clock, timeLimit, () => this.#continueLater(), isCongested);
  }

  /** Runs a query, and closes its view. Rejects, or returns a `Wait`, if the query must run again. */
  async ask(asked: Asked): Promise<OwnOutcome | Wait> {
    const { target, view, reader, timeout } = asked;
    const label = `${target.module}.${target.name}`;
    const outcome = await new Promise<OwnOutcome | Error>((resolve) => {
      const end = (value?: OwnOutcome): void => {
        if (!query.hasEnded) this.#count(query, value);
        query.hasEnded = true;
        this.#waiting.delete(query);
        this.#async?.onEnd(query);
        this.#release(query);
        query.timer?.cancel();
        reader.onGone.delete(abandon);
        resolve(query.isCrowded === true ? CROWDED : (query.notYet ?? value ?? SHED));
      };
      const abandon = (): void => end(thrown(rejection("RAFT_ABORTED", "the client has gone")));
      const allowance = new Allowance(label);
      const query: Query = {
        ...asked,
        label,
        allowance,
        end,
        // A caller does not retry a slow query. It leaves the second try to a member.
        wasSlow: this.#isInCaller,
        ms: 0,
        hasEnded: false,
      };
      if (reader.hasGone) return abandon();
      reader.onGone.add(abandon);
      this.#waiting.add(query, timeout.sender);
      if (!this.#isTurnDue) this.#runner.clock.soon(() => this.#continue());
      this.#isTurnDue = true;
    });
    view.close();
    if (view.failure !== undefined && !view.isOutdated) throw view.failure.error;
    if (isError(outcome)) throw outcome;
    return view.isOutdated ? repeated() : outcome;
  }

  #count({ count, ms, ranAt, timer, view, notYet, isCrowded }: Query, outcome?: OwnOutcome): void {
    if (ranAt === undefined) return;
    const asyncMs = timer === undefined ? 0 : this.#runner.clock.now() - ranAt;
    const isRepeated = view.isOutdated || notYet !== undefined;
    const end = outcome?.type === "returned" && isCrowded !== true ? "returned" : "thrown";
    count(isRepeated ? undefined : end, ms + asyncMs);
  }

  #continueLater(): void {
    if (this.#isTurnDue || this.#waiting.size === 0) return;
    this.#isTurnDue = true;
    this.#runner.timeLimit.defer(() => this.#continue());
  }

  #continue(): void {
    const { timeLimit } = this.#runner;
    timeLimit.waitForTurn(() => {
      try {
        this.#turn();
        this.#shedder.search(this.#runner.clock.now(), (isLate) => {
          for (const query of this.#waiting.all) if (isLate(query.timeout)) query.end();
        });
      } finally {
        timeLimit.endTurn();
      }
    });
  }

  #turn(): void {
    const { clock, logger, timeLimit, track } = this.#runner;
    const admitted = this.#async?.admit([...this.#waiting]) ?? [...this.#waiting];
    this.#isTurnDue = false;
    if (admitted.length === 0) return;
    const run = (query: Query): OwnOutcome | Promise<OwnOutcome> =>
      track === undefined ? this.#run(query) : track(() => this.#run(query));
    const { results, late } = timeLimit.runSome(
      admitted,
      run,
      this.#isInCaller ? undefined : logger,
    );
    const started = admitted.slice(0, results.length + (late === undefined ? 0 : 1));
    for (const query of started) this.#waiting.serve(query);
    this.#continueLater();
    const now = clock.now();
    for (const [at, query] of started.entries()) {
      query.ranAt = now;
      const { label, end } = query;
      const result = results[at] ?? this.#late(timeLimit.error(label));
      if (!isPromise(result)) {
        this.#async?.onResult(query);
        end(result);
        continue;
      }
      if (query.hasEnded) continue;
      this.#async?.onStart(query);
      query.timer = clock.setTimer(MAX_QUERY_MS, () =>
        end(
          this.#late(rejection("RAFT_QUERY_FAILED", `${label} took more than ${MAX_QUERY_MS} ms`)),
        ),
      );
      void result.then(end);
    }
  }

  /** Returns the outcome for the error of a time limit. In a caller, other code may have taken the time. */
  #late(error: unknown): OwnOutcome {
    return this.#isInCaller ? { ...thrown(error), isLate: true } : thrown(error);
  }

  #run(query: Query): OwnOutcome | Promise<OwnOutcome> {
    const { module, target, label } = query;
    const outcomeOf = this.#isInCaller ? copied : returned;
    const failed = (error: unknown): CallOutcome => {
      // In a caller, a lost query may have read inconsistent data, so its error need not be a bug.
      const bug = this.#isInCaller && isLost(query) ? undefined : bugIn(label, error);
      if (bug !== undefined) this.#runner.clock.soon(() => this.#runner.logger.warn(bug));
      return thrown(error);
    };
    const context: Record<string, unknown> = {};
    for (const table of tablesIn(module)) context[table.name] = this.#tableOf(table, query);
    try {
      // The query may have run before, until it was interrupted.
      this.#release(query);
      const result = invoke(module.queries, target, context, {
        take: (value) => this.#take(query, value),
      });
      if (!isPromise(result)) {
        this.#release(query);
        return outcomeOf(label, result);
      }
      return Promise.resolve(result)
        .then((value) => outcomeOf(label, value))
        .catch(failed);
    } catch (error) {
      return failed(error);
    }
  }

  /** Counts a value that a query has read. Throws if this query, or all queries together, have read too much. */
  #take(query: Query, value: StoredValue | undefined, key?: string): void {
    const { allowance } = query;
    const before = allowance.length;
    // In a caller, a lost query goes on, with a new allowance of its own.
    if (query.hasEnded && this.#isInCaller) return allowance.take(value, key);
    if (query.hasEnded) throw rejection("RAFT_QUERY_FAILED", `${query.label} has ended`);
    try {
      allowance.take(value, key);
    } finally {
      this.#readers.add(query);
      this.#length += allowance.length - before;
    }
    query.isCrowded ||=
      this.#length > this.#runner.bounds.queriedLength &&
      this.#readers.values().next().value !== query;
    if (!atLimit("queriedLength", query.isCrowded)) return;
    if (!this.#isInCaller) throw CROWDED;
    query.end();
  }

  #release(query: Query): void {
    if (!this.#readers.delete(query)) return;
    this.#length -= query.allowance.length;
    query.allowance = new Allowance(query.label);
  }

  /** Calls `scan` as soon as fewer than `bounds.scans` scans are running. */
  async #inTurn<Value>(scan: () => Promise<Value>): Promise<Value> {
    // Leaves the synchronous part first. The time limit can interrupt that part without running `finally`, which would leak the scan's slot.
    await Promise.resolve();
    if (!atLimit("scans", this.#scans >= this.#runner.bounds.scans)) this.#scans += 1;
    else await new Promise<void>((resolve) => this.#nextScans.add(resolve));
    try {
      return await scan();
    } finally {
      const [next] = this.#nextScans;
      if (next === undefined) this.#scans -= 1;
      else if (this.#nextScans.delete(next)) next();
    }
  }

  /** Lets other code run. In a caller, the application can make a pause very long, so queries pause only once per `TURN_MS`. */
  #pause(): Promise<void> {
    const { clock, timeLimit } = this.#runner;
    if (!this.#isInCaller) return timeLimit.pause();
    if (this.#sliceEnd === undefined) clock.defer(() => (this.#sliceEnd = undefined));
    if (clock.now() < (this.#sliceEnd ??= clock.now() + TURN_MS)) return Promise.resolve();
    return new Promise((resolve) => clock.defer(resolve));
  }

  /**
   * In a caller, settles a range read even if its query is lost, so that the query's `finally` blocks run. A rejection can reach a branch that
   * is not awaited yet, so the read rejects only if the query has ended or the read has failed. An outdated query runs to its end.
   */
  #unlessLost<Page>(query: Query, page: Promise<Page>): Promise<Page> {
    if (!this.#isInCaller) return page;
    return new Promise((resolve, reject) => {
      const drop = (): void => {
        query.end();
        // A query that repeats each failed read must neither block the service nor run forever.
        const isEndless = this.#runner.clock.now() > (query.ranAt ?? 0) + MAX_QUERY_MS;
        if (isEndless && (query.lateReads = (query.lateReads ?? 0) + 1) > READS_PER_CHECK) return;
        const error = rejection("RAFT_ABORTED", `this run of ${query.label} was dropped`);
        this.#continueLost(() => reject(error));
      };
      page.then(
        (found) => {
          if (query.hasEnded) drop();
          else if (isLost(query)) this.#continueLost(() => resolve(found));
          else resolve(found);
        },
        () => (isLost(query) ? drop() : resolve(page)),
      );
    });
  }

  /** Settles a lost query's read in a separate turn. Even a correct query can then throw, and the turn shows where such errors come from. */
  #continueLost(settle: () => void): void {
    const { clock, onLostTurn } = this.#runner;
    clock.defer(() => {
      onLostTurn?.(true);
      settle();
    });
    clock.defer(() => onLostTurn?.(false));
  }

  /** Marks the errors of a read in a caller. They can reach a branch of the query that is not awaited yet. */
  #surviving<Given extends unknown[], Value>(read: (...given: Given) => Value) {
    const { survivable } = this.#runner;
    if (survivable === undefined) return read;
    const marked = (error: unknown): unknown => (isError(error) ? survivable(error) : error);
    return (...given: Given): Value => {
      try {
        const value = read(...given);
        if (value instanceof Promise) value.catch(marked);
        return value;
      } catch (error) {
        throw marked(error);
      }
    };
  }

  /** Number of rows in the first page of a scan. It is small, because the query may stop early. */
  get #firstRows(): number {
    return Math.ceil(this.#runner.bounds.itemsPerPart / 10);
  }

  /**
   * Counts the rows of a scan. Rows that it reads ahead need memory, so they count until the query stops the scan. But they leave most of
   * the remaining allowance to the query.
   */
  #scan<Item>(
    query: Query,
    open: (fits: Fits) => AsyncIterableIterator<Item, undefined>,
  ): AsyncIterableIterator<Item> {
    const { allowance } = query;
    /** The counted lengths of the rows that were read. The query has requested the first `requested` of them. */
    const lengths: number[] = [];
    let [requested, ahead] = [0, 0];
    const rows = open(({ key, value }) => {
      const before = allowance.length;
      ahead = lengths.length < requested ? 0 : ahead + key.length + lengthOf(value);
      const room = Math.min(this.#runner.bounds.rangeBytes, allowance.room);
      if (atLimit("rangeBytes", ahead > room)) return false;
      this.#take(query, value, key);
      lengths.push(allowance.length - before);
      return true;
    });
    const scan = {
      next: this.#surviving(() => {
        requested += 1;
        return rows.next();
      }),
      return: async () => {
        await rows.return?.();
        const unused = lengths.splice(requested).reduce((sum, length) => sum + length, 0);
        if (query.allowance === allowance && !query.hasEnded) this.#length -= unused;
        allowance.length -= unused;
        return { done: true, value: undefined } as const;
      },
      [Symbol.asyncIterator]: () => scan,
    };
    return scan;
  }

  /** Returns a function that checks the time limits before a read. In a caller, a synchronous read goes on if the query is lost. */
  #viewInTime(query: Query): () => View {
    const { clock, timeLimit } = this.#runner;
    const deadline = clock.now() + MAX_QUERY_MS;
    let reads = 0;
    return () => {
      try {
        timeLimit.check();
        reads += 1;
        // No timer would end a loop that only awaits reads from memory.
        if (reads % READS_PER_CHECK === 0) timeLimit.checkAsync(query.label);
        else if (this.#isInCaller) return query.view;
        const isOver = query.hasEnded || (query.view.isOutdated && !this.#isInCaller);
        if (!isOver && clock.now() <= deadline) return query.view;
        throw rejection("RAFT_QUERY_FAILED", `${query.label} has ended, or took too long`);
      } catch (error) {
        // The query could catch the error, and give another answer than on a member.
        if (this.#isInCaller) query.end(this.#late(error));
        throw error;
      }
    };
  }

  #tableOf(type: ModuleTable, query: Query): QueryTable<unknown> {
    const { prefix } = type;
    const { bounds, logger } = this.#runner;
    // In a caller, an invalid row ends the query. A member then repeats it, so that the member's log and metrics show the row.
    const read: ReadRow = this.#isInCaller
      ? (key, stored, migration) => readRow(type, key, stored, migration, () => query.end())
      : lenientReader(type, logger);
    const view = this.#viewInTime(query);
    const readRange = async (options: RangeOptions = {}, fits?: Fits) => {
      const [open, keys] = [view(), rangeQuery(options, prefix)];
      const take = (value: StoredValue, key: string): void => this.#take(query, value, key);
      const { entries, more } = await this.#inTurn(async () => {
        if (query.hasEnded) return { entries: [], more: false };
        if (fits === undefined) return open.range(keys, take);
        const page = await open.range(keys, () => undefined, bounds.rangeBytes);
        const end = page.entries.findIndex(([key, value]) => !fits({ key, value }));
        return end === -1 ? page : { entries: page.entries.slice(0, end), more: true };
      });
      // The member must get a turn between the ranges of a query.
      await this.#pause();
      const rows = entries.map(([key, value, migration]) =>
        rowFrom({ key: key.slice(prefix.length), value, migration }, read),
      );
      return pageOf(rows, more);
    };
    const range = (options?: RangeOptions, fits?: Fits) =>
      this.#unlessLost(query, readRange(options, fits));
    const table: QueryTable<unknown> = {
      get: this.#surviving((key) => {
        const found = view().row(keyIn(prefix, key));
        this.#take(query, found?.value);
        return found && read(key, found.value, found.migration);
      }),
      has: this.#surviving((key) => view().get(keyIn(prefix, key)) !== undefined),
      range: this.#surviving((options) => {
        const entries = range(options);
        // The query may await it later, or never. An unhandled rejection would end the process.
        entries.catch(() => undefined);
        return entries;
      }),
      scan: (options = {}) =>
        this.#scan(query, (fits) =>
          allPages(options, this.#firstRows, (page) => range(page, fits)),
        ),
    };
    for (const index of type.indexes)
      Reflect.set(table, index.name, this.#indexOf(index, query, view, read));
    return table;
  }

  #indexOf(target: IndexTarget, query: Query, view: () => View, read: ReadRow): object {
    const ready = (): Index => {
      const index = readyIn(query.indexes, target);
      if ("reason" in index) throw notYetError((query.notYet ??= index));
      return index;
    };
    const get = this.#surviving((...values: unknown[]): unknown => {
      const [equal, index] = [equalTo(target, values), ready()];
      const entry = view().get(index.id + equal);
      if (index.kind === "count") return entry ?? 0;
      const row = rowOf(index, entry, (key) => view().row(key));
      this.#take(query, row?.value);
      return row && rowFrom(row, read);
    });
    if (target.kind === "count") return { get };
    const pause = () => this.#pause();
    const take = ({ key, value }: Row<StoredValue>): boolean => {
      this.#take(query, value, key);
      return true;
    };
    const readPage = async (entries: EntryRange, fits: Fits) => {
      const [open, index] = [view(), ready()];
      const page = await this.#inTurn(async () =>
        query.hasEnded ? { rows: [] } : readRows(open, index, entries, fits, pause),
      );
      await pause();
      return page;
    };
    const { range, scan } = rangesOf(target, this.#firstRows, read, (entries, fits: Fits) =>
      this.#unlessLost(query, readPage(entries, fits)),
    );
    const ranges = {
      range: this.#surviving((given?: IndexRangeOptions) => range(given, take)),
      scan: (given?: IndexScanOptions) => this.#scan(query, (fits) => scan(given, fits)),
    };
    return target.kind === "unique" ? { get, ...ranges } : ranges;
  }
}

/** Returns whether the result of a query will be dropped. */
function isLost({ hasEnded, notYet, view }: Query): boolean {
  return hasEnded || notYet !== undefined || view.isOutdated || view.failure !== undefined;
}
