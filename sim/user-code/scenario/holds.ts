/** Keeps messages from their receivers, until the script delivers or drops them. */

import { throwIfInvalid } from "../../../src/raft/util/check-options.ts";
import type { Simulation } from "../../simulator/cluster/simulation.ts";
import type { Packet } from "../../simulator/engine/trace.ts";
import { idOf } from "../../simulator/schedule/schedule.ts";
import { plural } from "../../simulator/util/plural.ts";

export interface Hold {
  readonly matches: (packet: Packet) => boolean;
  readonly held: { readonly packet: Packet; readonly deliver: () => void }[];
}

/** Maximum number of messages in a hold. Later ones are lost, as in a full buffer. */
const MAX_HELD = 10_000;

export class Holds {
  readonly #simulation: Simulation;
  readonly #open = new Set<Hold>();

  constructor(simulation: Simulation) {
    this.#simulation = simulation;
    simulation.network.intercept = (packet, deliver) => {
      const { held } = [...this.#open].find(({ matches }) => matches(packet)) ?? {};
      if (held === undefined) return false;
      const { from, to, message } = packet;
      if (!held.some((each) => each.packet.to === to))
        this.#record(to, `a hold begins with the message ${message.type} from ${idOf(from)}`);
      if (held.length < MAX_HELD) held.push({ packet, deliver });
      else simulation.network.hooks.onLose(packet, "capacity");
      return true;
    };
  }

  begin(matches: Hold["matches"]): Hold {
    const hold = { matches, held: [] };
    this.#open.add(hold);
    return hold;
  }

  end(hold: Hold, verb: "delivers" | "drops"): void {
    if (!this.#open.delete(hold)) throwIfInvalid(["this hold has ended: call cluster.hold again"]);
    for (const to of new Set(hold.held.map(({ packet }) => packet.to))) {
      const { length } = hold.held.filter(({ packet }) => packet.to === to);
      this.#record(to, `the network ${verb} ${plural(length, "held message")}`);
    }
    for (const { packet, deliver } of hold.held) {
      if (verb === "delivers") deliver();
      else this.#simulation.network.hooks.onLose(packet, "filter");
    }
  }

  deliverAll(): void {
    for (const hold of this.#open) this.end(hold, "delivers");
  }

  #record(node: number, text: string): void {
    this.#simulation.recorder.emit({ type: "operator", node, text });
  }
}
