/** The operations that add jobs or send them signals. Like an operation on a key, each is a command of its own or a part of a transaction. */

import { crc32 } from "node:zlib";
import { format } from "../../../raft/util/format.ts";
import { integer, must, oneOf, optional, trueOrFalse } from "../../../raft/util/check-options.ts";
import { fields, type Fields } from "../../../raft/codec/rules.ts";
import { command, OTHER_DATA, resultOf, type CommandIn } from "../../protocol/declarations.ts";
import { MAX_KEY_TTL_MS } from "../../keys/protocol/keys.ts";
import type { Bare, Existing, OperationResult, Taken } from "../../protocol/results.ts";
import { isKey, isWellFormed, MAX_KEY_LENGTH } from "../../protocol/values.ts";
import { backoffMs } from "../../../raft/util/promises.ts";

/** Maximum size of the data of a job in bytes, as JSON text in UTF-8. A signal has the same limit. */
export const MAX_DATA_BYTES = 16_384;

/** Maximum delay of a job in milliseconds: 100 years. */
export const MAX_DELAY_MS = MAX_KEY_TTL_MS;

/** Default maximum number of waiting and delayed jobs per queue. Failed and redriven jobs can exceed it. */
export const MAX_WAITING = 100_000;

/** Maximum number of jobs that the messages of one transaction add, and the maximum total length of their data. */
export const MAX_COPIES = { jobs: 10_000, length: 16_384_000 } as const;

/** Says why a `publish` has the status "too-large". The text is replicated as the reason of a failed job. */
export const TOO_MANY_COPIES =
  "the messages of a transaction must add at most 10,000 jobs with 16 MB to all subscribed queues: publish fewer at a time";

/** Says why the writes of a job were refused. The text is replicated as the reason of a failed job. */
export const OWN_ID =
  "a job cannot add a job with its own id: use job.retryAfter(ms) to run it again, or choose another id";

/** All priorities, the highest first. */
export const PRIORITIES = ["high", "normal", "low"] as const;

/** The priority of a job; see `JobOptions.priority`. */
export type JobPriority = (typeof PRIORITIES)[number];

const TEXT = `a text of 1 to ${MAX_KEY_LENGTH} characters without`;

/** The rule for names of queues and topics. It is the rule for keys, but forbids U+0000, which tables use as a separator after the name. */
export const queueRule = must<string>(
  `${TEXT} U+0000 and lone surrogates`,
  (value) => isKey(value) && !value.includes("\0"),
);

/** Ids and keys of jobs follow the rules for keys. */
export const jobIdRule = must<string>(`${TEXT} a lone surrogate`, isKey);

/** The rule for the data of a job. It does not check that the text is JSON, because members do not parse the data. */
export const dataRule = must<string>(
  `JSON text of at most ${MAX_DATA_BYTES} bytes`,
  (value) => isWellFormed(value) && Buffer.byteLength(value) <= MAX_DATA_BYTES,
);

