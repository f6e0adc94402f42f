/** A simple model of journals: each job has an array of all its entries, and every number is counted when it is needed. */

import { bytesOfEntry } from "../../../../src/store/jobs/protocol/journals.ts";
import type { JournalEntry, JournalHead } from "../../../../src/store/jobs/protocol/journals.ts";
import { digestOf } from "../../../../src/store/jobs/state/journals.ts";

export interface NaiveJournal {
  readonly id: number;
  readonly entries: readonly JournalEntry[];
  readonly cause?: string | undefined;
  readonly isCancelled?: boolean;
  readonly children?: number;
  readonly surplus?: JournalHead["surplus"];
  /** The data of the earlier rounds. */
  readonly rounds?: readonly string[];
  /** The ids of all signals of the job, of which it has forgotten those before `first`. */
  readonly signalIds?:
    { readonly owner: number; readonly first: number; readonly all: readonly string[] } | undefined;
}

export function hasStarted(
  job: { readonly journal: NaiveJournal | undefined } | undefined,
): boolean {
  const { entries = [], rounds } = job?.journal ?? {};
  return rounds !== undefined || entries.some(({ kind }) => kind !== "signal");
}

export function headOf(
  { id, entries, cause, isCancelled, children, surplus, rounds, signalIds: ids }: NaiveJournal = {
    id: 0,
    entries: [],
  },
): Omit<JournalHead, "lastPart"> {
  const recorded = entries.filter((entry) => entry.kind !== "signal" && entry.kind !== "outcome");
  const steps = recorded.filter(({ kind }) => kind === "step");
  const start = steps.findLastIndex(({ type }) => type === "started");
  const step = steps[start]?.name;
  const hasEnded = steps
    .slice(start)
    .some(({ name, type }) => name === step && ["done", "failed"].includes(type));
  let unread = 0;
  for (const { kind, value } of entries) {
    if (kind === "signal") unread += 1;
    if (kind === "receive" && value !== undefined) unread = Math.max(0, unread - 1);
  }
  const bytes = recorded.reduce((sum, entry) => sum + bytesOfEntry(entry), 0);
  const outcomes = entries.filter(({ kind }) => kind === "outcome");
  const outcomeBytes = outcomes.reduce((sum, entry) => sum + bytesOfEntry(entry), 0);
  return {
    id,
    length: entries.length,
    size: entries.reduce((sum, entry) => sum + bytesOfEntry(entry), 0),
    recorded: recorded.length,
    bytes,
    retries: recorded.filter(
      ({ kind, type }) => type === "retried" || (kind === "child" && type !== "started"),
    ).length,
    unread,
    step: hasEnded ? undefined : step,
    cause,
    ...(isCancelled && { isCancelled }),
    ...(children !== undefined && { children }),
    ...(outcomes.length > 0 && { outcomeBytes }),
    ...(surplus && { surplus }),
    ...(rounds && { round: rounds.length + 1, firstData: digestOf(rounds[0] ?? "") }),
    ...(ids && { signalIds: { owner: ids.owner, first: ids.first, next: ids.all.length } }),
  };
}
