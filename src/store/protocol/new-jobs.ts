/** Converts what an application passes to `enqueue` and `publish` into operations: the data becomes JSON text, and each job gets an id. */

import { rejection } from "../../raft/errors.ts";
import type { Clock } from "../../raft/interfaces/clock.ts";
import {
  anything,
  checkOptions,
  format,
  group as groupOf,
  isObject,
  throwIfInvalid,
} from "../../raft/util/check-options.ts";
import type { Rules } from "../../raft/util/check-options.ts";
import { randomHex } from "../../raft/util/random.ts";
import { limitRules, MAX_DATA_BYTES, queueRule } from "./job-operations.ts";
import type { EnqueueOperation, JobLimits, JobOperation, JobPriority } from "./job-operations.ts";
import { MAX_REPORT_LENGTH } from "./jobs.ts";
import { dataIn, isValidDate, textOf } from "./plain-data.ts";
import type { Plain, PlainResult } from "./plain-types.ts";
import { parserOf } from "./schemas.ts";
import type { InputOf, OutputOf, Parse, StandardSchema } from "./schemas.ts";
import { orInvalid } from "./values.ts";

declare const DATA: unique symbol;

declare const RESULT: unique symbol;

declare const OUTPUT: unique symbol;

/** The name of a queue, and the types of the data and the results of its jobs. `Output` is the data that its schema passes to handlers. */
export interface QueueDefinition<Data, Result = unknown, Output = Data> {
  readonly name: string;
  /** These three exist only for the compiler. */
  readonly [DATA]: (data: Data) => Data;
  readonly [RESULT]: Result;
  readonly [OUTPUT]: Output;
  /** @internal */
  readonly parse?: Parse | undefined;
}

/** The definition of a queue with this data, whatever its handlers get and return. */
export type QueueOf<Data> = QueueDefinition<Data, unknown, unknown>;

/** The definition of a queue that accepts this data, and perhaps other data. */
export interface QueueFor<Data> {
  readonly name: string;
  readonly [DATA]: (data: Data) => unknown;
}

/** A queue or a topic with any data, or its name. */
export type Named = string | { readonly name: string; readonly parse?: Parse | undefined };

/**
 * Defines a queue. Use the result instead of its name, so that the compiler checks the data of its jobs, and with a second type the values
 * of its handlers. Throws `RAFT_INVALID_OPTION`.
 *
 * ```ts
 * const mail = defineQueue<{ order: number }>("mail");
 * await db.queue(mail).enqueue({ order: 7 });
 * ```
 */
export function defineQueue<Data extends Plain<Data>, Result extends PlainResult<Result> = unknown>(
  name: string,
): QueueDefinition<Data, Result>;
/**
 * Defines a queue whose data is checked by a schema. A job that does not fit is rejected with `RAFT_INVALID_COMMAND` and `issues`. The queue
 * stores the input of the schema. A worker checks it again, and its handler gets the output. If it does not fit there, the attempt fails.
 */
export function defineQueue<
  Schema extends StandardSchema,
  Result extends PlainResult<Result> = unknown,
>(
  name: string,
  schema: WithPlainInput<Schema>,
): QueueDefinition<InputOf<Schema>, Result, OutputOf<Schema>>;
export function defineQueue(name: string, schema?: StandardSchema): Named {
  throwIfInvalid(queueRule("the name of a queue", name));
  return Object.freeze({ name, parse: parserOf(schema) });
}

/** This is no intersection, because TypeScript 5 finds that too deep for each schema of ArkType. */
type WithPlainInput<Schema extends StandardSchema> = [InputOf<Schema>] extends [
  Plain<InputOf<Schema>>,
]
  ? Schema
  : StandardSchema<Plain<InputOf<Schema>>, unknown>;

/** Returns the text of the data of a job. Throws like `jsonFrom`, and if the data does not fit the schema of the queue. */
export function dataFor(queue: Named, data: unknown): string {
  const text = jsonFrom("data", data);
  // The schema must see what the worker will get: for example, a field that is `undefined` is absent.
  if (isObject(queue)) queue.parse?.(`the data for the queue ${format(queue.name)}`, dataIn(text));
  return text;
}

/** Returns the name of a queue or a topic. The caller checks it. */
export function nameOf(queue: Named): string {
  return isObject(queue) && "name" in queue ? queue.name : queue;
}

/** Options for a job. It is due at once, unless it has either `delayMs` or `at`. */
export interface JobOptions {
  /**
   * Identifies the job in its queue, which has at most one waiting job with each id. If there is one, it gets the data and the options of this call,
   * and the defaults of those that are left out. Default: a unique id.
   */
  readonly id?: string | undefined;
  /** Jobs with the same key run one at a time, in the order in which they became due. */
  readonly key?: string | undefined;
  /**
   * The owner of the job, such as a customer. Groups take turns, so one with many jobs does not keep the others waiting. Jobs of a group can run
   * at the same time. All jobs without a group count as one group.
   */
  readonly group?: string | undefined;
  /** Jobs with a higher priority run first, but every eighth job is the one that has waited longest. Default `"normal"`. */
  readonly priority?: JobPriority | undefined;
  /** Time in milliseconds until the job is due, up to 100 years. Time without a leader does not count. */
  readonly delayMs?: number | undefined;
  /** The moment at which the job is due, on the clock of the leader. */
  readonly at?: Date | undefined;
  /** Number of failed attempts after which this job becomes a dead letter, from 1 to 1,000. Default: that of the queue. */
  readonly maxAttempts?: number | undefined;
  /** The time in milliseconds after the first failed attempt, and its maximum. Default: those of the queue, but `maxMs` is at least `baseMs`. */
  readonly backoff?:
    { readonly baseMs?: number | undefined; readonly maxMs?: number | undefined } | undefined;
  /** Maximum duration of each attempt of this job in milliseconds. Default: that of the queue. */
  readonly attemptTimeoutMs?: number | undefined;
}

