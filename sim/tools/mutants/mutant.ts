/**
 * Mutants: known bugs as small changes of the real sources, one JSON file each in `test/mutants`. A change replaces a
 * text that must occur exactly once in its file, so that a mutant fails clearly if the code has changed.
 */

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { isObject } from "../../../src/raft/util/objects.ts";

/** Source text, as one line or several. */
type Lines = string | readonly string[];

export interface Change {
  readonly file: string;
  readonly find: Lines;
  readonly replace: Lines;
}

export interface Mutant {
  /**
   * Id of the bug. The letter stands for its area: E elections, R replication, N snapshots, D reads, M membership, C
   * clients, T storage, J the files of the log, K leases, locks, watches and queues of the store, X two-phase commit.
   */
  readonly id: string;
  /** A sentence that describes the bug. */
  readonly what: string;
  /** Names of the properties that should be violated first, as listed in `docs/reference/simulator.md`. */
  readonly breaks: readonly string[];
  readonly changes: readonly Change[];
  /** The profile of the simulator that can find the bug. Without it, the default profile can. */
  readonly profile?: string;
  /** A missing feature without which the bug cannot be made or found. */
  readonly waits?: string;
  /** The reason why the bug has no observable effect. */
  readonly equivalent?: string;
}

/** Removes the assertions of the core and the storage, to test what the simulator's checks find without them. */
export const WITHOUT_ASSERTIONS: readonly Change[] = [
  {
    file: "src/core/assert.ts",
    find: "  if (!condition) throw new InvariantViolation(rule, oldCopy);",
    replace: "",
  },
  {
    file: "src/raft/storage/checks.ts",
    find: '  if (!condition) throw new RaftError("RAFT_INTERNAL", `the storage was misused: ${message}`);',
    replace: "",
  },
];

/** Returns all mutants, sorted by id. */
export function readMutants(folder: string): readonly Mutant[] {
  const names = readdirSync(folder).filter((name) => name.endsWith(".json"));
  return names.toSorted().map((name) => {
    const mutant = mutantFrom(JSON.parse(readFileSync(join(folder, name), "utf8")));
    if (mutant === undefined || `${mutant.id}.json` !== name)
      throw new TypeError(`${join(folder, name)} is not a valid mutant`);
    return mutant;
  });
}

/** Returns the source with a change. Throws if the text to replace does not occur exactly once. */
export function changed(source: string, { file, find, replace }: Change): string {
  const parts = source.split(textOf(find));
  if (parts.length !== 2) {
    throw new RangeError(
      `${file} must contain this text once, not ${parts.length - 1} times:\n${textOf(find)}\nThe code has changed: update the mutant.`,
    );
  }
  return parts.join(textOf(replace));
}

export function textOf(lines: Lines): string {
  return typeof lines === "string" ? lines : lines.join("\n");
}

function mutantFrom(value: unknown): Mutant | undefined {
  if (!isObject(value)) return undefined;
  const { id, what, breaks, changes = [], profile, waits, equivalent } = value;
  if (typeof id !== "string" || typeof what !== "string" || !isTexts(breaks)) return undefined;
  if (!Array.isArray(changes) || !changes.every(isChange)) return undefined;
  const reason = typeof waits === "string" ? { waits } : {};
  const sameness = typeof equivalent === "string" ? { equivalent } : {};
  const hasReason = Object.keys({ ...reason, ...sameness }).length > 0;
  if (changes.length === 0 && !hasReason) return undefined;
  const place = typeof profile === "string" ? { profile } : {};
  return { id, what, breaks, changes, ...place, ...reason, ...sameness };
}

function isChange(value: unknown): value is Change {
  return (
    isObject(value) &&
    typeof value["file"] === "string" &&
    [value["find"], value["replace"]].every((text) => typeof text === "string" || isTexts(text))
  );
}

function isTexts(value: unknown): value is readonly string[] {
  return Array.isArray(value) && value.every((each) => typeof each === "string");
}
