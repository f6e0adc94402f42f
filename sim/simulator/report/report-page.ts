/** The HTML page of a report. Its styles and the sources of its script are in `page/`. */

import { readFileSync } from "node:fs";
import type { Role } from "../../../src/raft/core/types.ts";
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

const LEGEND_OF_MEMBERS = `<span><i style="--c:#a5805a"></i>bootstrap</span> <span><i style="--c:#7c3aed"></i>votes</span> <span><i style="--c:#1d6fd8"></i>entries</span> <span><i style="--c:#0f8a7e"></i>snapshots</span>
<span><i style="--c:#9aa4b2"></i>heartbeats</span> <span><i class="answer"></i>responses</span> <span><b class="crash">×</b>lost</span>
<span><b class="commit">▲</b>commit</span> <span><b class="append">■</b>append</span> <span><b class="crash">✖</b>crash</span>
<span><s class="leader"></s>leader</span> <span><s class="candidate"></s>candidate</span> <span><s class="follower"></s>follower, one colour per term</span>
<span><s style="--c:#4fae74"></s>call applied</span> <span><s style="--c:#8492a6"></s>rejected</span> <span><s style="--c:#e0a416"></s>unknown</span>`;

const LEGEND_OF_SERVICE = `<span><s style="--c:#5b8def"></s>request or job</span> <span><s style="--c:#4fae74"></s>call succeeded</span>
<span><s style="--c:#8492a6"></s>rejected</span> <span><s style="--c:#e0a416"></s>unknown or cut short</span> <span><s style="--c:#c5ccd6"></s>not ended</span>
<span><s style="--c:#a78bfa"></s>lock</span> <span><s style="--c:#f0616c"></s>pause</span> <span><b class="crash">✖</b>death</span>`;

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
<button id="zoom-in" title="zoom in, or use the mouse wheel" aria-label="zoom in">+</button><button id="zoom-out" title="zoom out" aria-label="zoom out">−</button>
<button id="all">whole run</button><button id="end">${violation === undefined ? "the end" : "the violation"}</button>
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
<svg id="picture" role="img" aria-label="timeline with nodes as lanes and messages as arrows"></svg>
<div id="tip" role="tooltip" hidden></div>
<footer>
<p>Use the mouse wheel to zoom, drag to move, and double-click to see the whole run. Point at anything for details. Click in the strip at the top to go to that time.</p>
${isService ? "" : told}
<p>Replay: <code>${escaped(command)}</code></p>
</footer>
<script type="application/json" id="data">${json}</script>
<script type="module">${fileOfPage("script.js")}</script>
</body>
</html>
`;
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
