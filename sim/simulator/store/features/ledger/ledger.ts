/** Programs that call the commands and queries of the module in `module.ts`, next to plain writes and reads of the same keys. */

import type { RaftError } from "../../../../../src/raft/errors.ts";
import { pause } from "../../../../../src/raft/util/scope.ts";
import { CELL_PREFIX, CELLS, labelOf, ledgerOf, cellWith } from "./module.ts";
import type { Change, Plan, Run } from "./module.ts";
import { broken, says, type Process, type Step } from "../../clients/process.ts";
import type { Feature } from "../feature.ts";
import { LedgerChecks, type LedgerAnswer } from "./ledger-checks.ts";
import type { Schedule } from "../../../schedule/schedule.ts";
import { Rng } from "../../../util/random.ts";

/** The `key` of a program of the type `"ledger"` that makes commands without a rest. */
export const STEADY_LEDGER = 1000;

const CHANGES: readonly Change[] = ["small", "small", "large", "delete", "delete"];

/** The codes of errors that no fault explains. */
const UNEXPECTED: ReadonlySet<string> = new Set(["RAFT_INTERNAL", "RAFT_ROLLED_BACK"]);

/** Time limit in milliseconds of a call after the faults, next to a steady writer. */
const CONTENDED_MS = 10_000;

/** Number of plain writes that the steady writer keeps in flight. */
const STEADY_WRITES = 3;

/** `application.ts` gives each member its version of the module. */
export const ledger: Feature = {
  type: "ledger",
  plan: withLedgers,
  program: callInRounds,
  checks: [LedgerChecks],
  ending: { type: "ledger", call: "compete with a writer", program: contend },
  maxTtlMs: 0,
};

/** Replaces a few writes by programs that use a module, in half of the seeds. They start in groups, so that they compete. */
function withLedgers(schedule: Schedule): Schedule {
  const rng = new Rng(schedule.seed, "generate ledgers");
  if (rng.chance(500_000)) return schedule;
  const writes = schedule.operations
    .filter(({ type, bytes }) => (type === "put" || type === "append") && bytes === undefined)
    .toSorted((left, right) => left.atMs - right.atMs);
  const groups = Array.from({ length: rng.between(2, 4) }, () => {
    const first = rng.below(writes.length);
    return writes.slice(first, first + rng.between(1, 3));
  });
  const chosen = new Set(groups.flat());
  const operations = schedule.operations.map((each) =>
    chosen.has(each) ? { ...each, type: "ledger" } : each,
  );
  return { ...schedule, operations, ...(rng.chance(200_000) && { callsNewCode: true }) };
}

/** The step of one call. */
interface CallStep extends Step {
  readonly isAnswered?: boolean;
}

/** Makes a few rounds of simultaneous calls. Those of one round read each other's writes in flight, and conflict with plain writes. */
async function* callInRounds(process: Process): AsyncGenerator<Step, Step> {
  const { clock, rng, number, ending } = process;
  if (process.variant === STEADY_LEDGER) return await callSteadily(process);
  let calls = 0;
  for (let rounds = rng.between(3, 6); rounds > 0 && !ending.aborted; rounds -= 1) {
    const round = Array.from({ length: rng.between(2, 6) }, async () => {
      const id = `${number + 1}.${(calls += 1)}`;
      const call = rng.pick([command, command, command, query, plainWrite, plainWrite, plainRead]);
      if (rng.chance(500_000)) await pause(clock, rng.below(10));
      await call(process, id, rng.pick([30, 2000, 2000, 2000]));
    });
    // Commands that begin together often share an entry.
    const burst = Array.from({ length: rng.pick([0, 3, 5]) }, () =>
      command(process, `${number + 1}.${(calls += 1)}`, rng.pick([30, 2000, 2000, 2000])),
    );
    await Promise.all([...round, ...burst]);
    yield says("has ended a round");
    await pause(clock, rng.below(500), ending);
  }
  if (!ending.aborted) await loseAnswers(process, () => `${number + 1}.${(calls += 1)}`);
  return says("ends");
}

/**
 * Loses the connection while commands are in flight that can share an entry. A write gives some of them a conflict, and the leader does not run
 * these again for a lost client. So the client repeats commands that have taken effect together with others that have not.
 */
async function loseAnswers(process: Process, nextId: () => string): Promise<void> {
  const { clock, rng, disconnect } = process;
  const write = plainWrite(process, nextId(), 2000);
  const plan = { writes: [], addsJob: true, throws: "never" } as const;
  const commands = [CELLS, someCells(rng, [0, 1]), []].map((reads) =>
    change(
      process,
      { id: nextId(), reads, ...plan },
      2000,
      process.schedule.callsNewCode ? "amend" : "change",
    ),
  );
  clock.setTimer(rng.between(1, process.schedule.callsNewCode ? 30 : 4), disconnect);
  await Promise.all([write, ...commands]);
}

/** `module-calls-end`: after the faults, commands and queries end, although another client writes their key all the time. */
async function contend(process: Process): Promise<Step> {
  const { kv, clock, number } = process;
  const [cell = ""] = CELLS;
  const over = new AbortController();
  let writes = 0;
  const writers = Array.from({ length: STEADY_WRITES }, async (_, writer) => {
    await pause(clock, writer);
    while (!over.signal.aborted)
      await kv.put(CELL_PREFIX + cell, cellWith(`${number + 1}.steady.${(writes += 1)}`, "small"));
  });
  const plan = { reads: [cell], writes: [{ cell, change: "small" }], addsJob: false } as const;
  const calls = async (): Promise<readonly CallStep[]> => [
    await change(process, { ...plan, id: `${number + 1}.1`, throws: "never" }, CONTENDED_MS),
    await change(process, { ...plan, id: `${number + 1}.2`, throws: "always" }, CONTENDED_MS),
    ...(await Promise.all([1, 2, 3].map(() => query(process, "", CONTENDED_MS)))),
  ];
  const [steps] = await Promise.all([calls().finally(() => over.abort()), ...writers]);
  const failed = steps.find(({ isAnswered }) => isAnswered !== true);
  if (failed === undefined) return says("has competed");
  return broken(
    "module-calls-end",
    `${failed.answer} next to a steady writer, after the faults have ended`,
  );
}

