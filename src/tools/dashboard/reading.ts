/** The parts that the requests for jobs and for tables share: their limits, the search through a list, and short forms of values. */

import { valueToJson, type PlainValue } from "../../index.ts";
import { systemClock } from "../../raft/index.ts";
import { PAGE_SIZE, type Cell, type Page } from "./api.ts";

/**
 * The fields of a request. Both functions throw `RAFT_INVALID_COMMAND` for a value that is not a string, `text` also for a missing value.
 */
export interface Fields {
  readonly text: (name: string) => string;
  readonly optional: (name: string) => string | undefined;
}

/** Thrown when a change had no effect. The message gives the reason. */
export class Unchanged extends Error {}

/** The options of each call. */
export const CALL = { timeoutMs: 5000 } as const;

/** The limits of one request: the maximum number of reads, and the time in milliseconds after which no new read starts. */
const BUDGET = { reads: 200, ms: 3000 };

/** Number of items that a search reads at a time. */
const SEARCH_PART = 500;

/** Maximum length of a value in a list. */
const MAX_PREVIEW = 160;

/** Returns a function to call before each read. It returns false once the request has used up its reads or its time. */
export function budget(ms: number = BUDGET.ms): () => boolean {
  const deadline = systemClock.now() + ms;
  let reads = 0;
  return () => (reads += 1) <= BUDGET.reads && systemClock.now() < deadline;
}

/**
 * Fills a page with the parts that `read` returns. If `matches` is given, only matching items are kept. If the budget ends before the page
 * is full, the next page continues the search.
 */
export async function fillPage<Item>(
  after: string | undefined,
  read: (after: string | undefined, limit: number) => Promise<Page<Item>>,
  matches?: (item: Item) => boolean,
  mayRead: () => boolean = budget(),
): Promise<Page<Item>> {
  const items: Item[] = [];
  let next = after;
  do {
    const room = PAGE_SIZE - items.length;
    let part = await read(next, matches === undefined ? room : SEARCH_PART);
    let found = part.items.filter(matches ?? (() => true));
    if (found.length > room) {
      // Only the end of a part has a position, so the part is read again up to the last match that fits.
      part = await read(next, part.items.indexOf(found[room] as Item));
      found = part.items.filter(matches ?? (() => true));
    }
    items.push(...found);
    ({ next } = part);
  } while (next !== undefined && items.length < PAGE_SIZE && mayRead());
  return { items, next };
}

export function cellOf(value: PlainValue): Cell {
  if (typeof value === "string") return { type: "text", text: shortened(value) };
  if (typeof value === "number") return { type: "number", text: String(value) };
  if (typeof value === "boolean" || value === null) return { type: "word", text: String(value) };
  if (value instanceof Date) return { type: "date", text: value.toJSON() };
  return { type: value instanceof Uint8Array ? "bytes" : "nested", text: shortened(lineOf(value)) };
}

export function shortened(text: string): string {
  return text.length > MAX_PREVIEW ? `${text.slice(0, MAX_PREVIEW).toWellFormed()}…` : text;
}

export function jsonOf(value: unknown): string {
  return valueToJson(value as PlainValue);
}

/** Returns a value in one line. It leaves out what follows after `room` characters. */
function lineOf(value: PlainValue | undefined, room: number = MAX_PREVIEW): string {
  if (value instanceof Uint8Array) return `${value.length.toLocaleString("en-US")} bytes`;
  if (value instanceof Date) return value.toJSON();
  if (typeof value === "string") return JSON.stringify(value.slice(0, Math.max(0, room)));
  if (typeof value !== "object" || value === null) return String(value);
  const isList = Array.isArray(value);
  let text = "";
  for (const [name, item] of isList ? value.entries() : Object.entries(value)) {
    if (text.length > room) break;
    text += `${text === "" ? "" : ", "}${isList ? "" : `${name}: `}`;
    text += lineOf(item as PlainValue, room - text.length);
  }
  return isList ? `[${text}]` : `{${text}}`;
}
