/**
 * The slow way to run a program: one plain state, which gets each command once, with the input that its caller has passed. It learns only
 * the order of the commands from the members, and knows nothing of their encodings, batches and snapshots.
 */

import type { CommandInfo } from "../../../src/raft/definition/definition.ts";
import { isRefusal } from "../../../src/raft/util/refusal.ts";
import { describeValue, differenceOf, setField } from "../util/values.ts";
import { copied, countOf, describeState, EXPIRY, isThawed, parsed } from "./program.ts";
import type { Input, Name, Program } from "./program.ts";

/** A command that has taken effect. */
export interface Applied {
  /** Number of commands up to this one. */
  readonly count: number;
  /** Describes what its caller must get. */
  readonly outcome: string;
}

export const FAILED = "fails";

export class ProgramModel {
  version = 1;
  /** The commands by the ids of their calls. */
  readonly applied = new Map<number, Applied>();
  readonly #program: Program;
  readonly #report: (property: string, text: string) => void;
  readonly #calls: string[] = [];
  /** The descriptions of the state, by its version and its number of commands. */
  readonly #states = new Map<string, string>();
  /** The descriptions of `initial`, by its version. */
  readonly #initials: string[] = [];
  #state: object;
  #last: CommandInfo = { index: 0, term: 0, time: 0, version: 1 };

  constructor(program: Program, report: (property: string, text: string) => void) {
    this.#program = program;
    this.#report = report;
    this.#state = program.initial(1);
    this.#record();
  }

  get count(): number {
    return this.#calls.length;
  }

  /** Call it before a member runs a command on a state. The first member decides the order. */
  onCommand(who: string, state: object, name: Name, input: Input, info: CommandInfo): void {
    const count = countOf(state);
    if (count === this.count) this.#apply(input.id, info);
    const [found, expected = "no command"] = [
      describeValue([name, input, info]),
      this.#calls[count],
    ];
    if (found !== expected)
      this.#report(
        "same-state",
        `${who} runs as command ${count + 1}: ${differenceOf(found, expected)}`,
      );
  }

  /** Call it when a member's `upgrade` has succeeded, or when a member without one shows the next version. */
  onSwitch(info?: CommandInfo): void {
    if (this.version === 2) return;
    const state = (info && this.#program.upgrade(this.#state, info)) ?? this.#state;
    if (this.#program.shape === "fields" && !Object.hasOwn(state, "added"))
      setField(state, "added", Reflect.get(this.#program.initial(2), "added"));
    [this.#state, this.version] = [state, 2];
    this.#record();
  }

  /** Compares a member's state with the one that the model had after equally many commands. */
  checkState(property: string, who: string, state: object, version: number): void {
    const [found, count] = [describeState(state), countOf(state)];
    if (
      count === 0 &&
      found === (this.#initials[version] ??= describeState(this.#program.initial(version)))
    )
      return;
    if (version === 2 && this.#program.upgradeKind === "none") this.onSwitch();
    const expected = this.#states.get(`${version} ${count}`) ?? "no such state";
    if (found !== expected)
      this.#report(
        property,
        `${who} has after ${count} commands: ${differenceOf(found, expected)}`,
      );
  }

  #apply(id: number, info: CommandInfo): void {
    const [program, last] = [this.#program, this.#last];
    if (info.version === 2 && program.upgradeKind === "none") this.onSwitch();
    const { name, input: given } =
      id < 0 ? { name: "kept" as const, input: EXPIRY } : program.callOf(id);
    const input = copied(program.hasSchema(name) ? parsed(given) : given) as Input;
    if (id >= 0 && this.applied.has(id))
      this.#report("applied-once", `call ${id} is applied again`);
    if (input.isInvalid || !program.namesIn(this.version).includes(name))
      this.#report(
        "correct-results",
        `call ${id} is applied, but version ${this.version} must reject it`,
      );
    const isLater = info.index > last.index && info.term >= last.term && info.time >= last.time;
    if (!isLater || info.version !== this.version)
      this.#report(
        "same-state",
        `call ${id} has ${describeValue(info)} after ${describeValue(last)}`,
      );
    const call = describeValue([name, input, info]);
    let outcome: string;
    try {
      const result = program.run(this.#state, input, info);
      outcome = input.ending === "function" ? FAILED : describeValue(result);
    } catch (error) {
      outcome = isRefusal(error) ? describeRefusal(error) : FAILED;
    }
    const state = this.#state;
    if (Object.isFrozen(state) && isThawed(state))
      this.#state = Array.isArray(state) ? state.slice() : { ...state };
    this.#last = info;
    this.applied.set(id, { count: this.#calls.push(call), outcome });
    this.#record();
  }

  #record(): void {
    this.#states.set(`${this.version} ${this.count}`, describeState(this.#state));
  }
}

export function describeRefusal({ code, fields }: { code: string; fields: unknown }): string {
  return `refuses with ${code} and ${describeValue(fields)}`;
}
