/** Applies the commands for releases and migrations. */

import { runSteps, type Steps } from "../../../raft/util/promises.ts";
import type { StoreCommand } from "../../protocol/commands.ts";
import { OK } from "../../protocol/results.ts";
import { startOf } from "./releases.ts";
import type { Handlers, Moment } from "../../state/moment.ts";
import type { CommandState } from "../../state/command-state.ts";
import type { releaseCommands } from "../protocol.ts";

export function releaseHandlers(state: CommandState): Handlers<keyof typeof releaseCommands> {
  return {
    "begin-release": (command, moment) => beginRelease(state, command, moment),
    "migrate-rows": (command, moment) => runSteps(migrate(state, command, moment)),
    "take-over": (command, moment) => takeOver(state, command, moment),
    "steer-release": (command) => {
      state.listener.onDecision(command);
      return OK;
    },
  };
}

function* migrate(
  state: CommandState,
  step: StoreCommand<"migrate-rows">,
  moment: Moment,
): Steps<typeof OK> {
  const pass = state.releases.passOf(step.prefix);
  if (pass?.name !== step.name || step.start !== startOf(pass)) return OK;
  const rows = step.rows.filter(({ key, index }) => state.keys.get(key)?.modifiedIndex === index);
  const isKept = state.keys.indexes.of(step.prefix).every(({ id }) => step.kept?.includes(id));
  for (const [at, { key, index, value }] of rows.entries()) {
    const problem =
      value === undefined ? undefined : state.keys.rewrite(key, value, moment, isKept);
    if (problem !== undefined) rows[at] = { key, index, problem };
    state.reportChanges();
    yield state.tables.makeRoom();
  }
  state.releases.advance(pass, { ...step, rows });
  return OK;
}

async function beginRelease(
  state: CommandState,
  command: StoreCommand<"begin-release">,
  moment: Moment,
): Promise<typeof OK> {
  if (!state.releases.begin(command, moment)) return OK;
  await state.keys.indexes.declare(command.indexes);
  await state.jobs.parked.wake(moment);
  return OK;
}

async function takeOver(
  state: CommandState,
  command: StoreCommand<"take-over">,
  moment: Moment,
): Promise<typeof OK> {
  const isNewLeader = command.term !== state.releases.record.term;
  state.releases.takeOver(command);
  if (!isNewLeader) return OK;
  await state.jobs.parked.wake(moment, "invalid-rows");
  return OK;
}
