/**
 * Checks options for programs in plain JavaScript, so that a mistake fails at the start instead of hours later. Each options
 * object has a table with one rule per option.
 */

import { inspect } from "node:util";
import { isDate } from "node:util/types";
import { rejection } from "../errors.ts";
import { addressFrom, expectedAddress, isReachable, isWildcard } from "./address.ts";
import { format } from "./format.ts";
import { isObject } from "./objects.ts";

/** Returns one sentence for each problem with the value of the option `name`. */
export interface Rule<Value = unknown> {
  (name: string, value: unknown): readonly string[];
  /** Never set. It only carries the type of the accepted values. */
  readonly accepted?: [Value];
  /** Minimum and maximum of an integer rule. Used to generate schemas. */
  readonly bounds?: { readonly minimum: number; readonly maximum: number };
  /** All values that the rule accepts, if there are only a few. */
  readonly choices?: readonly unknown[];
  /** The rules of the parts of nested data. The simulator uses them to generate unusual commands. */
  readonly parts?:
    | { readonly fields: Rules }
    | { readonly types: Readonly<Record<string, Rules>> }
    | { readonly item: Rule; readonly max: number };
  /** Converts an object to arrays without the names of its fields, and back. Simple values need neither. */
  pack?(value: unknown): unknown;
  unpack?(packed: unknown): unknown;
}

/** The result of a rule for a valid value. It is shared to avoid allocations, because members check every command. */
export const NO_PROBLEMS: readonly string[] = [];

/** The rules of an options object. Names without a rule are refused. */
export type Rules<Name extends string = string> = Readonly<Record<Name, Rule>>;

/** Options that have defaults. `undefined` selects the default. */
export type Defaulted<Options> = { readonly [Name in keyof Options]?: Options[Name] | undefined };

/** Throws `RAFT_INVALID_OPTION` with a list of all problems. Options that are not `required` may be `undefined`. */
export function checkOptions<Name extends string>(
  options: unknown,
  rules: Rules<Name>,
  required: readonly Name[] = [],
): void {
  throwIfInvalid(validateOptions("", options, rules, required));
}

/** Returns one sentence per problem. `parent` is the name of the option that contains these options, or empty. */
export function validateOptions(
  parent: string,
  options: unknown,
  rules: Rules,
  required: readonly string[] = [],
): readonly string[] {
  if (!isOptions(options)) {
    const names = Object.keys(rules).join(", ");
    const given = withoutSecret(options);
    return [
      `${parent || "the options"} must be ${isObject(options) ? "a plain" : "an"} object, not ${given}: the options are ${names}`,
    ];
  }
  const prefix = parent && `${parent}.`;
  const problems: string[] = [];
  for (const name of Object.keys(options)) {
    // A misspelled option would silently keep its default.
    if (Object.hasOwn(rules, name)) continue;
    const known = Object.keys(rules).join(", ");
    problems.push(`${prefix}${name} is not an option: there are ${known}`);
  }
  // This runs for each call of a node or client, and `Object.entries` is several times slower.
  for (const name of Object.keys(rules)) {
    const value = options[name];
    if (value === undefined && !required.includes(name)) continue;
    problems.push(...(rules[name]?.(prefix + name, value) ?? []));
  }
  return problems;
}

/** Returns whether a value can hold options. A date, a `Map` or a signal has no fields of its own, so it would pass as empty options. */
function isOptions(value: unknown): value is Readonly<Record<string, unknown>> {
  const kind = Object.prototype.toString.call(value);
  // An `AbortController` or a `Request` works as `{ signal }`.
  return kind === "[object Object]" || kind === "[object Module]" || "signal" in Object(value);
}

/** Adds to options that are checked later. Returns any other value unchanged, because a spread would hide it from that check. */
export function withOptions<Given, More>(given: Given | undefined, more: More): Given & More {
  const isValid = given === undefined || isOptions(given);
  return (isValid ? { ...(given && spreadable(given)), ...more } : given) as Given & More;
}

