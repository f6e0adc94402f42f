/**
 * Checks that a command keeps its meaning in the next version of a definition.
 *
 * A call can meet the switch at three places: after it has run, before a member parses it, or between the two. In the last case, the new
 * function gets the output of the old schema. Few calls of a run meet the switch, so each earlier one is tried in all three ways, on copies.
 * All attempts see the same clock, and get the same random numbers.
 */

import { inspect } from "node:util";
import { deserialize, serialize } from "node:v8";
import { describeThrown, lineOf } from "../../../src/replicate/definition/commands.ts";
import { fieldsOf, upgraded, versionOf } from "../../../src/replicate/definition/definition.ts";
import type {
  AnyDefinition,
  CommandInfo,
  Version,
} from "../../../src/replicate/definition/definition.ts";
import { copy } from "../../../src/replicate/draft/copier.ts";
import { copyOf, kindOf, stepOf } from "../../../src/raft/codec/values.ts";
import { isRefusal } from "../../../src/raft/util/refusal.ts";
import { Rng } from "../../simulator/util/random.ts";
import { differenceText } from "../difference.ts";
import { callText, IN_FULL, isKept, NamedCall } from "../operation.ts";
import { seededMeanwhile } from "../service/seeded-globals.ts";

/** A mistake in a definition. */
export interface Problem {
  readonly property: "state" | "read" | "exception" | "version";
  readonly text: string;
  readonly cause?: unknown;
}

/** The state after a command, and its result or its refusal as text. */
interface Effect {
  readonly state: object;
  readonly result: string;
  readonly isRefused?: boolean;
  /** The same state, for which `upgrade` has got other random numbers. */
  readonly otherwise?: object;
}

type Attempt<Value> = { readonly value: Value } | { readonly error: unknown };

/** Longer texts are shown from their first difference on. */
const MAX_SHOWN = 60;

export class ReleaseCheck {
  readonly #definition: AnyDefinition;
  readonly #old: Version;
  readonly #next: Version;
  readonly #changed: readonly string[];
  /** The calls that the old version has parsed, by their line in the log. */
  readonly #calls = new Map<string, NamedCall>();

  /** Takes a definition with `previous`, and the option `changed`. */
  constructor(definition: AnyDefinition, changed: readonly string[] = []) {
    this.#definition = definition;
    this.#old = versionOf(definition.previous as AnyDefinition);
    this.#next = versionOf(definition);
    this.#changed = changed;
  }

  get oldVersion(): number {
    return this.#old.version;
  }

