/**
 * The journals of all workflows. A journal has its own number, so its entries stay in place when its job finishes or becomes a dead letter.
 *
 * Small entries share a record, which is called a part. A journal outlives its job as its history, so even the shortest one reaches the disk.
 */

import { createHash } from "node:crypto";
import type { StateTable, ValueCodec } from "../../../raft/interfaces/tables.ts";
import type { Steps } from "../../../raft/util/promises.ts";
import type { SendOperation } from "../protocol/job-operations.ts";
import type { JobEnd } from "../protocol/jobs.ts";
import { bytesOfEntry, isCounted } from "../protocol/journals.ts";
import type { JournalEntry, JournalHead, NewEntry, OutcomeEntry } from "../protocol/journals.ts";
import { sorted } from "../../protocol/plain-data.ts";
import type { Agenda } from "../../state/agenda.ts";
import { keyOnlyCodec, plainCodec } from "../../state/record-codecs.ts";
import type { Drafts, UndoableTables } from "../../state/undoable-tables.ts";
import type { Job } from "./records.ts";
import { atLimit } from "../../../raft/util/bounds.ts";

const LAST_ID = "last";

/** Maximum size in bytes of a part with several entries. Each new entry rewrites the last part. */
const PART_BYTES = 4096;

/** Consecutive entries of a journal, and their size in bytes. */
interface Part {
  readonly entries: JournalEntry[];
  bytes: number;
}

/** The codec for parts. It uses JSON, which is faster than MessagePack for small objects, and leaves out the many fields that are not set. */
export const partCodec: ValueCodec<Part> = {
  encode: ({ bytes, entries }) => Buffer.from(JSON.stringify([bytes, entries])),
  decode(stored) {
    const text = new TextDecoder().decode(stored);
    const [bytes, entries] = JSON.parse(text) as [number, JournalEntry[]];
    return { entries, bytes };
  },
  sizeOf: ({ bytes }) => bytes,
};

/** The fields of a head that are needed to read and to delete its journal. */
export type Extent = Pick<JournalHead, "id" | "length" | "lastPart">;

/** A job or a dead letter. */
type Owner = Pick<Job, "journal">;

type OpenHead = { -readonly [Name in keyof JournalHead]: JournalHead[Name] };

export class Journals {
  readonly #tables: UndoableTables;
  /** The key of a part is the id of its journal and the position of its first entry. */
  readonly #parts: Drafts<Part>;
  /** The ids of the signals of each job, and the same ids by their numbers. A restart leaves them in place. */
  readonly #signalIds: StateTable<true>;
  readonly #signalOrder: StateTable<string>;
  readonly #ids: StateTable<number>;
  /** The journals that the current command must delete, each with the position of its last part. */
  readonly #discarded: Agenda;
  /** The same for the ids of signals, each with its range. */
  readonly #discardedIds: Agenda;

  constructor(tables: UndoableTables) {
    this.#tables = tables;
    this.#parts = tables.drafts("journals", partCodec, copyOfPart);
    this.#signalIds = tables.table("signal-ids", keyOnlyCodec);
    this.#signalOrder = tables.table("signal-order", plainCodec());
    this.#discardedIds = tables.agenda("discarded-signal-ids");
    this.#ids = tables.table("journal-ids", plainCodec());
    this.#discarded = tables.agenda("discarded-journals");
  }