/** Adds a job to a queue, as a part of a transaction. */
export interface KvEnqueue extends JobOptions {
  readonly type: "enqueue";
  /** A name, or a result of `defineQueue`. Only the second has a schema. */
  readonly queue: Named;
  /** Plain data of at most 16 KiB as JSON text. */
  readonly data: unknown;
}

/** Options for a message. */
export interface MessageOptions {
  /** The id of the job in each queue, as in `JobOptions`. Default: a unique id. */
  readonly id?: string | undefined;
}

/** Sends a message to all queues that are subscribed to a topic, as a part of a transaction. */
interface KvPublish extends MessageOptions {
  readonly type: "publish";
  readonly topic: string;
  /** Plain data of at most 16 KiB as JSON text. */
  readonly data: unknown;
}

/** An operation on jobs that can be a part of a transaction. */
export type KvJobOperation = KvEnqueue | KvPublish;

/** `encodeCommand` checks the values that have the same name in the operation. */
export const jobRules: Rules<keyof JobOptions> = {
  id: anything,
  key: anything,
  group: anything,
  priority: anything,
  delayMs: anything,
  at: anything,
  maxAttempts: limitRules.maxAttempts,
  backoff: groupOf({ baseMs: limitRules.baseMs, maxMs: limitRules.maxMs }),
  attemptTimeoutMs: limitRules.timeoutMs,
};
export const messageRules: Rules<keyof MessageOptions> = { id: anything };

/**
 * Returns the operation that adds a job. `ids` has its id unless the options have one. Throws `RAFT_INVALID_OPTION`, `RAFT_INVALID_COMMAND` or
 * `RAFT_TOO_LARGE`. `encodeCommand` checks the name and the values of the options.
 */
export function enqueueOperation(
  queue: Named,
  data: unknown,
  options: JobOptions,
  ids: Pick<JobIds, "next">,
): EnqueueOperation {
  checkOptions(options, jobRules);
  return jobOperation({ ...options, type: "enqueue", queue, data }, ids);
}

/** Converts an operation, and chooses the id of a job that has none. Throws `RAFT_INVALID_COMMAND` or `RAFT_TOO_LARGE`. */
export function jobOperation(operation: KvEnqueue, ids: Pick<JobIds, "next">): EnqueueOperation;
export function jobOperation(operation: KvJobOperation, ids: Pick<JobIds, "next">): JobOperation;
export function jobOperation(operation: KvJobOperation, ids: Pick<JobIds, "next">): JobOperation {
  const data = dataFor(
    operation.type === "enqueue" ? operation.queue : operation.topic,
    operation.data,
  );
  const id = operation.id ?? ids.next();
  const nonce = id === operation.id ? ids.next() : undefined;
  if (operation.type === "publish") return { ...operation, id, data, nonce };
  const { type, key, group, priority, delayMs } = operation;
  const [queue, at, limits] = [nameOf(operation.queue), timeOf(operation.at), limitsOf(operation)];
  return { type, queue, id, data, key, group, priority, delayMs, at, nonce, limits };
}

function limitsOf({ maxAttempts, backoff, attemptTimeoutMs }: JobOptions): JobLimits | undefined {
  if ((maxAttempts ?? backoff ?? attemptTimeoutMs) === undefined) return undefined;
  return { maxAttempts, ...backoff, timeoutMs: attemptTimeoutMs };
}

/** Converts the option `at` to milliseconds since 1970. Throws `RAFT_INVALID_COMMAND`. */
export function timeOf(at: unknown): number | undefined {
  if (at === undefined) return undefined;
  if (isValidDate(at)) return at.getTime();
  throw rejection("RAFT_INVALID_COMMAND", `at must be a valid Date, not ${format(at)}`);
}

/**
 * Returns the text of plain data, which `dataIn` parses. Throws `RAFT_INVALID_COMMAND` if it contains other values, such as a `Map`, and
 * `RAFT_TOO_LARGE` if it has more than 16,384 bytes. `name` is the name of the value in the error message.
 */
export function jsonFrom(name: string, value: unknown): string {
  const text = orInvalid(() => textOf(name, value, { isSorted: false, maxLength: MAX_DATA_BYTES }));
  if (text !== undefined && Buffer.byteLength(text) <= MAX_DATA_BYTES) return text;
  throw rejection(
    "RAFT_TOO_LARGE",
    `${name} must have at most ${MAX_DATA_BYTES} bytes as JSON text`,
  );
}

/** Like `jsonFrom`, for the progress of a job, which has at most 1,000 characters. */
export function reportFrom(value: unknown): string {
  const options = { isSorted: false, maxLength: MAX_REPORT_LENGTH };
  const text = orInvalid(() => textOf("the progress", value, options));
  if (text !== undefined) return text;
  const limit = `at most ${MAX_REPORT_LENGTH} characters as JSON text`;
  throw rejection("RAFT_TOO_LARGE", `the progress must have ${limit}`);
}

interface IdSources {
  readonly clock: Pick<Clock, "wallTime">;
  readonly random: () => number;
}

/**
 * The ids of jobs for which the application has chosen none. Those of a client rise, so that members can find out without a search that a job
 * is new.
 */
export class JobIds {
  readonly #settings: IdSources;
  /** Distinguishes this client from others, and from those that have used a restored backup. */
  #client: string | undefined;
  /** The highest time so far, because the wall clock can go back. In milliseconds since 1970. */
  #time = 0;
  /** Number of further ids with this time. */
  #count = 0;

  constructor(settings: IdSources) {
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
