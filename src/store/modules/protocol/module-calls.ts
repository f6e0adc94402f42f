/**
 * The commands and queries that call modules. A client sends a `call`. The leader runs the module's command and proposes the resulting
 * `effects` in place of the call, with the same sequence number in the client's session. So `apply` never runs the application's code.
 * The effects of consecutive calls of a session can share one entry.
 */

import { createHash } from "node:crypto";
import {
  anyText,
  arrayOf,
  fields,
  natural,
  refined,
  ruleOf,
  variants,
  type Accepted,
} from "../../../raft/codec/rules.ts";
import type { LogIndex } from "../../../core/types.ts";
import { isError, rejection, type RaftError } from "../../../raft/errors.ts";
import { MAX_BATCHED_CALLS } from "../../../raft/codec/sessions.ts";
import { must, oneOf, optional, trueOrFalse } from "../../../raft/util/check-options.ts";
import { command, OF_HOLDER, resultOf, SETTING } from "../../protocol/declarations.ts";
import { entryRule, type Violation } from "./indexes.ts";
import { releaseIdRule } from "../../releases/protocol.ts";
import type { OperationResult, VersionedValue } from "../../protocol/results.ts";
import {
  adviceForAll,
  excessOf,
  MAX_TRANSACTION_ITEMS,
  operationList,
} from "../../keys/protocol/transactions.ts";
import {
  isStoredText,
  keyFrom,
  lengthOf,
  sameValue,
  textUpTo,
  valueFrom,
} from "../../protocol/values.ts";
import type { StoredValue } from "../../protocol/values.ts";
import { traceRule } from "../../jobs/protocol/job-operations.ts";
import {
  doneRule,
  endAfterCommandRule,
  writesOf,
  type EndResult,
} from "../../jobs/protocol/jobs.ts";
import { leaseRequest } from "../../leases/protocol.ts";

/** Maximum number of arguments of a command or a query. */
export const MAX_ARGUMENTS = 64;

/** Maximum length of a read value that a log entry includes in full. A longer value is named by its log index or its hash. */
const MAX_REPEATED_LENGTH = 64;

const value = optional(ruleOf(valueFrom));
const name = textUpTo(256);
const target = { module: name, name, arguments: arrayOf(value, MAX_ARGUMENTS) };

const seen = {
  value,
  digest: optional(must<Uint8Array>("bytes", (given) => given instanceof Uint8Array)),
  index: optional(natural),
};
const readRule = fields({ key: ruleOf(keyFrom), ...seen });

/** A key that a command has read, with its value, its hash or the log index of its last write. Without any, the key did not exist. */
export type Read = Accepted<typeof readRule>;

/** The reasons why a call cannot run yet, and the code of its error if that lasts until its time limit. */
const REASONS = {
  index: "RAFT_NOT_READY",
  expiry: "RAFT_NOT_READY",
  release: "RAFT_VERSION_MISMATCH",
  conflict: "RAFT_CONFLICT",
  format: "RAFT_FORMAT_VERSION",
  leader: "RAFT_VERSION_MISMATCH",
} as const;

const outcome = variants({
  returned: { value },
  /** `fields` is an object with the plain fields of the error. */
  thrown: { name: anyText, message: anyText, fields: value },
  /**
   * The call had no effect, and the client makes a new one after a pause. An error of the member would make the client hold back all its
   * other calls, too.
   */
  "not-yet": {
    reason: oneOf(...(Object.keys(REASONS) as (keyof typeof REASONS)[])),
    message: anyText,
  },
});

/** The outcome of a module's command or query. */
export type CallOutcome = Accepted<typeof outcome>;

export type NotYet = Extract<CallOutcome, { readonly type: "not-yet" }>;

/** The result of an entry that had no effect, because the command must run again. Sessions do not remember it, and clients never get it. */
export const AGAIN = Object.freeze({ status: "again" } as const);

export type CallResult =
  | { readonly status: "ended"; readonly outcome: CallOutcome }
  /** The store has refused an operation of the command, so nothing has changed. */
  | {
      readonly status: "aborted";
      readonly cause: OperationResult["status"];
      readonly reason: string;
    }
  | typeof AGAIN;

const part = {
  reads: arrayOf(readRule, MAX_TRANSACTION_ITEMS),
  operations: operationList,
  outcome,
  /** The command's reads of unique indexes and of counts. Missing if it has read none. */
  entries: optional(arrayOf(fields({ key: entryRule, ...seen }), MAX_TRANSACTION_ITEMS)),
};

const partRule = refined(fields(part), ({ reads, entries = [], operations }) =>
  excessOf(reads.length + entries.length + operations.length),
);

/** The effects of one call. */
export type Effects = Accepted<typeof partRule>;

const call = {
  ...target,
  id: name,
  trace: traceRule,
  /** Whether the name comes from a request, and not from code. Then the call does not wait for a command that no instance has. */
  isUntyped: optional(trueOrFalse),
};

