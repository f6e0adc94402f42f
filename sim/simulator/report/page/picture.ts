/** Draws the two pictures of the page as SVG: the visible part of the run, and the strip with the whole run. */

import type { FaultSpan, OperationSpan } from "../report-page.ts";
import { LEFT, TOP, type Frame, type View } from "./frame.ts";
import { DEFINITIONS, LANE, Lanes } from "./members.ts";
import {
  bars,
  colorOfTerm,
  escaped,
  isFault,
  isHeartbeat,
  lastingFaults,
  OUTCOME_COLORS,
  periodText,
  RED,
  run,
  shortened,
  timeText,
} from "./run.ts";
import { BAR_COLORS, drawProcesses } from "./service.ts";

/** The choices of the reader. */
export interface Filters {
  readonly hasMembers: boolean;
  readonly hasHeartbeats: boolean;
  readonly hasOnlyCauses: boolean;
}

export interface Picture {
  readonly svg: string;
  readonly height: number;
  /** Number of messages that are left out because there are too many in the view. */
  readonly hiddenMessages: number;
}

const MAX_ARROWS = 2500;

/** Faults have rows above the lanes, and the calls of clients below them. */
const FAULT_ROWS = inRows(run.faults).slice(0, 6);
const OPERATION_ROWS = inRows(run.operations).slice(0, 8);

export function drawPicture(frame: Frame, filters: Filters, maxArrows = MAX_ARROWS): Picture {
  const { hasMembers, hasHeartbeats, hasOnlyCauses } = filters;
  const service = drawProcesses(frame, TOP + FAULT_ROWS.length * 17 + 14);
  const lanesTop = service.bottom + 12;
  const clientsTop = lanesTop + run.nodes.length * LANE - 14;
  const height = hasMembers ? clientsTop + OPERATION_ROWS.length * 16 + 30 : lanesTop + 14;
  const lanes = new Lanes(frame, lanesTop);
  const messages = (hasMembers ? run.messages : []).filter(
    (message) =>
      frame.shows(message.sentUs, message.endUs) &&
      (message.isCause || !hasOnlyCauses) &&
      (hasHeartbeats || !isHeartbeat(message)),
  );
  const hiddenMessages = messages.length > maxArrows ? messages.length : 0;

  const svg = [DEFINITIONS, drawGrid(frame, height), service.lanes, drawFaults(frame)];
  if (hasMembers) {
    const arrows = hiddenMessages > 0 ? [] : messages.map((message) => lanes.arrow(message));
    svg.push(lanes.shades(), lanes.roles(), ...arrows, lanes.marks());
    svg.push(drawOperations(frame, clientsTop), drawEndOfFaults(frame, height));
  }
  svg.push(drawViolation(frame, lanes, height));
  // The names come last, on a background that covers all that reaches into the margin.
  svg.push(`<rect x="0" y="24" width="${LEFT - 8}" height="${height}" fill="var(--paper)"/>`);
  svg.push(service.names, hasMembers ? lanes.names() : "");
  if (FAULT_ROWS.length > 0) svg.push(`<text class="dim" x="12" y="${TOP + 17}">faults</text>`);
  if (OPERATION_ROWS.length > 0)
    svg.push(`<text class="dim" x="12" y="${clientsTop + 14}">clients</text>`);
  return { svg: svg.join(""), height, hiddenMessages };
}

/** Draws the whole run in `frame`, with a box around `view`. */
export function drawOverview(frame: Frame, view: View, { hasMembers }: Filters): string {
  const lane = 44 / run.nodes.length;
  let svg = "";
  for (const { fromUs, toUs, nodes } of lastingFaults)
    for (const node of nodes)
      svg += `<rect x="${frame.x(fromUs)}" y="${5 + node * lane}" width="${frame.x(toUs) - frame.x(fromUs)}" height="${lane - 1}" fill="var(--cut)"/>`;
  for (const { type, fromUs, toUs } of hasMembers ? [] : bars)
    if (type === "task")
      svg += `<rect x="${frame.x(fromUs)}" y="18" width="${frame.x(toUs) - frame.x(fromUs)}" height="18" fill="${BAR_COLORS.task}" opacity=".3"/>`;
  for (const { node, fromUs, toUs, role, term } of hasMembers ? run.spans : []) {
    const width = Math.max(0.7, frame.x(toUs) - frame.x(fromUs));
    const height = (lane - 2) * (role === "leader" ? 0.95 : role === "follower" ? 0.25 : 0.6);
    svg += `<rect x="${frame.x(fromUs)}" y="${5 + (node + 0.5) * lane - height / 2}" width="${width}" height="${height}" fill="${colorOfTerm(term)}" opacity="${role === "follower" ? 0.5 : 1}"/>`;
  }
  for (const { fromUs } of bars.filter(isFault))
    svg += `<circle cx="${frame.x(fromUs)}" cy="7" r="4" fill="${RED}"/>`;
  for (const { node, timeUs, type } of run.marks)
    if (type === "crash")
      svg += `<rect x="${frame.x(timeUs) - 1}" y="${5 + node * lane}" width="2" height="${lane}" fill="${RED}"/>`;
  if (run.violation)
    svg += `<path d="M${frame.x(run.violation.timeUs)},0V54" stroke="${RED}" stroke-width="2.5"/>`;
  const [left, right] = [frame.xOfPlace(view.from), frame.xOfPlace(view.to)];
  return `${svg}<rect x="${left}" y="1" width="${Math.max(3, right - left)}" height="52" fill="#2f6fd0" fill-opacity=".1" stroke="#2f6fd0" rx="3"/>`;
}

