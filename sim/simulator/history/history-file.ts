/**
 * Writes histories as JSON lines, with one operation per line. The format is stable: fields may be added, but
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

import type { Operation, Result } from "./history.ts";

/** Formats an operation, without a line break. */
function toJsonLine({ client, call, start, end, result }: Operation): string {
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
