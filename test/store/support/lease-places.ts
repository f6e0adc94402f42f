/** Finds each field of each command and each nested operation in the declarations, and makes commands that name a lease there. */

import { commands, type StoreCommand } from "../../../src/store/protocol/commands.ts";
import { commandIn } from "../../../src/store/protocol/declarations.ts";
import type { Rule, Rules } from "../../../src/raft/util/check-options.ts";

let known: readonly Place[] | undefined;

/** A simple value within a command. */
interface Place {
  /** The types and the names of the fields that lead to it. */
  readonly path: readonly string[];
  /** Returns valid data with a value at this place. All other fields that need a lease get `lease`. */
  readonly fill: (value: unknown, lease: number) => unknown;
}

export function allPlaces(): readonly Place[] {
  return (known ??= placesIn(commandIn(commands)));
}

/** Returns a command for each place at which a lease can be named. It has `lease` there, and `own` wherever else it needs one. */
export function commandsWithLease(lease: number, own: number): ReadonlyMap<string, StoreCommand> {
  const places = allPlaces().filter(({ path }) =>
    path.slice(1).some((name) => /(?<!re)lease/i.test(name)),
  );
  return new Map(
    places.map(({ path, fill }) => {
      const command = fill(lease, own) as StoreCommand;
      // A transaction only executes this branch if a condition fails.
      const when = [{ key: "k", expected: { type: "index", modifiedIndex: 1 } }];
      const parts = [{ reads: [], operations: [], outcome: { type: "returned" } }];
      const needed = { else: { when }, job: { parts } }[path[1] ?? ""];
      return [path.join("."), { ...command, ...needed }] as const;
    }),
  ) as ReadonlyMap<string, StoreCommand>;
}

function placesIn({ parts }: Rule): readonly Place[] {
  if (parts === undefined) return [{ path: [], fill: (value) => value }];
  if ("fields" in parts) return placesInFields(parts.fields);
  if ("item" in parts)
    return placesIn(parts.item).map(({ path, fill }) => ({
      path,
      fill: (...all) => [fill(...all)],
    }));
  return Object.entries(parts.types).flatMap(([type, rules]) =>
    placesInFields(rules).map(({ path, fill }) => ({
      path: [type, ...path],
      fill: (...all) => ({ type, ...(fill(...all) as object) }),
    })),
  );
}

function placesInFields(rules: Rules): readonly Place[] {
  return Object.entries(rules).flatMap(([name, rule]) =>
    placesIn(rule).map(({ path, fill }) => ({
      path: [name, ...path],
      fill: (value, lease) => ({ ...fieldsFor(rules, lease), [name]: fill(value, lease) }),
    })),
  );
}

/** Leaves out the optional fields, except for a value, because a key without one cannot have a lease. */
function fieldsFor(rules: Rules, lease: number): object {
  const entries = Object.entries(rules).map(([name, rule]) => {
    if (name !== "value" && accepts(rule, undefined)) return [name, undefined];
    if (name === "after") return [name, 0];
    return [name, name === "lease" ? lease : simplest(rule, lease)];
  });
  return Object.fromEntries(entries) as object;
}

function simplest(rule: Rule, lease: number): unknown {
  const { parts } = rule;
  if (parts === undefined) return [1, "k", true, "write"].find((value) => accepts(rule, value));
  if ("fields" in parts) return fieldsFor(parts.fields, lease);
  if ("item" in parts) return [];
  const [type, rules = {}] = Object.entries(parts.types)[0] ?? [];
  return { type, ...fieldsFor(rules, lease) };
}

function accepts(rule: Rule, value: unknown): boolean {
  return rule("the value", value).length === 0;
}
