/** Converts what an application passes to `enqueue` and `publish` into operations: the data becomes JSON text, and each job gets an id. */

import { rejection } from "../../../raft/errors.ts";
import type { Clock } from "../../../raft/interfaces/clock.ts";
import {
  anything,
  checkOptions,
  group as groupOf,
  throwIfInvalid,
  type Rules,
  spreadable,
} from "../../../raft/util/check-options.ts";
import { format } from "../../../raft/util/format.ts";
import { isObject } from "../../../raft/util/objects.ts";
import { randomHex } from "../../../raft/util/random.ts";
import type { AnySignals, Named, WithSignals } from "./define-queue.ts";
import { limitRules, MAX_DATA_BYTES, stepNameRule } from "./job-operations.ts";
import type {
  EnqueueOperation,
  JobLimits,
  JobOperation,
  JobPriority,
  SendOperation,
} from "./job-operations.ts";
import { MAX_REPORT_LENGTH } from "./jobs.ts";
import { dataIn, isValidDate, textOf } from "../../protocol/plain-data.ts";
import { orInvalid } from "../../protocol/values.ts";

/** Encodes the data of a job as text. Throws the errors of `jsonFrom`, and also throws if the data fails the schema of the queue. */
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

/** Options for a job. The job is due at once, unless you set either `delayMs` or `at`. */
export interface JobOptions {
  /**
   * Identifies the job in its queue. While the queue has a job with this id, also as a dead letter, and for `keep.ageMs` after its end (see
   * `QueueOptions`), a call with the same data adds nothing, whatever its options are. A call with other data rejects with
   * `RAFT_ID_IN_USE`. A job that is cancelled or deleted frees its id when it has ended; until then, all calls reject. Default: a unique id.
   */
  readonly id?: string | undefined;
  /** Jobs with the same key run one at a time, in the order in which they became due. */
  readonly key?: string | undefined;
  /**
   * Runs a job once after the last of several changes. The newest job with this `key` and `replace` gets the new data, time and options, and
   * keeps its id. If it has started, or another job waits behind it, a job is added instead. Needs a `key`, and excludes an `id`. Default false.
   */
  readonly replace?: boolean | undefined;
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
  /** Number of failed attempts after which this job becomes a dead letter, from 1 to 1,000. Default: the queue's setting. */
  readonly maxAttempts?: number | undefined;
  /**
   * The retry delay in milliseconds: `baseMs` after the first failed attempt, and at most `maxMs` after later attempts. Default: the
   * queue's settings, but `maxMs` is at least `baseMs`. Jitter shortens each delay by up to half.
   */
  readonly backoff?:
    { readonly baseMs?: number | undefined; readonly maxMs?: number | undefined } | undefined;
  /** Maximum duration of each attempt of this job in milliseconds. Default: that of the queue. */
  readonly attemptTimeoutMs?: number | undefined;
}

/** Adds a job to a queue, as a part of a transaction. */
export interface EnqueueWrite extends JobOptions {
  readonly type: "enqueue";
  /** The name of the queue, or a result of `defineQueue`. A schema is only checked if you pass the result of `defineQueue`. */
  readonly queue: Named;
  /** Plain data of at most 16 KiB as JSON text. */
  readonly data: unknown;
}

/** Options for a message. */
export interface MessageOptions {
  /** The id of the job in each queue, as in `JobOptions`. A message from another topic is never a repeat. Default: a unique id. */
  readonly id?: string | undefined;
}

/** Sends a message to all queues that are subscribed to a topic, as a part of a transaction. */
interface PublishWrite extends MessageOptions {
  readonly type: "publish";
  readonly topic: string;
  /** Plain data of at most 16 KiB as JSON text. */
  readonly data: unknown;
}

/** Options for a signal. */
export interface SendOptions {
  /** Identifies the signal, with 1 to 1,024 characters. If the job has got a signal with this id before, the call succeeds without effect. */
  readonly id?: string | undefined;
  /** Whether to drop the signal if the job does not exist or has ended. By default, all writes fail with `RAFT_UNKNOWN_JOB`. */
  readonly ifExists?: boolean | undefined;
}

/** Sends a signal to the job with the id `job`, together with other writes. */
export type SendSignal = <
  Signals = AnySignals,
  Name extends keyof Signals & string = keyof Signals & string,
>(
  queue: (WithSignals<Signals> & { readonly name: string }) | string,
  job: string,
  name: Name,
  data: Signals[Name],
  options?: SendOptions,
) => void;

/** An operation on jobs that can be a part of a transaction. */
export type JobWrite = EnqueueWrite | PublishWrite;

