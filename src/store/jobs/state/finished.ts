/**
 * The jobs that have finished recently, with their results. Each queue lists its jobs in the order in which they ended. The oldest jobs are
 * deleted when the list exceeds the limits in the queue's settings.
 *
 * They are stored in pages, because a record for each job would double the cost of applying a job on disk. Each page has a second, small
 * record with its ids, so that a search reads no data and results. Each `enqueue` with an id searches, and hardly ever finds one. So the list
 * has a Bloom filter for each page but the last (Bloom, 1970), which rules out nearly all pages without reading them.
 *
 * A finished workflow keeps its journal, which is then called its history. Histories get only the bytes that the jobs leave free, so they never
 * shorten the life of a job.
 */

import type { ValueCodec } from "../../../raft/interfaces/tables.ts";
import { MAX_KEPT_BYTES, MAX_KEPT_JOBS } from "../protocol/jobs.ts";
import type { FinishedState, JobStatus } from "../protocol/jobs.ts";
import { Deadlines } from "../../state/deadlines.ts";
import type { LeaseHolder } from "../../leases/state/leases.ts";
import type { Moment } from "../../state/moment.ts";
import { lengthOfAll, plainCodec } from "../../state/record-codecs.ts";
import type { Drafts, UndoableTables } from "../../state/undoable-tables.ts";
import type { Extent, Journals } from "./journals.ts";
import type { Job, Queue } from "./records.ts";
import { lengthOfFailures } from "./failures.ts";
import { atLimit } from "../../../raft/util/bounds.ts";

/**
 * Minimum time in milliseconds to keep a finished job, whatever the queue's settings are. Only `MAX_KEPT_JOBS` and `MAX_KEPT_BYTES`
 * override it. So a caller gets its result even if many jobs end together, or if the caller has to find a new leader.
 */
const GRACE_MS = 10_000;

/** Jobs that are too old are deleted in this many steps per `keepMs`, because each step costs an idle cluster a log entry. */
const STEPS = 10;

/** A page is full when it has `bounds.jobsPerPage` jobs, or this many bytes. */
const PAGE_BYTES = 64 * 1024;

/** The size of the filter of a page. With 100 ids and four bits for each, the filter passes about one in 200 other ids. */
const FILTER_BYTES = 256;

/**
 * The size of a finished job without its texts, as `roughSizeOf` counts it for other records. A higher estimate would be costly: the last
 * 10,000 small jobs alone would trigger a flush, so each page would be written shortly before it is deleted.
 */
const FIXED_BYTES = 90;

/** Placeholder for a workflow's journal in a page. Only the `Head` has the real journal, so dropping a history does not rewrite the page. */
const DROPPED = Object.freeze({ id: 0, length: 0 });

/** The outcome of a job that has finished. */
export interface Ending extends Pick<JobStatus, "result" | "resultProblem" | "error"> {
  readonly state: FinishedState;
}

/** A job that has finished. Its `time` is the cluster time of its end. */
export interface FinishedJob extends JobStatus, Pick<Job, "index" | "topic"> {
  /** Set if the job is a workflow that was undone because it was cancelled. */
  readonly isCancelled: boolean | undefined;
  readonly firstData?: string | undefined;
  /** Position in the list. Positions rise, but can have gaps. */
  readonly position: number;
  readonly bytes: number;
}

/** The finished jobs of a queue. */
interface List {
  /** The numbers of its pages, the oldest first. The number of a page is the position of the first job that it had. No page is empty. */
  readonly pages: number[];
  /** The filters of all pages but the last, one after another. It is replaced instead of being changed, and keeps the bits of deleted jobs. */
  filters: Uint8Array;
  count: number;
  bytes: number;
  /** The size of all histories, which is not a part of `bytes`. */
  historyBytes: number;
  /** No page with a lower number has a history. */
  historyPage: number;
  /** The position of the last job that was added. */
  position: number;
  /** The cluster time at which the first job is deleted, or 0 if there are no jobs. */
  deadline: number;
}

