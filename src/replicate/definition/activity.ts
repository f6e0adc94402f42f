/** Counts what the code of a definition does on this member, for the metrics. Only declared names have counts, so a client cannot add any. */

import { nameOf } from "../../core/bootstrap.ts";
import { definitionChannel, type CallCount } from "../../raft/util/diagnostics-channels.ts";
import { MARK } from "./commands.ts";
import type { Version } from "./definition.ts";
import type { HeldState } from "./held-state.ts";

type Count = CallCount & { refusals: number };

export class Activity {
  readonly whileLeading: Count;
  readonly query: Count;
  readonly #commands = new Map<string, Count>();
  readonly #counts: readonly Count[];
  readonly #name: string;
  readonly #state: HeldState;
  #member: string | undefined;

  /** All counts begin at 0, because a monitoring system computes no increase from the first value of a counter. */
  constructor(name: string, versions: readonly Version[], state: HeldState) {
    const zeros = { module: name, calls: 0, errors: 0, refusals: 0, conflicts: 0, ms: 0 };
    for (const command of versions.flatMap(({ commands }) => [...commands.keys()]))
      this.#commands.set(command, { ...zeros, kind: "command", name: command });
    this.whileLeading = { ...zeros, kind: "query", name: "whileLeading" };
    this.query = { ...zeros, kind: "query", name: "query" };
    const declared = (["whileLeading", "query"] as const).filter((each) =>
      versions.some((version) => version[each] !== undefined),
    );
    this.#counts = [...this.#commands.values(), ...declared.map((each) => this[each])];
    this.#name = name;
    this.#state = state;
  }

  /** Whether metrics are collected. Durations are measured only then. */
  get isObserved(): boolean {
    return definitionChannel.hasSubscribers;
  }

  /** Counts a call of a command with this encoded result. */
  onCall(name: string, result: string, ms: number): void {
    const count = this.#commands.get(name);
    if (count === undefined) return;
    count.calls += 1;
    count.ms += ms;
    if (result.startsWith(MARK.refusal)) count.refusals += 1;
    else if (result.startsWith(MARK.error)) count.errors += 1;
  }

  /** Counts the failure of a call that `onCall` has counted as a success. */
  onLateError(name: string): void {
    const count = this.#commands.get(name);
    if (count !== undefined) count.errors += 1;
  }

  publish(version: number, backupAt = 0): void {
    const { host, bytes: stateBytes } = this.#state;
    if (!this.isObserved || host === undefined) return;
    const member = (this.#member ??= nameOf(host.id));
    const [name, counts] = [this.#name, this.#counts];
    definitionChannel.publish({ member, name, version, stateBytes, backupAt, counts });
  }
}
