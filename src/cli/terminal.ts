/** The terminal of a command: its output, and signals such as Ctrl-C. */

import type { EventEmitter } from "node:events";
import { styleText } from "node:util";

export function print(text: string): void {
  process.stdout.write(`${text}\n`);
}

/** Returns a duration in the unit that fits. */
export function durationOf(ms: number): string {
  return ms < 1000 ? `${ms} ms` : `${Math.round(ms / 1000)} s`;
}

/** Aligns rows in columns with two spaces between them. */
export function table(rows: readonly (readonly string[])[]): string {
  const widths = (rows[0] ?? []).map((_, column) =>
    rows.reduce(
      (width, row) => Math.max(width, column < row.length - 1 ? (row[column] ?? "").length : 0),
      0,
    ),
  );
  return rows
    .map((row) => row.map((cell, column) => cell.padEnd(widths[column] ?? 0)).join("  "))
    .map((line) => line.trimEnd())
    .join("\n");
}

/** Aligns rows in columns below their headings. */
export function tableWithHeadings(
  headings: readonly string[],
  rows: readonly (readonly string[])[],
): string {
  const [first = "", ...lines] = table([headings, ...rows]).split("\n");
  return [styleText("bold", first), ...lines].join("\n");
}

/**
 * Aborts at the first of these events of this process. Further ones are ignored, because a terminal and npm can both deliver
 * the same Ctrl-C.
 */
export function abortOn(...events: readonly (NodeJS.Signals | "disconnect")[]): AbortSignal {
  const controller = new AbortController();
  const emitter: EventEmitter = process;
  for (const event of events) emitter.on(event, () => controller.abort());
  return controller.signal;
}
