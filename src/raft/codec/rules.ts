/**
 * Rules for nested data. The type of the data, its check and its encoding follow from its rules, so each field is declared once.
 *
 * This file does not use a schema library: the rules decide which commands are valid, and an update of a dependency must not change that.
 */

import { messageOf } from "../errors.ts";
import { anything, integer, must, NO_PROBLEMS } from "../util/check-options.ts";
import { format } from "../util/format.ts";
import { isObject } from "../util/objects.ts";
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

/**
 * Requires an object with these fields. They are packed in this order, without the missing ones at the end. So a later version can append
 * an optional field, and an object without it is packed as before.
 */
export function fields<All extends Rules>(rules: All): Rule<Fields<All>> {
  const [names, all] = [Object.keys(rules), Object.values(rules)];
  // These are computed on first use, because most programs use few of the rules.
  let isOptional: readonly boolean[] | undefined;
  let blank: object | undefined;
  const check = (name: string, value: unknown): readonly string[] => {
    if (!isObject(value)) return [`${name} must be an object, not ${format(value)}`];
    isOptional ??= all.map((rule) => rule("", undefined).length === 0);
    for (let at = 0; at < names.length; at += 1) {
      const field = value[names[at] as string];
      if (field === undefined && isOptional[at]) continue;
      const problems = (all[at] as Rule)(names[at] as string, field);
      if (problems.length > 0) return problems;
    }
    return NO_PROBLEMS;
  };
  const nested = all.flatMap((rule, at) =>
    "pack" in rule || "unpack" in rule ? { rule, at } : [],
  );
  return Object.assign(check, {
    parts: { fields: rules },
    pack(value: object) {
      const values = names.map((name) => (value as Record<string, unknown>)[name]);
      for (const { rule, at } of nested) values[at] = pack(rule, values[at]);
      while (endsEmpty(values)) values.pop();
      return values;
    },
    unpack(packed: unknown) {
      const list = arrayFrom(packed);
      // An older version refuses a longer list, also if the rest is empty.
      if (list.length > all.length || endsEmpty(list)) throw malformed("list of fields");
      blank ??= Object.fromEntries(names.map((name) => [name, undefined]));
      // V8 copies the whole object at once, which is twice as fast as adding each field. A spread is slower than both.
      const object = Object.assign<Record<string, unknown>, object>({}, blank);
      for (let at = 0; at < list.length; at += 1)
        if (list[at] !== undefined) object[names[at] as string] = unpack(all[at] as Rule, list[at]);
      return object;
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

function endsEmpty(list: readonly unknown[]): boolean {
  return list.length > 0 && list[list.length - 1] === undefined;
}
