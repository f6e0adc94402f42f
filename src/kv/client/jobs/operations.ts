/** Converts what an application passes to `enqueue` and `publish` into operations: the data becomes JSON text, and each job gets an id. */

import { isDate } from "node:util/types";
import type { ClientSettings } from "../../../client/options.ts";
import { rejection } from "../../../errors.ts";
import { anything, format, isObject } from "../../../util/check-options.ts";
import type { Rules } from "../../../util/check-options.ts";
import { randomHex } from "../../../util/random.ts";
import { MAX_DATA_BYTES } from "../../protocol/job-operations.ts";
import type { EnqueueOperation, JobOperation, JobPriority } from "../../protocol/job-operations.ts";

/** Options for a job. It is due at once, unless it has either `delayMs` or `at`. */
export interface JobOptions {
  /**
   * Identifies the job in its queue, which has at most one waiting job with each id. Default: a unique id. The handler can pass it to
   * other services as an idempotency key.
   */
  readonly id?: string | undefined;
  /** Jobs with the same key run one at a time, in the order in which they became due. */
  readonly key?: string | undefined;
  /** Jobs with a higher priority run first, but every eighth job is the one that has waited longest. Default `"normal"`. */
  readonly priority?: JobPriority | undefined;
  /** Time in milliseconds until the job is due, up to 100 years. */
  readonly delayMs?: number | undefined;
  /** The moment at which the job is due, on the clock of the leader. */
  readonly at?: Date | undefined;
}

/** Adds a job to a queue, as a part of a transaction. */
export interface KvEnqueue extends JobOptions {
  readonly type: "enqueue";
  readonly queue: string;
  /** Plain JSON of at most 16 KiB. */
  readonly data: unknown;
}

/** Options for a message. */
export interface MessageOptions {
  /** The id of the job in each queue, as in `JobOptions`. If it is a dead letter of a queue, this queue gets no job. Default: a random id. */
  readonly id?: string | undefined;
}

/** Sends a message to all queues that are subscribed to a topic, as a part of a transaction. */
export interface KvPublish extends MessageOptions {
  readonly type: "publish";
  readonly topic: string;
  /** Plain JSON of at most 16 KiB. */
  readonly data: unknown;
}

/** An operation on jobs that can be a part of a transaction. */
export type KvJobOperation = KvEnqueue | KvPublish;

/** `encodeCommand` checks the values. */
export const jobRules: Rules<keyof JobOptions> = {
  id: anything,
  key: anything,
  priority: anything,
  delayMs: anything,
  at: anything,
};
export const messageRules: Rules<keyof MessageOptions> = { id: anything };

/** Maximum number of arrays and objects around a value. */
const MAX_DEPTH = 100;

/** Converts an operation, and chooses the id of a job that has none. Throws `RAFT_INVALID_COMMAND` or `RAFT_TOO_LARGE`. */
export function jobOperation(operation: KvEnqueue, ids: JobIds): EnqueueOperation;
export function jobOperation(operation: KvJobOperation, ids: JobIds): JobOperation;
export function jobOperation(operation: KvJobOperation, ids: JobIds): JobOperation {
  const data = jsonFrom("data", operation.data);
  const id = operation.id ?? ids.next();
  if (operation.type === "publish") return { ...operation, id, data };
  const { type, queue, key, priority, delayMs } = operation;
  return { type, queue, id, data, key, priority, delayMs, at: timeOf(operation.at) };
}

function timeOf(at: unknown): number | undefined {
  if (at === undefined) return undefined;
  if (isDate(at) && Number.isFinite(at.getTime())) return at.getTime();
  throw rejection("RAFT_INVALID_COMMAND", `at must be a valid Date, not ${format(at)}`);
}

/**
 * Returns the JSON text of a value. Throws `RAFT_INVALID_COMMAND` if the text would stand for another value, as that of a `Date` does, and
 * `RAFT_TOO_LARGE` if it has more than 16,384 bytes. `name` is the name of the value in the error message.
 */
export function jsonFrom(name: string, value: unknown): string {
  checkPlain(name, value);
  const text = JSON.stringify(value);
  const bytes = Buffer.byteLength(text);
  if (bytes > MAX_DATA_BYTES) throw tooLarge(name, `${bytes} bytes as JSON text`);
  return text;
}

function checkPlain(name: string, value: unknown): void {
  const parents = new Set<object>();
  let values = 0;
  const check = (place: string, item: unknown): void => {
    values += 1;
    // Each value has at least one byte. An object that contains another one many times could otherwise keep this function busy.
    if (values > MAX_DATA_BYTES) throw tooLarge(name, `more than ${MAX_DATA_BYTES} values`);
    if (item === null || typeof item === "string" || typeof item === "boolean") return;
    if (Number.isFinite(item)) return;
    if (!isPlainObject(item)) throw invalid(`${place} must be plain JSON, not ${format(item)}`);
    if (parents.has(item)) throw invalid(`${place} contains itself`);
    if (parents.size === MAX_DEPTH)
      throw invalid(`${name} has more than ${MAX_DEPTH} nested arrays and objects`);
    parents.add(item);
    // In contrast to `Object.entries`, this includes the holes of an array.
    if (Array.isArray(item))
      for (const [at, each] of item.entries()) check(`${place}[${at}]`, each);
    else
      for (const [key, each] of Object.entries(item))
        // JSON leaves it out, like the handler that reads the property.
        if (each !== undefined) check(`${place}.${key}`, each);
    parents.delete(item);
  };
  check(name, value);
}

/** Returns whether this is an array or an object without a class. It can come from another realm, such as a `vm` context. */
function isPlainObject(value: unknown): value is object {
  if (!isObject(value)) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  return Array.isArray(value) || prototype === null || Object.getPrototypeOf(prototype) === null;
}

function invalid(text: string): Error {
  return rejection("RAFT_INVALID_COMMAND", text);
}

function tooLarge(name: string, size: string): Error {
  return rejection("RAFT_TOO_LARGE", `${name} has ${size}; the maximum is ${MAX_DATA_BYTES} bytes`);
}

/**
 * The ids of jobs for which the application has chosen none. Those of a client rise, so that members can find out without a search that a job
 * is new.
 */
export class JobIds {
  readonly #settings: Pick<ClientSettings, "clock" | "random">;
  /** Distinguishes this client from others, and from those that have used a restored backup. */
  #client: string | undefined;
  /** The highest time so far, because the wall clock can go back. In milliseconds since 1970. */
  #time = 0;
  /** Number of further ids with this time. */
  #count = 0;

  constructor(settings: Pick<ClientSettings, "clock" | "random">) {
    this.#settings = settings;
  }

  /** Returns 12 hexadecimal digits of the time, 4 of a counter, and 16 random ones that all ids of this client have. */
  next(): string {
    const { clock, random } = this.#settings;
    const time = Math.floor(clock.wallTime());
    this.#count = time > this.#time ? 0 : this.#count + 1;
    this.#time = Math.max(time, this.#time);
    this.#client ??= randomHex(random) + randomHex(random);
    return hex(this.#time, 12) + hex(this.#count, 4) + this.#client;
  }
}

function hex(value: number, digits: number): string {
  return value.toString(16).padStart(digits, "0");
}
