/** Draws the nodes, their links and the messages in flight. */

import { setText } from "./dom.ts";
import { idOf, type Schedule } from "../../simulator/schedule/schedule.ts";
import { plural } from "../../simulator/util/plural.ts";
import type { NodePicture, Picture } from "../picture.ts";
import { callName, messageLabel, resultTexts, type Sent } from "../words.ts";
import type { Player } from "./player.ts";

const RADIUS = 33;
const RING = 41;
const MAX_MESSAGES = 80;
/** The result of a call stays next to its node for this time. */
const RESULT_US = 140_000;

export const reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");

interface Point {
  readonly x: number;
  readonly y: number;
}

/** Returns the colour of a term. The time diagram has the same hues. */
export function colourOf(term: number): string {
  return term === 0 ? "var(--dim)" : `var(--term-${term % 8})`;
}

/** Describes the role of a node in a few words. */
function roleText(picture: Picture, slot: number): string {
  const node = picture.nodes[slot];
  if (node?.isUp !== true) return picture.faultsOn(slot, "crash").length > 0 ? "crashed" : "down";
  const { role, votes, voters, lastIndex } = node.state;
  if (role.endsWith("candidate") && votes > 0) return `${role}, ${plural(votes, "vote")}`;
  if (role !== "follower" || voters.includes(idOf(slot))) return role;
  return lastIndex === 0 ? "not a member" : "learner";
}

export class ClusterView {
  readonly #points: readonly Point[];
  readonly #updates: ((picture: Picture, chosen: number) => void)[] = [];
  readonly #messages = shape("g", { "aria-hidden": "true" });
  readonly #timeoutUs: number;

  constructor(
    root: Element,
    { nodes, raft }: Schedule,
    onNode: (slot: number) => void,
    onLink: (a: number, b: number) => void,
  ) {
    this.#timeoutUs = 1000 * (raft.electionTimeoutMs ?? 500);
    this.#points = Array.from({ length: nodes }, (_, slot) => {
      const angle = (2 * Math.PI * slot) / nodes;
      const centre = nodes === 3 ? 286 : nodes === 5 ? 260 : 246;
      return {
        x: 270 + 190 * Math.sin(angle),
        y: centre - (nodes === 3 ? 182 : nodes === 5 ? 156 : 142) * Math.cos(angle),
      };
    });
    const links = this.#points.flatMap((_, b) =>
      Array.from({ length: b }, (__, a) => pressable(this.#link(a, b), () => onLink(a, b))),
    );
    const circles = this.#points.map((_, slot) => pressable(this.#node(slot), () => onNode(slot)));
    // The nodes come first for the keyboard. The links end at their rings, so they cover nothing.
    root.replaceChildren(...circles, ...links, this.#messages);
  }

  show({ picture, trace, scene }: Player, chosen: number): void {
    for (const update of this.#updates) update(picture, chosen);
    const usualUs = Math.max(1, scene.schedule.network.maxDelayUs);
    const flying = [...picture.flights.values()].slice(-MAX_MESSAGES).map((sent) => {
      // A message for a paused node waits in front of it.
      const takesUs = Math.min(
        (trace.arrivals.get(sent.packet) ?? Infinity) - sent.timeUs,
        usualUs,
      );
      return this.#message(sent, Math.min(1, (picture.timeUs - sent.timeUs) / takesUs), false);
    });
    const lost = picture.lost.slice(-MAX_MESSAGES).flatMap((sent) => {
      const part = (picture.timeUs - sent.timeUs) / usualUs;
      return part > 0.9 ? [] : this.#message(sent, Math.min(0.42, part), part >= 0.42);
    });
    this.#messages.replaceChildren(...lost, ...flying);
  }

  /** Returns a point on the way between two rings, `aside` to the right of the link. */
  #along(from: number, to: number, part: number, aside = 0): Point & { readonly angle: number } {
    const { [from]: a = { x: 0, y: 0 }, [to]: b = a } = this.#points;
    const angle = Math.atan2(b.y - a.y, b.x - a.x);
    const way = RING + 6 + part * (Math.hypot(b.x - a.x, b.y - a.y) - 2 * RING - 12);
    const [cos, sin] = [Math.cos(angle), Math.sin(angle)];
    return { x: a.x + way * cos - aside * sin, y: a.y + way * sin + aside * cos, angle };
  }

  #link(a: number, b: number): SVGElement {
    const [from, to] = [this.#along(a, b, 0), this.#along(a, b, 1)];
    const d = `M${from.x},${from.y}L${to.x},${to.y}`;
    const title = shape("title");
    const link = shape(
      "g",
      { class: "link" },
      title,
      shape("path", { class: "hit", d }),
      shape("path", { d }),
    );
    this.#updates.push((picture) => {
      const isCut = picture.cutsOf(a, b).length > 0;
      link.classList.toggle("cut", isCut);
      setText(title, `${isCut ? "Heal" : "Cut"} the link between ${idOf(a)} and ${idOf(b)}`);
    });
    return link;
  }

  #node(slot: number): SVGElement {
    const { x, y } = this.#points[slot] ?? { x: 0, y: 0 };
    // The texts are on the side that has no links.
    const rows = y < 250 ? [-70, -54, -90] : [64, 80, 100];
    const [role, detail, call] = ["role", "detail", "call"].map((name, at) =>
      shape("text", { class: name, y: rows[at] ?? 0 }),
    ) as [SVGElement, SVGElement, SVGElement];
    const timer = shape("circle", {
      class: "timer",
      r: RING,
      pathLength: 1,
      transform: "rotate(-90)",
    });
    const term = shape("text", { class: "term", y: 17 });
    const name = shape("text", { class: "name", y: 0 }, idOf(slot));
    const body = [
      shape("circle", { class: "halo", r: RING + 7 }),
      timer,
      shape("circle", { class: "body", r: RADIUS }),
    ];
    const group = shape(
      "g",
      { transform: `translate(${x} ${y})` },
      ...body,
      name,
      term,
      role,
      detail,
      call,
    );
    this.#updates.push((picture, chosen) => {
      const node = picture.nodes[slot];
      if (node === undefined) return;
      const { state, isUp } = node;
      const operation = recentCall(node, picture.timeUs);
      const isFrozen = picture.faultsOn(slot, "pause").length > 0;
      const isBlamed = picture.violation?.node === slot;
      set(group, {
        class: `node ${isUp ? state.role : "down"}${isBlamed ? " blamed" : ""}${isFrozen ? " frozen" : ""}`,
        style: `--c:${colourOf(state.term)}`,
        "aria-pressed": String(slot === chosen),
        "aria-label": `${idOf(slot)}: ${roleText(picture, slot)}, term ${state.term}`,
      });
      set(timer, { "stroke-dasharray": `${this.#remaining(picture, slot).toFixed(3)} 1` });
      set(call, {
        class: `call ${operation?.call.includes("local") === true ? "" : (operation?.outcome ?? "")}`,
      });
      setText(term, `term ${state.term}`);
      setText(role, roleText(picture, slot));
      setText(detail, detailText(picture, slot));
      setText(call, operation ? `${callName(operation)} ${resultTexts(operation)[0]}` : "");
    });
    return group;
  }

  /** Returns the part of the ring that is left. A full ring is the longest usual timeout. */
  #remaining({ nodes, timeUs }: Picture, slot: number): number {
    const { fromUs = 0, untilUs = 0 } = nodes[slot]?.timer ?? {};
    if (nodes[slot]?.state.voters.includes(idOf(slot)) !== true) return 0;
    return Math.max(0, untilUs - timeUs) / Math.max(2 * this.#timeoutUs, untilUs - fromUs);
  }

  #message(sent: Sent, part: number, isLost: boolean): SVGElement {
    const { node, to, message, term, text } = sent;
    const place = reducedMotion.matches ? 0.42 : part;
    const { x, y, angle } = this.#along(node, to, place, 7);
    const label = isLost ? "" : messageLabel(sent);
    const size = label === "" ? 0.62 : 1;
    const d = isLost ? "M-7,-7L7,7M7,-7L-7,7" : "M12,0L3,-7.4A8,8 0 1 0 3,7.4Z";
    const kinds = [
      message.endsWith("Response") && "answer",
      label === "" && "quiet",
      isLost && "lost",
      label.startsWith("no") && "refusal",
    ];
    return shape(
      "g",
      {
        class: `message ${kinds.filter(Boolean).join(" ")}`,
        style: `--c:${colourOf(term)}`,
        transform: `translate(${x} ${y})`,
      },
      shape("title", {}, `${message} from ${idOf(node)} to ${idOf(to)}, term ${term}: ${text}`),
      shape("path", {
        d,
        transform: `rotate(${isLost ? 0 : (angle * 180) / Math.PI}) scale(${size})`,
      }),
      // Close to a node, the words would cover each other.
      shape(
        "text",
        { y: Math.cos(angle) > 0 ? 23 : -14 },
        place > 0.2 && place < 0.85 ? label : "",
      ),
    );
  }
}

