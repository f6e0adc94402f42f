/** The parts that the calls of a drawn program share. */

import type { LogIndex } from "../../../../../src/core/types.ts";
import type { RaftError } from "../../../../../src/raft/errors.ts";
import type { Cache } from "../../../../../src/store/watch/client/cache.ts";
import { Swarm } from "../../../util/swarm.ts";
import { broken, says, type Process, type Step } from "../../clients/process.ts";
import { moduleOf } from "./module.ts";
import { created, programOf, type Program, type Row, type Table } from "./program.ts";
import { TableChecks, type State } from "./table-checks.ts";

/** No fault causes these errors. */
const UNEXPECTED = [undefined, "RAFT_INTERNAL", "RAFT_ROLLED_BACK", "RAFT_COMMAND_FAILED"];

/** A process with its build, and the name, the table and the options of one call. */
export type Visit = ReturnType<ReturnType<typeof visitsOf>>;

/** Returns a function that prepares the next call of a process. */
export function visitsOf(process: Process) {
  const { store, clock, rng, number, variant, schedule } = process;
  const program = programOf(schedule) as Program;
  const build = { isNew: variant > 0, isWide: rng.chance(500_000) };
  const modules = [undefined, 2].map((version) => moduleOf(program, clock, build, { version }));
  const caches = new Map<Table, Promise<Cache<unknown> | undefined>>();
  const pick = <Name extends string>(label: string, names: readonly Name[]): Name =>
    new Swarm(program.seed, label, names).pick(rng);
  // A longer run has about as many calls, so that it costs little more.
  const pace = Math.max(1, process.timeoutMs / 4000);
  let calls = 0;
  return (table = rng.pick(program.tables)) => {
    const [id, module] = [`${number + 1}.${(calls += 1)}`, rng.pick(modules)];
    const options = { timeoutMs: rng.pick([30, 300, 300, 2000]) };
    const rows = store.table(module, table.name);
    return { ...process, program, build, caches, pick, pace, id, module, options, table, rows };
  };
}

export function rowFor({ program, table, build, id, rng }: Visit): Row {
  return created(table, build, program.row(table, id, rng));
}

/** Makes a call as an operation of its own, which also ends normally if the cluster rejects the call or does not answer. */
export function attempt(
  { track, id }: Visit,
  text: string,
  call: () => Promise<Step>,
): Promise<Step> {
  return track(text, () =>
    call().catch((error: unknown) => {
      const { code, outcome } = error as Partial<RaftError>;
      if (UNEXPECTED.includes(code))
        return broken("no-uncaught-error", `fails with ${String(error)}`);
      const answer = `fails with ${code} (${outcome})`;
      if (outcome !== "rejected") return says(answer);
      return says(answer, (scene) => scene.checksOf(TableChecks).onWritten(scene, id, true));
    }),
  );
}

export function written(id: string, result?: string): Step {
  return says("has written", (scene) =>
    scene.checksOf(TableChecks).onWritten(scene, id, false, result),
  );
}

export function claims(
  property: string,
  answer: string,
  isTrue: (state: State) => boolean,
  at?: LogIndex,
): Step {
  return says(answer, (scene) => scene.checksOf(TableChecks).onClaim(scene, property, isTrue, at));
}
