/** The results of a run as text, which is aligned for a terminal and is also Markdown. */

import type { Results } from "../results.ts";
import { notesOf } from "./notes.ts";
import { groupedBy, summaryOf, tableOf, TITLES, type Table } from "./tables.ts";

/** A summary has one table. Otherwise, each section has its own. */
export function asText(results: Results, isSummary: boolean): string {
  const tables = isSummary
    ? [tableText(summaryOf(results.figures, results.versions))]
    : groupedBy(results.figures, ({ section }) => section).map(
        (figures) =>
          `${TITLES[figures[0].section]}\n\n${tableText(tableOf(figures, results.versions))}`,
      );
  const notes = notesOf(results).map(({ text }) => `- ${text}`);
  return [...tables, notes.join("\n")].join("\n\n");
}

export function tableText({ columns, rows }: Table): string {
  const widths = columns.map((name, at) =>
    Math.max(name.length, ...rows.map((row) => row[at]?.length ?? 0)),
  );
  const rule = widths.map((width, at) => (at === 0 ? "-" : ":").padStart(width, "-"));
  const aligned = (cell: string, at: number): string =>
    at === 0 ? cell.padEnd(widths[at] ?? 0) : cell.padStart(widths[at] ?? 0);
  return [columns, rule, ...rows].map((row) => `| ${row.map(aligned).join(" | ")} |`).join("\n");
}