function recentCall({ call }: NodePicture, nowUs: number) {
  const isRecent = call?.operation.outcome === undefined || nowUs < call.timeUs + RESULT_US;
  return isRecent ? call?.operation : undefined;
}

function detailText(picture: Picture, slot: number): string {
  const faults = {
    pause: "frozen",
    "disk-stall": "disk stalls",
    "disk-slow": "slow disk",
  } as const;
  const texts = Object.entries(faults).flatMap(([type, text]) =>
    picture.faultsOn(slot, type as keyof typeof faults).length > 0 ? text : [],
  );
  const votedFor = picture.nodes[slot]?.state.votedFor;
  if (texts.length > 0 || votedFor === undefined) return texts.join(", ");
  return `voted for ${votedFor === idOf(slot) ? "itself" : votedFor}`;
}

type Attributes = Readonly<Record<string, string | number>>;

function shape(
  name: string,
  attributes: Attributes = {},
  ...children: (Node | string)[]
): SVGElement {
  const element = document.createElementNS("http://www.w3.org/2000/svg", name);
  set(element, attributes);
  element.append(...children);
  return element;
}

function set(element: Element, attributes: Attributes): void {
  for (const [name, value] of Object.entries(attributes))
    if (element.getAttribute(name) !== String(value)) element.setAttribute(name, String(value));
}

/** Makes a shape a button for the mouse and the keyboard. */
function pressable(element: SVGElement, onPress: () => void): SVGElement {
  set(element, { role: "button", tabindex: 0 });
  element.addEventListener("click", onPress);
  element.addEventListener("keydown", (event) => {
    if (event.key !== "Enter" && event.key !== " ") return;
    event.preventDefault();
    onPress();
  });
  return element;
}