/** Makes commands in three loops until the deadline, so that some are in flight when a version becomes active. */
async function callSteadily(process: Process): Promise<Step> {
  const { clock, number, ending, timeoutMs } = process;
  const deadline = clock.now() + timeoutMs;
  let calls = 0;
  const callers = [3, 5, 8].map(async (pauseMs) => {
    while (clock.now() < deadline && !ending.aborted) {
      await command(process, `${number + 1}.${(calls += 1)}`, 2000);
      await pause(clock, pauseMs, ending);
    }
  });
  await Promise.all(callers);
  return says("ends");
}

function command(process: Process, id: string, timeoutMs: number): Promise<CallStep> {
  const { rng } = process;
  const writes = someCells(rng, [0, 1, 1, 2]).map((cell) => ({ cell, change: rng.pick(CHANGES) }));
  const plan: Plan = {
    id,
    reads: someCells(rng, [0, 1, 1, 2, 3]),
    writes,
    addsJob: rng.chance(200_000),
    throws: rng.pick(["never", "never", "never", "if taken", "always"] as const),
  };
  const isNew = rng.chance(process.schedule.callsNewCode ? 700_000 : 150_000);
  return change(process, plan, timeoutMs, isNew ? "amend" : "change");
}

function change(
  process: Process,
  plan: Plan,
  timeoutMs: number,
  name: "change" | "amend" = "change",
): Promise<CallStep> {
  const { store, clock } = process;
  const { id } = plan;
  return attempt(process, `${name} ${JSON.stringify(plan)}`, id, async () => {
    try {
      const run = await store.use(ledgerOf(clock), { timeoutMs })[name](plan);
      if (run.id !== id)
        return broken(
          "atomic-commands",
          `gets the result of another call for ${id}: ${JSON.stringify(run)}`,
        );
      return told(`returns ${JSON.stringify(run)}`, { seen: run.read, returned: run });
    } catch (error) {
      if (!(error instanceof Error) || error.name !== "Declined") throw error;
      const { run, outcome } = error as Error & { readonly run?: Run; readonly outcome?: string };
      if (run?.id !== id || outcome !== "rejected" || error.message !== `${id} is declined`)
        return broken(
          "serializable-commands",
          `gets a changed error for ${id}: ${JSON.stringify(error)}`,
        );
      return told(`throws ${JSON.stringify(run)}`, { seen: run.read, rejected: id });
    }
  });
}

function query(process: Process, _id: string, timeoutMs: number): Promise<CallStep> {
  const { store, clock, rng } = process;
  const module = store.use(ledgerOf(clock), { timeoutMs });
  const name = rng.pick(["look", "scan"] as const);
  return attempt(process, name, undefined, async () => {
    const seen = await (name === "look" ? module.look() : module.scan(rng.below(8)));
    return told(`finds ${JSON.stringify(seen)}`, { seen });
  });
}

function plainWrite(process: Process, id: string, timeoutMs: number): Promise<CallStep> {
  const { store, rng } = process;
  const [cell, kind] = [rng.pick(CELLS), rng.pick(CHANGES)];
  const key = CELL_PREFIX + cell;
  const label = kind === "delete" ? null : id;
  return attempt(process, label === null ? `delete ${key}` : `put ${key} ${id}`, id, async () => {
    if (label === null) await store.delete(key, { timeoutMs });
    else await store.put(key, cellWith(label, kind), { timeoutMs });
    return told("is acknowledged", { seen: { [cell]: label } });
  });
}

function plainRead(process: Process, _id: string, timeoutMs: number): Promise<CallStep> {
  const cell = process.rng.pick(CELLS);
  return attempt(process, `get ${CELL_PREFIX}${cell}`, undefined, async () => {
    const label = labelOf((await process.store.get(CELL_PREFIX + cell, { timeoutMs })).value);
    return told(`finds ${label}`, { seen: { [cell]: label } });
  });
}

/** Makes a call as an operation of its own, which also ends normally if the cluster rejects the call or does not answer. */
function attempt(
  { track }: Process,
  text: string,
  id: string | undefined,
  call: () => Promise<CallStep>,
): Promise<CallStep> {
  return track(text, () =>
    call().catch((error: unknown) => {
      // The leader's refusal of a command that it does not know is a copy of its error, and no `RaftError`.
      const { code, outcome } = error as Partial<RaftError>;
      if (code === undefined || UNEXPECTED.has(code))
        return broken("no-uncaught-error", `fails with ${String(error)}`);
      const rejected = outcome === "rejected" ? id : undefined;
      return told(`fails with ${code} (${outcome})`, { rejected });
    }),
  );
}

function told(text: string, answer: LedgerAnswer): CallStep {
  const step = says(text, (scene) => scene.checksOf(LedgerChecks).onAnswer(answer, scene));
  return { ...step, isAnswered: answer.seen !== undefined };
}

function someCells(rng: Rng, counts: readonly number[]): readonly string[] {
  return rng.shuffled(CELLS).slice(0, rng.pick(counts));
}
