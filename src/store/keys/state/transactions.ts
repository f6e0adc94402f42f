/** Executes transactions. */

import { detached } from "../../../raft/codec/msgpack.ts";
import { format } from "../../../raft/util/format.ts";
import type { Steps } from "../../../raft/util/promises.ts";
import type { StoreCommand } from "../../protocol/commands.ts";
import { isViolation, violationText, type Violation } from "../../modules/protocol/indexes.ts";
import {
  fullQueueText,
  isJobOperation,
  MAX_COPIES,
  noReceiverText,
  takenIdText,
  TOO_MANY_COPIES,
} from "../../jobs/protocol/job-operations.ts";
import type { Condition } from "../protocol/keys.ts";
import {
  AGAIN,
  isCurrent,
  type CallResult,
  type Effects,
} from "../../modules/protocol/module-calls.ts";
import { meets } from "../protocol/new-value.ts";
import { hasSucceeded, TOO_LARGE } from "../../protocol/results.ts";
import type { Conflicted, TransactionOutcome, OperationResult } from "../../protocol/results.ts";
import type { TransactionCommand, TransactionOperation } from "../protocol/transactions.ts";
import { lengthOf } from "../../protocol/values.ts";
import type { Plan } from "../../modules/state/indexes.ts";
import type { Execute, Jobs } from "../../jobs/state/jobs.ts";
import type { Keys } from "./keys.ts";
import type { Moment } from "../../state/moment.ts";
import type { UndoableTables } from "../../state/undoable-tables.ts";
import { parkingRefusal, type EndResult } from "../../jobs/protocol/jobs.ts";

/**
 * Maximum total length of the values in the results of the operations, in bytes or characters. A transaction that would exceed it is
 * aborted.
 */
const MAX_ANSWER_BYTES: number = 4 * 1024 * 1024;

/** The state that a transaction reads and changes. */
export interface TransactionState {
  readonly keys: Keys;
  readonly jobs: Jobs;
  readonly tables: UndoableTables;
}

/** The results of the operations that were executed, and the result of the operation that failed, if any. */
interface Executed {
  readonly results: readonly OperationResult[];
  readonly cause: OperationResult | Violation | undefined;
}

export function* executeTransaction(
  command: TransactionCommand,
  moment: Moment,
  state: TransactionState,
): Steps<TransactionOutcome | Violation> {
  const conflict = yield* conflictIn(command.when, state);
  const old = conflict === undefined ? oldRowsIn(command, state) : [];
  if (old[0] !== undefined) return old[0];
  const branch = conflict === undefined ? "then" : "else";
  const { results, cause } = yield* executeAll(command[branch], moment, state);
  if (isViolation(cause)) return cause;
  if (cause !== undefined) return { status: "aborted", branch, failedAt: results.length, cause };
  return conflict === undefined
    ? { status: "committed", results }
    : { status: "conflict", ...conflict, results };
}

/** Applies the effects of a module's command. If a key that the command read has changed, returns `AGAIN`, even if the command threw. */
export function* executeEffects(
  { reads, entries = [], operations, outcome }: Effects,
  job: StoreCommand<"effects">["job"],
  moment: Moment,
  state: TransactionState,
  execute: Execute,
): Steps<CallResult | EndResult | Violation> {
  for (const read of entries) if (!state.keys.indexes.isCurrent(read)) return AGAIN;
  if (entries.some(({ key }) => state.keys.isCountBehind(key))) return AGAIN;
  for (const read of reads) {
    const found = state.keys.get(read.key);
    if (!isCurrent(read, found)) return AGAIN;
    // A read without an index can come from a write in flight, which counts as migrated. An old row with an equal value is not the same.
    if (read.index === undefined && state.keys.releases.isOld(read.key, found)) return AGAIN;
    const pause = state.tables.makeRoom();
    if (pause !== undefined) yield pause;
  }
  if (job !== undefined) {
    const { lease, request, end } = job;
    if (end.type === "must-park") return parkingRefusal(end.reason);
    if (end.type === "refused") return { status: "refused", reason: end.reason };
    const ends = ["operations" in end ? { ...end, operations } : end];
    const finished = yield* state.jobs.finish({ lease, request, ends }, moment, execute);
    const result = finished.ends[0] as EndResult;
    return end.type === "failed" && result.status === "ok"
      ? { status: "refused", reason: end.reason }
      : result;
  }
  const { results, cause } = yield* executeAll(operations, moment, state);
  if (isViolation(cause)) return cause;
  const refused = cause && operations[results.length];
  if (cause === undefined || refused === undefined)
    return { status: "ended", outcome: detached(outcome) };
  const reason = refusalOf(refused, cause).replace("tx.", "");
  return { status: "aborted", cause: cause.status, reason };
}

