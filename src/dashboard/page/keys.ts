/** Lists the keys of the store, and keeps the list up to date. */

import type { DashboardState, KeyPage, ShownKey } from "../state.ts";
import { get } from "./connection.ts";
import { button, find, findAs, make, Rows, setText } from "./dom.ts";
import { editKey } from "./key-editor.ts";

/** Time to wait for further input. */
const TYPING_MS = 200;

/** Minimum interval at which the keys are read. */
const INTERVAL_MS = 1000;

/** The interval is at least this many times as long as the last read, so that large values do not keep the cluster busy. */
const PAUSE_FACTOR = 5;

const prefix = findAs(HTMLInputElement, "#prefix");
const moreButton = findAs(HTMLButtonElement, "#more-keys");
const newButton = findAs(HTMLButtonElement, "#new-key");
const empty = find("#keys .empty");

/** Number of pages of keys that are shown. */
let pages = 1;
/** When the keys are read again. */
let dueAt = 0;
/** Number of the last request. Answers to earlier ones are ignored. */
let lastRequest = 0;
let allowsChanges = false;

const rows = new Rows<ShownKey>(
  find("#keys ul"),
  ({ key }) => key,
  ({ key }) => {
    const value = make("span");
    const open = button("", () => void editKey(key, allowsChanges).then(() => refresh()));
    open.append(make("strong", "", key), value);
    return {
      element: make("li", "", open),
      update({ length, text, type }) {
        const more = type !== "number" && text.length < length * (type === "bytes" ? 2 : 1);
        setText(value, `${type === "bytes" ? `${length} bytes: ` : ""}${text}${more ? "…" : ""}`);
      },
    };
  },
);

/** Called with each state. Reads the keys again when that is due. */
export function showKeys(state: DashboardState): void {
  allowsChanges = state.allowsChanges;
  newButton.hidden = !allowsChanges;
  if (performance.now() >= dueAt) void refresh();
}

/** Reads all pages that the user has opened. */
async function readPages(): Promise<KeyPage> {
  const start = prefix.value;
  let all: KeyPage = { keys: [], hasMore: true };
  for (let read = 0; read < pages && all.hasMore; read += 1) {
    const page = await get<KeyPage>("keys", { prefix: start, after: all.keys.at(-1)?.key ?? "" });
    all = { keys: [...all.keys, ...page.keys], hasMore: page.hasMore };
  }
  return all;
}

async function refresh(): Promise<void> {
  lastRequest += 1;
  const request = lastRequest;
  const startedAt = performance.now();
  dueAt = Infinity;
  try {
    const { keys, hasMore } = await readPages();
    if (request !== lastRequest) return;
    rows.show(keys);
    moreButton.hidden = !hasMore;
    dueAt = startedAt + Math.max(INTERVAL_MS, PAUSE_FACTOR * (performance.now() - startedAt));
    const none =
      prefix.value === ""
        ? "There are no keys. In a terminal, quorate kv put greeting hello creates one."
        : "No key begins with this prefix.";
    setText(empty, keys.length === 0 ? none : "");
  } catch (error) {
    if (request !== lastRequest) return;
    setText(empty, `Cannot read the keys now: ${String(error)}`);
    dueAt = performance.now() + INTERVAL_MS;
  }
}

let typing = 0;
prefix.addEventListener("input", () => {
  pages = 1;
  clearTimeout(typing);
  typing = setTimeout(() => void refresh(), TYPING_MS);
});
moreButton.addEventListener("click", () => {
  pages += 1;
  void refresh();
});
newButton.addEventListener("click", () => void editKey(undefined, true).then(() => refresh()));
