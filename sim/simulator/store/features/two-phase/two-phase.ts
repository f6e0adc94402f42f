/** Programs that change the databases of `databases.ts` with two-phase commit, and recover what other processes have left behind. */

import { isRaftError } from "../../../../../src/raft/errors.ts";
import type {
  TwoPhase,
  TwoPhaseTransaction,
} from "../../../../../src/integrations/two-phase/coordinator.ts";
import { pause, Scope } from "../../../../../src/raft/util/scope.ts";
import { counterOfOrder, Databases, DATABASES, MAX_LATE_MS } from "./databases.ts";
import type { Caller, Order } from "./databases.ts";
import {
  listTwoPhase,
  twoPhase as coordinator,
} from "../../../../../src/integrations/two-phase/index.ts";
import { broken, says, type Process, type Step } from "../../clients/process.ts";
import type { Feature } from "../feature.ts";
import { TwoPhaseChecks, type News } from "./two-phase-checks.ts";
import type { PlannedOperation, Schedule } from "../../../schedule/schedule.ts";
import { Rng } from "../../../util/random.ts";

/** Time in milliseconds in which recovery must finish everything after the faults. */
const RECOVERED_WITHIN_MS = 20_000;

export const twoPhase: Feature = {
  type: "two-phase",
  plan: withTwoPhase,
  program: coordinate,
  checks: [TwoPhaseChecks],
  ending: { type: "two-phase", call: "recover all transactions", program: recoverAll },
};

/** Replaces a few reads by programs of two-phase commit, in a third of the seeds. Coordinators start together with processes that only recover. */
function withTwoPhase(schedule: Schedule): Schedule {
  const rng = new Rng(schedule.seed, "generate two-phase");
  if (!rng.chance(333_333)) return schedule;
  const reads = schedule.operations.filter(({ type }) => type === "get");
  const programs = new Map<PlannedOperation, PlannedOperation>();
  for (let groups = rng.between(1, 3); groups > 0; groups -= 1) {
    const group = reads.splice(rng.below(reads.length), rng.between(2, 4));
    const atMs = group[0]?.atMs ?? 0;
    for (const [key, read] of group.entries())
      programs.set(read, { ...read, type: "two-phase", key, atMs });
  }
  const operations = schedule.operations.map((each) => programs.get(each) ?? each);
  return { ...schedule, operations };
}

/** Runs recovery for a while. Most processes also make a few transactions, and can die or be paused before and after each call of a database. */
async function* coordinate(process: Process): AsyncGenerator<Step, Step> {
  const { clock, rng, ending, variant } = process;
  if (variant === 0) return recoverOnly(process);
  const life = new Scope(clock);
  const orders = ordersOf(process, DATABASES, () => {
    if (ending.aborted || life.hasEnded) return !life.hasEnded;
    if (rng.chance(15_000)) process.freeze(rng.below(MAX_LATE_MS));
    if (!rng.chance(15_000)) return true;
    process.kill();
    life.end();
    return false;
  });
  process.calls.hasAwkwardWrites = true;
  if (rng.chance(300_000)) void orders.recover({ signal: life.signal, intervalMs: 500 });
  for (let turns = rng.between(3, 8); turns > 0 && !ending.aborted; turns -= 1) {
    const step = await Promise.race([order(process, orders), life.ended()]);
    if (step === undefined) return says("dies");
    yield step;
  }
  life.end();
  return says("ends");
}

/** `two-phase-resolves`: after the faults, one process finishes all transactions. The checks know which changes belong to a former cluster. */
async function recoverAll(process: Process): Promise<Step> {
  const { store, clock } = process;
  const databases = process.shared(Databases);
  const scope = new Scope(clock).endAfter(RECOVERED_WITHIN_MS);
  const recovery = ordersOf(process, DATABASES).recover({ signal: scope.signal, intervalMs: 1000 });
  while (!scope.hasEnded && !(databases.isIdle && (await listTwoPhase(store)).length === 0))
    await scope.sleep(200);
  scope.end();
  scope.dispose();
  await recovery;
  return about([...databases.orders.values()], "has recovered", "recovered");
}

/** Recovers with short rounds, so that these often fall between two steps of a coordinator. The process may lack a database. */
async function recoverOnly(process: Process): Promise<Step> {
  const { clock, rng, ending } = process;
  const scope = new Scope(clock, ending).endAfter(rng.between(1000, 3000));
  const known = rng.chance(250_000) ? [rng.pick(DATABASES)] : DATABASES;
  await ordersOf(process, known).recover({ signal: scope.signal, intervalMs: rng.pick([50, 200]) });
  scope.dispose();
  return says("ends");
}

/** Makes one transaction. Its function may throw an error, ignore a failed `prepare`, or not wait for one. */
async function order(process: Process, orders: TwoPhase): Promise<Step> {
  const { clock, rng, record } = process;
  const databases = process.shared(Databases);
  const participants = rng.shuffled(DATABASES).slice(0, rng.chance(100_000) ? 1 : 2);
  const flaw = rng.chance(250_000)
    ? rng.pick(["throws", "ignores", "does-not-wait"] as const)
    : "none";
  let own: Order | undefined;
  const run = async (tx: TwoPhaseTransaction): Promise<void> => {
    const { id } = tx;
    if (own !== undefined || databases.orders.has(id))
      record(broken("true-two-phase-outcome", `repeats ${id}`));
    own = { id, participants, states: new Map(), isDecided: false };
    databases.orders.set(id, own);
    record(about([own], `begins ${id}`));
    tx.increment(counterOfOrder(id));
    const prepare = (participant: string) => tx.prepare(participant, () => undefined);
    if (flaw === "does-not-wait") for (const participant of participants) void prepare(participant);
    else if (flaw === "ignores") await Promise.allSettled(participants.map(prepare));
    else for (const participant of participants) await prepare(participant);
    if (rng.chance(300_000)) await pause(clock, rng.below(200));
    if (flaw === "throws") throw new Error("the function gives up");
  };
  let told: Order["told"];
  let answer: string;
  try {
    const { pending } = await orders.run(run, { timeoutMs: rng.pick([300, 1000]) });
    told = { pending };
    answer = `is committed, with [${pending.join()}] pending`;
  } catch (error) {
    if (!isRaftError(error)) throw error;
    if (error.outcome === "rejected") told = "rejected";
    answer = `fails with ${error.code} (${error.outcome})`;
  }
  if (own === undefined) return says(answer);
  if (told !== undefined) own.told = told;
  return about([own], `${own.id} ${answer}`);
}

function ordersOf(
  { store, shared, clock, rng, ending, record }: Process,
  names: readonly string[],
  survives: Caller["survives"] = () => true,
): TwoPhase {
  const onChange = (changed: Order, text: string): void => record(about([changed], text));
  const onGivenUp = (left: Order): void => record(about([left], `gives up ${left.id}`, "given-up"));
  const caller = { clock, rng, ending, survives, onChange, onGivenUp };
  const participants = names.map(
    (name) => [name, shared(Databases).connect(name, caller)] as const,
  );
  return coordinator(store, "orders", Object.fromEntries(participants));
}

function about(orders: readonly Order[], text: string, news: News = "changed"): Step {
  return says(text, ({ checksOf, isExcused }) =>
    checksOf(TwoPhaseChecks).onNews(news, orders, isExcused),
  );
}