/**
 * Returns options that keep the fields of `rules` in a spread or a rest pattern, also if they are inherited. An `AbortController` and a
 * `Request` only have a getter for their `signal`.
 */
export function spreadable<Given extends object>(given: Given, rules: object = callRules): Given {
  if (Object.getPrototypeOf(given) === Object.prototype) return given;
  const known = Object.keys(rules).filter((name) => name in given);
  return { ...given, ...Object.fromEntries(known.map((name) => [name, Reflect.get(given, name)])) };
}

/** Returns a copy of options that are read later, which their caller can no longer change. Returns any other value as it is. */
export function copyOfOptions<Given>(given: Given, rules: Rules): Given {
  if (!isOptions(given)) return given;
  const fields = Object.entries(spreadable(given, rules));
  return Object.fromEntries(fields.map(([name, value]) => [name, copyOfOption(value)])) as Given;
}

/** No option is nested deeper than a list of dates. */
function copyOfOption(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(copyOfDate);
  const isPlain = isObject(value) && Object.getPrototypeOf(value) === Object.prototype;
  return isPlain ? { ...value } : copyOfDate(value);
}

function copyOfDate(value: unknown): unknown {
  return isDate(value) ? structuredClone(value) : value;
}

/** Throws `RAFT_INVALID_OPTION` if there are problems. */
export function throwIfInvalid(problems: readonly string[]): void {
  if (problems.length > 0) throw rejection("RAFT_INVALID_OPTION", problems.join("; "));
}

/** Returns the value of each option in `defaults`, or its default if it is `undefined`. */
export function withDefaults<Options extends object>(
  options: Defaulted<NoInfer<Options>>,
  defaults: Options,
): Options {
  const values = Object.entries(defaults).map(([name, value]): [string, unknown] => {
    const given: unknown = Reflect.get(options, name);
    return [name, given === undefined ? value : given];
  });
  return Object.fromEntries(values) as Options;
}

/** Requires a value that `accepts` returns true for. `expected` describes it in the error message. */
export function must<Value>(expected: string, accepts: (value: unknown) => boolean): Rule<Value> {
  return (name, value) =>
    accepts(value) ? NO_PROBLEMS : [`${name} must be ${expected}, not ${format(value)}`];
}

/** Returns a rule that accepts `undefined` in addition to the values that `rule` accepts. */
export function optional<Value>(rule: Rule<Value>): Rule<Value | undefined> {
  const check: Rule = (name, value) => (value === undefined ? NO_PROBLEMS : rule(name, value));
  return Object.assign(check, rule);
}

export function oneOf<const Value>(...choices: readonly Value[]): Rule<Value> {
  const accepts = (value: unknown): boolean => choices.includes(value as Value);
  return Object.assign(must<Value>(choices.map(format).join(" or "), accepts), { choices });
}

/** Requires a whole number from `min` to `max`, inclusive. */
export function integer(min: number, max: number = Number.MAX_SAFE_INTEGER): Rule<number> {
  const range = max === Number.MAX_SAFE_INTEGER ? `of at least ${min}` : `from ${min} to ${max}`;
  const rule = must<number>(
    `a whole number ${range}`,
    (value) => Number.isSafeInteger(value) && Number(value) >= min && Number(value) <= max,
  );
  return Object.assign(rule, { bounds: { minimum: min, maximum: max } });
}

/** Requires an object with these methods. */
export function hasMethods(...methods: readonly string[]): Rule {
  return (name, value) => {
    const absent = methods.filter(
      (method) => !isObject(value) || typeof value[method] !== "function",
    );
    if (absent.length === 0) return [];
    const lacking = isObject(value) ? `, which lacks ${absent.join(", ")}` : "";
    // The object may be the options that were meant for a constructor, with their secret.
    const given = isObject(value) ? inspect(value, { depth: -1 }) : withoutSecret(value);
    return [
      `${name} must be an object with the methods ${methods.join(", ")}, not ${given}${lacking}`,
    ];
  };
}

