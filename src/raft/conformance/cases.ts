/**
 * Types, helpers and sample data that the conformance suites share. A suite is a list of cases with a name and an asynchronous
 * function, so any test runner can run it.
 *
 * ```ts
 * for (const { name, run } of storageConformance(openFixture)) test(name, run);
 * ```
 */

import assert from "node:assert/strict";
import { isRaftError, type RaftErrorCode } from "../errors.ts";
import type { Configuration, ConfigurationEntry, Entry, SnapshotMeta } from "../../core/types.ts";

/** One requirement of an interface and its test. */
export interface ConformanceCase {
  readonly name: string;
  /**
   * Rejects with an `AssertionError` if the implementation does not meet the requirement. A case that cannot run with the fixture calls `skip` of
   * the context that `node:test` and Vitest pass. Without a context, it prints that it was skipped.
   */
  readonly run: (context?: object) => Promise<void>;
}

/** The tests of a suite, by name. Each test receives the object under test, such as an open storage. One that cannot run returns the reason. */
export type Tests<Subject> = Readonly<Record<string, (subject: Subject) => Promise<string | void>>>;

/** Returns the cases of a suite. `withSubject` creates the subject of a test, runs the test and cleans up. */
export function casesOf<Subject>(
  suite: string,
  tests: Tests<Subject>,
  withSubject: (test: (subject: Subject) => Promise<void>) => Promise<void>,
): readonly ConformanceCase[] {
  return Object.entries(tests).map(([name, test]) => ({
    name: `${suite}: ${name}`,
    // Jest would pass a callback to a function with a declared parameter.
    async run(...[context]: [{ skip?: (reason: string) => void }?]) {
      let reason: string | void = undefined;
      await withSubject(async (subject) => void (reason = await test(subject)));
      if (typeof reason !== "string") return;
      if (context?.skip) context.skip(reason);
      else process.emitWarning(`skipped "${suite}: ${name}": ${String(reason)}`);
    },
  }));
}

/** Asserts that `action` rejects with a `RaftError` of this code. */
export async function assertRejects(action: Promise<unknown>, code: RaftErrorCode): Promise<void> {
  await assert.rejects(action, (error: unknown) => {
    assert.ok(isRaftError(error, code), `expected ${code}, got ${String(error)}`);
    return true;
  });
}

/** Bytes that are not valid UTF-8. */
export const EVERY_BYTE: Buffer = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));

export const CONFIGURATION: Configuration = {
  clusterUid: "uid",
  voters: [{ id: "a/1", address: "localhost:1" }],
  votersOutgoing: [],
  learners: [{ id: "b/2", address: "[::1]:2" }],
};

export function command(
  index: number,
  term: number,
  payload: Uint8Array = Buffer.from("x"),
): Entry {
  return { index, term, time: index * 10, kind: "command", payload, encoded: undefined };
}

export function commandsFrom(from: number, to: number, term: number): readonly Entry[] {
  return Array.from({ length: to - from + 1 }, (_, offset) => command(from + offset, term));
}

/** Returns an entry that changes `CONFIGURATION`. */
export function reconfiguration(
  index: number,
  term: number,
  changes: Partial<Configuration>,
): ConfigurationEntry {
  const configuration = { ...CONFIGURATION, ...changes };
  return {
    index,
    term,
    time: index * 10,
    kind: "configuration",
    configuration,
    encoded: undefined,
  };
}

export function snapshotAt(index: number, term: number, id = `snapshot-${index}`): SnapshotMeta {
  return {
    id,
    lastIncluded: { term, index },
    time: index * 10,
    configuration: { index: 1, configuration: CONFIGURATION },
  };
}

/** Returns a copy for comparisons, without cached bytes and with all byte arrays as hexadecimal strings. */
export function plain(value: unknown): unknown {
  // Cloning turns each `Buffer` into a `Uint8Array`. Otherwise its method `toJSON` would convert it first.
  const text = JSON.stringify(structuredClone(value), (key, part: unknown) => {
    if (key === "encoded") return undefined;
    return part instanceof Uint8Array ? Buffer.from(part).toString("hex") : part;
  });
  return JSON.parse(text);
}
