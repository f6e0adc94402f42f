/** The buttons with which the visitor acts on the chosen node, and ends faults. */

import { button, find, make, Rows, setText } from "./dom.ts";
import type { Action } from "../../simulator/schedule/action.ts";
import { idOf } from "../../simulator/schedule/schedule.ts";
import type { ActiveFault } from "../picture.ts";
import { FOREVER_MS as forMs, mayEnd, mayJump, type Click } from "../schedules.ts";
import { begin, call, timeOut } from "../script.ts";
import { beginText } from "../words.ts";
import { fill } from "./panels.ts";
import type { Player } from "./player.ts";

/** A button. Without a click, it is disabled. */
type Offer = readonly [label: string, hint: string, click: Click | undefined];

/** A click switches a fault on or off: it ends the `active` faults, and otherwise begins `actions`. */
function toggle(
  { scene }: Player,
  active: readonly ActiveFault[],
  ...actions: Action[]
): Click | undefined {
  if (active.length === 0) return begin(...actions);
  const faults = active.map(({ fault }) => fault).filter((id) => mayEnd(scene.schedule, id));
  return faults.length === 0 ? undefined : { type: "end", faults };
}

const cut = (from: number, to: number): Action => ({ type: "cut", from, to, forMs });

export function linkClick(player: Player, a: number, b: number): Click | undefined {
  return toggle(player, player.picture.cutsOf(a, b), cut(a, b), cut(b, a));
}

function offersFor(player: Player, target: number): Offer[] {
  const { picture, scene } = player;
  const { isUp = false, timer } = picture.nodes[target] ?? {};
  const fault = (on: string, off: string, hint: string, action: Action, applies = true): Offer => {
    const active = picture.faultsOn(target, action.type);
    const click = applies || active.length > 0 ? toggle(player, active, action) : undefined;
    return [active.length > 0 ? off : on, hint, click];
  };
  const mayTimeOut = timer !== undefined && mayJump(scene.schedule);
  return [
    ["Write", "A client sends a write to this node", call(target, "put")],
    ["Read", "A client sends a linearizable read to this node", call(target, "get")],
    ["Time out", "Its election timer runs out now", mayTimeOut ? timeOut(target) : undefined],
    [
      "Make leader",
      "The leader hands over to this node",
      picture.leader === target ? undefined : begin({ type: "transfer", to: target }),
    ],
    fault(
      "Crash",
      "Restart",
      "A crash loses all that is not on the disk",
      { type: "crash", target, downMs: forMs },
      isUp,
    ),
    fault(
      "Freeze",
      "Resume",
      "A frozen process keeps its memory, and its messages wait",
      { type: "pause", target, forMs },
      isUp,
    ),
    fault("Isolate", "Reconnect", "All links of this node", {
      type: "isolate",
      target,
      direction: "both",
      clients: false,
      forMs,
    }),
    fault("Slow disk", "Fast disk", "A slow disk needs 15 times as long", {
      type: "disk-slow",
      target,
      factor: 15,
      forMs,
    }),
    fault("Stall disk", "Unstall", "A stalled disk completes no write", {
      type: "disk-stall",
      target,
      forMs,
    }),
  ];
}

/** Returns a function that shows the buttons for a node. */
export function actionsView(
  player: Player,
  act: (click: Click | undefined) => void,
): (chosen: number) => void {
  const rows = new Rows<readonly [number, Offer]>(
    find("#actions"),
    ([at]) => String(at),
    () => {
      let current: Click | undefined;
      const element = button("", () => act(current));
      const update = ([, [label, hint, click]]: readonly [number, Offer]): void => {
        current = click;
        setText(element, label);
        element.title = hint;
        element.disabled = click === undefined;
      };
      return { element, update };
    },
  );
  return (chosen) => {
    const { faults } = player.picture;
    setText(find("#chosen"), idOf(chosen));
    rows.show([...offersFor(player, chosen).entries()]);
    fill("#faults", faults, () =>
      faults.map((fault) => {
        const text = beginText(fault.action, fault.nodes).replace(/ crashes$/, " is down");
        const end = button("end", () => act(toggle(player, [fault])));
        end.ariaLabel = `End: ${text}`;
        end.disabled = !mayEnd(player.scene.schedule, fault.fault);
        return make("li", "", text, end);
      }),
    );
  };
}
