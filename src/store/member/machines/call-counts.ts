/** Counts the calls that this member runs. Only declared names have counts, so a client cannot add any. */

import { callsChannel, type CallCount } from "../../protocol/events.ts";
import type { Machine } from "../../protocol/define-machine.ts";
import type { Target } from "./outcomes.ts";

export class CallCounts {
  readonly all: CallCount[] = [];
  readonly #byMachine = new Map<string, Record<CallCount["kind"], Map<string, CallCount>>>();
  readonly #member: string;

  constructor(member: string, machines: Iterable<Machine>) {
    this.#member = member;
    for (const { name: machine, commands, queries } of machines) {
      const counts = { command: new Map(), query: new Map() };
      this.#byMachine.set(machine, counts);
      for (const kind of ["command", "query"] as const)
        for (const name of Object.keys(kind === "command" ? commands : queries)) {
          this.all.push({ kind, machine, name, calls: 0, errors: 0, conflicts: 0, ms: 0 });
          counts[kind].set(name, this.all.at(-1));
        }
    }
    // A rate shows no rise from a counter that did not exist before.
    this.publish();
  }

  publish(): void {
    if (callsChannel.hasSubscribers)
      callsChannel.publish({ member: this.#member, counts: this.all });
  }

  /** Adds to the counts of a command or a query. A call that will be repeated, or that has not run, has the end `undefined`. */
  add(
    kind: CallCount["kind"],
    { machine, name }: Pick<Target, "machine" | "name">,
    end: CallEnd,
    ms: number,
    conflicts: number = 0,
  ): void {
    const count = this.#byMachine.get(machine)?.[kind].get(name);
    if (count === undefined) return;
    if (end !== undefined) count.calls += 1;
    if (end === "thrown") count.errors += 1;
    count.conflicts += conflicts;
    count.ms += ms;
  }
}

export type CallEnd = "returned" | "thrown" | undefined;
