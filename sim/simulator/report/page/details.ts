/** Shows the details of one element of the picture: the one under the pointer or a finger, or the one to which the reader has stepped. */

import { Frame, type Axis, type Detail } from "./frame.ts";
import { stateText } from "./members.ts";
import { drawPicture, type Filters } from "./picture.ts";
import { element } from "./run.ts";

/** Distance in pixels within which a finger hits a mark. */
const FINGER = 20;

const [picture, tip] = [element("picture"), element("tip")];

/** Returns the details of the whole run in the order of time. */
export function allDetails(axis: Axis, filters: Filters): readonly Detail[] {
  const frame = new Frame(axis, axis.whole, picture.clientWidth);
  drawPicture(frame, filters, Infinity);
  // A fault has a bar, and a shade in each of its lanes.
  const distinct = new Map(frame.details.map((detail) => [detail.text, detail]));
  return [...distinct.values()].toSorted((a, b) => a.timeUs - b.timeUs);
}

export function hideDetail(): void {
  tip.hidden = true;
  picture.querySelector(".chosen")?.classList.remove("chosen");
}

/** Shows the details of what the pointer points at. */
export function showDetailAt(frame: Frame, { clientX, clientY, pointerType }: PointerEvent): void {
  const near = pointerType === "mouse" ? undefined : markNear(clientX, clientY);
  const target = near ?? document.elementFromPoint(clientX, clientY);
  const { node, tip: number } = target instanceof SVGElement ? target.dataset : {};
  const timeUs = frame.axis.timeOf(frame.placeAt(clientX - picture.getBoundingClientRect().left));
  const text =
    node === undefined ? frame.details[Number(number)]?.text : stateText(Number(node), timeUs);
  hideDetail();
  if (text !== undefined) showTip(text, clientX, clientY);
}

/** Shows a detail next to its element, and highlights the element. A view with too many messages has none for them. */
export function showDetail(frame: Frame, { text, timeUs }: Detail): void {
  const number = frame.details.findIndex((each) => each.text === text);
  const target = picture.querySelector<SVGElement>(`[data-tip="${number}"]`);
  const { left, top } = picture.getBoundingClientRect();
  const node = target?.dataset["node"];
  hideDetail();
  target?.classList.add("chosen");
  showTip(
    node === undefined ? text : stateText(Number(node), timeUs),
    left + frame.x(timeUs),
    target?.getBoundingClientRect().bottom ?? top,
  );
}

function markNear(x: number, y: number): Element | undefined {
  const marks = Array.from(picture.querySelectorAll(".mark, .death"), (mark) => {
    const { left, top, width, height } = mark.getBoundingClientRect();
    return { mark, distance: Math.hypot(left + width / 2 - x, top + height / 2 - y) };
  });
  const [nearest] = marks.toSorted((a, b) => a.distance - b.distance);
  return nearest !== undefined && nearest.distance <= FINGER ? nearest.mark : undefined;
}

function showTip(text: string, x: number, y: number): void {
  // At its last place, the right edge could make the text narrower than it is.
  tip.style.left = "0";
  tip.textContent = text;
  tip.hidden = false;
  tip.style.left = `${Math.max(0, Math.min(x + 14, innerWidth - tip.offsetWidth - 12))}px`;
  tip.style.top = `${Math.max(0, Math.min(y + 14, innerHeight - tip.offsetHeight - 12))}px`;
}
