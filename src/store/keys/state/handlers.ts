/** Applies the commands for keys. */

import { runSteps, type Steps } from "../../../raft/util/promises.ts";
import { itemsIn, type StoreCommand, type ResultOf } from "../../protocol/commands.ts";
import { isViolation, type Violation } from "../../modules/protocol/indexes.ts";
import type { KeyOperation, keyOperations } from "../protocol/keys.ts";
import { OK } from "../../protocol/results.ts";
import type { transactionCommands } from "../protocol/transactions.ts";
import type { Handlers, Moment } from "../../state/moment.ts";
import { executeTransaction } from "./transactions.ts";
import type { CommandState } from "../../state/command-state.ts";

export function keyHandlers(
  state: CommandState,
): Handlers<keyof typeof keyOperations | "batch" | keyof typeof transactionCommands> {
  const operate = (operation: KeyOperation, moment: Moment) =>
    (state.sender && state.obstacleTo([operation], state.sender)) ??
    state.keys.operate(operation, moment);
  return {
    get: operate,
    put: operate,
    batch: (command, moment) => runSteps(putAll(state, command, moment)),
    delete: operate,
    append: operate,
    increment: operate,
    expire: operate,
    "compare-and-set": operate,
    transaction: (command, moment) =>
      state.obstacleTo(itemsIn(command), state.sender) ??
      runSteps(executeTransaction(command, moment, state)),
  };
}

function* putAll(
  state: CommandState,
  { puts }: StoreCommand<"batch">,
  moment: Moment,
): Steps<ResultOf<"batch">> {
  const violations: Violation[] = [];
  for (const put of puts) {
    const result = state.keys.operate(put, moment);
    if (isViolation(result)) violations.push(result);
    state.reportChanges();
    // Only a put with an index reads the former value, which can be large.
    if (state.keys.indexes.of(put.key).length > 0) yield state.tables.makeRoom();
  }
  return violations.length === 0 ? OK : { status: "refused-puts", violations };
}
