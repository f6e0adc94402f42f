/** Checks the states that reads and watches get, and that no caller gets an older one than an earlier caller has seen. */

import type { Machine } from "../../../../src/replicate/definition/machine.ts";
import { idOf } from "../../schedule/schedule.ts";
import { describeValue, differenceOf } from "../../util/values.ts";
import { copyable } from "../edits.ts";
import { countOf, partsOf } from "../program.ts";
import type { Replica } from "../replicas.ts";
import type { Context } from "./context.ts";

export interface Position {
  readonly count: number;
  readonly version: number;
}

export interface Answer extends Position {
  readonly part: unknown;
  readonly text: string;
}

export class Reads {
  /** The most commands that have taken effect, and the highest version, that a caller has seen. */
  readonly newest = { count: 0, version: 1 };
  readonly #context: Context;
  /** The root of the last read of each process, and the number of commands in it. A selector remembers its result in this way. */
  readonly #roots = new WeakMap<Replica, readonly [object, number]>();

  constructor(context: Context) {
    this.#context = context;
  }

  /** Reads get a view of the root. It must follow each change, although few reads come before the next one. */
  checkView(machine: Machine, slot: number): void {
    const seen = machine.answerTo(countOf) as number;
    if (seen !== countOf(machine.state.value))
      this.#context.report("fresh-reads", `a read on ${idOf(slot)} would get an old root`);
  }

  /** Returns the `select` of a read. Its argument is a shortcut to the state of the member, and must never differ from it. */
  selector(replica: Replica, choice: number): (state: unknown, info: unknown) => Answer {
    const who = idOf(replica.slot);
    return (given, info) => {
      const [state, count] = [given as object, countOf(replica.machine.state.value)];
      const [root, before] = this.#roots.get(replica) ?? [];
      const isOldRoot = root === state && before !== count;
      if (isOldRoot || countOf(state) !== count)
        this.#context.report(
          "fresh-reads",
          `a read on ${who} gets an old root after command ${count}`,
        );
      this.#roots.set(replica, [state, count]);
      return this.select(who, state, (info as Position).version, choice);
    };
  }

  /** Checks the state that a read gets, and returns a part of it with its description. */
  select(who: string, state: object, version: number, choice: number): Answer {
    this.#context.model.checkView("same-state", `a read on ${who}`, state, version);
    const parts = partsOf(state);
    const part = copyable(parts[choice % parts.length]);
    return { count: countOf(state), version, part, text: describeValue(part) };
  }

  checkAnswer(who: string, { count, version, part, text }: Answer, least: Position): void {
    if (describeValue(part) !== text)
      this.#context.report(
        "correct-results",
        `${who} returns ${differenceOf(describeValue(part), text)}`,
      );
    if (count < least.count || version < least.version)
      this.#context.report(
        "fresh-reads",
        `${who} has ${count} commands in version ${version}, expected at least ${least.count} in version ${least.version}`,
      );
    // A member that has applied nothing shows `initial` of its own version.
    if (count > 0) this.onSeen(count, version);
  }

  onSeen(count: number, version = 1): void {
    this.newest.count = Math.max(this.newest.count, count);
    this.newest.version = Math.max(this.newest.version, version);
  }
}

/** A remote client gets plain data only, so its answer has the query instead of a part of the state. */
export function remoteAnswer(answer: unknown): Answer {
  return { ...(answer as Answer), text: describeValue((answer as Answer).part) };
}
