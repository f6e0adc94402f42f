/**
 * Resolves writes with an unknown outcome with the help of the golden log, which contains the commands that were really
 * executed. Commands are identified by their content, so the check is strictest if all values are unique.
 */

import type { LogIndex } from "../../../src/core/types.ts";
import { isWrite, type Call, type HistoryExpectation, type Operation } from "./history.ts";

/** An executed command and its index. If the log contains copies of a command, only the first one was executed. */
export interface GoldenCommand {
  readonly index: LogIndex;
  readonly call: Call;
}

/** An operation whose index is known from its result or from the golden log. */
export interface PlacedOperation {
  readonly operation: Operation;
  readonly index: LogIndex;
}

export type GoldenViolation =
  /** A client received a result for this index, but another command or none was executed there. */
  | {
      readonly type: "false-answer";
      readonly operation: Operation;
      readonly executed: Call | undefined;
    }
  /** The executed command matches no write, or only `rejected`, which was certainly rejected. */
  | {
      readonly type: "stray-command";
      readonly command: GoldenCommand;
      readonly rejected: Operation | undefined;
    };

export type GoldenResolution =
  { readonly type: "resolved"; readonly placed: readonly PlacedOperation[] } | GoldenViolation;

export interface WritesOfHistory {
  /** In ascending order of index. */
  readonly answered: readonly PlacedOperation[];
  readonly unknown: readonly Operation[];
  readonly rejected: readonly Operation[];
}

/**
 * Finds the indexes at which the unknown writes were executed. Writes that are not in the result were never executed.
 * `golden` contains all executed commands in ascending order of index.
 */
export function resolveUnknown(
  golden: readonly GoldenCommand[],
  { answered, unknown, rejected }: WritesOfHistory,
): GoldenResolution {
  const unclaimed = new Set(golden.filter(({ call }) => isWrite(call)));
  const byIndex = new Map<LogIndex, readonly GoldenCommand[]>();
  for (const command of unclaimed)
    byIndex.set(command.index, [...(byIndex.get(command.index) ?? []), command]);
  for (const write of answered) {
    const executed = byIndex.get(write.index) ?? [];
    const own = executed.find(
      (each) => unclaimed.has(each) && sameCall(write.operation.call, each.call),
    );
    if (own === undefined) return falseAnswer(write, executed[0]?.call);
    unclaimed.delete(own);
  }
  return claim([...unclaimed], unknown, rejected);
}

function falseAnswer({ operation }: PlacedOperation, executed: Call | undefined): GoldenViolation {
  return { type: "false-answer", operation, executed };
}

/**
 * Assigns the remaining commands to unknown writes. Among writes with the same content, those that began first are
 * assumed to be executed first. If any order is possible, this one is, because an unknown write has no end and so is
 * restricted only by its start.
 */
function claim(
  commands: readonly GoldenCommand[],
  unknown: readonly Operation[],
  rejected: readonly Operation[],
): GoldenResolution {
  const waiting = new Map<string, Operation[]>();
  for (const operation of unknown.toSorted((left, right) => right.start - left.start)) {
    const content = contentOf(operation.call);
    const alike = waiting.get(content);
    if (alike === undefined) waiting.set(content, [operation]);
    else alike.push(operation);
  }
  const placed: PlacedOperation[] = [];
  for (const command of commands) {
    const operation = waiting.get(contentOf(command.call))?.pop();
    if (operation === undefined) {
      const refused = rejected.find(({ call }) => sameCall(call, command.call));
      return { type: "stray-command", command, rejected: refused };
    }
    placed.push({ operation, index: command.index });
  }
  return { type: "resolved", placed };
}

function sameCall(left: Call, right: Call): boolean {
  return (
    left.op === right.op &&
    left.key === right.key &&
    valueOf(left) === valueOf(right) &&
    (left.op !== "cas" || (right.op === "cas" && sameExpectation(left.expected, right.expected)))
  );
}

function sameExpectation(left: HistoryExpectation, right: HistoryExpectation): boolean {
  switch (left.type) {
    case "absent":
      return right.type === "absent";
    case "value":
      return right.type === "value" && left.value === right.value;
    case "index":
      return right.type === "index" && left.index === right.index;
  }
}

function valueOf(call: Call): string | number | undefined {
  return call.op === "get" || call.op === "delete" ? undefined : call.value;
}

/** Returns equal strings exactly for the calls that are equal according to `sameCall`. */
function contentOf(call: Call): string {
  const expected = call.op === "cas" ? call.expected : undefined;
  return JSON.stringify([
    call.op,
    call.key,
    valueOf(call),
    expected?.type,
    expected?.type === "value" ? expected.value : undefined,
    expected?.type === "index" ? expected.index : undefined,
  ]);
}
