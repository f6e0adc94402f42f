/** The script of a report page. It handles the controls, the keys and the pointer, and redraws the run whenever the view changes. */

import { allDetails, hideDetail, showDetail, showDetailAt } from "./details.ts";
import { Axis, Frame, STEP, type Detail, type View } from "./frame.ts";
import { drawOverview, drawPicture, type Filters } from "./picture.ts";
import { bars, checkbox, element, isFault, isService, run } from "./run.ts";

/** The lengths of the first view without a violation, of the view of a violation, and of the closest view. */
const FIRST_LENGTH = 1_500_000;
const FOCUS_LENGTH = 600_000;
const MIN_LENGTH = 500;

/** Distance in pixels that a pointer must move before a press becomes a drag. */
const DRAG = 6;

const [picture, overview] = [element("picture"), element("overview")];
const focusUs = run.violation?.timeUs ?? run.endUs;

/** The frames of both pictures, as they were last drawn. */
let frame: Frame;
let overviewFrame: Frame;
/** The frame in which a press began, and the position of the pointer at that time. */
let press: { readonly frame: Frame; readonly x: number; isDrag: boolean } | undefined;
/** The details that the filters leave, once the reader has stepped, and the one that was shown last. */
let details: readonly Detail[] | undefined;
let chosen: Detail | undefined;

function filtersOf(): Filters {
  return {
    hasMembers: !isService || checkbox("members").checked,
    hasHeartbeats: checkbox("heartbeats").checked,
    hasOnlyCauses: checkbox("past").checked,
  };
}

function draw(view: View = frame.view, axis: Axis = frame.axis): void {
  const filters = filtersOf();
  hideDetail();
  frame = new Frame(axis, view, picture.clientWidth);
  const { svg, height, hiddenMessages } = drawPicture(frame, filters);
  picture.setAttribute("viewBox", `0 0 ${frame.width} ${height}`);
  picture.style.height = `${height}px`;
  picture.innerHTML = svg;

  overviewFrame = new Frame(axis, axis.whole, overview.clientWidth);
  overview.setAttribute("viewBox", `0 0 ${overviewFrame.width} 54`);
  overview.innerHTML = drawOverview(overviewFrame, view, filters);

  const [from, to] = [view.from, view.to].map((place) => (axis.timeOf(place) / 1000).toFixed(1));
  const hint = hiddenMessages > 0 ? `: ${hiddenMessages} messages, zoom in to see them` : "";
  element("range").textContent = `${from} to ${to} ms${hint}`;
}

/** Draws the first view on a new axis. */
function start(): void {
  const axis = new Axis(checkbox("squeeze").checked);
  draw(isService && axis.isSqueezed ? firstViewOfService(axis) : firstView(axis), axis);
}

function firstView(axis: Axis): View {
  if (run.endUs < FIRST_LENGTH) return axis.whole;
  return run.violation ? viewOfFocus(axis) : { from: 0, to: Math.min(axis.whole.to, FIRST_LENGTH) };
}

function firstViewOfService(axis: Axis): View {
  if (axis.whole.to <= 70 * STEP) return axis.whole;
  // If only one process has died or was paused, the cause is there.
  const [first, second] = bars.filter(isFault);
  const cause = second === undefined ? first : undefined;
  if (cause === undefined && run.violation) return viewOfFocus(axis);
  const from = cause ? Math.max(0, axis.placeOf(cause.fromUs) - 15 * STEP) : 0;
  return { from, to: from + 50 * STEP };
}

/** Returns the view of the violation, or else of the end. */
function viewOfFocus(axis: Axis): View {
  if (axis.whole.to < FOCUS_LENGTH) return axis.whole;
  const to = Math.min(axis.whole.to, axis.placeOf(focusUs) + 36_000);
  return { from: to - FOCUS_LENGTH, to };
}

/** Draws this part of the axis, or the closest part that lies within the run. */
function show(from: number, to: number): void {
  const { whole } = frame.axis;
  const length = Math.min(whole.to, Math.max(MIN_LENGTH, to - from));
  const first = Math.min(Math.max(0, from), whole.to - length);
  draw({ from: first, to: first + length });
}

function shift({ from, to }: View, distance: number): void {
  show(from + distance, to + distance);
}

function zoom(factor: number, around: number = middle()): void {
  const { from, to } = frame.view;
  show(around - (around - from) * factor, around + (to - around) * factor);
}

function middle(): number {
  return (frame.view.from + frame.view.to) / 2;
}

/** Returns the distance of the pointer from the left edge of a picture. */
function xIn(target: HTMLElement, { clientX }: MouseEvent): number {
  return clientX - target.getBoundingClientRect().left;
}

function onWheel(event: WheelEvent): void {
  event.preventDefault();
  const { deltaX, deltaY, shiftKey } = event;
  if (shiftKey || Math.abs(deltaX) > Math.abs(deltaY))
    shift(frame.view, frame.placeAt(deltaX || deltaY) - frame.placeAt(0));
  else zoom(deltaY > 0 ? 1.25 : 0.8, frame.placeAt(xIn(picture, event)));
}