/** Formats a value that is in the wrong place. A long text may be a secret, a token or a private key. */
function withoutSecret(value: unknown): string {
  return typeof value === "string" && value.length >= 16 ? "a string" : format(value);
}

/** Requires a nested options object that satisfies `rules`. */
export function group(rules: Rules, required: readonly string[] = []): Rule {
  return (name, value) => validateOptions(name, value, rules, required);
}

/** Requires a non-empty list without duplicates. `rule` checks each item, and `items` names the items in the error message. */
export function listOf(items: string, rule: Rule): Rule {
  return (name, value) => {
    if (!Array.isArray(value) || value.length === 0) {
      return [`${name} must be a list of one or more ${items}, not ${format(value)}`];
    }
    const list: readonly unknown[] = Array.from(value);
    return [
      ...list.flatMap((item, at) => rule(`${name}[${at}]`, item)),
      ...duplicatesIn(name, list),
    ];
  };
}

/** Returns a problem for each value that occurs twice. */
export function duplicatesIn(name: string, values: readonly unknown[]): readonly string[] {
  return values
    .filter((value, at) => values.indexOf(value) !== at)
    .map((value) => `${name} contains ${format(value)} twice`);
}

/** A rule that accepts everything, for values that are checked elsewhere. */
export const anything: Rule = () => NO_PROBLEMS;

export const trueOrFalse = oneOf(true, false);

export const anyFunction: Rule = must("a function", (value) => typeof value === "function");

export const milliseconds: Rule = must(
  "a positive number of milliseconds",
  (value) => Number.isFinite(value) && Number(value) > 0,
);

export const folderPath: Rule = must(
  "a path",
  (value) => typeof value === "string" && value !== "",
);

/** The id of a member or the name of a cluster. */
export const identifier: Rule = must(
  "a string of 1 to 64 characters",
  (value) => typeof value === "string" && value !== "" && value.length <= 64,
);

export const hostAndPort: Rule = must(
  "host:port or [ipv6]:port with a port up to 65535",
  (value) => typeof value === "string" && addressFrom(value) !== undefined,
);

/** The rule for the address at which the others reach a member. */
export const memberAddress: Rule = (name, value) =>
  typeof value === "string" && isWildcard(value)
    ? [
        `${name} must be an address at which the other members reach this one, not ${format(value)}: to listen on all interfaces, pass that as the option listen (--listen)`,
      ]
    : hostAndPort(name, value);

export const reachable: Rule = (name, value) =>
  must(expectedAddress(value), isReachable)(name, value);

export const abortSignal: Rule = hasMethods("addEventListener", "removeEventListener");

/** The name of a member. Ids in the log consist of the name, a slash and the storage id. */
export const memberName: Rule = must(
  "a string of 1 to 64 characters without /",
  (value) => typeof value === "string" && /^[^/]{1,64}$/.test(value),
);

/** Checks the methods of a `StateMachine`, and those of its `DurableState`. */
export const stateMachineRule: Rule = (name, value) => {
  const problems = hasMethods("apply", "query", "snapshot", "restore")(name, value);
  const durable = isObject(value) ? value["durable"] : undefined;
  if (durable === undefined) return problems;
  const rule =
    "flush must store the metadata of the node together with the state, and readMetadata must return it";
  const lacking = hasMethods("open", "flush", "readMetadata", "close")(`${name}.durable`, durable);
  return [...problems, ...lacking.map((problem) => `${problem}: ${rule}`)];
};

/** The rules for `CallOptions` and `ReadOptions`. */
export const callRules: Rules<"signal" | "timeoutMs"> = {
  signal: abortSignal,
  timeoutMs: milliseconds,
};
export const readRules: Rules<"signal" | "timeoutMs" | "consistency"> = {
  ...callRules,
  consistency: oneOf("linearizable", "lease", "local"),
};
