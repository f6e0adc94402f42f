/** Shows a value of any size, and lets the user edit one. */

import { useMemo, useState } from "preact/hooks";
import { count } from "./format.ts";
import { visible } from "./parts.tsx";

/** A piece of the text of a value, and its class. */
type Token = readonly [type: string, text: string];

/** Number of characters that are shown at first, and at most. The download has the rest. */
const SHOWN = { first: 4000, most: 100_000 };

/**
 * Maximum length shown of a nested string or byte array until the user asks for more. Otherwise one long field would hide all later fields.
 */
const FIRST_OF_FIELD = 400;

/** Shows a value. `json` is the output of `valueToJson`. */
export function Value({ json }: { json: string }) {
  const [isExpanded, setExpanded] = useState(false);
  const { parts, isCut } = useMemo(() => {
    const value: unknown = JSON.parse(json);
    let room = isExpanded ? SHOWN.most : SHOWN.first;
    const tokens: Iterable<Token> =
      typeof value === "string" && value !== ""
        ? [["", visible(value.slice(0, room + 1), "\n\t")]]
        : tokensOf(value, "\n", isExpanded ? room : FIRST_OF_FIELD);
    const shown = [];
    let hasGap = false;
    for (const [type, text] of tokens) {
      shown.push(
        type === "" ? text.slice(0, room) : <span class={type}>{text.slice(0, room)}</span>,
      );
      hasGap ||= type === "gap";
      if ((room -= text.length) < 0) break;
    }
    return { parts: shown, isCut: hasGap || room < 0 };
  }, [json, isExpanded]);
  return (
    <>
      <pre tabIndex={0}>{parts}</pre>
      {isCut && (
        <div class="bar more">
          <span>This is a part of {count(json.length)} characters.</span>
          {!isExpanded && <button onClick={() => setExpanded(true)}>Show more</button>}
          <button onClick={() => download(json)}>Download</button>
        </div>
      )}
    </>
  );
}

/** Returns the text of a value for a form. */
export function editable(json: string): string {
  return JSON.stringify(JSON.parse(json), undefined, 2);
}

export function Editor(props: {
  label: string;
  rows?: number;
  text: string;
  onText: (text: string) => void;
}) {
  return (
    <label>
      {props.label}
      <textarea
        rows={props.rows ?? 14}
        spellcheck={false}
        value={props.text}
        onInput={({ currentTarget }) => props.onText(currentTarget.value)}
      />
    </label>
  );
}

function download(json: string): void {
  const href = URL.createObjectURL(new Blob([json], { type: "application/json" }));
  Object.assign(document.createElement("a"), { href, download: "value.json" }).click();
  URL.revokeObjectURL(href);
}

/** Yields the tokens that display a value with one field per line. `newline` includes the indentation, and `max` limits each string. */
function* tokensOf(value: unknown, newline: string, max: number): Generator<Token> {
  if (typeof value === "string") {
    yield ["string", visible(JSON.stringify(value.slice(0, max)))];
    if (value.length > max) yield ["gap", ` and ${count(value.length - max)} more characters`];
    return;
  }
  if (typeof value !== "object" || value === null)
    return yield [typeof value === "number" ? "number" : "word", JSON.stringify(value)];
  const { $bytes, $date } = value as { $bytes?: unknown; $date?: unknown };
  if ($bytes === null) return yield ["date", String($date)];
  if (typeof $bytes === "string") return yield* bytesOf(atob($bytes), Math.floor(max / 3));
  const isList = Array.isArray(value);
  let separator = "";
  yield ["", isList ? "[" : "{"];
  for (const [name, item] of isList ? value.entries() : Object.entries(value)) {
    yield ["", `${separator}${newline}  `];
    if (typeof name === "string") yield ["field", `${nameOf(name)}: `];
    yield* tokensOf(item, `${newline}  `, max);
    separator = ",";
  }
  yield ["", `${separator && newline}${isList ? "]" : "}"}`];
}

function* bytesOf(bytes: string, max: number): Generator<Token> {
  const codes = Array.from(bytes.slice(0, max), (byte) => byte.charCodeAt(0));
  yield ["bytes", `${count(bytes.length)} bytes `];
  yield ["dim", codes.map((code) => code.toString(16).padStart(2, "0")).join(" ")];
  if (bytes.length > max) yield ["gap", " …"];
}

/** Returns a field name for display. Removes the extra `$` that the JSON encoding adds to an application's field named `$bytes`. */
function nameOf(field: string): string {
  const name = /^\$+bytes$/.test(field) ? field.slice(1) : field;
  return /^[\w$]+$/.test(name) ? name : visible(JSON.stringify(name));
}
