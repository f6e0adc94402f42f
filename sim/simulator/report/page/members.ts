/** Draws a lane for each member, with its roles, its log and the messages between the lanes. */

import type { Mark, Message, NodeSpan } from "../report-page.ts";
import { LEFT, type Frame } from "./frame.ts";
import { colorOfTerm, lastingFaults, periodText, RED, run, timeText } from "./run.ts";

/** Distance between two lanes, in pixels. */
export const LANE = 96;

const MESSAGE_COLORS: Readonly<Record<string, string>> = {
  PreVote: "#b79af0",
  PreVoteResponse: "#b79af0",
  RequestVote: "#7c3aed",
  RequestVoteResponse: "#7c3aed",
  TimeoutNow: "#7c3aed",
  ReadIndex: "#0f9d8a",
  ReadIndexResponse: "#7cc9bf",
  AppendEntries: "#1d6fd8",
  AppendEntriesResponse: "#6ba3ea",
  Heartbeat: "#9aa4b2",
  HeartbeatResponse: "#c3cad4",
  Bootstrap: "#a5805a",
  InstallSnapshot: "#0f8a7e",
  InstallSnapshotResponse: "#5cbcb2",
  SnapshotChunk: "#0f8a7e",
  SnapshotChunkResponse: "#5cbcb2",
  StateRequest: "#5cbcb2",
};

const ARROW_HEADS = [...new Set(Object.values(MESSAGE_COLORS))].map(
  (color) =>
    `<marker id="a${color.slice(1)}" viewBox="0 0 8 8" refX="7.5" refY="4" markerWidth="6" markerHeight="6" markerUnits="userSpaceOnUse" orient="auto"><path d="M0,0.8 8,4 0,7.2z" fill="${color}"/></marker>`,
);
const PATTERNS = [
  '<pattern id="stripes" width="6" height="6" patternUnits="userSpaceOnUse" patternTransform="rotate(45)"><rect width="3" height="6" fill="var(--paper)" opacity=".65"/></pattern>',
  '<pattern id="cutoff" width="8" height="8" patternUnits="userSpaceOnUse" patternTransform="rotate(-45)"><rect width="8" height="8" fill="var(--cut)"/><rect width="2" height="8" fill="var(--cut-line)"/></pattern>',
];
/** The definitions to which the lanes and the arrows refer. */
export const DEFINITIONS = `<defs>${[...ARROW_HEADS, ...PATTERNS].join("")}</defs>`;

/** The faults that cut links. */
const CUTS = ["isolate", "partition", "cut", "bridge", "ring", "flapping", "clog", "swizzle"];

/** The beginning of the element for each type of mark that is drawn. */
const SHAPES: Partial<Record<Mark["type"], (x: number, y: number) => string>> = {
  crash: (x, y) =>
    `<path d="M${x - 8},${y - 8}l16,16m0,-16l-16,16" stroke="${RED}" stroke-width="4" stroke-linecap="round"`,
  stop: (x, y) => `<rect x="${x - 6}" y="${y - 6}" width="12" height="12" fill="${RED}"`,
  start: (x, y) => `<path d="M${x - 4},${y - 8}l12,8l-12,8z" fill="var(--green)"`,
  commit: (x, y) => `<path d="M${x},${y - 24}l5,9h-10z" fill="var(--green)"`,
  append: (x, y) => `<rect x="${x - 3.5}" y="${y + 14}" width="7" height="7" fill="var(--slate)"`,
  truncate: (x, y) =>
    `<path d="M${x - 4},${y + 14}l8,8m0,-8l-8,8" stroke="#c2570c" stroke-width="2.5"`,
  snapshot: (x, y) => `<circle cx="${x}" cy="${y + 18}" r="5" fill="#0f8a7e"`,
};

/** The lanes in one frame. The methods that draw return SVG. */
export class Lanes {
  readonly #frame: Frame;
  readonly #top: number;

  constructor(frame: Frame, top: number) {
    this.#frame = frame;
    this.#top = top;
  }

  /** Returns the middle of the lane of a member. */
  y(node: number): number {
    return this.#top + 30 + node * LANE;
  }

  names(): string {
    return run.nodes
      .map((name, node) => `<text class="name" x="14" y="${this.y(node) + 5}">${name}</text>`)
      .join("");
  }

  /** Shades the lanes that a fault affects. A crash shows as a gap in its lane instead. */
  shades(): string {
    const frame = this.#frame;
    let svg = "";
    for (const fault of lastingFaults) {
      const { fromUs, toUs, type, text, nodes } = fault;
      if (!frame.shows(fromUs, toUs) || type === "crash" || type === "crash-many") continue;
      const left = frame.left(fromUs);
      const width = Math.max(1, frame.right(toUs) - left);
      const fill = CUTS.includes(type) ? "url(#cutoff)" : "var(--slow)";
      for (const node of nodes)
        svg += `<rect x="${left}" y="${this.y(node) - 32}" width="${width}" height="64" fill="${fill}" opacity=".75" ${frame.tip(`${text}\n${periodText(fault)}`, fromUs, true)}/>`;
    }
    return svg;
  }

