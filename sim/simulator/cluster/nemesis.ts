/**
 * Starts and ends the faults of a schedule, at a given time or when a node does something. A fault that does not
 * apply at that moment is skipped. `faults.ts` defines the effect of each fault.
 */

import { applyAction } from "./faults.ts";
import type { FaultWorld } from "./fault-world.ts";
import type { Fault, Schedule, TriggerEvent, When } from "../schedule/schedule.ts";
import type { Action } from "../schedule/action.ts";
import { KIND } from "../engine/scheduler.ts";
import type { PeerMessage } from "../../../src/raft/interfaces/transport.ts";

interface Armed {
  readonly fault: Fault;
  readonly when: When & { type: "on" };
  left: number;
}

export interface NemesisHooks {
  readonly onFault: (fault: Fault, nodes: readonly number[], untilUs: number | undefined) => void;
  readonly onFaultEnd: (fault: Fault) => void;
}

export class Nemesis {
  readonly #world: FaultWorld;
  readonly #hooks: NemesisHooks;
  readonly #armed: Map<TriggerEvent, Armed[]> = new Map();
  #isFrozen = false;

  constructor(schedule: Schedule, world: FaultWorld, hooks: NemesisHooks) {
    this.#world = world;
    this.#hooks = hooks;
    for (const fault of schedule.faults) {
      const { when } = fault;
      if (when.type === "at") this.#after(when.atMs * 1000, () => this.begin(fault));
      else this.#arm({ fault, when, left: when.times });
    }
  }

  /** From now on no fault begins or ends. */
  freeze(): void {
    this.#isFrozen = true;
  }

  /**
   * Starts the faults that wait for this event on this node. Faults without a delay have taken effect when this
   * returns.
   */
  on(event: TriggerEvent, slot: number): void {
    const armed = this.#armed.get(event);
    if (armed === undefined || this.#isFrozen) return;
    const { nowUs } = this.#world.scheduler;
    for (const each of armed) {
      const { fromMs, untilMs, delayMs } = each.when;
      if (each.left === 0 || nowUs < fromMs * 1000 || nowUs >= untilMs * 1000) continue;
      each.left -= 1;
      if (delayMs === 0) this.begin(each.fault, slot);
      else this.#after(delayMs * 1000, () => this.begin(each.fault, slot));
    }
  }

  /** Starts the faults that wait for the sending of such a message. */
  onLeave(slot: number, message: PeerMessage): void {
    const event = sendingOf(message);
    if (event !== undefined) this.on(event, slot);
  }

  #arm(armed: Armed): void {
    const { event } = armed.when;
    const others = this.#armed.get(event);
    if (others === undefined) this.#armed.set(event, [armed]);
    else others.push(armed);
  }

  /** Starts a fault now, or returns `undefined` if it does not apply. The returned function ends a fault with an infinite duration. */
  begin(fault: Fault, subject?: number): (() => void) | undefined {
    const effect = applyAction(this.#world, fault, subject);
    if (effect === undefined) return undefined;
    const { end } = effect;
    // A fault like "crash-on-write" happens later, so its end is not known yet.
    const isArmed = end === undefined && "downMs" in fault.action;
    const forMs = isArmed ? undefined : durationOf(fault.action);
    const { nowUs } = this.#world.scheduler;
    const untilUs = forMs === undefined ? undefined : nowUs + forMs * 1000;
    this.#hooks.onFault(fault, effect.nodes, untilUs);
    const finish = (): void => {
      end?.();
      this.#hooks.onFaultEnd(fault);
    };
    if (end !== undefined && forMs !== undefined) this.#after(forMs * 1000, finish);
    return finish;
  }

  #after(delayUs: number, run: () => void): void {
    this.#world.scheduler.after(delayUs, KIND.fault, undefined, () => {
      if (!this.#isFrozen) run();
    });
  }
}

function durationOf(action: Action): number | undefined {
  if ("forMs" in action) return action.forMs;
  return "downMs" in action ? action.downMs : undefined;
}

/** Returns the event that the sending of a message is, if faults can wait for it. */
function sendingOf(message: PeerMessage): TriggerEvent | undefined {
  switch (message.type) {
    case "RequestVote":
      return "vote-request-leaves";
    case "RequestVoteResponse":
      return message.voteGranted ? "vote-leaves" : undefined;
    case "AppendEntries":
      return message.entries.length > 0 ? "append-leaves" : undefined;
    case "AppendEntriesResponse":
      return message.success ? "append-ack-leaves" : undefined;
    case "SnapshotChunk":
      return "snapshot-chunk-leaves";
    default:
      return undefined;
  }
}