/** The rules for `JobOptions`. Options with the rule `anything` are checked later, by `encodeCommand`. */
export const jobRules: Rules<keyof JobOptions> = {
  id: anything,
  key: anything,
  replace: anything,
  group: anything,
  priority: anything,
  delayMs: anything,
  at: anything,
  maxAttempts: limitRules.maxAttempts,
  backoff: groupOf({ baseMs: limitRules.baseMs, maxMs: limitRules.maxMs }),
  attemptTimeoutMs: limitRules.timeoutMs,
};
const sendRules: Rules<keyof SendOptions> = { id: anything, ifExists: anything };
export const messageRules: Rules<keyof MessageOptions> = { id: anything };

/**
 * Returns the operation that adds a job. If the options have no id, `ids` generates it. Throws `RAFT_INVALID_OPTION`,
 * `RAFT_INVALID_COMMAND` or `RAFT_TOO_LARGE`. `encodeCommand` checks the name and the values of the options.
 */
export function enqueueOperation(
  queue: Named,
  data: unknown,
  options: JobOptions,
  ids: Pick<JobIds, "next">,
): EnqueueOperation {
  checkOptions(options, jobRules);
  return jobOperation({ ...spreadable(options, jobRules), type: "enqueue", queue, data }, ids);
}

/** Converts an operation, and chooses the id of a job that has none. Throws `RAFT_INVALID_COMMAND` or `RAFT_TOO_LARGE`. */
export function jobOperation(operation: EnqueueWrite, ids: Pick<JobIds, "next">): EnqueueOperation;
export function jobOperation(
  operation: JobWrite,
  ids: Pick<JobIds, "next">,
): Exclude<JobOperation, SendOperation>;
export function jobOperation(
  operation: JobWrite,
  ids: Pick<JobIds, "next">,
): Exclude<JobOperation, SendOperation> {
  const data = dataFor(
    operation.type === "enqueue" ? operation.queue : operation.topic,
    operation.data,
  );
  const id = operation.id ?? ids.next();
  const nonce = id === operation.id ? ids.next() : undefined;
  if (operation.type === "publish") return { ...operation, id, data, nonce };
  const { type, key, group, priority, delayMs, replace } = operation;
  const [queue, at, limits] = [nameOf(operation.queue), timeOf(operation.at), limitsOf(operation)];
  return { type, queue, id, data, key, group, priority, delayMs, at, nonce, limits, replace };
}

/** Returns the operation that sends a signal. Throws like `enqueueOperation`. */
export function sendOperation(
  queue: Named,
  job: string,
  name: string,
  data: unknown,
  options: SendOptions = {},
): SendOperation {
  throwIfInvalid(stepNameRule("the name of a signal", name));
  checkOptions(options, sendRules);
  return {
    type: "send",
    queue: nameOf(queue),
    job,
    name,
    data: jsonFrom("data", data),
    ...spreadable(options, sendRules),
  };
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
 * `RAFT_TOO_LARGE` if it has more than `maxBytes`. `name` is the name of the value in the error message.
 */
export function jsonFrom(name: string, value: unknown, maxBytes: number = MAX_DATA_BYTES): string {
  const text = orInvalid(() => textOf(name, value, { isSorted: false, maxLength: maxBytes }));
  if (text !== undefined && Buffer.byteLength(text) <= maxBytes) return text;
  throw rejection("RAFT_TOO_LARGE", `${name} must have at most ${maxBytes} bytes as JSON text`);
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
 * Generates ids for jobs that the application gave no id. The ids of one client increase, so members can tell without a lookup that a job
 * is new.
 */
export class JobIds {
  readonly #settings: IdSources;
  /** A random id that distinguishes this client from all others, even after a backup was restored. */
  #client: string | undefined;
  /** The highest time so far, because the wall clock can go back. In milliseconds since 1970. */
  #time = 0;
  /** The same as text. The conversion takes a microsecond. */
  #timeText = hex(0, 12);
  /** Counter that distinguishes ids with the same time. */
  #count = 0;

  constructor(settings: IdSources) {
    this.#settings = settings;
  }

  /** Returns a new id of hexadecimal digits: 12 for the time, 4 for a counter, and 16 random digits that identify this client. */
  next(): string {
    const { clock, random } = this.#settings;
    const time = Math.floor(clock.wallTime());
    this.#count = time > this.#time ? 0 : this.#count + 1;
    if (time > this.#time) this.#timeText = hex((this.#time = time), 12);
    this.#client ??= randomHex(random) + randomHex(random);
    return this.#timeText + hex(this.#count, 4) + this.#client;
  }
}

function hex(value: number, digits: number): string {
  return value.toString(16).padStart(digits, "0");
}
