/**
 * The slow way to run a program: one plain state, which gets each committed command once, with the input that its caller has passed. A command
 * runs on a copy, which is dropped if it fails. The model learns only the order of the commands and the time of the leader's clock, and knows
 * nothing of drafts, patches, batches and snapshots.
 */

import type { CommandInfo } from "../../../src/replicate/definition/definition.ts";
import { isRefusal } from "../../../src/raft/util/refusal.ts";
import { describeValue, differenceOf, setField } from "../util/values.ts";
import { copied } from "./edits.ts";
import { copyOfState, countOf, describeState, EXPIRY, paddingOf, parsed, read } from "./program.ts";
import type { Input, Name, Program } from "./program.ts";

/** The arguments that a leader has passed to a command or to `upgrade`. */
export interface Note {
  readonly who: string;
  readonly info: CommandInfo;
  /** The time of its wall clock. */
  readonly now: number;
  /** `undefined` for `upgrade`. `seen` is the result of `describeCall`. */
  readonly call?: { readonly id: number; readonly seen: string };
}

/** A committed command. */
export interface Applied {
  /** Its position among all commands, from 1. */
  readonly number: number;
  /** Number of commands up to this one that have taken effect. */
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
  /** The descriptions of the state, by its version and its number of commands. */
  readonly #states = new Map<string, string>();
  /** The descriptions of `initial`, by its version. */
  readonly #initials: string[] = [];
  #state: object;
  #number = 0;
  #last: CommandInfo = { index: 0, term: 0, time: 0, version: 1 };

  constructor(program: Program, report: (property: string, text: string) => void) {
    this.#program = program;
    this.#report = report;
    this.#state = program.initial(1);
    this.#record();
  }

  /** Number of commands that have taken effect. */
  get count(): number {
    return countOf(this.#state);
  }

  /** Runs the next command of the committed log. */
  onCommand({ who, info, now, call: { id, seen } }: Required<Note>): void {
    const program = this.#program;
    const { name, input: given } =
      id < 0 ? { name: "kept" as const, input: EXPIRY } : program.callOf(id);
    const input = copied(program.hasSchema(name) ? parsed(given) : given) as Input;
    this.#checkPlace(name, input, info);
    const expected = describeCall(this.#state, name, input);
    if (seen !== expected)
      this.#report("same-state", `${who} has run call ${id} with ${differenceOf(seen, expected)}`);
    const outcome = this.#run(input, info, now);
    this.applied.set(id, { number: (this.#number += 1), count: this.count, outcome });
  }

  /** Switches to version 2, as the committed log does. `note` is missing if the program has no `upgrade`. */
  onSwitch(note: Note | undefined): void {
    if (this.version === 2) this.#report("applied-once", "the log switches to version 2 twice");
    const state = (note && this.#program.upgrade(this.#state, note.info, note.now)) ?? this.#state;
    if (this.#program.shape === "fields" && !Object.hasOwn(state, "added"))
      setField(state, "added", Reflect.get(this.#program.initial(2), "added"));
    [this.#state, this.version] = [state, 2];
    this.#record();
  }

  /** Compares a member's state with the one that the model had after equally many commands. */
  checkState(property: string, who: string, state: object, version: number): void {
    if (paddingOf(state) !== paddingOf(this.#state))
      this.#report(property, `${who} has another padding`);
    this.checkView(property, who, state, version);
  }

  /** Like `checkState`, without the padding, which would take too long through the view of a read. */
  checkView(property: string, who: string, state: object, version: number): void {
    const [found, count] = [describeState(state), countOf(state)];
    if (
      count === 0 &&
      found === (this.#initials[version] ??= describeState(this.#program.initial(version)))
    )
      return;
    const expected = this.#states.get(`${version} ${count}`) ?? "no such state";
    if (found !== expected)
      this.#report(
        property,
        `${who} has after ${count} commands: ${differenceOf(found, expected)}`,
      );
  }

  #checkPlace(name: Name, { id, isInvalid }: Input, info: CommandInfo): void {
    const last = this.#last;
    if (id >= 0 && this.applied.has(id))
      this.#report("applied-once", `call ${id} is applied again`);
    if (isInvalid || !this.#program.namesIn(this.version).includes(name))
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
    this.#last = info;
  }

  /** Returns the outcome. */
  #run(input: Input, info: CommandInfo, now: number): string {
    const state = copyOfState(this.#state);
    try {
      const result = this.#program.run(state, input, info, now);
      if (input.ending === "function" || input.edit === "foreign") return FAILED;
      // A lock ends with its command.
      this.#state = copyOfState(state);
      this.#record();
      return describeValue(result);
    } catch (error) {
      return isRefusal(error) ? describeRefusal(error) : FAILED;
    }
  }

  #record(): void {
    this.#states.set(`${this.version} ${this.count}`, describeState(this.#state));
  }
}

/** Describes the arguments of a command. It reads little of the state, because a draft treats the parts that a command has read differently. */
export function describeCall(state: object, name: Name, input: Input): string {
  return describeValue({ count: countOf(state), digest: read(state, "digest"), name, input });
}

export function describeRefusal({ code, fields }: { code: string; fields: unknown }): string {
  return `refuses with ${code} and ${describeValue(fields)}`;
}
