/**
 * Reads lists, values and paths as people type them into files and variables. A shell would remove quotes and comments, but `docker
 * --env-file` and many other tools pass them on. No error about a list contains an item, because any item could be a secret.
 */

import { existsSync } from "node:fs";
import { rejection } from "../errors.ts";

export interface ListItem {
  /** The item without its quotes and the spaces around it. */
  readonly text: string;
  /** The number of its line, starting at 1. */
  readonly line: number;
  readonly isQuoted: boolean;
}

/** Matches a comment, an item in quotes, or another item. A `#` within a word begins no comment. */
const ITEM = /#.*|(["'])(.*?)\1(?=\s*(?:[,#]|$))|[^\s,](?:\s*[^\s,#]|#)*/gs;

/** Matches a whole value, which can have quotes and a comment. The `#` in a path such as "shop #1/data" begins none. */
const VALUE = /^\s*?(?:(["'])((?:(?!\1).)*)\1|(\S.*?)??)(?:\s+#(?:\s.*|[^/\\]*))?\s*$/s;

/** Matches what only a shell would replace in a path, and a quote that has remained at one of its ends. */
const UNEXPANDED = /^~|^\$\w|\/\$[A-Z_]+(?:\/|$)|\$[{(]|^%\w+%|^["'“‘]|["”]$/;

/** Matches the comment signs of other languages, and an assignment. With these, an old secret would become a new one that is easy to guess. */
const MISTAKEN_START = /^(?:;|\/[/*]|QUORATE_\w+=)/;

/**
 * Returns the items of a list. Commas and line breaks separate them, `#` begins a comment, and an item can stand in quotes. Throws
 * `RAFT_INVALID_OPTION`, with `name` for the list.
 */
export function itemsIn(name: string, list: string): readonly ListItem[] {
  if (list.includes("\0"))
    throw rejection("RAFT_INVALID_OPTION", `${name} is not UTF-8 text: save it as UTF-8`);
  return list.split(/\r\n?|\n/).flatMap((content, at) =>
    Array.from(content.matchAll(ITEM))
      .filter(([whole]) => !whole.startsWith("#"))
      .map(([whole, , inner]) => ({
        text: inner ?? whole,
        line: at + 1,
        isQuoted: inner !== undefined,
      })),
  );
}

/** Like `itemsIn`, for items that never have a comma, such as addresses. So one pair of quotes can hold the whole list. */
export function textsIn(name: string, list: string): readonly string[] {
  return itemsIn(name, list)
    .flatMap(({ text }) => text.split(","))
    .map((text) => text.trim())
    .filter((text) => text !== "");
}

/** Returns the secrets or tokens in a list of `itemsIn`, in which spaces separate items as well. Throws `RAFT_INVALID_OPTION`. */
export function secretTextsIn(list: string): readonly string[] {
  const items = itemsIn("the secret", list.replaceAll(/[^\S\r\n]+/g, ","));
  return items.flatMap(({ text, line, isQuoted }) => {
    const [start] = (!isQuoted && MISTAKEN_START.exec(text)) || [];
    if (start === undefined) return text.match(/[^,]+/g) ?? [];
    const advice = "a comment begins with #, and a secret that really begins so needs quotes";
    throw rejection(
      "RAFT_INVALID_OPTION",
      `line ${line} of the secret begins with "${start}": ${advice}`,
    );
  });
}

/** Returns a value without the spaces and quotes around it, and without a comment after it. Returns `undefined` if nothing is left. */
export function valueIn(text: string = ""): string | undefined {
  const [, , quoted, bare] = VALUE.exec(text) ?? [];
  return (quoted ?? bare) || undefined;
}

/**
 * Like `valueIn`, and replaces `~` with the home folder. A path that exists stays as it is, because it may hold data. Throws
 * `RAFT_INVALID_OPTION`, with `name` for the path.
 */
export function pathIn(name: string, text: string = ""): string | undefined {
  if (existsSync(text)) return text;
  const path = valueIn(text)?.replace(/^~(?=$|[/\\])/, () =>
    process.getBuiltinModule("node:os").homedir(),
  );
  if (path === undefined || !UNEXPANDED.test(path)) return path;
  const problem = `${name} must be a path without variables, ~NAME and unmatched quotes, because no shell reads it`;
  throw rejection("RAFT_INVALID_OPTION", `${problem}: write the full path`);
}