/** Moves the view by a part of its length. */
function move(part: number): void {
  shift(frame.view, part * (frame.view.to - frame.view.from));
}

/** Shows the next or the previous detail, and moves the view if necessary. After the last one comes the first. */
function step(direction: 1 | -1, onlyFaults = false): void {
  details ??= allDetails(frame.axis, filtersOf());
  const ordered = direction === 1 ? details : details.toReversed();
  const edge = direction === 1 ? frame.view.from : frame.view.to;
  const first =
    chosen !== undefined && frame.shows(chosen.timeUs)
      ? ordered.indexOf(chosen) + 1
      : ordered.findIndex(({ timeUs }) => direction * (frame.axis.placeOf(timeUs) - edge) >= 0);
  const fits = (detail: Detail): boolean => detail.isFault || !onlyFaults;
  chosen = ordered.find((detail, at) => at >= first && fits(detail)) ?? ordered.find(fits);
  if (chosen === undefined) return;
  if (!frame.shows(chosen.timeUs)) shift(frame.view, frame.axis.placeOf(chosen.timeUs) - middle());
  showDetail(frame, chosen);
}

function onPointerMove(event: PointerEvent): void {
  if (press === undefined) return showDetailAt(frame, event);
  const x = xIn(picture, event);
  press.isDrag ||= Math.abs(x - press.x) >= DRAG;
  if (press.isDrag) shift(press.frame.view, press.frame.placeAt(press.x) - press.frame.placeAt(x));
}

function endPress(): void {
  press = undefined;
  picture.classList.remove("dragging");
}

/** Zooms towards the detail or the violation that the reader looks at. */
function zoomIn(): void {
  const timeUs = [chosen?.timeUs, run.violation?.timeUs].find(
    (each) => each !== undefined && frame.shows(each),
  );
  zoom(0.5, timeUs === undefined ? middle() : frame.axis.placeOf(timeUs));
}

/** The id of each button, the keys that do the same in the picture, and the action. */
const CONTROLS: readonly (readonly [id: string, keys: readonly string[], act: () => void])[] = [
  ["zoom-in", ["+", "="], zoomIn],
  ["zoom-out", ["-"], () => zoom(2)],
  ["earlier", ["ArrowLeft"], () => move(-0.25)],
  ["later", ["ArrowRight"], () => move(0.25)],
  ["all", ["Home"], () => draw(frame.axis.whole)],
  ["end", ["End"], () => draw(viewOfFocus(frame.axis))],
  ["previous", ["ArrowUp"], () => step(-1)],
  ["next", ["ArrowDown"], () => step(1)],
  ["previous-fault", ["PageUp"], () => step(-1, true)],
  ["next-fault", ["PageDown"], () => step(1, true)],
];

for (const [id, , act] of CONTROLS) element(id).addEventListener("click", act);
for (const id of ["previous-fault", "next-fault"])
  element(id).hidden =
    run.faults.length === 0 &&
    !run.violation &&
    !bars.some(isFault) &&
    !run.marks.some(({ type }) => type === "crash" || type === "stop");
picture.addEventListener("keydown", (event) => {
  const [, , act] = CONTROLS.find(([, keys]) => keys.includes(event.key)) ?? [];
  if (act === undefined || event.ctrlKey || event.metaKey || event.altKey) return;
  event.preventDefault();
  act();
});
addEventListener("keydown", ({ key }) => key === "Escape" && hideDetail());
checkbox("squeeze").addEventListener("change", start);
for (const id of ["heartbeats", "past", "members"] as const)
  checkbox(id).addEventListener("change", () => {
    details = chosen = undefined;
    draw();
  });
addEventListener("scroll", hideDetail);
addEventListener("resize", () => draw());

picture.addEventListener("wheel", onWheel, { passive: false });
picture.addEventListener("pointermove", onPointerMove);
picture.addEventListener("pointerdown", (event) => {
  press = { frame, x: xIn(picture, event), isDrag: false };
  picture.setPointerCapture(event.pointerId);
  picture.classList.add("dragging");
});
picture.addEventListener("pointerup", (event) => {
  if (press?.isDrag === false) showDetailAt(frame, event);
  endPress();
});
picture.addEventListener("pointercancel", endPress);
// A finger leaves with each tap, and its details must stay.
picture.addEventListener(
  "pointerleave",
  ({ pointerType }) => pointerType === "touch" || hideDetail(),
);
picture.addEventListener("dblclick", () => draw(frame.axis.whole));
overview.addEventListener("click", (event) =>
  shift(frame.view, overviewFrame.placeAt(xIn(overview, event)) - middle()),
);

checkbox("squeeze").checked = isService || run.violation !== undefined;
start();
