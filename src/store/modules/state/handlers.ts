/** Applies the commands for modules and their indexes. */

import { runSteps, type Steps } from "../../../raft/util/promises.ts";
import type { KeyItem, StoreCommand, ResultOf } from "../../protocol/commands.ts";
import { isComplete, type indexCommands } from "../protocol/indexes.ts";
import { AGAIN, type SharedResult, type moduleCommands } from "../protocol/module-calls.ts";
import { OK } from "../../protocol/results.ts";
import type { Index } from "./indexes.ts";
import type { Handlers, Moment } from "../../state/moment.ts";
import { executeEffects } from "../../keys/state/transactions.ts";
import type { CommandState } from "../../state/command-state.ts";

export function moduleHandlers(
  state: CommandState,
): Handlers<keyof typeof moduleCommands | keyof typeof indexCommands> {
  const { indexes, expiries } = state.keys;
  return {
    call: () => AGAIN,
    "finish-call": () => AGAIN,
    effects: (command, moment) => runSteps(executeParts(state, command, moment)),
    "declare-indexes": (command, moment) =>
      state.releases.allow(command)
        ? changeIndexes(state, moment, () => indexes.declare(command.indexes))
        : OK,
    "build-index": ({ id }, moment) =>
      changeIndexes(state, moment, () => indexes.build(id, (key) => expiries.relist(key))),
    "drop-index": ({ id }) => indexes.drop(id).then(() => OK),
  };
}

function* executeParts(
  state: CommandState,
  command: StoreCommand<"effects">,
  moment: Moment,
): Steps<ResultOf<"effects">> {
  const { parts, job } = command;
  const results: SharedResult["results"][number][] = [];
  // If the writes of a job name a foreign lease, the job must fail. `execute` does that.
  const sender = job === undefined ? state.sender : undefined;
  for (const part of parts) {
    const refusal =
      state.obstacleTo((part.reads as readonly KeyItem[]).concat(part.operations), sender) ??
      (state.releases.allow(command) ? undefined : AGAIN);
    const result = refusal ?? (yield* executeEffects(part, job, moment, state, state.execute));
    if (parts.length === 1) return result;
    results.push(result);
    state.appliedParts += 1;
    // If the next part is undone, all changes that were not reported are forgotten.
    state.reportChanges();
    // Otherwise the next part could find a queue full of jobs for which workers are free.
    const assigning = state.jobs.assign(moment);
    if (assigning !== undefined) yield assigning;
    const pause = state.tables.makeRoom();
    if (pause !== undefined) yield pause;
  }
  return { status: "shared", results };
}

/** Wakes the parked jobs if the change may end their wait. */
async function changeIndexes(
  state: CommandState,
  moment: Moment,
  change: () => Promise<void>,
): Promise<typeof OK> {
  const before = state.keys.indexes.all;
  await change();
  if (endsWait(before, state.keys.indexes.all)) await state.jobs.parked.wake(moment);
  return OK;
}

/** Returns whether an incomplete index has become complete, or is no longer enforced. */
function endsWait(before: readonly Index[], after: readonly Index[]): boolean {
  return after.some((index) => {
    const old = before.find(({ id }) => id === index.id);
    return !isComplete(old) && (isComplete(index) || (old?.isEnforced && !index.isEnforced));
  });
}
