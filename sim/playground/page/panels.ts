/** Draws the parts of the page that only show something: the logs, the last events, the checker's verdict and the time line. */

import { find, make, setText } from "./dom.ts";
import { idOf } from "../../simulator/schedule/schedule.ts";
import { termIn, type Picture } from "../picture.ts";
import type { NodeState } from "../recording.ts";
import { caughtText } from "../words.ts";
import { colourOf } from "./cluster.ts";
import type { Player } from "./player.ts";

const CELL_PX = 52;
const keys = new WeakMap<Element, string>();

/** Replaces the children of an element only if `key` has changed, so that the focus and a selection survive. */
export function fill(selector: string, key: unknown, children: () => (Node | string)[]): void {
  const [element, text] = [find(selector), JSON.stringify(key)];
  if (keys.get(element) !== text) element.replaceChildren(...children());
  keys.set(element, text);
}

function timeText(timeUs: number): string {
  return `${(timeUs / 1e6).toFixed(3)} s`;
}

/** Shows the ends of the logs, as far as they fit. */
export function showLogs(picture: Picture): void {
  const { nodes, leader } = picture;
  const columns = Math.max(3, Math.floor(find("#logs").clientWidth / CELL_PX) - 1);
  const first = Math.max(1, ...nodes.map(({ state }) => state.lastIndex - columns + 1));
  const indexes = Array.from({ length: columns }, (_, at) => first + at);
  fill("#logs", [columns, nodes.map(({ state, isUp }) => [state, isUp])], () => [
    make(
      "div",
      "row head",
      make("span", "", "index"),
      ...indexes.map((index) => make("span", "", String(index))),
    ),
    ...nodes.map(({ state, isUp }, slot) => {
      const match = nodes[leader ?? -1]?.state.matches[idOf(slot)];
      const cells = indexes.flatMap((index) => cellOf(picture, state, index, match));
      const covered = Math.min(columns, state.compacted - first + 1);
      if (covered > 0) {
        const snapshot = make(
          "span",
          "snapshot",
          covered > 2 ? `snapshot up to ${state.compacted}` : "snap",
        );
        snapshot.style.gridColumn = `span ${covered}`;
        cells.unshift(snapshot);
      }
      if (cells.length === 0 && state.lastIndex > 0)
        cells.push(make("span", "behind", `← ends at ${state.lastIndex}`));
      return make("div", `row${isUp ? "" : " down"}`, make("b", "", idOf(slot)), ...cells);
    }),
  ]);
}

function cellOf(
  { labels }: Picture,
  state: NodeState,
  index: number,
  match: number | undefined,
): HTMLElement[] {
  const term = termIn(state, index);
  if (term === undefined) return [];
  const stored = index <= state.durableIndex ? "on disk" : "in memory";
  const place = index <= state.commitIndex ? "committed" : stored;
  const label = labels.get(`${index}.${term}`) ?? "";
  const kind = `cell ${place.replace(" ", "-")}${index === match ? " match" : ""}`;
  const cell = make("span", kind, label, make("small", "", `term ${term}`));
  cell.style.setProperty("--c", colourOf(term));
  cell.title = `entry ${index} of term ${term}, ${place}`;
  return [cell];
}

export function showEvents({ lines }: Picture): void {
  fill("#events", lines, () =>
    lines
      .toReversed()
      .map(({ timeUs, text }) =>
        make("li", "", make("time", "", timeText(timeUs)), make("span", "", text)),
      ),
  );
}

export function showVerdict(player: Player): void {
  const { violation } = player.picture;
  const { bug, isBugOn } = player.scene;
  const hasPassed = bug !== undefined && isBugOn !== true && player.isScripted && player.isAtEnd;
  const good = hasPassed
    ? "Without the bug, the same schedule passes all checks."
    : "The checker watches every event. All properties hold so far.";
  const harm = isBugOn === true && player.isScripted ? (bug?.harm ?? "") : "";
  find("#verdict").className = violation === undefined ? (hasPassed ? "passed" : "") : "violated";
  fill("#verdict", [violation, good, harm], () => {
    if (violation === undefined) return [good];
    // The id of a member is its name and the id of its disk.
    const text = violation.text.replaceAll(/(?<=\bn\d)\/[\da-f]+/g, "").slice(0, 600);
    const hint =
      /\b\d+\.\d+\b/.exec(text)?.[0].replace(/(.*)\.(.*)/, "Entry $& has index $1 and term $2. ") ??
      "";
    return [
      make("b", "", caughtText(violation.property)),
      make("p", "sentence", `${text}.`),
      make("p", "", hint + harm),
    ];
  });
}

/** Shows who leads when, with marks for faults, the steps of a lesson and a violation. */
export function showTimeline({ trace, scene, stepsUs, timeUs, isComplete }: Player): void {
  const totalUs = scene.schedule.durationMs * 1000;
  setText(find("#clock"), timeText(timeUs));
  setText(find("#hash"), isComplete ? (trace.hash ?? "") : "…");
  const mark = (kind: string, fromUs: number, colour = ""): HTMLElement => {
    const element = make("i", kind);
    element.style.cssText = `left:${(100 * fromUs) / totalUs}%;--c:${colour}`;
    return element;
  };
  fill("#marks", [trace.hash, trace.events.length, totalUs, stepsUs], () => {
    const marks = stepsUs.map((stepUs) => mark("step", stepUs));
    const leading = new Map<number, HTMLElement>();
    for (const event of trace.events) {
      if (event.type === "fault" || event.type === "violation")
        marks.push(mark(event.type, event.timeUs));
      if (event.type !== "role" && event.type !== "crash") continue;
      leading
        .get(event.node)
        ?.style.setProperty("right", `${100 - (100 * event.timeUs) / totalUs}%`);
      leading.delete(event.node);
      if (event.type === "crash" || event.role !== "leader") continue;
      const span = mark("leader", event.timeUs, colourOf(event.term));
      span.append(`${idOf(event.node)} leads`);
      leading.set(event.node, span);
      marks.push(span);
    }
    for (const span of leading.values())
      span.style.right = `${100 - (100 * trace.untilUs) / totalUs}%`;
    return marks;
  });
}
