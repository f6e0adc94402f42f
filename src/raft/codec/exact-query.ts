/**
 * The query of a client whose member runs a definition, and has said so with `ClusterInfo.takesExactQueries`. The query and its answer are
 * texts of `values.ts`, so a `Map` or a `bigint` arrives as it is. Earlier clients and members use plain MessagePack.
 */

import { hash } from "node:crypto";

const TAG = "\0exact query";

/** `seen` is for a watch: the member answers only when the answer has another digest. */
export type ExactQuery = readonly [tag: typeof TAG, text: string, seen?: string];

export function exactQuery(text: string, seen?: string): ExactQuery {
  return seen === undefined ? [TAG, text] : [TAG, text, seen];
}

export function isExactQuery(value: unknown): value is ExactQuery {
  return (
    Array.isArray(value) &&
    value[0] === TAG &&
    value.slice(1).every((each) => typeof each === "string")
  );
}

export function digestOf(answer: string): string {
  return hash("sha256", answer, "base64");
}
