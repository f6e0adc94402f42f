/**
 * The snapshots of 0.4.0. Its commands have changed the real state, so that state can hold anything, and parts of it can be frozen. The mark at
 * the end of each object is its position in `LOCKS`.
 */

import { isProxy } from "node:util/types";
import { Writer } from "../../replicate/definition/snapshot-lines.ts";
import { fieldOf, isBytes, isCollection, keysOf, leafToJson } from "../../raft/codec/values.ts";
import { MUTATORS, stepOf } from "../../raft/codec/values.ts";
import type { Cursor, Visitor } from "../../replicate/definition/walk.ts";

export const OLD_FORMAT = "state 3";

/** The ways to lock a restored object. A command that has failed on a frozen part must fail again. */
const LOCKS: readonly ((item: object) => unknown)[] = [
  () => undefined,
  Object.preventExtensions,
  Object.seal,
  Object.freeze,
  (item) => {
    for (const name of MUTATORS) Object.defineProperty(item, name, { value: refuseChange });
    return Object.freeze(item);
  },
];

export function lock(item: object, mark: number): void {
  LOCKS[mark]?.(item);
}

/** Writes a snapshot with locks. Throws a `TypeError` with the path of a value that the snapshot would change. */
export class OldWriter implements Visitor {
  readonly #writer = new Writer();
  readonly #stack: Cursor[] = [];

  takeLine(): Uint8Array {
    return this.#writer.takeLine();
  }

  leaf(value: unknown, parent: Cursor): void {
    leafToJson(value, this.#refuse);
    this.#writer.leaf(value, parent);
  }

  open(cursor: Cursor, parent: Cursor | undefined): void {
    const { item, kind } = cursor;
    if (isProxy(item)) this.#refuse("is a Proxy, which cannot be stored");
    const keys = keysOf(item, kind, this.#refuse);
    this.#stack.push(cursor);
    for (const key of keys ?? []) {
      cursor.key = key;
      const value = fieldOf(item, key, this.#refuse);
      if (typeof value === "function") leafToJson(value, this.#refuse);
    }
    this.#writer.open(cursor, parent);
  }

  again(id: number, parent: Cursor): void {
    this.#writer.again(id, parent);
  }

  close(cursor: Cursor, parent: Cursor | undefined): void {
    this.#stack.pop();
    this.#writer.close(cursor, parent, lockOf(cursor));
  }

  readonly #refuse = (problem: string): never => {
    const steps = this.#stack.slice(0, 20).map(({ key }) => stepOf(key));
    throw new TypeError(`state${steps.join("")} ${problem}`);
  };
}

/** Returns the beginning of a snapshot as text, and all its chunks. */
export async function peeked(
  chunks: AsyncIterable<Uint8Array>,
): Promise<[start: string, chunks: AsyncIterable<Uint8Array>]> {
  const source = chunks[Symbol.asyncIterator]();
  let head = Buffer.alloc(0);
  while (head.length < 16) {
    const step = await source.next();
    if (step.done === true) break;
    head = Buffer.concat([head, step.value]);
  }
  async function* all(): AsyncGenerator<Uint8Array> {
    try {
      yield head;
      for (let step = await source.next(); step.done !== true; step = await source.next())
        yield step.value;
    } finally {
      await source.return?.();
    }
  }
  return [head.toString("latin1", 0, 16), all()];
}

function lockOf({ item, kind }: Cursor): number {
  if (Object.isExtensible(item)) return 0;
  if (isCollection(kind) && Object.hasOwn(item, "clear")) return 4;
  if (isBytes(kind) || !Object.isSealed(item)) return 1;
  return Object.isFrozen(item) ? 3 : 2;
}

function refuseChange(): never {
  throw new TypeError("this Map or Set is frozen");
}