const effects = {
  parts: arrayOf(partRule, MAX_BATCHED_CALLS),
  /** The release that was active when the leader ran the calls, if any. */
  release: optional(releaseIdRule),
  /** The job that ends together with the only part, whose operations replace those in `end`. */
  job: optional(fields({ ...leaseRequest, end: endAfterCommandRule })),
};

type PartResult =
  | CallResult
  | EndResult
  | Violation
  | { readonly status: "foreign" }
  | { readonly status: "excessive" };

/** The result of `effects` with several parts, with one item for each. Clients get only the result of their call. */
export interface SharedResult {
  readonly status: "shared";
  readonly results: readonly PartResult[];
}

/** @internal */
export const moduleCommands = {
  /** Calls a command. The ids of its jobs begin with `id`, and they get its `trace`. If this entry reaches the log unchanged, its result is `AGAIN`. */
  call: command({
    fields: call,
    ...SETTING,
    result: resultOf<CallResult>(),
    whenDiskIsFull: "accept",
  }),
  /**
   * Like `call`, but also ends a job or a step atomically. The operations in `end` run after the operations of the command. The status `"ended"`
   * means that the leader cannot run the command yet. In that case, the worker still has the job.
   */
  "finish-call": command({
    fields: { ...leaseRequest, end: doneRule, ...call },
    ...OF_HOLDER,
    priority: "internal",
    result: resultOf<EndResult | Extract<CallResult, { status: "ended" | "again" }>>(),
    whenDiskIsFull: "accept",
  }),
  /**
   * Executes the operations of each part if all in its `reads` and `entries` is unchanged, and the `release` is active.
   * Otherwise the result of that part is `AGAIN`. The leader never lets two parts write one key.
   */
  effects: command({
    fields: effects,
    problem: ({ parts, job }) =>
      job !== undefined && parts.length !== 1
        ? "effects that end a job must have one part"
        : undefined,
    role: "member",
    reads: ({ parts }) => parts.flatMap(({ reads }) => reads),
    writes: ({ parts }) => writesOf(parts),
    isData: ({ parts }) => writesOf(parts).length > 0,
    result: resultOf<PartResult | SharedResult>(),
    whenDiskIsFull({ parts, job }) {
      const advice = adviceForAll(writesOf(parts));
      // Work that has begun goes on, as with `finish`.
      return job !== undefined && advice === "refuse" ? "use-reserve" : advice;
    },
  }),
};

export const moduleQueries = {
  /** Calls a query. */
  call: target,
};

export interface CallAnswer {
  readonly type: "call";
  readonly outcome: CallOutcome;
}

/** Returns the outcome of a call that cannot run yet. */
export function notYet(reason: NotYet["reason"], message: string): NotYet {
  return { type: "not-yet", reason, message };
}

/** Returns the outcome in the answer to a query, or in the result of a command, if the client must repeat the call later. */
export function notYetIn(given: unknown): NotYet | undefined {
  const { outcome: found } = given as { readonly outcome?: CallOutcome };
  return found?.type === "not-yet" ? found : undefined;
}

/** Returns the error of a call that has not run within its time limit. */
export function notYetError({ reason, message }: NotYet): RaftError {
  const error = rejection(REASONS[reason], message);
  // These waits end without an event that would wake a parked job, so the job must be retried instead of parked.
  const isTransient = reason === "expiry" || reason === "leader";
  return isTransient ? Object.defineProperty(error, "isTransient", { value: true }) : error;
}

/** Returns whether an error lasts until the code or an index changes, so that a job is parked instead of retried. Calls no getter. */
export function parksJobs(error: unknown): boolean {
  if (!isError(error) || "isTransient" in error) return false;
  const code: unknown = Object.getOwnPropertyDescriptor(error, "code")?.value;
  return code === REASONS.release || code === REASONS.index;
}

/**
 * Describes the value that a command has read. `index` is that of the applied entry which has written the value, and saves each member a
 * hash. An entry can write a key several times, but commands run between entries. So key and index name one value on every member.
 * A write in flight has no such index, because another leader's entry can take its place.
 */
export function readOf(key: string, found: StoredValue | undefined, index?: LogIndex): Read {
  if (found === undefined || lengthOf(found) <= MAX_REPEATED_LENGTH) return { key, value: found };
  return index === undefined ? { key, digest: digestOf(found) } : { key, index };
}

/** Returns whether a key still has the value that a command has read. */
export function isCurrent(read: Read, found: VersionedValue | undefined): boolean {
  if (read.index !== undefined) return read.index === found?.modifiedIndex;
  if (found === undefined) return read.value === undefined && read.digest === undefined;
  if (read.digest !== undefined) return sameValue(read.digest, digestOf(found.value));
  return read.value !== undefined && sameValue(read.value, found.value);
}

function digestOf(found: StoredValue): Uint8Array {
  const hash = createHash("sha256");
  if (found instanceof Uint8Array) return hash.update("bytes:").update(found).digest();
  if (isStoredText(found)) return hash.update("json:").update(found.json).digest();
  return hash
    .update(`${typeof found}:`)
    .update(String(found))
    .digest();
}
