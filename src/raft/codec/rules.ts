/**
 * Rules for nested data. The type of the data, its check and its encoding follow from its rules, so each field is declared once.
 *
 * This file does not use a schema library: the rules decide which commands are valid, and an update of a dependency must not change that.
 */

import { messageOf } from "../errors.ts";
import {
  anything,
  format,
  integer,
  isObject,
  must,
  NO_PROBLEMS,
  optional,
} from "../util/check-options.ts";
import type { Rule, Rules } from "../util/check-options.ts";
import { arrayFrom, malformed } from "./msgpack.ts";

/** The type of the values that a rule accepts. */
export type Accepted<Each> = Each extends Rule<infer Value> ? Value : never;

/** The names of the rules that accept `undefined`. */
type OptionalIn<All> = {
  [Name in keyof All]: undefined extends Accepted<All[Name]> ? Name : never;
}[keyof All];

/** An object whose fields follow these rules. */
export type Fields<All> = {
  readonly [Name in keyof Omit<All, OptionalIn<All>>]: Accepted<All[Name]>;
} & { readonly [Name in keyof Pick<All, OptionalIn<All>>]?: Accepted<All[Name]> };

/**
 * A union of objects with one member per key of `Table`. Each member has that key as its `type`, and the fields that the table lists for
 * it.
 */
export type Variant<Table, Type extends keyof Table = keyof Table> = {
  [Each in Type]: { readonly type: Each } & Fields<Table[Each]>;
}[Type];

/** Maximum length of the problem description in an error from `checked`. The description quotes received data, which can be large. */
const MAX_PROBLEM_LENGTH = 300;

/** Converts a valid value to the plain data that is sent or stored. Fields without a rule are left out. */
export function pack(rule: Rule, value: unknown): unknown {
  return value === undefined || rule.pack === undefined ? value : rule.pack(value);
}

/** Reverses `pack`. Throws `RAFT_BAD_FRAME` if the data has another form. The caller must then check the value with the rule. */
export function unpack(rule: Rule, packed: unknown): unknown {
  return packed === undefined || rule.unpack === undefined ? packed : rule.unpack(packed);
}

/**
 * Checks a received value against a rule, and returns it. Throws `RAFT_BAD_FRAME` if it is invalid. `name` names the value in the error.
 */
export function checked<Value>(rule: Rule<Value>, name: string, value: unknown): Value {
  const [problem] = rule(`the ${name}`, value);
  if (problem !== undefined) throw malformed(`${name}: ${problem.slice(0, MAX_PROBLEM_LENGTH)}`);
  return value as Value;
}

/** Reverses `pack` and checks the value. Throws `RAFT_BAD_FRAME`. */
export function unpackChecked<Value>(rule: Rule<Value>, name: string, packed: unknown): Value {
  let value: unknown;
  try {
    value = unpack(rule, packed);
  } catch (error) {
    throw malformed(`${name}: ${messageOf(error)}`);
  }
  return checked(rule, name, value);
}

export const natural = integer(0);

export const anyText = must<string>("a string", (value) => typeof value === "string");

/** Requires a string of `min` to `max` UTF-16 code units. */
export function textOf(min: number, max: number): Rule<string> {
  return must(
    `a string of ${min} to ${max} characters`,
    (value) => typeof value === "string" && value.length >= min && value.length <= max,
  );
}

/** Marks an optional field that a later version has appended to `fields`. An object without this field is packed as in earlier versions. */
export function appended<Value>(rule: Rule<Value>): Rule<Value | undefined> {
  return Object.assign(optional(rule), { isAppended: true });
}

/** Requires an object with these fields. They are packed in this order. */
export function fields<All extends Rules>(rules: All): Rule<Fields<All>> {
  const entries = Object.entries(rules).map(([field, rule]) => ({ field, rule }));
  const minLength = entries.findLastIndex(({ rule }) => !("isAppended" in rule)) + 1;
  const check = (name: string, value: unknown): readonly string[] => {
    if (!isObject(value)) return [`${name} must be an object, not ${format(value)}`];
    for (const { field, rule } of entries) {
      const problems = rule(field, value[field]);
      if (problems.length > 0) return problems;
    }
    return NO_PROBLEMS;
  };
  return Object.assign(check, {
    parts: { fields: rules },
    pack(value: Record<string, unknown>) {
      const values = entries.map(({ field, rule }) => pack(rule, value[field]));
      while (values.length > minLength && values.at(-1) === undefined) values.pop();
      return values;
    },
    unpack(packed: unknown) {
      const values = arrayFrom(packed);
      const value: Record<string, unknown> = {};
      let at = 0;
      for (const { field, rule } of entries)
        if (at < minLength || at < values.length) value[field] = unpack(rule, values[at++]);
      // An older version refuses a longer list, also if the rest is empty.
      if (at !== values.length || (at > minLength && values[at - 1] === undefined))
        throw malformed("list of fields");
      return value;
    },
  });
}

