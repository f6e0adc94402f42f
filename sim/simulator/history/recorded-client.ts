/**
 * A `Client` whose operations are recorded in a history, for the simulator and for tests with real processes. It
 * returns the same promises as the client.
 */

import type { CallOptions, ReadOptions } from "../../../src/raft/client/options.ts";
import { isRaftError } from "../../../src/raft/errors.ts";
import type { Client } from "../../../src/store/client/client.ts";
import type { GetResult } from "../../../src/store/client/calls.ts";
import type { IncrementResult, WriteResult } from "../../../src/store/client/keys.ts";
import type { RangeResult } from "../../../src/store/client/ranges.ts";
import type { RangeOptions } from "../../../src/store/protocol/ranges.ts";
import type { VersionedValue } from "../../../src/store/protocol/results.ts";
import type { PlainValue } from "../../../src/store/protocol/values.ts";
import { isWrite } from "./history.ts";
import type {
  Call,
  Found,
  HistoryExpectation,
  HistoryRecorder,
  HistoryValue,
  OpenOperation,
  Result,
} from "./history.ts";

/** Requests the previous value for each write, which makes the checks stricter. */
const PREVIOUS = { previous: true };

/**
 * A client with its own name in the history. Values are strings and numbers, because histories cannot contain bytes.
 */
export class RecordedClient {
  readonly #client: Client;
  readonly #name: string;
  readonly #recorder: HistoryRecorder;

  constructor(client: Client, name: string, recorder: HistoryRecorder) {
    this.#client = client;
    this.#name = name;
    this.#recorder = recorder;
  }

  async get(key: string, options: ReadOptions = {}): Promise<GetResult> {
    const call: Call = { op: "get", key, consistency: consistencyOf(options) };
    return this.#record(call, () => this.#client.get(key, options), resultOfRead);
  }

  async put(key: string, value: HistoryValue, options?: CallOptions): Promise<WriteResult> {
    return this.#write({ op: "put", key, value }, () =>
      this.#client.put(key, value, { ...options, ...PREVIOUS }),
    );
  }

  async delete(key: string, options?: CallOptions): Promise<WriteResult> {
    return this.#write({ op: "delete", key }, () =>
      this.#client.delete(key, { ...options, ...PREVIOUS }),
    );
  }

  async compareAndSet(
    key: string,
    expected: HistoryExpectation,
    value: HistoryValue | undefined,
    options?: CallOptions,
  ): Promise<WriteResult> {
    const sent =
      expected.type === "index" ? { type: expected.type, modifiedIndex: expected.index } : expected;
    return this.#write({ op: "cas", key, expected, value }, () =>
      this.#client.compareAndSet(key, sent, value, { ...options, ...PREVIOUS }),
    );
  }

  async append(key: string, value: string, options?: CallOptions): Promise<WriteResult> {
    return this.#write({ op: "append", key, value }, () =>
      this.#client.append(key, value, { ...options, ...PREVIOUS }),
    );
  }

  async increment(key: string, by: number, options?: CallOptions): Promise<IncrementResult> {
    return this.#write({ op: "increment", key, value: by }, () =>
      this.#client.increment(key, by, options),
    );
  }

  /**
   * Records one get for each of `keys`, which must be in the range. A key that is missing in the answer is recorded as
   * absent, unless the answer was truncated before it.
   */
  async range(
    keys: readonly string[],
    range: RangeOptions,
    options: ReadOptions = {},
  ): Promise<RangeResult> {
    const consistency = consistencyOf(options);
    const reads = keys.map((key) => ({
      key,
      read: this.#recorder.start(this.#name, { op: "get", key, consistency }),
    }));
    try {
      const answer = await this.#client.range(range, options);
      for (const { key, read } of reads) completeFromRange(read, key, answer, range.reverse);
      return answer;
    } catch (error) {
      for (const { read } of reads) read.unknown();
      throw error;
    }
  }

  #write<Write extends WriteResult>(call: Call, run: () => Promise<Write>): Promise<Write> {
    return this.#record(call, run, ({ status, previous, index }) => ({
      status,
      previous: foundOf(previous),
      index,
    }));
  }

  async #record<Answer>(
    call: Call,
    run: () => Promise<Answer>,
    resultOf: (answer: Answer) => Result,
  ): Promise<Answer> {
    const operation = this.#recorder.start(this.#name, call);
    let answer: Answer;
    try {
      answer = await run();
    } catch (error) {
      // A read without a result provides no information, whatever the error.
      const isRefused = isWrite(call) && isRaftError(error) && error.outcome === "rejected";
      if (isRefused) operation.reject();
      else operation.unknown();
      throw error;
    }
    operation.complete(resultOf(answer));
    return answer;
  }
}

function completeFromRange(
  read: OpenOperation,
  key: string,
  { index, entries, more }: RangeResult,
  reverse: boolean | undefined,
): void {
  const entry = entries.find((candidate) => candidate.key === key);
  const last = entries.at(-1)?.key;
  const isBeyond = last !== undefined && (reverse === true ? key < last : key > last);
  // A truncated answer contains no information about later keys, so their reads stay open.
  if (!more || !isBeyond) read.complete({ status: "ok", previous: foundOf(entry), index });
}

function resultOfRead({ index, value, modifiedIndex }: GetResult): Result {
  const previous = { value: optionalValueOf(value), index: modifiedIndex };
  return { status: "ok", previous, index };
}

function foundOf(previous: VersionedValue<PlainValue> | undefined): Found {
  return { value: optionalValueOf(previous?.value), index: previous?.modifiedIndex };
}

function optionalValueOf(value: PlainValue | undefined): HistoryValue | undefined {
  if (value === undefined || typeof value === "string" || typeof value === "number") return value;
  throw new TypeError("histories can only contain strings and numbers");
}

/** A lease read must be as current as a linearizable one. */
function consistencyOf({ consistency }: ReadOptions): "linearizable" | "local" | undefined {
  return consistency === "lease" ? "linearizable" : consistency;
}
