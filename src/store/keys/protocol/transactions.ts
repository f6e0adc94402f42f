/** Transactions: operations on keys and jobs that take effect together. */

import { rejection } from "../../../raft/errors.ts";
import type { FullDiskAdvice } from "../../../raft/interfaces/state-machine.ts";
import { arrayOf, fields } from "../../../raft/codec/rules.ts";
import {
  adviceIn,
  command,
  commandIn,
  resultOf,
  type CommandIn,
} from "../../protocol/declarations.ts";
import { jobOperations } from "../../jobs/protocol/job-operations.ts";
import { condition, keyOperations } from "./keys.ts";
import type { TransactionOutcome } from "../../protocol/results.ts";

/** Maximum number of conditions and operations of a transaction, together. */
export const MAX_TRANSACTION_ITEMS = 1024;

/**
 * Maximum total length of the existing values of the keys that a transaction reads or writes, in bytes or characters. The same limit
 * applies to the command of a module and to the writes of a job.
 */
export const MAX_TOUCHED_LENGTH: number = 16 * 2 ** 20;

/** The error text for a command that exceeds `MAX_TOUCHED_LENGTH`. The text is replicated as the reason of a failed job. */
export const TOUCHES_TOO_MUCH =
  "the keys that are read or written together must have values of at most 16 MiB: use fewer keys at a time";

const operations = { ...keyOperations, ...jobOperations };

/** An operation that can be a part of a transaction. */
export type TransactionOperation = CommandIn<typeof operations>;

/** @internal */
export const operationRule = commandIn(operations);
/** @internal */
export const operationList = arrayOf(operationRule, MAX_TRANSACTION_ITEMS);

const branches = {
  when: arrayOf(fields(condition), MAX_TRANSACTION_ITEMS),
  then: operationList,
  else: operationList,
};

/** The commands on several keys. Unlike `keyOperations`, they cannot be a part of a transaction. */
export const transactionCommands = {
  /** Executes `then` if all conditions hold, and otherwise `else`. */
  transaction: command({
    fields: branches,
    problem: (lists) => excessOf(lists.when.length + lists.then.length + lists.else.length),
    role: "holder",
    isData: true,
    reads: ({ when }) => when,
    writes: (lists) => [...lists.then, ...lists.else],
    result: resultOf<TransactionOutcome>(),
    whenDiskIsFull: (lists) => adviceForAll([...lists.then, ...lists.else]),
  }),
};

/** A transaction in the log. */
export type TransactionCommand = CommandIn<typeof transactionCommands, "transaction">;

/** Returns how to treat a list of operations while a disk is full: the strictest advice of any operation applies. */
export function adviceForAll(all: readonly TransactionOperation[]): FullDiskAdvice {
  const advice = new Set(all.map((operation) => adviceIn(operations, operation)));
  if (advice.has("refuse")) return "refuse";
  return advice.has("use-reserve") ? "use-reserve" : "accept";
}

/** Returns the problem if a transaction has too many conditions and operations. */
export function excessOf(items: number): string | undefined {
  if (items <= MAX_TRANSACTION_ITEMS) return undefined;
  return `a transaction must have at most ${MAX_TRANSACTION_ITEMS} conditions and operations, not ${items}`;
}

/** Throws `RAFT_INVALID_COMMAND` if a transaction has too many conditions and operations. */
export function checkSize(items: number): void {
  const excess = excessOf(items);
  if (excess !== undefined) throw rejection("RAFT_INVALID_COMMAND", excess);
}
