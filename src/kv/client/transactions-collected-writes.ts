/** Collects the writes of a function. They are sent together when the function has ended. */

import { rejection } from "../../errors.ts";
import { anything, checkOptions } from "../../util/check-options.ts";
import type { Rules } from "../../util/check-options.ts";
import { decodeCommand, encodeCommand, FORMAT_VERSION } from "../protocol/commands.ts";
import type { Expiry } from "../protocol/keys.ts";
import { checkSize } from "../protocol/transactions.ts";
import type { TransactionOperation } from "../protocol/transactions.ts";
import type { KvValue } from "../protocol/values.ts";
import { jobOperation, jobRules, messageRules } from "./jobs/operations.ts";
import type { JobOptions, MessageOptions } from "./jobs/operations.ts";
import type { JobIds } from "./jobs/operations-job-ids.ts";

/**
 * Writes that take effect together when the function has returned, or not at all. All methods throw `RAFT_INVALID_COMMAND` if an argument is
 * invalid.
 */
export interface TransactionWrites {
  /** Sets the value of a key. Without `ttlMs` and `lease`, the key becomes permanent. */
  put(key: string, value: KvValue, expiry?: Expiry): void;
  /** Deletes a key, if it exists. */
  delete(key: string): void;
  /** Appends to a string or to bytes, or creates the key. The writes fail if the value has another type or becomes too long. */
  append(key: string, value: string | Uint8Array): void;
  /** Adds `by`, a safe integer, to the value of a key, or to 0 if it does not exist. */
  increment(key: string, by?: number): void;
  /** Adds a job to a queue, like `KvQueue.enqueue`. */
  enqueue(queue: string, data: unknown, options?: JobOptions): void;
  /** Sends a message to all queues that are subscribed to a topic, like `KvTopic.publish`. */
  publish(topic: string, data: unknown, options?: MessageOptions): void;
}

const expiryRules: Rules<keyof Expiry> = { ttlMs: anything, lease: anything };

export class CollectedWrites implements TransactionWrites {
  readonly operations: TransactionOperation[] = [];
  readonly #ids: JobIds;
  /** Number of reads and writes. */
  #items = 0;
  #hasEnded = false;

  /** `ids` has the ids of new jobs. */
  constructor(ids: JobIds) {
    this.#ids = ids;
  }

  put(key: string, value: KvValue, expiry: Expiry = {}): void {
    checkOptions(expiry, expiryRules);
    this.#add({ type: "put", key, value, ttlMs: expiry.ttlMs, lease: expiry.lease });
  }

  delete(key: string): void {
    this.#add({ type: "delete", key });
  }

  append(key: string, value: string | Uint8Array): void {
    this.#add({ type: "append", key, value });
  }

  increment(key: string, by: number = 1): void {
    this.#add({ type: "increment", key, by });
  }

  enqueue(queue: string, data: unknown, options: JobOptions = {}): void {
    checkOptions(options, jobRules);
    this.#add(jobOperation({ ...options, type: "enqueue", queue, data }, this.#ids));
  }

  publish(topic: string, data: unknown, options: MessageOptions = {}): void {
    checkOptions(options, messageRules);
    this.#add(jobOperation({ ...options, type: "publish", topic, data }, this.#ids));
  }

  /** Counts a read or a write. Throws `RAFT_INVALID_COMMAND` if there are more than 1,024. */
  count(): void {
    checkSize(this.#items + 1);
    this.#items += 1;
  }

  /** From now on, all methods throw an error. */
  end(): void {
    this.#hasEnded = true;
  }

  checkNotEnded(): void {
    if (!this.#hasEnded) return;
    const text = "the function has ended, so its argument `tx` can no longer be used";
    throw rejection("RAFT_INVALID_COMMAND", `${text}: await all calls in the function`);
  }

  #add(given: TransactionOperation): void {
    this.checkNotEnded();
    // Checks the operation, and copies its bytes, which the caller can change before the function ends.
    const operation = decodeCommand(encodeCommand(given), FORMAT_VERSION) as TransactionOperation;
    this.count();
    this.operations.push(operation);
  }
}
