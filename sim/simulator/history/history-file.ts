/**
 * Reads and writes histories as JSON lines, with one operation per line. The format is stable: fields may be added, but
 * their meaning never changes. `null` stands for absent, not reported or unknown. All fields except `consistency` are
 * always present.
 *
 * | field | meaning |
 * |---|---|
 * | `client` | name of the client, which changes after each unknown outcome |
 * | `op` | `"get"`, `"put"`, `"cas"`, `"delete"`, `"append"` or `"increment"` |
 * | `key` | a string |
 * | `value` | string or number that is put, appended, added or set by a cas (`null`: delete); else `null` |
 * | `expected` | `null`, or for a cas `{"type":"absent"}`, `{"type":"value","value":...}` or `{"type":"index","index":...}` |
 * | `start`, `end` | values of one counter for all clients; `end` is `null` if the outcome is unknown |
 * | `result` | `null` if the outcome is unknown, else `{status, previous, index}` |
 * | `result.status` | `"ok"`, `"mismatch"`, `"wrong-type"`, `"too-large"`, or `"rejected"` (no effect, now or later) |
 * | `result.previous` | `{value, index}` before a write, or as read by a get; `null`: not reported |
 * | `result.index` | log index of a write, or the last index that a read reflects |
 * | `consistency` | `"local"` for a get that may be stale; otherwise missing |
 */

import type {
  Call,
  Found,
  HistoryExpectation,
  HistoryValue,
  Operation,
  Result,
  ResultStatus,
} from "./history.ts";

/** Formats an operation, without a line break. */
export function toJsonLine({ client, call, start, end, result }: Operation): string {
  return JSON.stringify({
    client,
    op: call.op,
    key: call.key,
    value: call.op === "get" || call.op === "delete" ? null : (call.value ?? null),
    expected: call.op === "cas" ? call.expected : null,
    start,
    end: end ?? null,
    result: result === undefined ? null : resultToJson(result),
    consistency: call.op === "get" && call.consistency === "local" ? "local" : undefined,
  });
}

export function toJsonLines(history: readonly Operation[]): string {
  return history.map((operation) => `${toJsonLine(operation)}\n`).join("");
}

/** Ignores empty lines. Throws a `SyntaxError` with the line number if a line is not a valid operation. */
export function fromJsonLines(text: string): readonly Operation[] {
  return text.split("\n").flatMap((line, at) => {
    if (line.trim() === "") return [];
    try {
      return [operationFrom(JSON.parse(line))];
    } catch (cause) {
      const reason = cause instanceof Error ? cause.message : String(cause);
      throw new SyntaxError(`line ${at + 1} of the history: ${reason}`, { cause });
    }
  });
}

function resultToJson({ status, previous, index }: Result): unknown {
  return {
    status,
    previous:
      previous === undefined
        ? null
        : { value: previous.value ?? null, index: previous.index ?? null },
    index: index ?? null,
  };
}

type Fields = Readonly<Record<string, unknown>>;

function operationFrom(json: unknown): Operation {
  const fields = fieldsOf("an operation", json);
  const start = numberOf("start", fields["start"]);
  const end = fields["end"] === null ? undefined : numberOf("end", fields["end"]);
  const result = fields["result"] === null ? undefined : resultFrom(fields["result"]);
  if ((end === undefined) !== (result === undefined))
    throw new TypeError("end and result must both be null, or neither");
  if (end !== undefined && end < start) throw new TypeError(`end ${end} is before start ${start}`);
  return {
    client: stringOf("client", fields["client"]),
    call: callFrom(fields),
    start,
    end,
    result,
  };
}

function callFrom(fields: Fields): Call {
  const { op, value, expected, consistency } = fields;
  const key = stringOf("key", fields["key"]);
  switch (op) {
    case "get":
      return consistency === "local" ? { op, key, consistency } : { op, key };
    case "delete":
      return { op, key };
    case "put":
      return { op, key, value: valueOf(value) };
    case "cas":
      return { op, key, expected: expectationFrom(expected), value: optionalValueOf(value) };
    case "append":
      return { op, key, value: stringOf("value", value) };
    case "increment":
      return { op, key, value: numberOf("value", value) };
    default:
      throw new TypeError(`unknown operation ${JSON.stringify(op)}`);
  }
}

function expectationFrom(json: unknown): HistoryExpectation {
  const { type, value, index } = fieldsOf("expected", json);
  switch (type) {
    case "absent":
      return { type };
    case "value":
      return { type, value: valueOf(value) };
    case "index":
      return { type, index: numberOf("index", index) };
    default:
      throw new TypeError(`unknown type of expectation ${JSON.stringify(type)}`);
  }
}

const STATUSES: ReadonlySet<unknown> = new Set<ResultStatus>([
  "ok",
  "mismatch",
  "wrong-type",
  "too-large",
  "rejected",
]);

function resultFrom(json: unknown): Result {
  const { status, previous, index } = fieldsOf("a result", json);
  if (!isStatus(status)) throw new TypeError(`unknown status ${JSON.stringify(status)}`);
  return {
    status,
    previous: previous === null ? undefined : foundFrom(previous),
    index: optionalIndexOf(index),
  };
}

function isStatus(value: unknown): value is ResultStatus {
  return STATUSES.has(value);
}

function foundFrom(json: unknown): Found {
  const { value, index } = fieldsOf("previous", json);
  return { value: optionalValueOf(value), index: optionalIndexOf(index) };
}

function fieldsOf(what: string, json: unknown): Fields {
  if (!isFields(json))
    throw new TypeError(`${what} must be an object, not ${JSON.stringify(json)}`);
  return json;
}

function isFields(json: unknown): json is Fields {
  return typeof json === "object" && json !== null && !Array.isArray(json);
}

function valueOf(json: unknown): HistoryValue {
  return typeof json === "string" ? json : numberOf("value", json);
}

function optionalValueOf(json: unknown): HistoryValue | undefined {
  return json === null ? undefined : valueOf(json);
}

function optionalIndexOf(json: unknown): number | undefined {
  return json === null ? undefined : numberOf("index", json);
}

function stringOf(what: string, json: unknown): string {
  if (typeof json !== "string")
    throw new TypeError(`${what} must be a string, not ${JSON.stringify(json)}`);
  return json;
}

function numberOf(what: string, json: unknown): number {
  if (typeof json !== "number")
    throw new TypeError(`${what} must be a number, not ${JSON.stringify(json)}`);
  return json;
}