/** The journal of the finished workflow at a position of the list. */
type History = Extent & Readonly<Record<"position" | "size", number>>;

/** The summary of a page. */
interface Head {
  readonly ids: string[];
  /** The hashes of the ids, which are much faster to compare. */
  readonly hashes: number[];
  readonly histories: History[];
  bytes: number;
  /** The cluster time at which its first job has finished. */
  time: number;
}

/** The codec for pages. It uses JSON, which is several times faster than MessagePack for many small objects. */
export const pageCodec: ValueCodec<FinishedJob[]> = {
  encode: (jobs) => Buffer.from(JSON.stringify(jobs)),
  decode: (bytes) => JSON.parse(new TextDecoder().decode(bytes)) as FinishedJob[],
  sizeOf: (jobs) => jobs.reduce((sum, { bytes }) => sum + bytes + FIXED_BYTES, 0),
};

export class FinishedJobs {
  /** The moments at which queues delete jobs. Unlike other deadlines, they do not make an idle cluster write once a minute. */
  readonly deadlines: Deadlines;
  readonly #lists: Drafts<List>;
  readonly #heads: Drafts<Head>;
  readonly #pages: Drafts<FinishedJob[]>;
  readonly #tables: UndoableTables;
  readonly #journals: Journals;

  /** After each change, the caller must delete the discarded journals. */
  constructor(tables: UndoableTables, journals: Journals) {
    this.#journals = journals;
    this.#tables = tables;
    this.deadlines = Deadlines.in(tables, "finished-ends");
    this.#lists = tables.drafts("finished-lists", plainCodec(sizeOfList), copyOfList);
    this.#heads = tables.drafts("finished-heads", plainCodec(sizeOfHead), copyOfHead);
    this.#pages = tables.drafts("finished-jobs", pageCodec, (jobs) => jobs.slice());
  }

  /** Returns the most recently finished job with this `id`, if the queue keeps one. */
  latest(queue: string, id: string): FinishedJob | undefined {
    const page = this.#pagesWith(queue, id).at(-1);
    if (page === undefined) return undefined;
    const job = this.#pages.read(keyOf(queue, page)).findLast((each) => each.id === id);
    if (job?.journal === undefined) return job;
    const { histories } = this.#heads.read(keyOf(queue, page));
    const kept = histories.find(({ position }) => position === job.position);
    return kept === undefined ? job : { ...job, journal: kept };
  }

  /** Returns the number of jobs that a queue keeps, and their size with their histories. */
  sizeOf(queue: string): { readonly rows: number; readonly bytes: number } {
    const { count = 0, bytes = 0, historyBytes = 0 } = this.#lists.get(queue) ?? {};
    return { rows: count, bytes: count * FIXED_BYTES + bytes + historyBytes };
  }

