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

/** Matches a whole value, which can have quotes and a comment. */
const VALUE = /^\s*?(?:(["'])((?:(?!\1).)*)\1|(\S.*?)??)(?:\s+#.*)?\s*$/s;

/** Matches an unquoted `#` that can begin a comment, or belong to a name such as "shop #1". */
const DOUBTFUL_COMMENT = /^\s*(?:[^\s"'#][^#]*\s)?#\S/;

/** Matches what only a shell would replace or remove in a path, a URL, and a quote that has remained at one of its ends. */
const UNEXPANDED = /^~|\$[\w{(]|^%\w+%|^#|\s;\s|^file:|^["'“‘]|["'”]$/;

/** Matches comment signs, and an assignment. With these, an old secret would become a new one that is easy to guess. */
const MISTAKEN_START = /^(?:[#;]|\/[/*]|<!--|QUORATE_\w+=)/;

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
    const texts = text.match(/[^,]+/g) ?? [];
    // Quotes around several secrets are those of an env file, and protect none of them.
    const exposed = isQuoted && texts.length === 1 ? [] : texts;
    const [start] = exposed.flatMap((each) => MISTAKEN_START.exec(each) ?? []);
    if (start === undefined) return texts;
    const advice =
      "a comment begins with # outside of quotes, and a secret that really begins so needs quotes of its own";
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
  // The folders that exist already have their names on purpose.
  const { dirname } = process.getBuiltinModule("node:path");
  let known = text;
  while (known !== dirname(known) && !existsSync(known)) known = dirname(known);
  const isNew = (pattern: RegExp, path: string): boolean =>
    pattern.test(
      known.length > 1 && path.startsWith(known) ? `x${path.slice(known.length)}` : path,
    );
  const path = (/\s#/.test(known) ? text.trim() : valueIn(text))?.replace(/^~(?=$|[/\\])/, () =>
    process.getBuiltinModule("node:os").homedir(),
  );
  if (isNew(DOUBTFUL_COMMENT, text))
    throw rejection(
      "RAFT_INVALID_OPTION",
      `${name} has a # that may begin a comment: remove the comment, or put the path in quotes`,
    );
  if (path === undefined || existsSync(path) || !isNew(UNEXPANDED, path)) return path;
  const problem = `${name} must be a path without variables, ~NAME, comments and unmatched quotes, because no shell reads it`;
  throw rejection("RAFT_INVALID_OPTION", `${problem}: write the full path, or create it first`);
}
