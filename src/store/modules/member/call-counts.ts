/** Counts the calls that this member runs. Only declared names have counts, so a client cannot add any. */

import { callsChannel, type CallCount } from "../../protocol/events.ts";
import type { Module } from "../protocol/define-module.ts";
import type { Target } from "./outcomes.ts";

export class CallCounts {
  readonly all: CallCount[] = [];
  readonly #byModule = new Map<string, Record<CallCount["kind"], Map<string, CallCount>>>();
  readonly #member: string;

  constructor(member: string, modules: Iterable<Module>) {
    this.#member = member;
    for (const { name: module, commands, queries } of modules) {
      const counts = { command: new Map(), query: new Map() };
      this.#byModule.set(module, counts);
      for (const kind of ["command", "query"] as const)
        for (const name of Object.keys(kind === "command" ? commands : queries)) {
          this.all.push({ kind, module, name, calls: 0, errors: 0, conflicts: 0, ms: 0 });
          counts[kind].set(name, this.all.at(-1));
        }
    }
    // Publishes the zeros, because a monitoring system computes no increase from the first value of a counter.
    this.publish();
  }

  publish(): void {
    if (callsChannel.hasSubscribers)
      callsChannel.publish({ member: this.#member, counts: this.all });
  }

  /** Adds to the counts of a command or a query. A call that will be repeated, or that has not run, has the end `undefined`. */
  add(
    kind: CallCount["kind"],
    { module, name }: Pick<Target, "module" | "name">,
    end: CallEnd,
    ms: number,
    conflicts: number = 0,
  ): void {
    const count = this.#byModule.get(module)?.[kind].get(name);
    if (count === undefined) return;
    if (end !== undefined) count.calls += 1;
    if (end === "thrown") count.errors += 1;
    count.conflicts += conflicts;
    count.ms += ms;
  }
}

export type CallEnd = "returned" | "thrown" | undefined;