  roles(): string {
    const lines = run.nodes.map(
      (_, node) =>
        `<path d="M${LEFT},${this.y(node)}H${this.#frame.width}" stroke="var(--edge)" stroke-dasharray="2 5"/>`,
    );
    const spans = run.spans.filter(({ fromUs, toUs }) => this.#frame.shows(fromUs, toUs));
    return [...lines, ...spans.map((span) => this.#role(span))].join("");
  }

  arrow(message: Message): string {
    const frame = this.#frame;
    const { from, to, type, sentUs, endUs, lost, isCause } = message;
    const down = to > from ? 1 : -1;
    const [x1, y1] = [frame.x(sentUs), this.y(from) + down * 4];
    const end = frame.x(endUs ?? run.endUs);
    // The arrow of a lost message ends on the way.
    const x2 = lost ? x1 + Math.max(3, Math.min(end - x1, 18)) : end;
    const y2 = y1 + (this.y(to) - down * 4 - y1) * (lost ? 0.42 : 1);
    const path = `d="M${x1.toFixed(1)},${y1}L${x2.toFixed(1)},${y2.toFixed(1)}"`;
    const color = MESSAGE_COLORS[type] ?? "#555";
    const opacity = run.violation && !isCause ? 0.38 : 1;
    const dashes = type.endsWith("Response") ? ' stroke-dasharray="5 3"' : "";
    const head = lost || endUs === undefined ? "" : ` marker-end="url(#a${color.slice(1)})"`;
    const cross = `<text text-anchor="middle" x="${x2}" y="${y2 + 5}" style="fill:${RED};font-weight:700;font-size:14px">×</text>`;
    return `<path class="hit" ${path} ${frame.tip(messageText(message), sentUs)}/><path class="msg" pointer-events="none" ${path} stroke="${color}" opacity="${opacity}"${dashes}${head}/>${lost ? cross : ""}`;
  }

  marks(): string {
    const frame = this.#frame;
    /** The last label of each member and type. It is drawn if the next mark leaves enough space. */
    const labels = new Map<string, { readonly x: number; readonly svg: string }>();
    let svg = "";
    for (const { node, timeUs, type, text, index } of run.marks) {
      const shape = SHAPES[type];
      if (shape === undefined || !frame.shows(timeUs)) continue;
      const [x, y] = [frame.x(timeUs), this.y(node)];
      svg += `${shape(x, y)} class="mark ${type}" ${frame.tip(`${run.nodes[node]} ${text}\n${timeText(timeUs)}`, timeUs, type === "crash" || type === "stop")}/>`;
      if (type !== "commit" && type !== "append") continue;
      const last = labels.get(node + type);
      if (last !== undefined && x - last.x > 34) svg += last.svg;
      const label = `<text class="dim" x="${x + 6}" y="${type === "commit" ? y - 16 : y + 22}">${index}</text>`;
      labels.set(node + type, { x, svg: label });
    }
    for (const label of labels.values()) svg += label.svg;
    return svg;
  }

  #role({ node, fromUs, toUs, role, term }: NodeSpan): string {
    const [left, y] = [this.#frame.left(fromUs), this.y(node)];
    const width = Math.max(1.5, this.#frame.right(toUs) - left);
    const height = role === "leader" ? 22 : role === "follower" ? 6 : 14;
    const opacity = role === "follower" ? 0.55 : role === "pre-candidate" ? 0.7 : 1;
    const box = `x="${left}" y="${y - height / 2}" width="${width}" height="${height}" rx="2"`;
    const tip = this.#frame.tip(
      `${run.nodes[node]} is ${role} in term ${term} from ${timeText(fromUs)}`,
      fromUs,
    );
    const bar = `<rect ${box} fill="${colorOfTerm(term)}" opacity="${opacity}" data-node="${node}" ${tip}/>`;
    if (role.endsWith("candidate"))
      return `${bar}<rect ${box} fill="url(#stripes)" pointer-events="none"/>`;
    if (role !== "leader" || width <= 90) return bar;
    return `${bar}<text x="${left + 8}" y="${y + 4}" style="fill:#fff;font-weight:600">leads term ${term}</text>`;
  }
}

/** Describes the role and the log of a member at this time. */
export function stateText(node: number, timeUs: number): string {
  const span = run.spans.findLast(
    (each) => each.node === node && each.fromUs <= timeUs && each.toUs >= timeUs,
  );
  const last = { append: 0, durable: 0, commit: 0, apply: 0 };
  for (const mark of run.marks) {
    if (mark.timeUs > timeUs) break;
    if (mark.node !== node) continue;
    const { type, index = 0 } = mark;
    // A new process starts with the entries on its disk, and has not committed or applied any.
    if (type === "start") [last.append, last.commit, last.apply] = [last.durable, 0, 0];
    else if (type === "truncate") last.append = index;
    else if (type === "snapshot") last.append = Math.max(last.append, index);
    else if (type !== "crash" && type !== "stop" && index > 0) last[type] = index;
  }
  return `${run.nodes[node]} at ${(timeUs / 1000).toFixed(3)} ms
${span ? `${span.role} in term ${span.term}` : "down"}
last entry ${last.append}, durable ${last.durable}, committed ${last.commit}, applied ${last.apply}`;
}

function messageText({ from, to, type, text, sentUs, endUs, lost }: Message): string {
  const arrival = endUs === undefined ? "in flight at the end" : `arrived ${timeText(endUs)}`;
  return `${type} ${run.nodes[from]} → ${run.nodes[to]}
${text}
sent ${timeText(sentUs)}, ${lost ? `lost: ${lost}` : arrival}`;
}