/** Executes the operations of a job. If one is refused, undoes all of them and returns the reason. */
export function* executeForJob(
  operations: readonly TransactionOperation[],
  moment: Moment,
  state: TransactionState,
): ReturnType<Execute> {
  const { results, cause } = yield* executeAll(operations, moment, state);
  if (isViolation(cause) && cause.problem !== "duplicate" && cause.problem !== "too-long")
    return parkingRefusal(violationText(cause), cause.problem !== "migration");
  if (isViolation(cause)) return violationText(cause);
  const operation = cause && operations[results.length];
  return cause && operation && refusalOf(operation, cause);
}

/**
 * Returns a text that says why an operation was refused. The text is replicated as the reason of a failed job, so changing it needs a new
 * format version.
 */
export function refusalOf(operation: TransactionOperation, cause: OperationResult): string {
  const { type } = operation;
  const target = { publish: "topic", enqueue: "queue", send: "name" }[type as string] ?? "key";
  const name: unknown = Reflect.get(operation, target);
  const call = `tx.${type}(${format(name)})`;
  if (cause.status === "taken") return `${call} was refused: ${takenIdText(operation, cause)}`;
  const isFull = cause.status === "full" && isJobOperation(operation);
  const other =
    type === "publish"
      ? TOO_MANY_COPIES
      : type === "send"
        ? noReceiverText(operation)
        : PROBLEMS[cause.status];
  const problem = isFull ? fullQueueText(operation, cause) : other;
  return `${call} was refused: ${problem ?? cause.status}`;
}

const PROBLEMS: Readonly<Record<string, string>> = {
  "wrong-type": "the value of the key has another type",
  "too-large": "the value would be too large",
  lost: "the lease has ended",
  overloaded: "too much belongs to the lease",
};

/** Executes operations in order. If one fails, undoes all of them. */
function executeAll(
  operations: readonly TransactionOperation[],
  moment: Moment,
  state: TransactionState,
): Steps<Executed> {
  const steps = executeEach(operations, moment, state);
  // A single operation changes nothing if it fails.
  if (operations.length <= 1) return steps;
  if (state.keys.indexes.all.length > 0) return withIndexes(operations, steps, state);
  return state.tables.attempt(steps, ({ cause }) => cause === undefined);
}

/** Changes the entries of indexes only after all operations have succeeded, so they never need to be undone. */
function* withIndexes(
  operations: readonly TransactionOperation[],
  steps: Steps<Executed>,
  { keys, tables }: TransactionState,
): Steps<Executed> {
  const causeIn = ([{ cause }, { violation }]: readonly [Executed, Plan]) => cause ?? violation;
  const tried = yield* tables.attempt(keys.indexes.together(steps), (each) => !causeIn(each));
  const [[{ results }, plan], cause] = [tried, causeIn(tried)];
  if (cause === undefined) yield* keys.indexes.carryOutInSteps(plan);
  else if (cause === plan.violation) keys.requestMigration(operations);
  return { results, cause };
}

/** Executes operations until one fails. */
function* executeEach(
  operations: readonly TransactionOperation[],
  moment: Moment,
  { keys, jobs, tables }: TransactionState,
): Steps<Executed> {
  const results: OperationResult[] = [];
  let answerBytes = 0;
  const copies = { jobs: 0, length: 0 };
  for (const operation of operations) {
    if (operation.type === "publish") {
      // The size of a command does not limit its work, because each message is copied to up to 100 queues.
      const queues = jobs.topics.get(operation.topic)?.length ?? 0;
      copies.jobs += queues;
      copies.length += queues * operation.data.length;
      if (copies.jobs > MAX_COPIES.jobs || copies.length > MAX_COPIES.length)
        return { results, cause: TOO_LARGE };
    }
    const result = isJobOperation(operation)
      ? jobs.operate(operation, moment)
      : keys.operate(operation, moment);
    if (isViolation(result)) keys.requestMigration(operations);
    if (isViolation(result)) return { results, cause: result };
    answerBytes += result.previous === undefined ? 0 : lengthOf(result.previous.value);
    if (!hasSucceeded(result)) return { results, cause: result };
    if (answerBytes > MAX_ANSWER_BYTES) return { results, cause: TOO_LARGE };
    results.push(result);
    const pause = tables.makeRoom();
    if (pause !== undefined) yield pause;
  }
  return { results, cause: undefined };
}

/** Refuses the untyped writes of the rows that a transaction has read in their old shape. */
function oldRowsIn({ when, then }: TransactionCommand, { keys }: TransactionState): Violation[] {
  const { releases } = keys;
  const isPut = (key: string): boolean =>
    then.some((each) => each.type === "put" && each.key === key && each.migration === undefined);
  return when
    .filter(
      ({ key }) => releases.begunFor(key) && releases.awaitsPass(key, keys.get(key)) && isPut(key),
    )
    .map(({ key }) => keys.oldRow(key));
}

/** Returns the first condition that does not hold. */
function* conflictIn(
  when: readonly Condition[],
  { keys, tables }: TransactionState,
): Steps<Pick<Conflicted, "failedAt" | "current"> | undefined> {
  for (const [failedAt, { key, expected }] of when.entries()) {
    const current = keys.get(key);
    if (!meets(expected, current)) return { failedAt, current };
    yield tables.makeRoom();
  }
  return undefined;
}