  /** Records the caller's input for a command that the old version has parsed. */
  onParsed(name: string, input: unknown, line: string): void {
    if (isKept(this.#definition, name)) this.#calls.set(line, new NamedCall(name, input));
  }

  /** Tries a command that is about to run on `draft`. `input` is the output of its schema. */
  problemOf(name: string, input: unknown, draft: object, info: CommandInfo): Problem | undefined {
    const call = this.#calls.get(lineOf(name, input));
    if (call === undefined || info.version !== this.#old.version) return undefined;
    const [old, next, shown] = [this.#old, this.#next, callText(call)];
    const [state, later] = [copy(draft), { ...info, version: next.version }];
    const [byOld, byNext] = [parsed(old, call, info), parsed(next, call, info)];
    const switched = attempt(() => this.#switched(state, later));
    // Other checks name a value that cannot be stored, a bug of `upgrade`, and a bug of the old function.
    if ("error" in byOld || "error" in switched) return undefined;
    const early = attempt(() => effectOf(old, name, state, byOld.value, info));
    if ("error" in early) return undefined;
    const converted = attempt(() => ({
      state: this.#switched(early.value.state, later),
      otherwise: this.#switched(early.value.state, later, "other upgrade"),
    }));
    if ("error" in converted)
      return thrown("exception", `upgrade has thrown for the state after ${shown}`, converted);
    const before = { ...early.value, ...converted.value };
    const runNext = (output: unknown) =>
      attempt(() => effectOf(next, name, switched.value, output, later));
    // A stricter schema rejects the call.
    const late = "error" in byNext ? undefined : runNext(byNext.value);
    if (late !== undefined && "error" in late)
      return thrown("exception", bugText(call, next.version), late);

    const isChanged = this.#changed.includes(name);
    const change = late && this.#difference(late.value, before);
    if (change !== undefined && !isChanged) {
      const text = `${shown} has another meaning in version ${next.version}: ${change}. If that is intended, as in a bug fix, pass changed: [${JSON.stringify(name)}]`;
      return { property: "version", text };
    }
    const between = runNext(byOld.value);
    const place = `${shown} can be parsed by version ${old.version}, and then run by version ${next.version}`;
    if ("error" in between) return thrown("version", `${place}, which throws`, between);
    const isLikeLate =
      late === undefined
        ? isChanged || between.value.isRefused === true
        : this.#difference(between.value, late.value) === undefined;
    const difference = isLikeLate ? undefined : this.#difference(between.value, before);
    if (difference === undefined) return undefined;
    return { property: "version", text: `${place}. Then ${difference}` };
  }

  /** Returns an upgraded copy of a state. `label` chooses the random numbers. */
  #switched(state: object, info: CommandInfo, label = "upgrade"): object {
    const [{ upgrade, initial }, old] = [this.#next, cloned(state)];
    const returned =
      upgrade && seededMeanwhile(new Rng(info.index, label), () => upgrade(old as never, info));
    const value = upgraded(old, fieldsOf(this.#old.initial), returned, initial);
    return kindOf(value) === "Object" ? { ...cloned(initial), ...value } : value;
  }

  #difference(found: Effect, wanted: Effect): string | undefined {
    const states = [found.state, wanted.state, wanted.otherwise ?? wanted.state];
    const [one, other, otherwise] = states as Record<string, unknown>[];
    const ofResult = contrast("the result", found.result, wanted.result);
    if (kindOf(wanted.state) !== "Object")
      return ofResult ?? (isRandom(other, otherwise) ? undefined : contrastOf("state", one, other));
    const [oldFields, { initial }] = [fieldsOf(this.#old.initial), this.#next];
    const keepsFields = oldFields.every((field) => Object.hasOwn(initial, field));
    // A field that begins at the switch, such as a new counter, knows nothing of earlier commands.
    const isAdded = (field: string): boolean =>
      keepsFields &&
      !oldFields.includes(field) &&
      Object.hasOwn(initial, field) &&
      meaningOf(other?.[field]) === meaningOf(Reflect.get(initial, field));
    return Object.keys({ ...one, ...other })
      .filter((field) => !isAdded(field) && !isRandom(other?.[field], otherwise?.[field]))
      .reduce(
        (text, field) => text ?? contrastOf(`state${stepOf(field)}`, one?.[field], other?.[field]),
        ofResult,
      );
  }
}

/** Returns the start of the report for an exception of a command. */
export function bugText(call: NamedCall, version: number): string {
  return `the command ${call.name} has a bug: for ${callText(call)}, version ${version} has thrown`;
}

function attempt<Value>(run: () => Value): Attempt<Value> {
  try {
    return { value: run() };
  } catch (error) {
    return { error };
  }
}

function thrown(property: Problem["property"], text: string, { error }: { error: unknown }) {
  return { property, text: `${text}: ${describeThrown(error)}`, cause: error };
}

/** Both versions get the same random numbers, because a schema may have a default such as a new id. */
function parsed({ commands }: Version, { name, input }: NamedCall, { index }: CommandInfo) {
  const parse = commands.get(name)?.parse;
  return attempt(() =>
    parse === undefined
      ? input
      : seededMeanwhile(new Rng(index, "schema"), () => copyOf("input", parse(name, input))),
  );
}

/** Runs a command on a copy of the state. Throws all exceptions except a `Refusal`. */
function effectOf(
  { commands }: Version,
  name: string,
  given: object,
  input: unknown,
  info: CommandInfo,
): Effect {
  const state = cloned(given);
  try {
    const result = seededMeanwhile(new Rng(info.index, "command"), () =>
      commands.get(name)?.run(state, cloned(input), info),
    );
    // The caller gets an error for a promise, but its rejection would end the process.
    if (result instanceof Promise) result.catch(() => undefined);
    return { state, result: meaningOf(result) };
  } catch (error) {
    if (!isRefusal(error)) throw error;
    return { state: given, result: `the refusal ${error.code}`, isRefused: true };
  }
}

function contrastOf(path: string, found: unknown, wanted: unknown): string | undefined {
  return contrast(path, meaningOf(found), meaningOf(wanted));
}

function contrast(path: string, found: string, wanted: string): string | undefined {
  if (found === wanted) return undefined;
  return Math.max(found.length, wanted.length) > MAX_SHOWN
    ? `${path} has ${differenceText(Buffer.from(found), Buffer.from(wanted))}`
    : `${path} is ${found} instead of ${wanted}`;
}

/** Unlike `structuredClone`, it keeps a `Buffer`. @internal */
export function cloned<Value>(value: Value): Value {
  return deserialize(serialize(value)) as Value;
}

/** Describes a value without the order of its keys and without rounding errors, in which two correct versions can differ. */
function meaningOf(value: unknown): string {
  const text = inspect(value, { ...IN_FULL, sorted: true });
  return text.replaceAll(
    /-?\d+\.\d+(?:e-\d+)?/g,
    (digits) => `${Number(Number(digits).toFixed(6))}`,
  );
}

/** A row that gets a random id from `upgrade` would have got another one from the new command. */
function isRandom(part: unknown, again: unknown): boolean {
  return meaningOf(part) !== meaningOf(again);
}
