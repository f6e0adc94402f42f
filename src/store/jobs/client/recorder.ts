/**
 * Records the entries of one attempt of a workflow, and reads what its journal has gained meanwhile.
 *
 * Starting a step before the previous one is recorded would be faster, but its input could change after a crash. The function has no
 * effects, though. So it gets the result of a lone step at once, and the record shares a log entry with what the function does next.
 */

import { atLimit } from "../../../raft/util/bounds.ts";
import { format } from "../../../raft/util/format.ts";
import { bytesOfEntry } from "../protocol/journals.ts";
import type { JournalEntry, JournalMark, NewEntry } from "../protocol/journals.ts";
import type { JobAttempt } from "./attempt.ts";
import type { FlowCalls } from "./flow-calls.ts";
import type { Journal } from "./journal.ts";
import type { StepAttempt } from "./step.ts";
import type { Now } from "./waits.ts";

export type RefusedEntries = Extract<
  Awaited<ReturnType<JobAttempt["record"]>>,
  { status: "refused" }
>;

/** Called if the members refuse entries. `writer` is the step whose writes they had. */
type OnRefused = (result: RefusedEntries, writer: StepAttempt | undefined) => void;

/** A journal counts as large when it has reached this share of a limit. */
const LARGE = 1 / 4;

export class Recorder {
  /** The id of the journal, the time up to which it was read, and the time of the local clock at that moment. */
  known: Now & Record<"id" | "at", number> = { id: 0, time: 0, wallTime: undefined, at: 0 };
  /**
   * The steps that were due when this attempt began, and have not ended. One of them may have crashed the previous attempt, so no record counts
   * as progress until the set is empty.
   */
  suspects: Set<string> | undefined;
  /** Whether a signal may have arrived, or a time may have passed. */
  hasNews = false;
  readonly #job: JobAttempt;
  readonly #journal: Journal;
  readonly #calls: FlowCalls;
  readonly #onRefused: OnRefused;
  /** The entries to record. `writer` is the step whose writes belong to the entry. */
  #unsent: { readonly entry: NewEntry; readonly writer?: StepAttempt | undefined }[] = [];

  constructor(job: JobAttempt, journal: Journal, calls: FlowCalls, onRefused: OnRefused) {
    this.#job = job;
    this.#journal = journal;
    this.#calls = calls;
    this.#onRefused = onRefused;
  }

  get hasEntries(): boolean {
    return this.#unsent.length > 0;
  }

  /** Whether `record` has something to send or to learn. */
  get isDue(): boolean {
    return this.hasEntries || this.hasNews;
  }

  add(entry: NewEntry, writer?: StepAttempt): void {
    this.#unsent.push({ entry, writer });
  }

  /** Releases the result of the only open call before it is recorded, unless writes can still fail it. Returns whether it has done so. */
  runAhead(): boolean {
    const { entry, writer } = this.#unsent[0] ?? {};
    if (entry?.kind !== "step" || entry.type !== "done" || writer !== undefined) return false;
    const calls = this.#calls;
    const isAlone = this.#unsent.length === 1 && calls.open.size === 1 && !calls.hasEnded;
    if (!isAlone || calls.outcome !== undefined) return false;
    const [call] = calls.open.values();
    calls.open.clear();
    calls.turn += 1;
    call?.settle(entry);
    return true;
  }

  /** Leaves the entry from `runAhead` to the command that ends the job, if the job is certain to end as done. Returns whether it did. */
  leaveToEnd(): boolean {
    const { outcome, reason, nextData, open } = this.#calls;
    const hasReturned = "value" in (outcome ?? {}) && reason === undefined;
    if (!hasReturned || nextData !== undefined) return false;
    if (this.#job.host.isWrapped || open.size > 0) return false;
    this.#job.lastEntry = this.#unsent.pop()?.entry;
    return true;
  }

  /** Records the next entries, and learns the cluster time and the new signals. An entry with writes goes alone, because they can be refused. */
  async record(): Promise<void> {
    const [job, journal] = [this.#job, this.#journal];
    const writer = this.#unsent[0]?.writer;
    let bytes = 0;
    const excess = this.#unsent.findIndex((each, at) => {
      bytes += bytesOfEntry(each.entry);
      if (at === 0) return false;
      if (atLimit("recordedEntries", at === job.host.bounds.recordedEntries)) return true;
      if (atLimit("recordedBytes", bytes > job.host.bounds.recordedBytes)) return true;
      return (writer ?? each.writer) !== undefined;
    });
    const entries = this.#unsent
      .splice(0, excess < 0 ? Infinity : excess)
      .map(({ entry }) => entry);
    this.hasNews = false;
    for (const { kind, name } of entries)
      if (kind !== "sleep" && kind !== "receive") this.suspects?.delete(name);
    const isProgress = entries.length > 0 && this.suspects?.size === 0;
    const result = await job.record(journal.recorded, entries, isProgress, writer?.tx);
    if (result.status === "refused") {
      // The journal may still have room for the first entry, whose result an `undo` needs.
      const [entry, next] = entries;
      if (entry?.type === "done" && next !== undefined) this.#unsent.unshift({ entry });
      return this.#onRefused(result, writer);
    }
    if (result.mark === undefined) return;
    const [, length, time] = result.mark;
    // Otherwise signals have come in between, or the members have decided about a new child.
    if (length === journal.length + entries.length && entries.every((each) => !each.job))
      for (const entry of entries) this.#onRead({ time, ...entry });
    await this.read(result.mark);
    // Later children must not overtake one that has found its queue full. `Children.start` adds them again.
    for (const sent of entries)
      if (sent.job && journal.of(sent)?.last.type === "retried")
        this.#unsent = this.#unsent.filter(({ entry }) => entry.job?.queue !== sent.job?.queue);
  }

  /** Reads the journal up to a mark, unless the attempt is aborted. */
  async read([id, length, time, wallTime]: JournalMark): Promise<void> {
    const [job, journal] = [this.#job, this.#journal];
    this.known = { id, time, wallTime, at: job.host.clock.now() };
    while (journal.length < length && !job.isAborted)
      for (const entry of await job.host.read(id, journal.length, job.signal)) this.#onRead(entry);
  }

  warnIfLarge(): void {
    const [{ counted, length, bytes }, { host, id }] = [this.#journal, this.#job];
    if (counted < LARGE * host.bounds.journalEntries && bytes < LARGE * host.bounds.journalBytes)
      return;
    const text = `the workflow ${format(id)} replays ${length} entries with ${bytes} bytes whenever it wakes`;
    host.warnOfJournal(`${text}: call flow.restart from time to time`);
  }

  #onRead(entry: JournalEntry): void {
    this.#journal.add(entry);
    if (entry.kind !== "signal" && entry.kind !== "outcome") this.#calls.onEntry(entry);
  }
}