/** The rule for the names of steps and signals. `#` marks a repeated name in a journal. */
export const stepNameRule = must<string>(
  'a string of 1 to 64 characters without "#"',
  (value) => isWellFormed(value) && /^[^#]{1,64}$/.test(value),
);

/** The settings of a queue that a single job can override. */
export const limitRules = {
  maxAttempts: optional(integer(1, 1_000)),
  baseMs: optional(integer(1, MAX_DELAY_MS)),
  maxMs: optional(integer(1, MAX_DELAY_MS)),
  timeoutMs: optional(integer(1, MAX_DELAY_MS)),
};

export type JobLimits = Fields<typeof limitRules>;

/** The fields that say when a job becomes due. They exclude each other. */
export const timeRules = {
  /** Time in milliseconds of the cluster's clock until the job becomes due. Default 0. */
  delayMs: optional(integer(0, MAX_DELAY_MS)),
  /** The moment at which the job becomes due, in milliseconds since 1970. */
  at: optional(integer(0)),
};

/**
 * Distinguishes jobs that have the same id one after another, so that their idempotency keys differ. The client chooses the nonce, because a counter in the store
 * would repeat its numbers after a backup was restored. A job with a generated id has no nonce.
 */
const nonce = optional(jobIdRule);

/**
 * A trace context: `traceparent` of W3C Trace Context, the number of attempts that have led to it, and `tracestate`, with spaces between
 * them. Members only pass it on. It is no part of the data, and needs no byte if it is absent.
 */
export const traceRule = optional(
  must<string>("a trace context", (value) => typeof value === "string" && TRACE.test(value)),
);

const TRACE = /^00-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-[\da-f]{2} \d{1,3} [ -~]{0,512}$/;

export const jobOperations = {
  /** Adds a job to a queue. */
  enqueue: command({
    fields: {
      queue: queueRule,
      /** Identifies the job in its queue. If the application gives no id, the client chooses a unique one. */
      id: jobIdRule,
      data: dataRule,
      /** Jobs with the same key run one after another. */
      key: optional(jobIdRule),
      /** Default "normal". */
      priority: optional(oneOf(...PRIORITIES)),
      ...timeRules,
      /** The group of the job, such as a customer. The groups of a queue take turns to start jobs. */
      group: optional(jobIdRule),
      nonce,
      limits: optional(fields(limitRules)),
      /** See `JobOptions.replace`. */
      replace: optional(trueOrFalse),
      trace: traceRule,
    },
    problem: problemOfJob,
    ...OTHER_DATA,
    result: resultOf<
      Bare<"added" | "full"> | Existing | Taken | (Bare<"replaced"> & { readonly id: string })
    >(),
    whenDiskIsFull: "refuse",
  }),
  /** Adds a job with this id to each queue that is subscribed to a topic, and does not have the job yet. The status is "exists" if all have it. */
  publish: command({
    fields: { topic: queueRule, id: jobIdRule, data: dataRule, nonce, trace: traceRule },
    ...OTHER_DATA,
    result: resultOf<
      Bare<"ok" | "exists"> | ((Bare<"full"> | Taken) & { readonly queue: string })
    >(),
    whenDiskIsFull: "refuse",
  }),
  /** Appends a signal to the journal of a job, and wakes the job if it is suspended. See `SendOptions`. */
  send: command({
    fields: {
      queue: queueRule,
      job: jobIdRule,
      name: stepNameRule,
      data: dataRule,
      id: optional(jobIdRule),
      ifExists: optional(trueOrFalse),
      trace: traceRule,
    },
    ...OTHER_DATA,
    result: resultOf<Bare<"ok" | "not-found" | "full">>(),
    whenDiskIsFull: "refuse",
  }),
};

export type JobOperation = CommandIn<typeof jobOperations>;
export type EnqueueOperation = CommandIn<typeof jobOperations, "enqueue">;
export type SendOperation = CommandIn<typeof jobOperations, "send">;

/** The queue or the topic to which an operation adds jobs, or the job that gets a signal. */
export type JobTarget =
  | Pick<SendOperation, "type" | "job">
  | Pick<EnqueueOperation, "type" | "queue">
  | Pick<CommandIn<typeof jobOperations, "publish">, "type" | "topic">;

/**
 * Returns an error text that names the queue that refused an operation with the status "full". The text is replicated as the reason of a
 * failed job.
 */
export function fullQueueText(
  operation: JobTarget,
  result: OperationResult,
  limit: string = String(("maxWaiting" in result ? result.maxWaiting : undefined) ?? "100,000"),
): string {
  if (operation.type === "send")
    return `the job ${format(operation.job)} has the maximum of 1,000 unread signals`;
  const full = `is full, with ${limit} waiting and delayed jobs: start more workers for it`;
  if (operation.type === "enqueue")
    return `the queue ${format(operation.queue)} ${full}, or empty it`;
  const queue = format("queue" in result ? result.queue : undefined);
  const subscriber = `the queue ${queue}, which is subscribed to the topic ${format(operation.topic)},`;
  return `${subscriber} ${full}, empty it, or unsubscribe it`;
}

const CONFLICTS = {
  data: "has other data: choose another id, or delete that job",
  topic: "came from another topic or call: name the event in the id",
  ending: "was cancelled or deleted, but has not ended: try again when it has",
};

/** Says why an operation has the status "taken". The text is replicated as the reason of a failed job. */
export function takenIdText(operation: object, result: Taken): string {
  const { id, queue }: { id?: unknown; queue?: unknown } = { ...operation, ...result };
  return `the queue ${format(queue)} already has a job with the id ${format(id)}, which ${CONFLICTS[result.conflict]}`;
}

/** Says why a `send` has the status "not-found". The text is replicated as the reason of a failed job. */
export function noReceiverText({ queue, job }: SendOperation): string {
  return `the job ${format(job)} of the queue ${format(queue)} does not exist or has ended`;
}

/** Returns whether this is an operation for jobs, and not one on a key. */
export function isJobOperation(operation: { readonly type: string }): operation is JobOperation {
  return Object.hasOwn(jobOperations, operation.type);
}

export function problemOfTime({
  delayMs,
  at,
}: Partial<Record<"delayMs" | "at", unknown>>): string | undefined {
  if (delayMs === undefined || at === undefined) return undefined;
  return "a job can have either delayMs or at, not both";
}

function problemOfJob(
  job: Partial<Record<"delayMs" | "at" | "replace" | "key" | "nonce", unknown>>,
): string | undefined {
  if (job.replace !== true || (job.key !== undefined && job.nonce === undefined))
    return problemOfTime(job);
  return "a job with replace needs a key, and cannot have an id";
}

/**
 * Returns the time in milliseconds until the next attempt: between half of the back-off and all of it. `seed` is different for each job,
 * so that jobs that have failed together do not return together.
 */
export function retryDelay(
  { baseMs, maxMs }: Readonly<Record<"baseMs" | "maxMs", number>>,
  attempt: number,
  seed: string,
): number {
  return Math.ceil(backoffMs(baseMs, maxMs, Math.max(0, attempt - 1), crc32(seed) / 2 ** 32));
}
