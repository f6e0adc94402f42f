/** Tries a definition on a backup, as a deployment would: it restores the state, and then runs each `upgrade` that is due. */

import { MARK } from "../definition/commands.ts";
import type { DefinedMachine } from "../definition/json-state.ts";
import { isRaftError } from "../../raft/errors.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import type { Runner } from "../../raft/interfaces/hooks/runner.ts";
import type { CapturedState } from "../../raft/interfaces/state-machine.ts";
import { BOUNDS } from "../../raft/util/bounds.ts";
import { silentLogger } from "../../raft/util/logging.ts";
import { machineFor, restoreBackup } from "./backups.ts";

/** Resolves with sentences for a person. Rejects with `RAFT_INVALID_OPTION` for an invalid definition, and like `restoreBackup`. */
export async function checkUpgrade(
  definition: object,
  backup: CapturedState,
): Promise<Readonly<Record<"problems" | "hints", readonly string[]>>> {
  const defined = machineFor(definition);
  const { machine, formats } = defined;
  const [problems, hints]: [string[], string[]] = [[], []];
  defined.raftHooks?.supervised?.start({
    id: "",
    clock: systemClock,
    logger: { ...silentLogger, error: (text) => void problems.push(text) },
    watermark: undefined,
    logAtStart: { index: backup.index, term: Infinity },
    savedIndex: () => backup.index,
    leader: () => undefined,
    compare: () => false,
  });
  try {
    await restoreBackup(defined, backup);
    await formats.convert(backup);
    const { version: first } = machine;
    if (first === machine.newest)
      hints.push(`version ${first} is already active, so no upgrade has run`);
    while (machine.version < machine.newest && problems.length === 0) {
      const [from, startedAt] = [machine.version, systemClock.now()];
      await upgrade(defined, backup);
      const tookMs = Math.ceil(systemClock.now() - startedAt);
      if (machine.version > from)
        hints.push(
          `the upgrade from version ${from} to ${machine.version} has taken ${tookMs} ms, in which commands would wait`,
        );
    }
  } catch (error) {
    if (!isRaftError(error, "RAFT_FORMAT_VERSION")) throw error;
    problems.push(error.message);
  }
  return { problems, hints };
}

/** Runs and applies the next `upgrade`. If it throws, the runner logs that. */
async function upgrade(defined: DefinedMachine, { index: last, term, time }: CapturedState) {
  const index = Math.max(last, defined.machine.header.changedAt) + 1;
  const place = { index, term, time, maxBytes: BOUNDS.partBytes };
  const { runner } = defined.raftHooks as { runner: Runner };
  const run = runner.begin(Buffer.from(MARK.upgrade), place);
  const entries = run.step() ?? [];
  run.end(undefined);
  await defined.apply(entries.map((payload) => ({ index, term, time, payload })));
}