  /** Returns a page of entries, after the first `after` ones. `show` can replace each entry. */
  page(
    id: number,
    after: number,
    show?: (entry: JournalEntry) => JournalEntry,
  ): readonly JournalEntry[] {
    const page: JournalEntry[] = [];
    let bytes = 0;
    for (const stored of this.entries(id, after)) {
      const entry = show?.(stored) ?? stored;
      page.push(entry);
      bytes += bytesOfEntry(entry);
      if (atLimit("journalPageBytes", bytes >= this.#tables.bounds.journalPageBytes)) break;
    }
    return page;
  }

  /** Iterates over the entries of a journal, after the first `after` ones. */
  *entries(id: number, after: number): Generator<JournalEntry> {
    const read = (start: number) => this.#parts.get(`${id}/${start}`)?.entries;
    let start = this.#startOfPart(id, after);
    for (let part = read(start); part !== undefined; part = read((start += part.length)))
      yield* part.slice(Math.max(0, after - start));
  }

  #startOfPart(id: number, position: number): number {
    const earliest = Math.max(0, position - this.#tables.bounds.entriesPerPart + 1);
    let start = position;
    while (start > earliest && this.#parts.get(`${id}/${start}`) === undefined) start -= 1;
    return start;
  }

  /**
   * Returns whether the entries fit. The outcomes of children have a separate limit of three times `journalBytes`, enough for 3,000 of the
   * largest. An undo must be able to finish, so it gets twice the room, and its outcomes do not count.
   */
  hasRoom({ journal, isUndoing }: Readonly<Job>, entries: readonly NewEntry[]): boolean {
    const { journalEntries, journalBytes } = this.#tables.bounds;
    const added = entries.filter(isCounted).length;
    const count = (journal?.recorded ?? 0) - (journal?.retries ?? 0) + added;
    const bytes = entries.reduce((sum, entry) => sum + bytesOfEntry(entry), journal?.bytes ?? 0);
    if (!isUndoing && atLimit("journalBytes", (journal?.outcomeBytes ?? 0) > 3 * journalBytes))
      return false;
    const factor = isUndoing ? 2 : 1;
    if (atLimit("journalEntries", count > factor * journalEntries)) return false;
    return !atLimit("journalBytes", bytes > factor * journalBytes);
  }

  /** Appends the entries of a worker. */
  record(job: Owner, entries: readonly NewEntry[], time: number): JournalHead {
    const head = this.open(job);
    for (const entry of entries) {
      const { kind, name, type, value } = entry;
      this.#append(head, { ...entry, job: undefined, time });
      head.recorded += 1;
      if (!isCounted(entry)) head.retries += 1;
      head.bytes += bytesOfEntry(entry);
      if (kind === "receive" && value !== undefined && head.unread > 0) head.unread -= 1;
      if (kind === "step" && type === "started") head.step = name;
      if (kind === "step" && name === head.step && (type === "done" || type === "failed"))
        head.step = undefined;
    }
    return head;
  }

  /** Returns whether the job has got a signal with this id before. */
  isRepeated({ journal }: Owner, id: string | undefined): boolean {
    if (journal?.signalIds === undefined || id === undefined) return false;
    return this.#signalIds.get(`${journal.signalIds.owner}/${id}`) !== undefined;
  }

  addSignal(job: Owner, signal: SendOperation, time: number, wallTime?: number): JournalHead {
    const [head, { name, data, id, trace }] = [this.open(job), signal];
    const entry = { kind: "signal", name, value: data, id, time, wallTime } as const;
    this.#append(head, trace === undefined ? entry : { ...entry, trace });
    head.unread += 1;
    if (id === undefined) return head;
    const { owner = head.id, first = 0, next = 0 } = head.signalIds ?? {};
    this.#signalIds.set(`${owner}/${id}`, true);
    this.#signalOrder.set(`${owner}/${next}`, id);
    head.signalIds = { owner, first, next: next + 1 };
    return head;
  }

  /** Appends the outcome of a child, even to a full journal. */
  addOutcome(job: Owner, outcome: Omit<OutcomeEntry, "kind">, time: number): JournalHead {
    const head = this.open(job);
    this.#append(head, { kind: "outcome", ...outcome, time });
    head.children = (head.children ?? 0) - 1;
    head.outcomeBytes = (head.outcomeBytes ?? 0) + bytesOfEntry(outcome);
    return head;
  }

  /** Discards the journal of a job, and returns the head of its next one. The caller must not hold a draft. */
  *restart(job: Readonly<Job>, { seen, unread }: JobEnd<"restarted">): Steps<JournalHead> {
    const { id = 0, length = 0, round = 1, firstData = digestOf(job.data) } = job.journal ?? {};
    const head = this.open({ journal: undefined });
    const positions = new Set(unread);
    for (let position = seen; position < length; position += 1) positions.add(position);
    for (const position of positions) {
      const [entry] = this.entries(id, position);
      if (entry?.kind === "signal") this.#append(head, entry);
      yield this.#tables.makeRoom();
    }
    this.discard(job.journal);
    if (job.journal?.surplus !== undefined) head.surplus = job.journal.surplus;
    const ids = job.journal?.signalIds;
    if (ids !== undefined) {
      const first = Math.max(ids.first, ids.next - this.#tables.bounds.keptSignalIds);
      if (atLimit("keptSignalIds", first > ids.first))
        yield* this.#deleteIds(ids.owner, ids.first, first);
      head.signalIds = { ...ids, first };
    }
    return { ...head, unread: head.length, round: round + 1, firstData };
  }

  /** Marks the ids of the signals of a job that has ended for `deleteDiscarded`. */
  discardIds({ journal }: Owner): void {
    const ids = journal?.signalIds;
    if (ids !== undefined) this.#discardedIds.add(`${ids.owner}/${ids.first}/${ids.next}`);
  }

  /** Marks the journal of a job, a dead letter or a history for `deleteDiscarded`. */
  discard(head: Extent | undefined): void {
    if (head !== undefined) this.#discarded.add(`${head.id}/${head.lastPart}`);
  }

  /** Deletes the discarded journals in steps. The caller must not hold a draft. */
  *deleteDiscarded(): Steps {
    if (!this.#discardedIds.isEmpty)
      yield* this.#discardedIds.takeAll((name) => this.#deleteIds(...name.split("/").map(Number)));
    if (!this.#discarded.isEmpty) yield* this.#discarded.takeAll((name) => this.#delete(name));
  }

  *#deleteIds(owner = 0, first = 0, next = 0): Steps {
    for (let number = first; number < next; number += 1) {
      this.#signalIds.delete(`${owner}/${this.#signalOrder.get(`${owner}/${number}`)}`);
      this.#signalOrder.delete(`${owner}/${number}`);
      yield this.#tables.makeRoom();
    }
  }

  *#delete(name: string): Steps {
    const [id = 0, lastPart = 0] = name.split("/").map(Number);
    for (let start = 0; start <= lastPart;) {
      const key = `${id}/${start}`;
      // The last part is not read, so most histories need no read from the disk.
      start += start === lastPart ? 1 : this.#parts.read(key).entries.length;
      this.#parts.delete(key);
      yield this.#tables.makeRoom();
    }
  }

  /** Returns a head that the caller can change. It is a copy, because the saved record of the job shares the original. */
  open(job: Owner): OpenHead {
    if (job.journal !== undefined) return (job.journal = { ...newHead(0), ...job.journal });
    const id = (this.#ids.get(LAST_ID) ?? 0) + 1;
    this.#ids.set(LAST_ID, id);
    return (job.journal = newHead(id));
  }

  #append(head: OpenHead, entry: JournalEntry): void {
    const [count, bytes] = [head.length - head.lastPart, bytesOfEntry(entry)];
    const key = `${head.id}/${head.lastPart}`;
    const isFull = atLimit("entriesPerPart", count >= this.#tables.bounds.entriesPerPart);
    if (count > 0 && !isFull && this.#parts.read(key).bytes + bytes <= PART_BYTES) {
      const part = this.#parts.linked(key);
      part.entries.push(entry);
      part.bytes += bytes;
      this.#tables.onGrowth(bytes);
    } else {
      head.lastPart = head.length;
      this.#parts.add(`${head.id}/${head.length}`, { entries: [entry], bytes });
    }
    head.length += 1;
    head.size += bytes;
  }
}

/** Returns a text that is the same for two stored texts if `isSameData` accepts them. */
export function digestOf(data: string): string {
  return createHash("sha256")
    .update(`${data.length} ${sorted(data)}`)
    .digest("base64url");
}

function newHead(id: number): OpenHead {
  return {
    id,
    length: 0,
    size: 0,
    lastPart: 0,
    recorded: 0,
    bytes: 0,
    retries: 0,
    unread: 0,
    step: undefined,
    cause: undefined,
  };
}

function copyOfPart({ entries, bytes }: Part): Part {
  return { entries: entries.slice(), bytes };
}

/** Returns the subject with which a member is notified of the signals for a journal. */
export function subjectOfJournal(id: number): string {
  return `journal/${id}`;
}
