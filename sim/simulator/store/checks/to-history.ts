/** Converts the operations of a run and the executed commands to the format of the history checkers. */

import type { LogIndex } from "../../../../src/core/types.ts";
import type { StoredValue } from "../../../../src/store/protocol/values.ts";
import type { StoreCommand } from "../../../../src/store/protocol/commands.ts";
import type { GoldenCommand } from "../../history/golden-log.ts";
import type { Call, HistoryValue, Operation, Result, ResultStatus } from "../../history/history.ts";
import { MODULE } from "../features/tables/program.ts";
import { LEDGER_PREFIX } from "../features/ledger/module.ts";
import type { KeyOperation } from "../clients/operation.ts";
import { isForRandomCommands } from "../clients/random-command.ts";
import { isCall } from "../../schedule/schedule.ts";

/** The rows of `features/unique-index-rollout.ts`, which has its own check. */
export const SEAL_PREFIX = "notary/seals/";

/**
 * Converts operations, which must be in the order of their start. An unfinished operation has an unknown outcome. Random commands and
 * programs are left out, because they use keys of their own.
 */
export function historyOf(operations: readonly KeyOperation[]): readonly Operation[] {
  const nameOf = clientNames();
  return operations.flatMap((operation) => {
    const client = nameOf(operation);
    const call = callOf(operation);
    if (call === undefined) return [];
    const result = resultOf(operation);
    const end = result === undefined ? undefined : operation.endStep;
    return [{ client, call, start: operation.startStep, end, result }];
  });
}

/** Returns client names like those of `HistoryRecorder`: "c1", and "c1/2" after the client has given up a call. */
function clientNames(): (operation: KeyOperation) => string {
  const clients = new Map<number, { name: number; givenUpAt: number }>();
  return ({ client, outcome, startStep, endStep }) => {
    const known = clients.get(client) ?? { name: 1, givenUpAt: Infinity };
    clients.set(client, known);
    if (known.givenUpAt <= startStep) {
      known.name += 1;
      known.givenUpAt = Infinity;
    }
    if (outcome === "unknown" && endStep !== undefined)
      known.givenUpAt = Math.min(known.givenUpAt, endStep);
    return known.name === 1 ? `c${client + 1}` : `c${client + 1}/${known.name}`;
  };
}

/** Converts an executed command. Returns `undefined` if it is not a write of a client. */
export function goldenCommand(
  index: LogIndex,
  command: StoreCommand | undefined,
): GoldenCommand | undefined {
  const key = command !== undefined && "key" in command ? command.key : undefined;
  // The keys of elections, services and two-phase commit begin with an underscore.
  const isOther =
    key !== undefined &&
    (isForRandomCommands(key) ||
      ["_", LEDGER_PREFIX, `${MODULE}/`, SEAL_PREFIX].some((prefix) => key.startsWith(prefix)));
  const call = command === undefined || isOther ? undefined : callIn(command);
  return call === undefined ? undefined : { index, call };
}

function callOf({ type, key, value, expected }: KeyOperation): Call | undefined {
  if (!isCall(type)) return undefined;
  switch (type) {
    case "command":
      return undefined;
    case "get":
      return { op: "get", key };
    case "local-get":
      return { op: "get", key, consistency: "local" };
    case "put":
      return { op: "put", key, value: value ?? "" };
    case "delete":
      return { op: "delete", key };
    case "append":
      return { op: "append", key, value: String(value) };
    case "increment":
      return { op: "increment", key, value: Number(value) };
    case "cas":
      return {
        op: "cas",
        key,
        expected: expected === undefined ? { type: "absent" } : { type: "value", value: expected },
        value,
      };
  }
}

function callIn(command: StoreCommand): Call | undefined {
  switch (command.type) {
    case "put":
      return { op: "put", key: command.key, value: plainValue(command.value) };
    case "delete":
      return { op: "delete", key: command.key };
    case "append":
      return { op: "append", key: command.key, value: String(command.value) };
    case "increment":
      return { op: "increment", key: command.key, value: command.by };
    case "compare-and-set": {
      const { key, value, expected } = command;
      return {
        op: "cas",
        key,
        expected:
          expected.type === "value"
            ? { ...expected, value: plainValue(expected.value) }
            : expected.type === "index"
              ? { type: "index", index: expected.modifiedIndex }
              : expected,
        value: value === undefined ? undefined : plainValue(value),
      };
    }
    default:
      return undefined;
  }
}

function resultOf(operation: KeyOperation): Result | undefined {
  const { outcome, status, found, foundIndex, index, isPlain } = operation;
  if (outcome === "rejected") return { status: "rejected", previous: undefined, index: undefined };
  if (outcome !== "ok") return undefined;
  const previous = isPlain === true ? undefined : { value: found, index: foundIndex };
  return { status: statusFrom(status), previous, index };
}

function statusFrom(status: string | undefined): ResultStatus {
  return status === "mismatch" || status === "wrong-type" || status === "too-large" ? status : "ok";
}

function plainValue(value: StoredValue): HistoryValue {
  if (typeof value !== "object") return value;
  return value instanceof Uint8Array ? Buffer.from(value).toString("hex") : value.json;
}