/** Like `fields`, but packs a map with the names. `unpack` ignores unknown names, so later versions can add fields. */
export function namedFields<All extends Rules>(
  rules: All,
): Rule<{ readonly [Name in keyof All]: Accepted<All[Name]> }> {
  const convertWith = (convert: typeof pack) => (value: unknown) => {
    if (!isObject(value)) throw malformed("value instead of a map");
    const entries = Object.entries(rules);
    return Object.fromEntries(entries.map(([name, rule]) => [name, convert(rule, value[name])]));
  };
  return Object.assign(fields<Rules>(rules) as Rule<never>, {
    pack: convertWith(pack),
    unpack: convertWith(unpack),
  });
}

/** Changes a rule for an object, so that `unpack` leaves out the fields that are `undefined`. */
export function sparse<Value>(
  rule: Rule<Value>,
): Rule<{ [Name in keyof Value]: Exclude<Value[Name], undefined> }> {
  return Object.assign((name: string, value: unknown) => rule(name, value), {
    pack: (value: unknown) => pack(rule, value),
    unpack(packed: unknown) {
      const entries = Object.entries(unpack(rule, packed) as object);
      return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
    },
  });
}

/** Requires an object whose `type` is in the table, with the fields of this type. */
export function variants<Table extends Readonly<Record<string, Rules>>>(
  table: Table,
): Rule<Variant<Table>> {
  const rules = new Map<unknown, Rule>();
  const types = Object.keys(table).join(", ");
  for (const [type, each] of Object.entries(table))
    rules.set(type, fields({ type: anything, ...each }));
  const check = (name: string, value: unknown): readonly string[] => {
    if (!isObject(value))
      return [`${name} must be an object whose type is one of ${types}, not ${format(value)}`];
    const { type } = value;
    return (
      rules.get(type)?.(name, value) ?? [
        `the type of ${name} must be one of ${types}, not ${format(type)}`,
      ]
    );
  };
  return Object.assign(check, {
    parts: { types: table },
    pack: (value: { type: string }) => rules.get(value.type)?.pack?.(value),
    unpack(packed: unknown) {
      const rule = rules.get(arrayFrom(packed)[0]);
      if (rule === undefined) throw malformed("type");
      return unpack(rule, packed);
    },
  });
}

/** Code for the most common values of a rule. It is twice as fast as `fields`, which looks up each field by its name. */
interface ShortForm<Value> {
  /** Returns whether an object has no other fields than those of the short form. The object can be invalid. */
  readonly fits: (value: Value) => boolean;
  /** Returns whether an object that fits is valid. It may only say so if the general rule accepts it. */
  readonly isValid: (value: Value) => boolean;
  /** The list must differ from all lists of the general rule. */
  readonly pack: (value: Value) => unknown[];
  /** Returns `undefined` if the list is not a short form. The caller checks the fields. */
  readonly unpack: (list: readonly unknown[]) => object | undefined;
}

/** Adds a short form to a rule for objects that are packed as lists. */
export function withShortForm<Value>(rule: Rule<Value>, short: ShortForm<Value>): Rule<Value> {
  const check: Rule = (name, value) =>
    isObject(value) && short.fits(value as Value) && short.isValid(value as Value)
      ? NO_PROBLEMS
      : rule(name, value);
  return Object.assign(check, rule, {
    pack(value: Value) {
      if (!short.fits(value)) return pack(rule, value);
      const list = short.pack(value);
      while (list.length > 0 && list.at(-1) === undefined) list.pop();
      return list;
    },
    unpack(packed: unknown) {
      const list = arrayFrom(packed);
      return short.unpack(list) ?? unpack(rule, list);
    },
  });
}

/** Requires a list of at most `max` items. The error message gives the position of the invalid item. */
export function arrayOf<Item>(rule: Rule<Item>, max = Infinity): Rule<readonly Item[]> {
  const check = (name: string, value: unknown): readonly string[] => {
    if (!Array.isArray(value)) return [`${name} must be a list, not ${format(value)}`];
    if (value.length > max) return [`${name} must have at most ${max} items, not ${value.length}`];
    for (let at = 0; at < value.length; at += 1) {
      const problems = rule("the item", value[at]);
      if (problems.length > 0) return [`${name}[${at}]: ${problems.join("; ")}`];
    }
    return NO_PROBLEMS;
  };
  return Object.assign(check, {
    parts: { item: rule, max },
    pack: (items: unknown[]) => items.map((item) => pack(rule, item)),
    unpack: (packed: unknown) => arrayFrom(packed).map((item) => unpack(rule, item)),
  });
}

/** Extends a rule with a check that can involve several fields. `problemOf` is only called with values that pass the original rule. */
export function refined<Value>(
  rule: Rule<Value>,
  problemOf: (value: Value) => string | undefined,
): Rule<Value> {
  const check: Rule = (name, value) => {
    const problems = rule(name, value);
    const problem = problems.length > 0 ? undefined : problemOf(value as Value);
    return problem === undefined ? problems : [problem];
  };
  return Object.assign(check, rule);
}

/** Makes a rule from a function that throws a `TypeError` for invalid values. Other errors, such as a stack overflow, are rethrown. */
export function ruleOf<Value>(check: (value: unknown) => Value): Rule<Value> {
  return (_, value) => {
    try {
      check(value);
      return NO_PROBLEMS;
    } catch (error) {
      if (!(error instanceof TypeError)) throw error;
      return [error.message];
    }
  };
}
