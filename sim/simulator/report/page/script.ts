/** The script of a report page. It handles the controls and the pointer, and redraws the run whenever the view changes. */

import { Axis, Frame, STEP, type View } from "./frame.ts";
import { stateText } from "./members.ts";
import { drawOverview, drawPicture } from "./picture.ts";
import { bars, checkbox, element, isFault, isService, run } from "./run.ts";

/** The lengths of the first view without a violation, of the view of a violation, and of the closest view. */
const FIRST_LENGTH = 1_500_000;
const FOCUS_LENGTH = 600_000;
const MIN_LENGTH = 500;

const [picture, overview, tip] = [element("picture"), element("overview"), element("tip")];
const focusUs = run.violation?.timeUs ?? run.endUs;

/** The frames of both pictures, as they were last drawn. */
let frame: Frame;
let overviewFrame: Frame;
/** The frame in which a drag began, and the place under the pointer at that time. */
let drag: { readonly frame: Frame; readonly place: number } | undefined;

function draw(view: View = frame.view, axis: Axis = frame.axis): void {
  const filters = {
    hasMembers: !isService || checkbox("members").checked,
    hasHeartbeats: checkbox("heartbeats").checked,
    hasOnlyCauses: checkbox("past").checked,
  };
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

function onPointerMove(event: PointerEvent): void {
  const x = xIn(picture, event);
  if (drag !== undefined) {
    tip.hidden = true;
    return shift(drag.frame.view, drag.place - drag.frame.placeAt(x));
  }
  const { node, tip: number } = event.target instanceof SVGElement ? event.target.dataset : {};
  const timeUs = frame.axis.timeOf(frame.placeAt(x));
  const text = node === undefined ? frame.tips[Number(number)] : stateText(Number(node), timeUs);
  tip.hidden = text === undefined;
  if (text === undefined) return;
  tip.textContent = text;
  tip.style.left = `${Math.min(event.clientX + 14, innerWidth - tip.offsetWidth - 12)}px`;
  tip.style.top = `${Math.min(event.clientY + 14, innerHeight - tip.offsetHeight - 12)}px`;
}

element("zoom-in").addEventListener("click", () =>
  zoom(0.5, run.violation && frame.shows(focusUs) ? frame.axis.placeOf(focusUs) : middle()),
);
element("zoom-out").addEventListener("click", () => zoom(2));
element("all").addEventListener("click", () => draw(frame.axis.whole));
element("end").addEventListener("click", () => draw(viewOfFocus(frame.axis)));
checkbox("squeeze").addEventListener("change", start);
for (const id of ["heartbeats", "past", "members"] as const)
  checkbox(id).addEventListener("change", () => draw());
addEventListener("resize", () => draw());

picture.addEventListener("wheel", onWheel, { passive: false });
picture.addEventListener("pointermove", onPointerMove);
picture.addEventListener("pointerdown", (event) => {
  drag = { frame, place: frame.placeAt(xIn(picture, event)) };
  picture.setPointerCapture(event.pointerId);
  picture.classList.add("dragging");
});
picture.addEventListener("pointerup", () => {
  drag = undefined;
  picture.classList.remove("dragging");
});
picture.addEventListener("pointerleave", () => (tip.hidden = true));
picture.addEventListener("dblclick", () => draw(frame.axis.whole));
overview.addEventListener("click", (event) =>
  shift(frame.view, overviewFrame.placeAt(xIn(overview, event)) - middle()),
);

checkbox("squeeze").checked = isService || run.violation !== undefined;
start();
