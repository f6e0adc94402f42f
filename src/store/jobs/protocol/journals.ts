/**
 * The journal of a workflow: the entries that its workers have recorded, its signals, and the outcomes of its children, in the order of the
 * log. Workers decide what it means, from the cluster time of each entry.
 */

import { arrayOf, fields, type Accepted } from "../../../raft/codec/rules.ts";
import type { RaftErrorCode } from "../../../raft/errors.ts";
import { integer, must, oneOf, optional, trueOrFalse } from "../../../raft/util/check-options.ts";
import { commandIn } from "../../protocol/declarations.ts";
import { MAX_ERROR_LENGTH } from "../../modules/protocol/error-fields.ts";
import {
  jobIdRule,
  jobOperations,
  MAX_DELAY_MS,
  queueRule,
  stepNameRule,
} from "./job-operations.ts";
import { isWellFormed, textUpTo } from "../../protocol/values.ts";

/** Maximum size of the result of a step in bytes, as JSON text. */
export const MAX_RESULT_BYTES: number = 256 * 1024;

/** Maximum number of entries in one record. */
export const MAX_ENTRIES = 1_000;

/** Maximum length of the name and of the message of a recorded error. */
export const MAX_ERROR_TEXT = 1_000;

/** Maximum number of signal names that one `receive` waits for. */
export const MAX_SIGNAL_NAMES = 100;

/** The reason with which the members refuse a record beyond the limits of the journal. It is a part of the format, and workers compare it. */
export const JOURNAL_IS_FULL =
  "the journal of a workflow must have at most 10,000 entries and 16 MiB, plus 48 MiB for the results of children: call flow.restart in long work";

const errorText = textUpTo(MAX_ERROR_TEXT);

/** The rule for the job of a child. */
export const childRule = commandIn({ enqueue: jobOperations.enqueue });

const kindRule = oneOf("step", "undo", "revert", "sleep", "receive", "child");

const tablesRule = optional(arrayOf(fields({ prefix: textUpTo(256), migrations: integer(0) })));

const entryRules = {
  kind: kindRule,
  /** The name, followed by `#2`, `#3` and so on if it is repeated. */
  name: textUpTo(80),
  /**
   * After "retried" and "postponed", a step runs again. Only "retried" counts as an attempt. "failed" is the last attempt. "reset" takes it
   * back when the job becomes a dead letter, so that the step has new attempts after `redrive`.
   *
   * A child is "retried" if its queue is full, and "failed" if it is refused. "done" only says that the workflow takes its outcome. A
   * worker sends each further try as "retried", and the members store nothing if the queue is still full.
   */
  type: oneOf("started", "retried", "postponed", "done", "failed", "reset", "cancelling"),
  /** JSON text: the result of a step, or the signal that a `receive` has taken. */
  value: optional(
    must<string>(
      `a text of at most ${MAX_RESULT_BYTES} bytes`,
      (value) => isWellFormed(value) && Buffer.byteLength(value) <= MAX_RESULT_BYTES,
    ),
  ),
  /** Time in milliseconds from this entry until the wait ends, or the step runs again. */
  delayMs: optional(integer(0, MAX_DELAY_MS)),
  /** The moment at which the wait ends, in milliseconds since 1970. */
  at: optional(integer(0)),
  /** For a `receive` with a list of names: this list or, at its end, the name of the signal that it has taken. */
  signals: optional(arrayOf(stepNameRule, MAX_SIGNAL_NAMES)),
  /** Why an attempt has failed, or why a step that is done has no result. `fields` is JSON text. `isChosen` marks the error of `fail`. */
  error: optional(
    fields({
      name: errorText,
      message: errorText,
      fields: optional(textUpTo(MAX_ERROR_LENGTH)),
      isChosen: optional(trueOrFalse),
    }),
  ),
  /** Time in milliseconds for which the attempt has run. It is for display only. */
  tookMs: optional(integer(0)),
  /** The job of a child that starts or is cancelled. */
  child: optional(fields({ queue: queueRule, id: jobIdRule, hasUndo: optional(trueOrFalse) })),
  /** For a step that can be undone: the tables that its `tx` has used, with their numbers of migrations in its code. */
  tables: tablesRule,
  /** The job that the members must add as a child. They do not store this field. */
  job: optional(childRule),
  /** For a step with a result: the tables that it has read, in the same form, unless an earlier entry names them so. */
  reads: tablesRule,
};

export const entryRule = fields(entryRules);

/** The waits of a suspended workflow. `name` has no number of a repeat. `since` is a cluster time, but milliseconds since 1970 in answers. */
export const waitsRule = arrayOf(
  fields({ kind: kindRule, name: textUpTo(80), since: integer(0) }),
  MAX_SIGNAL_NAMES,
);

export type JobWaits = Accepted<typeof waitsRule>;

