/** The versions of machines as a text, such as `"seats=2,billing=1"`. Members announce theirs in this form, and the state has those in force. */

import type { Machine } from "./machines.ts";

/** Versions by the name of the machine. A machine without a version is left out, and counts as version 0. */
export type Versions = ReadonlyMap<string, number>;

/** Stands for the versions in force in the reads of a client from its own member, and on their board. No real key is empty. */
export const VERSIONS_KEY = "";

export function versionsOf(machines: readonly Machine[]): Versions {
  return new Map(machines.flatMap(({ name, version }) => (version ? [[name, version]] : [])));
}

export function textOfVersions(versions: Versions): string {
  return [...versions].map(([name, version]) => `${name}=${version}`).join();
}

/** Reverses `textOfVersions`, and keeps the order. Ignores all other parts of the text, so that a later release can add some. */
export function versionsIn(text: string): Versions {
  const parts = text.matchAll(/(?<=^|,)([\w.-]+)=([1-9]\d{0,14})(?=,|$)/g);
  return new Map([...parts].map(([, name = "", version]) => [name, Number(version)]));
}
