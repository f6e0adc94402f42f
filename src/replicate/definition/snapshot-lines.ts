/**
 * The format of a snapshot. It has lines of JSON: `[format, header]`, and then lists of tokens. A line can end anywhere in the state.
 *
 * | token | meaning |
 * |---|---|
 * | `[kind, size?]` | An object begins. Its items follow, or its keys and values in turn. `[]` is short for `["Object"]`. |
 * | `[-1]` | The object ends. |
 * | `[n]` | The n-th object again. A later command can change it through either path. |
 * | others | A primitive value, as in `values.ts`. |
 */

import { putField } from "../../raft/util/objects.ts";
import { emptyOf, isBytes, leafToJson, revived } from "../../raft/codec/values.ts";
import { ignore, PIECE_BYTES, type Cursor, type Visitor } from "./walk.ts";

export class Writer implements Visitor {
  readonly #tokens: unknown[] = [];

  /** Returns the tokens since the last call as a line. */
  takeLine(): Uint8Array {
    return lineOf(this.#tokens.splice(0));
  }

  leaf(value: unknown, parent: Cursor): void {
    this.#add(leafToJson(value, ignore), parent);
  }

  open({ content, kind, keys }: Cursor, parent: Cursor | undefined): void {
    if (kind === "Date") this.#add([kind, `${Number(content)}`], parent);
    else if (isBytes(kind) || (kind === "Array" && keys))
      this.#add([kind, (content as unknown[]).length], parent);
    else this.#add(keys && kind !== "bare" ? [] : [kind], parent);
  }

  again(id: number, parent: Cursor): void {
    this.#add([id], parent);
  }

  /** `mark` is passed to `onEnd` of the reader. */
  close(_cursor: Cursor, _parent: Cursor | undefined, mark = 0): void {
    this.#tokens.push([-1 - mark]);
  }

  #add(token: unknown, parent: Cursor | undefined): void {
    if (parent?.keys !== undefined) this.#tokens.push(parent.key);
    this.#tokens.push(token);
  }
}

export class Reader {
  /** Set when the state is complete. */
  root: object | undefined;
  widest = 0;
  values = 0;
  readonly #objects: object[] = [];
  readonly #stack: { item: object; kind: string; at: number; key: unknown }[] = [];
  readonly #onEnd: ((item: object, mark: number) => void) | undefined;

  constructor(onEnd?: (item: object, mark: number) => void) {
    this.#onEnd = onEnd;
  }

  get objects(): number {
    return this.#objects.length;
  }

  read(tokens: readonly unknown[]): void {
    for (const token of tokens) {
      if (!Array.isArray(token)) this.#add(revived(token, "trusted", 0));
      else if (typeof token[0] !== "number") this.#open(token[0] as string | undefined, token[1]);
      else if (token[0] >= 0) this.#add(this.#objects[token[0]]);
      else {
        const item = this.#stack.pop()?.item as object;
        this.#onEnd?.(item, -1 - token[0]);
        if (this.#stack.length === 0) this.root = item;
      }
    }
  }

  #open(kind = "Object", size?: unknown): void {
    const item = emptyOf(kind, Number(size ?? 0));
    const isSparse = kind === "Array" && size !== undefined;
    this.#add(item);
    this.#objects.push(item);
    this.#stack.push({ item, kind: isSparse ? "Object" : kind, at: 0, key: undefined });
  }

  #add(value: unknown): void {
    const top = this.#stack.at(-1);
    if (top === undefined) return;
    const { item, kind } = top;
    const at = top.at++;
    this.values += typeof value === "string" ? 1 + (value.length >> 6) : 1;
    if (kind === "Array") (item as unknown[]).push(value);
    else if (kind === "Set") (item as Set<unknown>).add(value);
    else if (isBytes(kind))
      (item as Uint8Array).set(Buffer.from(value as string, "base64"), at * PIECE_BYTES);
    else if (at % 2 === 0) top.key = value;
    else if (kind === "Map") (item as Map<unknown, unknown>).set(top.key, value);
    else {
      putField(item, top.key as string, value, at >> 1);
      this.widest = Math.max(this.widest, top.at / 2);
    }
  }
}

export function lineOf(tokens: readonly unknown[]): Uint8Array {
  return Buffer.from(`${JSON.stringify(tokens)}\n`);
}

export async function* linesOf(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  const parts: Uint8Array[] = [];
  for await (const chunk of chunks) {
    let rest = Buffer.from(chunk);
    for (let end = rest.indexOf(0x0a); end >= 0; end = rest.indexOf(0x0a)) {
      yield Buffer.concat([...parts.splice(0), rest.subarray(0, end)]).toString();
      rest = rest.subarray(end + 1);
    }
    parts.push(rest);
  }
}

/** Returns the format of a snapshot from its first characters, such as `"state 4"`. They are a signature: other data need not be JSON. */
export function formatOf(start: string): string | undefined {
  return /^\["(state \d+)",/.exec(start)?.[1];
}