/** An entry that a worker records. */
export type NewEntry = Accepted<typeof entryRule>;

/** The entry of a signal. */
export interface SignalEntry {
  readonly kind: "signal";
  readonly name: string;
  readonly value: string;
  readonly id: string | undefined;
  /** When the signal was sent, in milliseconds since 1970. `undefined` if the clocks of the members did not agree. */
  readonly wallTime: number | undefined;
  readonly trace?: string;
}

/** The entry that the members append when a child has ended. */
export interface OutcomeEntry
  extends Pick<NewEntry, "name" | "value" | "error">, Pick<SignalEntry, "wallTime"> {
  readonly kind: "outcome";
  readonly type: "done" | "failed";
}

/** An entry with the cluster time at which it was appended. */
export type JournalEntry = (NewEntry | SignalEntry | OutcomeEntry) & { readonly time: number };

/** Leads from a child to its parent. It is void as soon as the parent has no journal with this id. */
export interface ParentLink {
  readonly queue: string;
  readonly id: string;
  readonly journal: number;
  /** The name of the entry that has started the child. */
  readonly name: string;
}

/** The summary of a journal, which is a part of its job or dead letter. */
export interface JournalHead {
  /** A number that no other journal has. */
  readonly id: number;
  /** Number of all entries, and their size in bytes. */
  readonly length: number;
  readonly size: number;
  /** The position of the first entry in the last record. */
  readonly lastPart: number;
  /** Number and size of the entries that workers have recorded. */
  readonly recorded: number;
  readonly bytes: number;
  /** Number of entries of which only the size is limited; see `isCounted`. */
  readonly retries: number;
  /** Number of signals that no `receive` has taken. */
  readonly unread: number;
  /** The last step whose start was recorded, until its end is recorded. */
  readonly step: string | undefined;
  /** Why the steps are undone. */
  readonly cause: string | undefined;
  /** Set if the workflow was cancelled. Its id is free when it was undone. */
  readonly isCancelled?: boolean;
  /** Number of children that have not ended. */
  readonly children?: number;
  /** The last child that a full queue has taken all the same, even in an earlier round. */
  readonly surplus?: Readonly<Record<"queue" | "id", string>>;
  /** The size of the outcomes of children. */
  readonly outcomeBytes?: number;
  /** Set after a restart: the number of the round, which is at least 2, and the digest of the data of the first round. */
  readonly round?: number;
  readonly firstData?: string;
  /** The ids of the job's signals have the numbers from `first` to before `next`. `owner` is the journal that got the first one. */
  readonly signalIds?: Readonly<Record<"owner" | "first" | "next", number>>;
}

/**
 * Says that all entries of a journal from before a cluster time are among its first `length` entries. `wallTime` is the same moment in
 * milliseconds since 1970. It is missing if the clocks do not agree.
 */
export type JournalMark = readonly [id: number, length: number, time: number, wallTime?: number];

export function markOf(
  { id, length }: Pick<JournalHead, "id" | "length">,
  time: number,
  wallTime: number | undefined,
): JournalMark {
  return wallTime === undefined ? [id, length, time] : [id, length, time, wallTime];
}

/** Returns whether a job or a dead letter is a workflow that has started. A signal alone does not start it. */
export function hasStarted({ journal }: { readonly journal: JournalHead | undefined }): boolean {
  return journal !== undefined && (journal.recorded > 0 || journal.round !== undefined);
}

/** Returns whether an entry counts for the maximum number of entries. An outage must not fill the journal, and a child must be able to end. */
export function isCounted({ kind, type }: NewEntry): boolean {
  return kind === "child" ? type === "started" : type !== "retried";
}

/** Returns a `RaftError` as a journal stores it. */
export function recordedError(
  code: RaftErrorCode,
  message: string,
  more?: object,
): NewEntry["error"] {
  return { name: "RaftError", message, fields: JSON.stringify({ code, ...more }) };
}

/** Returns the size of an entry for limits. */
export function bytesOfEntry({
  name,
  value = "",
  error,
  signals,
  id = "",
  trace = "",
  child,
  tables,
  reads,
  job,
}: Omit<NewEntry, "kind" | "type"> & Partial<Pick<SignalEntry, "id" | "trace">>): number {
  const ofError = error === undefined ? 0 : Buffer.byteLength(Object.values(error).join(""));
  const ofTables = (JSON.stringify(tables)?.length ?? 0) + (JSON.stringify(reads)?.length ?? 0);
  const ofNames = name.length + (signals?.join().length ?? 0) + ofTables;
  const ofChild = child === undefined ? 0 : child.queue.length + child.id.length;
  const ofJob = job === undefined ? 0 : Buffer.byteLength(`${job.data}${job.key}${job.group}`);
  return (
    32 + ofNames + ofChild + ofJob + id.length + trace.length + Buffer.byteLength(value) + ofError
  );
}
