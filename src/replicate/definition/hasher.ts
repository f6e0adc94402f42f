/**
 * Splits the state into rows, and hashes each row. Each part of the root is a row. A part is split further while its share of a budget is above
 * 1; each object divides its budget among its parts.
 *
 * The hash ignores the order of fields, and whether two equal objects are the same object.
 */

import { crc32 } from "node:zlib";
import type { StateRecord } from "../../raft/interfaces/verification.ts";
import { isObject } from "../../raft/util/objects.ts";
import { isBytes, leafToJson, stepOf } from "../../raft/codec/values.ts";
import { ignore, STEP, type Cursor, type Visitor } from "./walk.ts";

export class Hasher implements Visitor {
  /** The records that were not taken yet. */
  readonly records: StateRecord[] = [];
  readonly #byId: number[] = [];

  reopens(parent: Cursor): boolean {
    return parent.budget > 1 && !parent.isAtMapKey;
  }

  leaf(value: unknown, parent: Cursor): void {
    const json = leafToJson(value, ignore);
    if (typeof json === "string") this.#add(hashOf(json), parent);
    else if (typeof json === "number" && (json | 0) === json) this.#add(mix(-1, json), parent);
    else this.#add(~hashOf(isObject(json) ? JSON.stringify(json) : String(json)), parent);
  }

  open(cursor: Cursor, parent: Cursor | undefined): void {
    const { content: item, kind } = cursor;
    // The hashes of objects in a cycle depend on where the walk enters the cycle. So all members visit the root's fields in the same order.
    if (parent === undefined && cursor.size <= STEP) cursor.keys?.sort();
    this.#byId.push(0);
    cursor.hash = hashOf(kind === "Date" ? `${Number(item)}` : kind);
    if (kind === "Array" && cursor.keys) cursor.hash ^= (item as unknown[]).length;
    if (parent !== undefined && !this.reopens(parent)) return;
    cursor.outline = cursor.hash;
    cursor.path = parent === undefined ? ROOT : pathIn(parent);
    if (!isBytes(kind)) cursor.budget = (parent?.budget ?? 256) / Math.max(4, cursor.size);
  }

  again(id: number, parent: Cursor): void {
    this.#add(this.#byId[id] as number, parent);
  }

  close({ id, hash, outline, budget }: Cursor, parent: Cursor | undefined): void {
    this.#byId[id] = hash;
    const recorded = budget > 0 ? outline : hash;
    if (parent === undefined) this.#record(ROOT, recorded);
    else this.#add(hash, parent, recorded);
  }

  #add(hash: number, parent: Cursor, recorded = hash): void {
    if (parent.keys === undefined) parent.hash = mix(parent.hash, hash);
    else parent.hash = (parent.hash + mix(hashOf(parent.key as string), hash)) | 0;
    if (parent.budget === 0) return;
    if (parent.isAtMapKey || parent.kind === "Set") parent.outline = mix(parent.outline, hash);
    if (!parent.isAtMapKey) this.#record(pathIn(parent), recorded);
  }

  #record(path: string, hash: number): void {
    this.records.push([path, `${hash}`]);
  }
}

const ROOT = "state/";

function pathIn({ path, key }: Cursor): string {
  return path === ROOT ? `${path}${key}` : path + stepOf(key);
}

function hashOf(text: string): number {
  if (text.length > 100) return crc32(text) | 0;
  let hash = text.length;
  for (let at = 0; at < text.length; at += 1) hash = mix(hash, text.charCodeAt(at));
  return hash;
}

export function mix(hash: number, value: number): number {
  const product = Math.imul(Math.imul(hash + 1, 0x9e3779b1) ^ value, 0x85ebca6b);
  return product ^ (product >>> 15);
}
