/**
 * Checks whether a history is linearizable (Herlihy and Wing 1990). Each key is checked separately, because a history
 * is linearizable exactly if the history of each key is. The check does not rely on the log indexes that servers
 * report, so it can confirm or refute a violation that `witness` finds.
 *
 * Rejected writes must not be visible to any operation. Unknown reads and local reads are ignored.
 */

import { isWrite, type Found, type Operation } from "./history.ts";
import { RegisterModel } from "./register.ts";
import { search, type SearchBudget, type SearchResult } from "./search.ts";

export interface LinearizabilityOptions {
  /** Maximum number of stored configurations per key, of about 50 bytes each. Default: 1,000,000. */
  readonly maxConfigurations?: number;
  /** When to stop the check. The clock is read from time to time. Default: never. */
  readonly deadline?: { readonly now: () => number; readonly at: number };
}

/** Explains why the history of a key is not linearizable. */
interface NotLinearizable {
  readonly key: string;
  /** A valid order of the longest prefix of the history that is linearizable. */
  readonly linearized: readonly Operation[];
  /** The state of the key after `linearized`. */
  readonly state: Found;
  /** The operation whose result ends that prefix, because it fits into no order. */
  readonly blocked: Operation;
  /** The operations that could come next, including `blocked`. None of them is possible in `state`. */
  readonly candidates: readonly Operation[];
  /** Writes of the key that were certainly rejected. */
  readonly rejected: readonly Operation[];
}

export type LinearizabilityVerdict =
  | { readonly type: "linearizable"; readonly configurations: number }
  | { readonly type: "violation"; readonly violation: NotLinearizable }
  /** The limits were reached before these keys were decided. All other keys are linearizable. */
  | { readonly type: "undecided"; readonly keys: readonly string[] };

const DEFAULT_MAX_CONFIGURATIONS = 1_000_000;

/** The operations may be in any order. Reports only the first key with a violation. */
export function checkLinearizability(
  history: readonly Operation[],
  options: LinearizabilityOptions = {},
): LinearizabilityVerdict {
  const { maxConfigurations = DEFAULT_MAX_CONFIGURATIONS, deadline } = options;
  const expired = (): boolean => deadline !== undefined && deadline.now() >= deadline.at;
  const undecided: string[] = [];
  let configurations = 0;
  for (const [key, operations] of byKey(history)) {
    const outcome = checkKey(key, operations, { maxConfigurations, expired });
    if (outcome.violation !== undefined) return { type: "violation", violation: outcome.violation };
    if (!outcome.decided) undecided.push(key);
    configurations += outcome.configurations;
  }
  return undecided.length > 0
    ? { type: "undecided", keys: undecided }
    : { type: "linearizable", configurations };
}

interface KeyOutcome {
  readonly decided: boolean;
  readonly violation: NotLinearizable | undefined;
  readonly configurations: number;
}

function checkKey(key: string, operations: readonly Operation[], budget: SearchBudget): KeyOutcome {
  const ordered = [
    ...operations.filter(isAnswered).toSorted(byStart),
    ...operations.filter(isUnknownWrite).toSorted(byStart),
  ];
  const model = new RegisterModel(ordered);
  const result = search(ordered, model, budget);
  const { verdict, configurations } = result;
  const violation =
    verdict === "violation" ? explainFailure(key, operations, ordered, model, result) : undefined;
  return { decided: verdict !== "undecided", violation, configurations };
}

function explainFailure(
  key: string,
  operations: readonly Operation[],
  ordered: readonly Operation[],
  model: RegisterModel,
  { order, state, blocked: position }: SearchResult,
): NotLinearizable {
  const blocked = position === undefined ? undefined : ordered[position];
  if (blocked?.end === undefined)
    throw new Error("a failed search must be blocked by an operation with an end");
  const { end } = blocked;
  const placed = new Set(order);
  return {
    key,
    linearized: order.flatMap((at) => ordered[at] ?? []),
    state: model.stateAt(state),
    blocked,
    candidates: ordered.filter(({ start }, at) => !placed.has(at) && start <= end),
    rejected: operations.filter(isRejected),
  };
}

function byKey(history: readonly Operation[]): ReadonlyMap<string, readonly Operation[]> {
  const keys = new Map<string, Operation[]>();
  for (const operation of history) {
    const { call } = operation;
    if (call.op === "get" && call.consistency === "local") continue;
    const operations = keys.get(call.key);
    if (operations === undefined) keys.set(call.key, [operation]);
    else operations.push(operation);
  }
  return keys;
}

function isAnswered({ result }: Operation): boolean {
  return result !== undefined && result.status !== "rejected";
}

function isUnknownWrite({ call, result }: Operation): boolean {
  return result === undefined && isWrite(call);
}

function isRejected({ call, result }: Operation): boolean {
  return isWrite(call) && result?.status === "rejected";
}

function byStart(left: Operation, right: Operation): number {
  return left.start - right.start;
}
