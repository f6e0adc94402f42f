/** Sums up a log entry of a definition for a person. */

import { MARK } from "./commands.ts";
import { bufferOf, linesOf, partOf } from "./entries.ts";

type Counts = Readonly<Record<string, number>>;

export interface RunSummary {
  /** Number of calls by the name of the command, and those of them that were refused or have failed. */
  readonly calls?: Counts;
  readonly refused?: Counts;
  readonly failed?: Counts;
  /** The version that becomes active. */
  readonly version?: number;
  /** The time of a backup, in milliseconds since 1970. */
  readonly backupAt?: number;
}

/** Returns an empty summary for any other payload. A line that begins in an earlier part of a long run counts there. */
export function summaryOfRun(payload: Uint8Array): RunSummary {
  const part = partOf(payload);
  if (part === undefined || !/^.\d+:/.test(bufferOf(payload).toString("latin1", 0, 16))) return {};
  const lines = linesOf(part.bytes).slice(1);
  const calls = lines.filter((line) => line.indexOf("\t") > 0).map((line) => line.split("\t", 2));
  const counted = (field: string, mark: string) => {
    const counts = new Map<string, number>();
    for (const [name = "", result = ""] of calls)
      if (result.startsWith(mark)) counts.set(name, (counts.get(name) ?? 0) + 1);
    return counts.size > 0 && { [field]: Object.fromEntries(counts) };
  };
  const [, version] = /^\t\{"version":(\d+),/.exec(lines[0] ?? "") ?? [];
  const [, backupAt] = /^\t(\d+)$/.exec(lines[0] ?? "") ?? [];
  return {
    ...counted("calls", ""),
    ...counted("refused", MARK.refusal),
    ...counted("failed", MARK.error),
    ...(version !== undefined && { version: Number(version) }),
    ...(backupAt !== undefined && { backupAt: Number(backupAt) }),
  };
}
