/** The results of a run as one self-contained HTML page. */

import type { Figure, Results } from "../results.ts";
import { chartSvg } from "./chart.ts";
import { chartsOf } from "./charts.ts";
import { escaped } from "./escaped.ts";
import { notesOf, type Note } from "./notes.ts";
import { groupedBy, summaryOf, tableOf, TITLES, type Table } from "./tables.ts";

/** A summary begins with its short table, and shows the other tables on request. */
export function asPage(results: Results, isSummary: boolean): string {
  const sectionHtml = (figures: readonly [Figure, ...Figure[]]): string => {
    const table = tableHtml(tableOf(figures, results.versions));
    return `<h2>${escaped(TITLES[figures[0].section])}</h2>
<div class="charts">${chartsOf(figures, results.distributions).map(chartSvg).join("\n")}</div>
${isSummary ? `<details><summary>All figures</summary>${table}</details>` : table}`;
  };
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>quorate: benchmark</title>
<style>${STYLE}</style>
</head>
<body>
<h1>quorate: benchmark</h1>
${isSummary ? tableHtml(summaryOf(results.figures, results.versions)) : ""}
<ul>${notesOf(results).map(noteHtml).join("\n")}</ul>
${groupedBy(results.figures, ({ section }) => section)
  .map(sectionHtml)
  .join("\n")}
</body>
</html>
`;
}

function noteHtml({ text, isWarning }: Note): string {
  const html = escaped(text).replaceAll(/`(.*?)`/g, "<code>$1</code>");
  return `<li${isWarning === true ? ' class="warning"' : ""}>${html}</li>`;
}

function tableHtml({ columns, rows }: Table): string {
  return `<div class="wide"><table><thead>${rowHtml(columns, "th")}</thead>
<tbody>${rows.map((row) => rowHtml(row, "td")).join("\n")}</tbody></table></div>`;
}

function rowHtml(cells: readonly string[], tag: "td" | "th"): string {
  return `<tr>${cells.map((cell) => `<${tag}>${escaped(cell)}</${tag}>`).join("")}</tr>`;
}

export const STYLE = `
:root { font: 14px/1.45 system-ui, sans-serif; color: var(--ink); background: var(--paper); color-scheme: light dark;
  --paper: #fff; --ink: #1c2430; --dim: #5b6675; --line: #dde2e9; --grid: #e6eaef; --red: #d11f2f; }
@media (prefers-color-scheme: dark) { :root {
  --paper: #14181e; --ink: #e4e9f0; --dim: #a0abb9; --line: #343d49; --grid: #2a323d; --red: #f0616c; } }
body { margin: 0 auto; padding: 14px 20px 40px; max-width: 1200px; }
h1 { font-size: 20px; margin: 0 0 6px; } h2 { font-size: 16px; margin: 26px 0 8px; }
ul { padding-left: 18px; color: var(--dim); } .warning { color: var(--red); font-weight: 600; }
.charts { display: grid; grid-template-columns: repeat(auto-fill, minmax(340px, 1fr)); gap: 12px; }
svg { width: 100%; border: 1px solid var(--line); border-radius: 6px; }
svg text { font: 11px system-ui, sans-serif; fill: var(--dim); font-variant-numeric: tabular-nums; }
svg text.title { font-size: 13px; font-weight: 600; fill: var(--ink); } svg text.name { font-size: 12px; fill: var(--ink); }
svg .grid { stroke: var(--grid); }
.wide { overflow-x: auto; margin: 12px 0; } summary { cursor: pointer; margin-top: 10px; color: var(--dim); }
table { border-collapse: collapse; font-variant-numeric: tabular-nums; }
th, td { padding: 2px 10px; text-align: right; border-bottom: 1px solid var(--grid); white-space: pre; }
th { color: var(--dim); font-weight: 600; } tr > :first-child { text-align: left; }
`;
