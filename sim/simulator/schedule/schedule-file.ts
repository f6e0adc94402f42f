/** Loads a schedule from a file, which a run has written and a person may have edited. */

import { readFileSync } from "node:fs";
import { messageOf } from "../../../src/raft/errors.ts";
import { generateWith } from "./generate.ts";
import { USUAL_LIMITS } from "./limits.ts";
import { CALL_TYPES, DRILL_NAMES, MEMBER_EVENTS, TRIGGER_EVENTS } from "./schedule.ts";
import type { Schedule } from "./schedule.ts";

/** Minimum size of a segment: one page for the header and one for records. */
const MIN_SEGMENT_BYTES = 8192;

/** Parts that are not checked here, because the node checks them itself. */
const CHECKED_BY_NODE = ["raft", "snapshot"];

/**
 * Returns the schedule in the file of `--schedule`. Throws if it is not valid; otherwise the run would fail later and
 * seem to have found a bug. `programs`: the types of operations that it may have next to single calls.
 */
export function scheduleIn(file: string, programs: readonly string[]): Schedule {
  let found: unknown;
  try {
    found = JSON.parse(readFileSync(file, "utf8"));
  } catch (error) {
    throw new Error(`--schedule ${file} cannot be read: ${messageOf(error)}`, { cause: error });
  }
  const problem = problemIn(found, programs);
  if (problem === undefined) return found as Schedule;
  throw new RangeError(`--schedule ${file} is not a valid schedule: ${problem}`);
}

/** Returns why a value is not a valid schedule, or `undefined` if it is one. */
export function problemIn(found: unknown, programs: readonly string[]): string | undefined {
  // A generated schedule has all required properties.
  return shapeProblem("", found, generateWith(0, "calm", {})) ?? problemOf(found, programs);
}

/** Returns what is missing in `found` or has another type than in `model`, also in nested objects and arrays. */
function shapeProblem(name: string, found: unknown, model: unknown): string | undefined {
  if (name !== "" && kindOf(found) !== kindOf(model))
    return `${name} must be of type ${kindOf(model)}, not ${kindOf(found)}`;
  if (Array.isArray(model) && Array.isArray(found)) {
    const [first] = model as unknown[];
    return firstOf(found, (item, at) =>
      first === undefined ? undefined : shapeProblem(`${name}[${at}]`, item, first),
    );
  }
  if (kindOf(model) !== "object" || CHECKED_BY_NODE.includes(name)) return undefined;
  const parts = Object.entries(Object(model)).filter(([, part]) => part !== undefined);
  return firstOf(parts, ([part, value]) =>
    shapeProblem(name === "" ? part : `${name}.${part}`, partOf(found, part), value),
  );
}

function isLimit([name, value]: [string, unknown]): boolean {
  return Object.hasOwn(USUAL_LIMITS, name) && Number.isSafeInteger(value) && Number(value) >= 0;
}

/** Returns the first invalid value of a schedule whose types are correct. */
function problemOf(found: unknown, programs: readonly string[]): string | undefined {
  const {
    nodes,
    initialMembers = nodes,
    operations,
    faults,
    disk,
    limits = {},
    drills = [],
    otherOptions = [],
  } = found as Schedule;
  if (kindOf(limits) !== "object" || !Object.entries(limits).every(isLimit))
    return `limits must have whole numbers for some of ${Object.keys(USUAL_LIMITS).join(", ")}`;
  if (!Array.isArray(drills) || !drills.every((name) => DRILL_NAMES.includes(name)))
    return `drills must be a list of some of ${DRILL_NAMES.join(", ")}`;
  if (!Array.isArray(otherOptions)) return "otherOptions must be a list of { raft, limits }";
  if (!Number.isInteger(nodes) || nodes < 1 || nodes > 7)
    return `nodes must be a whole number from 1 to 7, not ${nodes}`;
  if (!Number.isInteger(initialMembers) || initialMembers < 1)
    return "initialMembers must be a whole number from 1";
  const types = [...CALL_TYPES, ...programs];
  const unknown = operations.findIndex(({ type }) => !types.includes(type));
  if (unknown >= 0) return `operations[${unknown}].type must be one of ${types.join(", ")}`;
  if (!Number.isSafeInteger(disk.segmentBytes) || disk.segmentBytes < MIN_SEGMENT_BYTES)
    return `disk.segmentBytes must be at least ${MIN_SEGMENT_BYTES}`;
  return firstOf(faults, (fault, at) => faultProblem(`faults[${at}]`, fault));
}

/** Checks a fault, except for its action: an action that cannot be applied is skipped. */
function faultProblem(name: string, fault: unknown): string | undefined {
  const when = partOf(fault, "when");
  const isOn = [...TRIGGER_EVENTS, ...MEMBER_EVENTS].some(
    (event) => event === partOf(when, "event"),
  );
  const model = {
    id: 0,
    when: isOn
      ? { type: "on", fromMs: 0, untilMs: 0, times: 0, delayMs: 0 }
      : { type: "at", atMs: 0 },
    action: { type: "crash" },
  };
  return shapeProblem(name, fault, model);
}

function partOf(value: unknown, name: string): unknown {
  return typeof value === "object" && value !== null ? Reflect.get(value, name) : undefined;
}

function kindOf(value: unknown): string {
  if (value === null) return "null";
  return Array.isArray(value) ? "array" : typeof value;
}

function firstOf<Item>(
  items: readonly Item[],
  problem: (item: Item, at: number) => string | undefined,
): string | undefined {
  for (const [at, item] of items.entries()) {
    const found = problem(item, at);
    if (found !== undefined) return found;
  }
  return undefined;
}
