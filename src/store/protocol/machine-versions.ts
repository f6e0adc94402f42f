/**
 * Encodes the versions of machines as a text, such as `"seats=2,billing=1"`. Members use this form to announce their versions, and the
 * state uses it to store the versions in force.
 */

import type { Machine } from "./machines.ts";

/** Versions by the name of the machine. A machine without a version is left out, and counts as version 0. */
export type Versions = ReadonlyMap<string, number>;

/**
 * A pseudo key for the machine versions in force. A client uses it to read them from the member in its process, and on the `Board` that
 * both share. It cannot collide with a real key, because real keys are never empty.
 */
export const VERSIONS_KEY = "";

export function versionsOf(machines: readonly Machine[]): Versions {
  return new Map(machines.flatMap(({ name, version }) => (version ? [[name, version]] : [])));
}

export function textOfVersions(versions: Versions): string {
  return [...versions].map(([name, version]) => `${name}=${version}`).join();
}

/** Parses the result of `textOfVersions`, keeping the order. Ignores unknown parts, so that a later release can extend the format. */
export function versionsIn(text: string): Versions {
  const parts = text.matchAll(/(?<=^|,)([\w.-]+)=([1-9]\d{0,14})(?=,|$)/g);
  return new Map([...parts].map(([, name = "", version]) => [name, Number(version)]));
}
