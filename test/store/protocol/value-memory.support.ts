/** Measures the memory that a stored value needs. */

import { encode } from "../../../src/raft/codec/msgpack.ts";
import { commandFrom } from "../../../src/replicate/definition/commands.ts";
import { HeldState } from "../../../src/replicate/definition/held-state.ts";
import { copyOf, toText } from "../../../src/raft/codec/values.ts";
import { decodeResult, encodeResult } from "../../../src/raft/protocol/encoded-result.ts";
import { decodeRequests } from "../../../src/raft/protocol/requests.ts";
import { data, jsonIn } from "../../../src/integrations/http/shapes.ts";
import { errorWith } from "../../../src/store/modules/protocol/error-fields.ts";
import { bare, snapshotOf, withHidden } from "../../../src/store/modules/protocol/hidden-fields.ts";
import { plainCopyOf, typedFrom } from "../../../src/store/protocol/plain-data.ts";
import { fromStored, toStored, valueToJson } from "../../../src/store/protocol/values.ts";
import type { PlainValue } from "../../../src/store/protocol/values.ts";
import { collectGarbage } from "../../support/garbage.ts";
import { rawFrame } from "../support/request-frame.ts";

export const NOISE = 150_000;

export function restored(value: unknown): Promise<unknown> {
  const state = new HeldState({});
  return state.read(state.snapshot([], { value }), () => undefined);
}

export const WAYS: Record<string, (value: PlainValue) => unknown> = {
  "a command of a definition": (value) => commandFrom(`put\t${toText("input", value)}`, "new"),
  "a copy of an answer": (value) => copyOf("answer", value),
  "a query": (value) => decodeRequests(rawFrame([{ kind: 1, id: 1, body: encode(value) }])),
  "a result": (value) => decodeResult(encodeResult(value)),
  "a snapshot": restored,
  "a stored value": (value) => fromStored(toStored(value)),
  "a result of a module": (value) => plainCopyOf(value, Infinity),
  "a row for its schema": snapshotOf,
  "a row with its hidden fields": (value) => withHidden("", value, value),
  "a field of an error": (value) => errorWith("Error", "", { value }),
  "a line of an import": (value) => typedFrom(valueToJson({ value }), 0),
  "a body of HTTP": (value) => data.read("value", jsonIn(Buffer.from(valueToJson(value))), []),
  "a row without its hidden fields": bare,
};

/** Returns the size in bytes of what `make` returns. */
export async function memoryOf(make: () => unknown): Promise<number> {
  const kept: unknown[] = [];
  const growths: number[] = [];
  for (let before = 0; kept.length < 4;) {
    kept.push(await make());
    collectGarbage();
    const { heapUsed } = process.memoryUsage();
    growths.push(heapUsed - before);
    before = heapUsed;
  }
  // The compiler holds garbage for a moment, so this takes the median of the three real steps.
  return growths.toSorted((left, right) => left - right)[1] as number;
}