  /** Returns the numbers of the pages that have a job with this id. */
  #pagesWith(queue: string, id: string): readonly number[] {
    const list = this.#lists.get(queue);
    if (list === undefined) return [];
    const { pages, filters } = list;
    const hash = hashOf(id);
    const [offset, mask] = bitsOf(hash);
    const view = new DataView(filters.buffer, filters.byteOffset, filters.length);
    const found: number[] = [];
    for (let at = 0; at < pages.length; at += 1) {
      const hasFilter = at < pages.length - 1;
      if (hasFilter && (view.getInt32(at * FILTER_BYTES + offset) & mask) !== mask) continue;
      const page = pages[at] as number;
      const { hashes, ids } = this.#heads.read(keyOf(queue, page));
      if (hashes.includes(hash) && ids.includes(id)) found.push(page);
    }
    return found;
  }

  /** Returns the jobs of a queue before a position, the newest first. */
  *newest(queue: string, before: number = Infinity): Generator<FinishedJob> {
    const { pages = [] } = this.#lists.get(queue) ?? {};
    for (const page of pages.filter((first) => first < before).toReversed()) {
      const jobs = this.#pages.read(keyOf(queue, page));
      yield* jobs.filter(({ position }) => position < before).toReversed();
    }
  }

  /** Adds a job, and takes over its journal. `holder` is the process that ran it. The caller must then call `trim`. */
  add(
    { keepBytes }: Readonly<Queue>,
    job: Readonly<Job>,
    { state, result, resultProblem, error = job.journal?.cause ?? job.error }: Ending,
    { time }: Moment,
    holder?: LeaseHolder,
  ): void {
    const { id, data, key, group, topic, report, failures, parent } = job;
    let bytes = lengthOfFailures(job) + (parent ? parent.queue.length + parent.id.length : 0);
    for (const text of [id, data, key, group, topic, report, result, resultProblem, error])
      if (text !== undefined) bytes += Buffer.byteLength(text);
    const list = this.#openList(job.queue);
    list.count += 1;
    list.bytes += bytes;
    list.position += 1;
    const pageKey = this.#pageWithRoom(job.queue, list, time);
    const head = this.#heads.linked(pageKey);
    head.ids.push(id);
    head.hashes.push(hashOf(id));
    head.bytes += bytes;
    this.#tables.onGrowth(bytes + FIXED_BYTES);
    this.#addHistory(list, head, job, keepBytes - bytes);
    this.#pages.linked(pageKey).push({
      id,
      state,
      data,
      key,
      group,
      topic,
      isCancelled: job.journal?.isCancelled,
      parent,
      round: job.journal?.round,
      firstData: job.journal?.firstData,
      journal: job.journal?.recorded ? DROPPED : undefined,
      priority: job.priority,
      attempt: job.attempt,
      report,
      result,
      resultProblem,
      error,
      failures,
      time,
      addedAt: job.addedAt,
      startedAt: job.state === "running" ? job.time : undefined,
      host: holder?.host,
      process: holder?.process,
      index: job.index,
      position: list.position,
      bytes,
    });
  }

  /** Keeps the newest job's journal as its history, unless it exceeds `room` bytes. It would evict all other histories, and then itself. */
  #addHistory(list: List, head: Head, { journal }: Readonly<Job>, room: number): void {
    if (journal === undefined) return;
    if (journal.recorded === 0 || journal.size > room) return this.#journals.discard(journal);
    const { id, length, lastPart, size } = journal;
    head.histories.push({ position: list.position, id, length, lastPart, size });
    list.historyBytes += size;
    list.historyPage = Math.min(list.historyPage, list.pages.at(-1) ?? 0);
  }

  /** Deletes the jobs with an id. Returns whether there were any. The caller must then call `trim`. */
  delete(queue: string, id: string): boolean {
    const pages = this.#pagesWith(queue, id);
    for (const page of pages) {
      const find = (): number => this.#heads.get(keyOf(queue, page))?.ids.indexOf(id) ?? -1;
      for (let at = find(); at !== -1; at = find()) this.#deleteAt(queue, page, at);
    }
    return pages.length > 0;
  }

  /** Deletes all jobs of a queue, which are at most 10,100. */
  clear(queue: string): void {
    const list = this.#lists.get(queue);
    if (list === undefined) return;
    for (const page of list.pages.slice()) this.#deletePage(queue, page);
    this.deadlines.delete({ time: list.deadline, id: queue });
    this.#lists.delete(queue);
  }

  /** Deletes the finished jobs and histories that exceed the queue's limits at this cluster time, and sets the deadline for the next deletion. */
  trim(queue: Readonly<Queue>, time: number): void {
    const { name, keepBytes } = queue;
    // If the deadline has passed, `deleteDue` deletes the jobs within the budget for expiries, so this call must not.
    const isBehind = (): boolean => (this.#lists.get(name)?.deadline || Infinity) <= time;
    this.#trimJobs(queue, time, isBehind() ? 0 : this.#tables.bounds.jobsPerCommand);
    const isOver = (list?: Readonly<List>): boolean =>
      list !== undefined && list.historyBytes > Math.max(0, keepBytes - list.bytes);
    // Overdue jobs must not push out the histories of those that stay.
    if (!isOver(this.#lists.get(name)) || isBehind()) return;
    const list = this.#lists.linked(name);
    for (const page of list.pages.filter((each) => each >= list.historyPage)) {
      if (!isOver(list)) return;
      list.historyPage = page;
      const { histories } = this.#heads.linked(keyOf(name, page));
      while (isOver(list) && histories.length > 0) this.#drop(list, histories.splice(0, 1));
    }
  }

  /** Deletes up to `limit` jobs of a queue whose deadline was removed, and returns their number. The caller must then call `trim`. */
  deleteDue(queue: Readonly<Queue>, time: number, limit: number): number {
    const list = this.#lists.linked(queue.name);
    const before = list.count;
    list.deadline = 0;
    this.#trimJobs(queue, time, limit);
    return before - list.count;
  }

  #drop(list: List, histories: readonly History[]): void {
    for (const history of histories) {
      this.#journals.discard(history);
      list.historyBytes -= history.size;
    }
  }

  #trimJobs(queue: Readonly<Queue>, time: number, limit: number): void {
    const { name } = queue;
    let left = limit;
    for (let list = this.#lists.get(name); list !== undefined; list = this.#lists.get(name)) {
      const [page] = list.pages;
      if (page === undefined) return this.#setDeadline(name, list.deadline, 0);
      const { ids, bytes, time: end } = this.#heads.read(keyOf(name, page));
      const due = dueTime(queue, list, end);
      // A busy queue deletes whole pages without reading them. A page goes only if the remaining jobs still reach one of the hard limits.
      if (list.count - ids.length >= MAX_KEPT_JOBS || list.bytes - bytes >= MAX_KEPT_BYTES)
        this.#deletePage(name, page);
      else if (due <= time && (left -= 1) >= 0) this.#deleteAt(name, page, 0);
      else return this.#setDeadline(name, list.deadline, due);
    }
  }

  /** Returns the key of the page that takes the newest job of a list. Creates a page if the last page is full or missing. */
  #pageWithRoom(queue: string, list: List, time: number): string {
    const last = keyOf(queue, list.pages.at(-1) ?? 0);
    const head = list.pages.length === 0 ? undefined : this.#heads.read(last);
    const isFull = atLimit(
      "jobsPerPage",
      (head?.ids.length ?? 0) >= this.#tables.bounds.jobsPerPage,
    );
    if (head !== undefined && !isFull && head.bytes < PAGE_BYTES) return last;
    const pageKey = keyOf(queue, list.position);
    list.pages.push(list.position);
    if (head !== undefined) list.filters = Buffer.concat([list.filters, filterOf(head.hashes)]);
    this.#heads.add(pageKey, { ids: [], hashes: [], histories: [], bytes: 0, time });
    this.#pages.add(pageKey, []);
    return pageKey;
  }

  #deleteAt(queue: string, page: number, at: number): void {
    const head = this.#heads.linked(keyOf(queue, page));
    if (head.ids.length === 1) return this.#deletePage(queue, page);
    const jobs = this.#pages.linked(keyOf(queue, page));
    const { bytes = 0, position } = jobs.splice(at, 1)[0] ?? {};
    head.ids.splice(at, 1);
    head.hashes.splice(at, 1);
    head.bytes -= bytes;
    head.time = jobs[0]?.time ?? 0;
    const list = this.#lists.linked(queue);
    list.count -= 1;
    list.bytes -= bytes;
    const kept = head.histories.findIndex((each) => each.position === position);
    if (kept !== -1) this.#drop(list, head.histories.splice(kept, 1));
  }

  #deletePage(queue: string, page: number): void {
    const pageKey = keyOf(queue, page);
    const { ids, bytes, histories } = this.#heads.read(pageKey);
    const list = this.#lists.linked(queue);
    this.#drop(list, histories);
    // If the last page goes, the one before it loses its filter.
    const start =
      FILTER_BYTES * Math.max(0, Math.min(list.pages.indexOf(page), list.pages.length - 2));
    const { filters } = list;
    list.filters = Buffer.concat([
      filters.subarray(0, start),
      filters.subarray(start + FILTER_BYTES),
    ]);
    list.pages.splice(list.pages.indexOf(page), 1);
    list.count -= ids.length;
    list.bytes -= bytes;
    this.#heads.delete(pageKey);
    this.#pages.delete(pageKey);
  }

  #setDeadline(id: string, before: number, time: number): void {
    if (time === before) return;
    if (before !== 0) this.deadlines.delete({ time: before, id });
    if (time !== 0) this.deadlines.add({ time, id });
    this.#lists.linked(id).deadline = time;
  }

  #openList(queue: string): List {
    const found = this.#lists.open(queue);
    if (found !== undefined) return found;
    const list = {
      pages: [],
      filters: new Uint8Array(),
      count: 0,
      bytes: 0,
      historyBytes: 0,
      historyPage: 0,
      position: 0,
      deadline: 0,
    };
    this.#lists.add(queue, list);
    return list;
  }
}

