/** The HTML page of a report. Its styles and the sources of its script are in `page/`. */

import { readFileSync } from "node:fs";
import type { Role } from "../../../src/core/types.ts";
import type { Violation } from "../engine/trace.ts";

/** A period in which a node has the same role and term. */
export interface NodeSpan {
  readonly node: number;
  readonly fromUs: number;
  toUs: number;
  readonly role: Role;
  readonly term: number;
}

/** A message between two nodes. */
export interface Message {
  readonly from: number;
  readonly to: number;
  readonly type: string;
  readonly text: string;
  readonly sentUs: number;
  /** Time at which the message arrived or was lost. Missing if it was still in flight at the end. */
  readonly endUs?: number;
  /** Reason for the loss. */
  readonly lost?: string;
  /** Whether the message is a possible cause of the violation. */
  readonly isCause?: boolean;
}

/** An event of one node. */
export interface Mark {
  readonly node: number;
  readonly timeUs: number;
  readonly type:
    | "start"
    | "crash"
    | "stop"
    | "append"
    | "truncate"
    | "durable"
    | "commit"
    | "apply"
    | "snapshot";
  readonly text: string;
  /** The log index that the event has reached. */
  readonly index: number | undefined;
}

/** The outcome of a call or a task. It is open if it has not ended. */
export type CallOutcome = "ok" | "rejected" | "unknown" | "open";

export interface FaultSpan {
  readonly fromUs: number;
  toUs: number;
  readonly type: string;
  readonly text: string;
  /** The nodes in whose lanes the fault is shown. */
  readonly nodes: readonly number[];
}

export interface OperationSpan {
  readonly client: number;
  readonly fromUs: number;
  toUs: number;
  outcome: CallOutcome;
  text: string;
}

/** An activity in a process of a user's service. A task is a request, or an attempt of a job. */
export interface ServiceBar {
  readonly task: { readonly name: string; readonly process: string };
  readonly type: "task" | "call" | "lock" | "pause" | "death";
  readonly fromUs: number;
  toUs: number;
  outcome: CallOutcome;
  label: string;
}

/** The data of a report, which the script of the page reads. Times are in microseconds. */
export interface ReportData {
  readonly title: string;
  readonly endUs: number;
  readonly nodes: readonly string[];
  readonly violation: Violation | undefined;
  readonly story: string;
  readonly command: string;
  /** The time at which the faults end and the liveness phase begins. */
  readonly calmUs: number | undefined;
  readonly spans: readonly NodeSpan[];
  readonly messages: readonly Message[];
  readonly marks: readonly Mark[];
  readonly faults: readonly FaultSpan[];
  readonly operations: readonly OperationSpan[];
  /** Only the run of a service has them. */
  readonly bars?: readonly ServiceBar[];
}

const line = (color: string): string => `<i style="--c:${color}"></i>`;
const bar = (color: string): string => `<s style="--c:${color}"></s>`;
const sign = (color: string, glyph: string): string => `<b style="color:${color}">${glyph}</b>`;

/** The symbols of the marks that the lanes show. A new type of mark does not compile without one. */
const MARK_SYMBOLS: Readonly<Record<Exclude<Mark["type"], "durable" | "apply">, string>> = {
  start: sign("var(--green)", "▶\uFE0E"),
  crash: sign("var(--red)", "✖\uFE0E"),
  stop: sign("var(--red)", "■"),
  append: sign("var(--slate)", "■"),
  truncate: sign("#c2570c", "×"),
  commit: sign("var(--green)", "▲"),
  snapshot: sign("#0f8a7e", "●"),
};

const LEGEND_OF_MEMBERS = legendOf({
  bootstrap: line("#a5805a"),
  "pre-votes": line("#b79af0"),
  votes: line("#7c3aed"),
  entries: line("#1d6fd8"),
  "snapshots and reads": line("#0f8a7e"),
  heartbeats: line("#9aa4b2"),
  "other messages": line("#555"),
  responses: '<i class="answer"></i>',
  lost: sign("var(--red)", "×"),
  ...MARK_SYMBOLS,
  leader: '<s class="leader"></s>',
  candidate: '<s class="candidate"></s>',
  "follower, one colour per term": '<s class="follower"></s>',
  fault: bar("#f0a04b"),
  "cut off": '<s class="cut"></s>',
  "under another fault": '<s class="slow"></s>',
  "call applied": bar("#4fae74"),
  rejected: bar("#8492a6"),
  unknown: bar("#e0a416"),
  "not ended": bar("#c5ccd6"),
  violation: sign("var(--red)", "◯"),
});