/** Distributes the spans over as few rows as possible without overlaps. */
function inRows<Span extends FaultSpan | OperationSpan>(spans: readonly Span[]): Span[][] {
  const rows: { endUs: number; readonly spans: Span[] }[] = [];
  for (const span of spans) {
    const endUs = Math.max(span.toUs, span.fromUs + run.endUs / 4000) + 1;
    const free = rows.find((row) => row.endUs <= span.fromUs);
    if (free === undefined) {
      rows.push({ endUs, spans: [span] });
    } else {
      free.endUs = endUs;
      free.spans.push(span);
    }
  }
  return rows.map((row) => row.spans);
}

function drawGrid(frame: Frame, height: number): string {
  const { axis, view, width } = frame;
  const minStep = (view.to - view.from) / Math.max(4, width / 110);
  const steps = [1, 10, 100, 1e3, 1e4, 1e5, 1e6, 1e7].flatMap((one) => [one, 2 * one, 5 * one]);
  const step = steps.find((each) => each >= minStep) ?? 1e8;
  const digits = axis.isSqueezed ? 1 : step < 1000 ? 2 : 0;
  let svg = "";
  for (let place = Math.ceil(view.from / step) * step; place <= view.to; place += step) {
    const x = frame.xOfPlace(place);
    svg += `<path d="M${x},${TOP - 6}V${height}" stroke="var(--grid)"/>`;
    if (x < width - 24)
      svg += `<text class="axis" text-anchor="middle" x="${x}" y="16">${(axis.timeOf(place) / 1000).toFixed(digits)} ms</text>`;
  }
  return svg;
}

function drawFaults(frame: Frame): string {
  let svg = "";
  for (const [row, faults] of FAULT_ROWS.entries()) {
    for (const fault of faults) {
      const { fromUs, toUs, type, text } = fault;
      if (!frame.shows(fromUs, toUs)) continue;
      const [left, y] = [frame.left(fromUs), TOP + 5 + row * 17];
      const width = Math.max(4, frame.x(toUs) - left);
      const tip = frame.tip(
        `${text}\n${toUs > fromUs ? periodText(fault) : timeText(fromUs)}`,
        fromUs,
        true,
      );
      svg += `<rect class="fault" x="${left}" y="${y}" width="${width}" height="14" rx="3" fill="#f0a04b" opacity=".9" ${tip}/>`;
      const label = width > text.length * 6 ? text : width > type.length * 6.4 ? type : "";
      if (label !== "")
        svg += `<text x="${left + 5}" y="${y + 11}" style="font-size:11px;fill:#1c2430">${escaped(label)}</text>`;
    }
  }
  return svg;
}

function drawOperations(frame: Frame, top: number): string {
  let svg = "";
  for (const [row, operations] of OPERATION_ROWS.entries()) {
    for (const operation of operations) {
      const { fromUs, toUs, outcome, text } = operation;
      if (!frame.shows(fromUs, toUs)) continue;
      const [left, y] = [frame.left(fromUs), top + 6 + row * 16];
      const width = Math.max(3, frame.x(toUs) - left);
      const [call = ""] = text.split("\n");
      svg += `<rect class="operation" x="${left}" y="${y}" width="${width}" height="14" rx="2" fill="${OUTCOME_COLORS[outcome]}" ${frame.tip(`${text}\n${periodText(operation)}`, fromUs)}/>`;
      svg += `<text x="${left + 4}" y="${y + 11}" style="font-size:11px;fill:#1c2430">${escaped(shortened(call, width - 6))}</text>`;
    }
  }
  return svg;
}

function drawEndOfFaults(frame: Frame, height: number): string {
  if (run.calmUs === undefined || !frame.shows(run.calmUs)) return "";
  const x = frame.x(run.calmUs);
  return `<path d="M${x},20V${height}" stroke="var(--green)" stroke-dasharray="6 4"/><text x="${x + 5}" y="${height - 8}" style="fill:var(--green)">faults end</text>`;
}

function drawViolation(frame: Frame, lanes: Lanes, height: number): string {
  if (run.violation === undefined) return "";
  const { timeUs, property, text, node } = run.violation;
  const x = frame.x(timeUs);
  if (x < LEFT - 10 || x > frame.width + 10) return "";
  const label = `${property} violated`;
  const width = Math.max(96, 8 * label.length);
  const left = x > frame.width / 2 ? x - width : x;
  let svg = `<path d="M${x},20V${height}" stroke="${RED}" stroke-width="2"/>`;
  if (node !== undefined)
    svg += `<circle class="violation" cx="${x}" cy="${lanes.y(node)}" r="17" fill="none" stroke="${RED}" stroke-width="3.5"/>`;
  svg += `<rect class="violation" x="${left}" y="18" width="${width}" height="20" rx="3" fill="${RED}" ${frame.tip(`${property}\n${text}\n${timeText(timeUs)}`, timeUs, true)}/>`;
  return `${svg}<text x="${left + width / 2}" y="32" text-anchor="middle" style="fill:#fff;font-weight:600">${label}</text>`;
}
