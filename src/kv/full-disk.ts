/** Says which commands of the store go on while a disk is full. */

import type { FullDiskAdvice } from "../interfaces/state-machine.ts";
import type { KvCommand } from "./command-codec.ts";
import type { TransactionOperation } from "./keys/transaction-codec.ts";
import { lengthOf } from "./keys/values.ts";

/** Maximum length of a value with a lease that may use the reserve, such as the registration of a service. */
const MAX_LEASED_LENGTH = 1024;

export function adviceFor(command: KvCommand): FullDiskAdvice {
  switch (command.type) {
    case "get":
    case "put":
    case "delete":
    case "append":
    case "increment":
    case "compare-and-set":
    case "enqueue":
    case "publish":
      return adviceForAll([command]);
    case "transaction":
      return adviceForAll([...command.then, ...command.else]);
    case "set-schedule":
      return "refuse";
    case "subscribe":
      return command.isSubscribed ? "use-reserve" : "accept";
    // Work that has begun goes on, so that queues can become empty.
    case "finish": {
      const writes = command.ends.flatMap((end) => (end.type === "done" ? end.operations : []));
      return adviceForAll(writes) === "accept" ? "accept" : "use-reserve";
    }
    case "record":
    case "clock":
    case "configure-queue":
      return "use-reserve";
    // These remove or move data, or add small records that end with a lease.
    case "format":
    case "tick":
    case "grant-lease":
    case "renew-lease":
    case "end-lease":
    case "acquire":
    case "release":
    case "work":
    case "leave":
    case "pause-queue":
    case "redrive":
    case "delete-job":
    case "delete-dead-letters":
    case "delete-schedule":
      return "accept";
  }
}

function adviceForAll(operations: readonly TransactionOperation[]): FullDiskAdvice {
  const adding = operations.filter((operation) => !addsNothing(operation));
  if (adding.length === 0) return "accept";
  return adding.every(isSmallAndLeased) ? "use-reserve" : "refuse";
}

function addsNothing(operation: TransactionOperation): boolean {
  if (operation.type === "compare-and-set") return operation.value === undefined;
  return operation.type === "get" || operation.type === "delete";
}

function isSmallAndLeased(operation: TransactionOperation): boolean {
  if (operation.type !== "put" && operation.type !== "compare-and-set") return false;
  const { lease, value } = operation;
  return lease !== undefined && value !== undefined && lengthOf(value) <= MAX_LEASED_LENGTH;
}