/** Returns the FNV-1a hash of an id, mixed once more. */
function hashOf(id: string): number {
  let hash = 0x811c9dc5;
  for (let at = 0; at < id.length; at += 1) hash = Math.imul(hash ^ id.charCodeAt(at), 0x01000193);
  // Ids often differ only in their last characters, which hardly reach the highest bits.
  return Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d);
}

/** Returns the four bits that stand for a hash in a filter. They share one word of 32 bits, so a search reads each filter only once. */
function bitsOf(hash: number): readonly [offset: number, mask: number] {
  // A shift uses only the lowest five bits of its count.
  const mask = (1 << hash) | (1 << (hash >>> 5)) | (1 << (hash >>> 10)) | (1 << (hash >>> 15));
  return [4 * (hash >>> 26), mask];
}

function filterOf(hashes: readonly number[]): Uint8Array {
  const view = new DataView(new ArrayBuffer(FILTER_BYTES));
  for (const [offset, mask] of hashes.map(bitsOf))
    view.setInt32(offset, view.getInt32(offset) | mask);
  return new Uint8Array(view.buffer);
}

function copyOfList(list: List): List {
  return { ...list, pages: list.pages.slice() };
}

function copyOfHead(head: Head): Head {
  const { ids, hashes, histories } = head;
  return { ...head, ids: ids.slice(), hashes: hashes.slice(), histories: histories.slice() };
}

function sizeOfList({ pages, filters }: List): number {
  return 57 + 8 * pages.length + filters.length;
}

function sizeOfHead({ ids, histories }: Head): number {
  return 24 + 8 * ids.length + 48 * histories.length + lengthOfAll(ids);
}

function keyOf(queue: string, page: number): string {
  return `${queue}\0${page}`;
}

/** Returns the cluster time at which the oldest job of a list must be deleted. `end` is the cluster time at which that job finished. */
function dueTime(queue: Readonly<Queue>, { count, bytes }: Readonly<List>, end: number): number {
  return count > queue.keepJobs || bytes > queue.keepBytes ? endOfGrace(end) : endOfAge(queue, end);
}

/** Returns the cluster time at which a job that has finished at `end` is too old. */
export function endOfAge({ keepMs }: Readonly<Queue>, end: number): number {
  return Math.max(endOfGrace(end), roundUp(end + keepMs, Math.ceil(keepMs / STEPS)));
}

function endOfGrace(end: number): number {
  return roundUp(end + GRACE_MS, GRACE_MS);
}

function roundUp(time: number, step: number): number {
  return Math.ceil(time / step) * step;
}