const LEGEND_OF_SERVICE = legendOf({
  "request or job": bar("#5b8def"),
  "call succeeded": bar("#4fae74"),
  rejected: bar("#8492a6"),
  "unknown or cut short": bar("#e0a416"),
  "not ended": bar("#c5ccd6"),
  lock: bar("#a78bfa"),
  pause: bar("#f0616c"),
  death: MARK_SYMBOLS.crash,
  fault: bar("#f0a04b"),
});

export function reportPage(data: ReportData): string {
  const { title, violation, story, command } = data;
  const isService = data.bars !== undefined;
  // Otherwise a tag in the text could end the script.
  const json = JSON.stringify(data).replaceAll("<", "\\u003c");
  const verdict =
    violation === undefined
      ? `<p class="verdict good"><b>All properties held.</b></p>`
      : `<p class="verdict bad"><b>${escaped(violation.property)}</b> is violated at ${(violation.timeUs / 1000).toFixed(3)} ms, event ${violation.step}: ${escaped(violation.text)}</p>`;
  const told =
    story === ""
      ? ""
      : `<details open><summary>Main events</summary><pre>${escaped(story)}</pre></details>`;
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>${escaped(title)}</title>
<style>${fileOfPage("style.css")}</style>
</head>
<body${isService ? ' class="service"' : ""}>
<header>
<h1>${escaped(title)}</h1>
${verdict}
${isService ? told : ""}
</header>
<nav>
<span><button id="zoom-in" title="zoom in, or use the mouse wheel" aria-label="zoom in">+</button><button id="zoom-out" title="zoom out" aria-label="zoom out">−</button></span>
<span><button id="earlier" title="earlier" aria-label="earlier">←</button><button id="later" title="later" aria-label="later">→</button></span>
<span><button id="all">whole run</button><button id="end">${violation === undefined ? "the end" : "the violation"}</button></span>
<span><button id="previous" aria-label="previous event">‹ event</button><button id="next" aria-label="next event">event ›</button></span>
<span><button id="previous-fault" aria-label="previous fault">‹ fault</button><button id="next-fault" aria-label="next fault">fault ›</button></span>
<label title="shortens periods with nothing but heartbeats"><input type="checkbox" id="squeeze"> shorten quiet periods</label>
<label${isService ? "" : " hidden"}><input type="checkbox" id="members"> members and their messages</label>
<label class="raft"><input type="checkbox" id="heartbeats"> heartbeats</label>
<label class="raft"${violation === undefined ? " hidden" : ""}><input type="checkbox" id="past"> only possible causes</label>
<span id="range"></span>
${isService ? `<span class="legend">${LEGEND_OF_SERVICE}</span>` : ""}
<span class="legend raft">
${LEGEND_OF_MEMBERS}
</span>
</nav>
<svg id="overview" role="img" aria-label="the whole run"></svg>
<svg id="picture" role="application" tabindex="0" aria-label="timeline with nodes as lanes and messages as arrows" aria-describedby="keys"></svg>
<div role="status"><div id="tip" hidden></div></div>
<footer>
<p>Use the mouse wheel to zoom, drag to move, and double-click to see the whole run. Point at anything or tap it for details. Click in the strip at the top to go to that time.</p>
<p id="keys">Keys in the picture: ← and → move, + and − zoom, ↑ and ↓ step through the events, Page Up and Page Down through the faults.</p>
${isService ? "" : told}
<p>Replay: <code>${escaped(command)}</code></p>
</footer>
<script type="application/json" id="data">${json}</script>
<script type="module">${fileOfPage("script.js")}</script>
</body>
</html>
`;
}

function legendOf(symbols: Readonly<Record<string, string>>): string {
  return Object.entries(symbols)
    .map(([name, symbol]) => `<span>${symbol}${name}</span>`)
    .join(" ");
}

function escaped(text: string): string {
  return text
    .replaceAll("&", "&amp;")
    .replaceAll("<", "&lt;")
    .replaceAll(">", "&gt;")
    .replaceAll('"', "&quot;");
}

/** The page is one file, so that it can be attached to a bug report. */
function fileOfPage(name: string): string {
  // Only the build has `script.js`, so tests that run the sources need a build, too.
  const folder = import.meta.url.endsWith(".ts") ? "../../../dist/sim/simulator/report" : ".";
  return readFileSync(new URL(`${folder}/page/${name}`, import.meta.url), "utf8");
}
