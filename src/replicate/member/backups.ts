/** The backups of a definition: restores one outside of a cluster, and tells a cluster that one was made. */

import { RaftClient } from "../../raft/client/client.ts";
import type { ConnectOptions } from "../../raft/client/options.ts";
import { backupNoteOf } from "../definition/backup-note.ts";
import { MARK } from "../definition/commands.ts";
import { definitionRules, REQUIRED, type AnyDefinition } from "../definition/definition.ts";
import { hasMark } from "../definition/entries.ts";
import { stateMachineOf, type DefinedMachine } from "../definition/json-state.ts";
import { isRaftError, rejection } from "../../raft/errors.ts";
import type { CapturedState, StateMachine } from "../../raft/interfaces/state-machine.ts";
import { peeked } from "../../migrations/replicate/old-snapshots.ts";
import { restoreBackup as restoreInto } from "../../raft/node/backup-log.ts";
import { withClients } from "../../raft/server/with-clients.ts";
import { checkOptions, stateMachineRule, throwIfInvalid } from "../../raft/util/check-options.ts";
import { format } from "../../raft/util/format.ts";
import { formatOf } from "../definition/snapshot-lines.ts";
import { isObject } from "../../raft/util/objects.ts";

export { toText as stateToJson } from "../../raft/codec/values.ts";

/** The part of a backup that a restore needs. */
export type Saved = Pick<CapturedState, "chunks" | "logBytes"> &
  Partial<Pick<CapturedState, "stateMachine">>;

/**
 * Restores the state of a backup, and applies the log entries in it. If it has any, `stateMachine` must be empty, and a durable one must be
 * open. For a definition, pass `jsonState(definition)`. For another state machine with `withClients` or `replicate`, pass the `stateMachine`
 * that `withClients` returns. Rejects with an error of the chunks or of the state machine, and with `RAFT_WRONG_CLUSTER` if a definition has
 * another name than the backup.
 *
 * The entries are kept in memory during the restore, unless `again` yields the chunks of the backup a second time.
 */
export async function restoreBackup(
  stateMachine: StateMachine,
  backup: Pick<CapturedState, "chunks" | "logBytes">,
  again?: CapturedState["chunks"],
): Promise<void> {
  if (isObject(stateMachine) && "commands" in stateMachine && !("apply" in stateMachine))
    throwIfInvalid(["stateMachine is a definition: pass jsonState(definition)"]);
  throwIfInvalid(stateMachineRule("stateMachine", stateMachine));
  if (!isObject(backup) || !isObject(backup.chunks))
    throwIfInvalid([`backup must be the result of readBackup, not ${format(backup)}`]);
  if (!("formats" in stateMachine)) return await restoreInto(stateMachine, backup, again);
  const { name } = stateMachine;
  const { stateMachine: saved = name } = backup as Saved;
  if (saved !== name)
    throw rejection(
      "RAFT_WRONG_CLUSTER",
      `the backup has the state of "${saved}", and not of "${name}"`,
    );
  await restoreInto(withAnySessions(stateMachine), backup, again);
}

/** Returns an empty state machine for a definition of unknown quality. Throws `RAFT_INVALID_OPTION`. @internal */
export function machineFor(definition: object): DefinedMachine {
  // A file can export all options of `replicate`.
  const own = Object.entries(definition).filter(([name]) => Object.hasOwn(definitionRules, name));
  checkOptions(Object.fromEntries(own), definitionRules, REQUIRED);
  return stateMachineOf(definition as AnyDefinition);
}

/**
 * Returns the state in a backup. It needs `definition` only for the commands that earlier builds have logged. Rejects like `restoreBackup`,
 * and with `RAFT_UNSUPPORTED` for the backup of another kind of state machine.
 *
 * @internal
 */
export async function stateIn(
  backup: Required<Pick<Saved, "stateMachine">> & Saved,
  definition?: object,
): Promise<object> {
  const name = backup.stateMachine;
  const defined = machineFor(definition ?? { name, initial: {}, commands: {} });
  defined.machine.hasCode = definition !== undefined;
  try {
    await restoreBackup(defined, backup);
  } catch (cause) {
    const isForeign =
      isRaftError(cause, "RAFT_FORMAT_VERSION") || isRaftError(cause, "RAFT_CORRUPT");
    if (definition !== undefined || !isForeign) throw cause;
    const text = `"${name}" is no definition that this version of quorate can read. Only its own code can read the state of a full stateMachine`;
    throw rejection("RAFT_UNSUPPORTED", text);
  }
  if (defined.machine.header.version > 0) return defined.machine.state.value;
  throw rejection(
    "RAFT_UNAVAILABLE",
    `"${name}" has no state yet, because it has never had a leader`,
  );
}

/** Tells the cluster of a definition when a backup was made, in milliseconds since 1970. Rejects like `RaftClient.propose`. @internal */
export async function recordBackup(options: ConnectOptions, createdAt: number): Promise<void> {
  const client = RaftClient.connect(options);
  await client.propose(backupNoteOf(createdAt)).finally(() => client.close());
}

/** Takes the data of members with and without `withClients`. Only without it do a snapshot and the first entry begin with the definition's own marks. */
function withAnySessions(bare: StateMachine): StateMachine {
  const { stateMachine: served } = withClients(bare);
  let chosen: StateMachine | undefined;
  return {
    ...bare,
    async restore(given) {
      const [start, chunks] = await peeked(given);
      await (chosen = formatOf(start) === undefined ? served : bare).restore(chunks);
    },
    apply(commands) {
      chosen ??= commands.slice(0, 1).some(({ payload }) => hasMark(payload, MARK.start))
        ? bare
        : served;
      return chosen.apply(commands);
    },
  };
}
