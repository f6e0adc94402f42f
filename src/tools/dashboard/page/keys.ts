/** Lists the keys of the store, keeps the list up to date, and edits a key. */

import type { DashboardState, KeyPage, ShownKey } from "../state.ts";
import { get, post } from "./connection.ts";
import { button, find, findAs, make, Rows, setText } from "./dom.ts";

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

// The dialog that shows a key, and changes it if that is allowed.

const dialog = findAs(HTMLDialogElement, "#editor");
const form = findAs(HTMLFormElement, "#editor form");
const keyInput = findAs(HTMLInputElement, "#editor-key input");
const typeInput = findAs(HTMLSelectElement, "#editor-type select");
const valueInput = findAs(HTMLTextAreaElement, "#editor-value textarea");
const deleteButton = findAs(HTMLButtonElement, "#delete-key");
const saveButton = findAs(HTMLButtonElement, "#save-key");
const problem = find("#editor .problem");

/** The key that is shown, or `undefined` for a new one. */
let shown: ShownKey | undefined;

/** Shows a key, or an empty form for a new one. Resolves when the dialog is closed. */
async function editKey(key: string | undefined, mayChange: boolean): Promise<void> {
  setText(problem, "");
  shown = undefined;
  if (key !== undefined) {
    const found = await get<ShownKey | null>("key", { key }).catch(() => null);
    if (found === null) return;
    shown = found;
  }
  const isBytes = shown?.type === "bytes";
  const isEditable = mayChange && !isBytes;
  setText(find("#editor-title"), key ?? "New key");
  find("#editor-key").hidden = key !== undefined;
  keyInput.value = key ?? "";
  find("#editor-type").hidden = !isEditable;
  typeInput.value = shown === undefined || isBytes ? "text" : shown.type;
  valueInput.value = shown?.text ?? "";
  valueInput.readOnly = !isEditable;
  saveButton.hidden = !isEditable;
  deleteButton.hidden = !mayChange || key === undefined;
  setText(find("#editor .hint"), hintFor(isBytes, mayChange));
  dialog.showModal();
  (key === undefined ? keyInput : valueInput).focus();
  await new Promise((resolve) => dialog.addEventListener("close", resolve, { once: true }));
}

function hintFor(isBytes: boolean, mayChange: boolean): string {
  if (isBytes) return "These bytes are in hexadecimal. The page cannot change them.";
  return mayChange
    ? "A saved key does not expire, even if it did before."
    : "To change keys here, start quorate dashboard with --allow-changes.";
}

async function change(value: { readonly type: string; readonly text: string } | undefined) {
  const key = shown?.key ?? keyInput.value;
  const refused = await post("key", { key, value, index: shown?.index });
  if (refused === undefined) dialog.close();
  else setText(problem, refused);
}

form.addEventListener("submit", (event) => {
  event.preventDefault();
  void change({ type: typeInput.value, text: valueInput.value });
});
deleteButton.addEventListener("click", () => void change(undefined));
find("#close-editor").addEventListener("click", () => dialog.close());
