/**
 * A deployment adds migrations that multiply, so a repeated or skipped one shows. Clients with each number of migrations write the same worth
 * in their own unit.
 *
 * `rows-migrated-once`: each stored row has this worth in the unit of the migrations that it has passed. `reads-migrated-once`: each typed read gives it in the unit of its
 * code. `complete-migration`: when a pass is done, exactly the rows that it lists as failed are old. `migration-keeps-lifetime`: a migrated row keeps its lifetime.
 * `canary-never-migrates`: a canary begins no migration.
 *
 * Workflows write back what an earlier step has read. That must not break `rows-migrated-once`. `fitting-code-runs`: the write is only refused if
 * the two steps have different migrations.
 */

import type { RaftError } from "../../../../src/raft/errors.ts";
import type { Clock } from "../../../../src/raft/interfaces/clock.ts";
import { pause } from "../../../../src/raft/util/scope.ts";
import { partsOf } from "../../../../src/store/client/client.ts";
import { workflow } from "../../../../src/store/client/jobs/workflow.ts";
import { defineMachine, table } from "../../../../src/store/protocol/define-machine.ts";
import type { Machine } from "../../../../src/store/protocol/define-machine.ts";
import { migrationMarkOf, releaseOf } from "../../../../src/store/protocol/releases.ts";
import type { Ghost } from "../../safety/ghost.ts";
import { isDeployed, withDeployment } from "../../schedule/deployment.ts";
import type { Schedule } from "../../schedule/schedule.ts";
import { Rng } from "../../util/random.ts";
import type { MachineChecks } from "../checks/machine-checks.ts";
import { broken, ignoreFault, inModel, says, withoutFrames } from "../clients/process.ts";
import type { Process, Step } from "../clients/process.ts";
import type { Feature } from "./feature.ts";
import { COIN_PREFIX } from "../checks/to-history.ts";
import { PurseChecks, usePurses, walletOf } from "./purses.ts";
import { forge, FORGER, notaryOf } from "./seals.ts";

/** Calls keep writing the first rows. The others are rarely written after the start, and members often fail to migrate the last one. */
const BUSY = ["m", "n", "o"];
const KEYS = [...BUSY, "p", "q", "r", "s"];

/** These rows get the same value before and after a migration, so only their log index tells a pass that they have changed. */
const TWINS = Array.from({ length: 12 }, (_, at) => `a${at}`);

/** Workers with each number of migrations serve this queue. */
const MINT = "_mint";

/** The only row with a lifetime. */
const BRIEF = "p";
const TTL_MS = 4000;

/** The version of a build that only one member gets. */
const CANARY = 9;

/** The `key` of the program that uses the rows without their table. */
const UNTYPED = 4;

/** The `key` of the program that runs workflows without migrations. The next two keys have one and two migrations. */
const SLEEPER = 10;

/** No fault causes these errors. */
const UNEXPECTED = [undefined, "RAFT_INTERNAL", "RAFT_COMMAND_FAILED", "RAFT_INVALID_COMMAND"];

class MigrationChecks {
  readonly #machines: MachineChecks;

  constructor(ghost: Ghost, machines: MachineChecks) {
    this.#machines = machines;
    machines.listeners.push(({ index }) => {
      const { store } = machines.model;
      if (store.releases.length > 1 && store.versionAt("mint", index) === CANARY)
        ghost.report(
          "canary-never-migrates",
          `a canary begins its migration at index ${index}`,
          undefined,
        );
      for (const key of KEYS) {
        const found = store.at(COIN_PREFIX + key, index);
        if (found?.modifiedIndex !== index) continue;
        const worth = worthAt(store.migrationsAt(COIN_PREFIX, index).length);
        const text = `${key} gets ${JSON.stringify(found.value)} at index ${index}, expected ${worth}`;
        if (found.value !== worth) ghost.report("rows-migrated-once", text, undefined);
      }
    });
  }

  checkRest(): void {
    this.#machines.follow();
  }
}

export const migrations: Feature = {
  type: "migration",
  plan: withMigrations,
  program: (process) =>
    process.variant >= SLEEPER && process.variant <= SLEEPER + 2
      ? writeBack(process)
      : ({ [FORGER]: forge, [UNTYPED]: rewrite }[process.variant] ?? trade)(process),
  checks: [MigrationChecks, PurseChecks],
};

/** Returns the machines of a member that starts now, if the schedule uses them. */
export function mintFor(schedule: Schedule, clock: Clock, nowUs: number): readonly Machine[] {
  const program = schedule.operations.find(({ type }) => type === "migration");
  if (program === undefined) return [];
  if ("key" in program && program.key === FORGER) return [notaryOf(isDeployed(schedule, nowUs))];
  const rng = new Rng(schedule.seed, "migrations of the builds");
  const [first, deployed] = rng.pick([
    [0, 1],
    [0, 2],
    [1, 2],
  ] as const);
  const luck = new Rng(schedule.seed, `migrations at ${nowUs}`);
  const isNew = isDeployed(schedule, nowUs) || nowUs >= 1000 * (schedule.repairAtMs ?? Infinity);
  const level = isNew ? deployed : first;
  let runs = 0;
  const mint = mintOf(clock, level, (key) => {
    // This stands for a bug that a later leader may not have. The dry run misses it, or the rollout would halt.
    if (key === KEYS.at(-1) && (runs += 1) > level - first && luck.chance(400_000))
      throw new Error("a bug");
  });
  const wallet = walletOf({
    hasSerials: luck.chance(500_000),
    isMigrated: level > 0,
    isCounted: hasExtras(schedule),
  });
  return [{ ...mint, version: isNew && schedule.isCanary ? `${CANARY}` : undefined }, wallet];
}

/** Returns whether a run has the inputs that only some seeds of the profile `releases` get. */
function hasExtras({ profile, seed }: Schedule): boolean {
  return profile === "releases" && seed % 8 === 3;
}

function worthAt(level: number): number {
  return 7 * 10 ** level;
}

function mintOf(clock: Clock, level: number, onRun?: (key: string) => void) {
  let declared = table<number>();
  for (let at = 0; at < level; at += 1)
    declared = declared.migrate(
      `times-ten-${at}`,
      (amount: number, key) => (onRun?.(key), 10 * amount),
    );
  return defineMachine("mint", {
    tables: { coins: declared },
    commands: {
      copy({ coins }, from: string, to: string) {
        const amount = coins.get(from);
        coins.set(to, amount ?? worthAt(level));
        // This row may be old, but the command must not migrate its own write.
        if (amount !== undefined) coins.set(from, amount, { keepTtl: true });
        return { level, amounts: [from, to].map((key) => coins.get(key) ?? null) };
      },
    },
    queries: {
      look: ({ coins }, key: string) => ({ level, amounts: [coins.get(key) ?? null] }),
      /** Waits, so that its view must keep rows that the pass changes. */
      async scan({ coins }, key: string, pauseMs: number) {
        await pause(clock, pauseMs);
        const { entries } = await coins.range({ start: KEYS[0], limit: KEYS.length - 1 });
        return { level, amounts: [coins.get(key) ?? null, ...entries.map(({ value }) => value)] };
      },
    },
  });
}

/** Adds a deployment and a program for each number of migrations, to each sixteenth seed and to the profile `releases`. */
function withMigrations(given: Schedule): Schedule {
  // Old code would be held after a migration.
  const isChosen = given.seed % 16 === 12 && given.rollBackAtMs === undefined;
  if (!isChosen && given.profile !== "releases") return given;
  const schedule = given.deployAtMs === undefined ? withDeployment(given) : given;
  const { operations, durationMs, seed, limits } = schedule;
  const firstId = Math.max(0, ...operations.map(({ id }) => id)) + 1;
  const program = { type: "migration", atMs: 0, client: 0, deadlineMs: durationMs };
  const hasSleepers = schedule.profile === "releases" && [7, 11, 15].includes(seed % 32);
  const sleepers = hasSleepers ? [SLEEPER, SLEEPER + 1, SLEEPER + 2] : [];
  return {
    ...schedule,
    limits: { indexRows: new Rng(seed, "generate migrations").pick([2, 8, 15]), ...limits },
    operations: [
      ...operations,
      ...[0, 1, 2, ...(hasExtras(schedule) ? [UNTYPED] : []), ...sleepers].map((key) => ({
        ...program,
        key,
        id: firstId + key,
      })),
    ],
  };
}

async function* trade(process: Process): AsyncGenerator<Step, Step> {
  const { store, clock, rng, ending, timeoutMs, variant: level } = process;
  const coins = store.table(mintOf(clock, level), "coins");
  const release = releaseOf([mintOf(clock, level)]);
  partsOf(store).leases.calls.release = () => ({
    id: release.id,
    migrations: migrationMarkOf(release),
  });
  const handler = withoutFrames((_job, tx) => tx.table(coins).put(rng.pick(BUSY), worthAt(level)));
  // The row must live until its migration, also in a long run.
  const ttlMs = Math.max(TTL_MS, Math.floor(0.8 * timeoutMs));
  const calls: Promise<unknown>[] = [
    store.queue(MINT).work(handler, { signal: ending, graceMs: 0 }).catch(ignoreFault),
    ...KEYS.map((key) =>
      coins
        .put(key, worthAt(level), { timeoutMs: 1500, ttlMs: key === BRIEF ? ttlMs : undefined })
        .catch(ignoreFault),
    ),
    follow(process).catch(ignoreFault),
  ];
  yield says("begins");
  for (const deadline = clock.now() + timeoutMs; clock.now() < deadline && !ending.aborted;) {
    const [name, call] = rng.pick(Object.entries(callsOf(process)));
    calls.push(
      process.track(name, () => call().catch(failed)),
      rng.chance(400_000)
        ? usePurses(process, deadline - clock.now() < 0.55 * timeoutMs).catch(ignoreFault)
        : Promise.resolve(),
      store
        .put(COIN_PREFIX + rng.pick(TWINS), 1, { timeoutMs: 300, previous: true })
        .catch(ignoreFault),
    );
    await pause(clock, rng.below(rng.pick([5, 500])), ending);
  }
  await Promise.all(calls);
  return says("ends");
}

/** Makes untyped conditional writes, often enough to meet a pass. They only change `TWINS`, and the model says which ones must wait. */
async function* rewrite({
  store,
  clock,
  rng,
  ending,
  timeoutMs,
}: Process): AsyncGenerator<Step, Step> {
  const options = { timeoutMs: 100 };
  yield says("begins");
  for (const deadline = clock.now() + timeoutMs; clock.now() < deadline && !ending.aborted;) {
    const key = COIN_PREFIX + rng.pick(rng.pick([TWINS, KEYS]));
    const call = rng.chance(500_000)
      ? store.compareAndSet(key, { type: "value", value: 1 }, rng.pick([1, 1, undefined]), options)
      : store.transaction(async (tx) => {
          if ((await tx.get(key)) === 1) tx.put(key, 1);
        }, options);
    await Promise.all([call.catch(ignoreFault), pause(clock, rng.below(30), ending)]);
  }
  return says("ends");
}

/** Runs workflows that read a row, sleep, and write it back. */
async function* writeBack(process: Process): AsyncGenerator<Step, Step> {
  const { store, clock, rng, ending, timeoutMs, note } = process;
  const level = process.variant - SLEEPER;
  const [coins, queue] = [store.table(mintOf(clock, level), "coins"), store.queue("_sleepers")];
  const handler = workflow(async (_, flow) => {
    const read = await flow.step("read", async () => {
      const { value } = await coins.get("m", { timeoutMs: 600 });
      return { level, amount: value ?? worthAt(level), hasRow: value !== undefined };
    });
    if (!read.hasRow) return;
    await flow.sleep("rest", 1200);
    await flow.step("write", ({ tx }) => {
      try {
        tx.table(coins).put("n", read.amount);
      } catch {
        const text = `may not write with ${level} migrations what it has read with ${read.level}`;
        note(read.level === level ? broken("fitting-code-runs", text) : says(text));
      }
    });
  });
  const options = { signal: ending, graceMs: 0, concurrency: 4, wrapsWorkflow: true };
  const calls: Promise<unknown>[] = [
    queue.work(withoutFrames(handler), options).catch(ignoreFault),
  ];
  yield says("begins");
  for (const deadline = clock.now() + timeoutMs; clock.now() < deadline && !ending.aborted;) {
    calls.push(queue.enqueue(0, { timeoutMs: 600 }).catch(ignoreFault));
    await pause(clock, rng.below(1500), ending);
  }
  await Promise.all(calls);
  return says("ends");
}

function callsOf(process: Process): Record<string, () => Promise<Step>> {
  const { store, clock, rng, variant: level } = process;
  const [mint, reader] = [mintOf(clock, level), process.embedded() ?? store];
  const [key, busy, options] = [rng.pick(KEYS), rng.pick(BUSY), { timeoutMs: 600 }];
  const [coins, queue] = [store.table(mint, "coins"), store.queue(MINT)];
  const got = (...amounts: readonly unknown[]) => seen({ level, amounts });
  const put = (each: string) => coins.put(each, worthAt(level), options).catch(ignoreFault);
  return {
    put: () => Promise.all(BUSY.map(put)).then(() => got()),
    increment: () => store.increment(COIN_PREFIX + rng.pick(TWINS), 1, options).then(() => got()),
    enqueue: () => queue.enqueue(0, { ...options, maxAttempts: 1 }).then(() => got()),
    get: async () => got((await reader.table(mint, "coins").get(key, options)).value),
    async range() {
      const { value: amount, expiresInMs } = await coins.get(BRIEF, options);
      if (amount !== undefined && expiresInMs === undefined)
        return broken("migration-keeps-lifetime", `finds ${BRIEF} without a lifetime`);
      const { entries } = await coins.range({ start: key }, options);
      return got(...entries.map(({ value }) => value));
    },
    transaction: () =>
      store.transaction(async (tx) => {
        const amount = await tx.table(coins).get(key);
        tx.table(coins).put(busy, amount ?? worthAt(level));
        return got(amount, await tx.table(coins).get(busy));
      }, options),
    copy: () => store.use(mint, options).copy(key, busy).then(seen),
    look: () => reader.use(mint, options).look(key).then(seen),
    scan: () => store.use(mint, options).scan(key, rng.below(300)).then(seen),
    wait: () => store.waitForRelease({ timeoutMs: 1500 }).then(() => got()),
    list: () => list(process),
  };
}

async function follow({ store, clock, ending, note, variant: level }: Process): Promise<void> {
  const coins = store.table(mintOf(clock, level), "coins");
  for await (const { changes } of coins.watch({ signal: ending })) {
    const amounts = changes.filter(({ key }) => KEYS.includes(key)).map(({ value }) => value);
    if (amounts.length > 0) note(seen({ level, amounts }));
  }
}

async function list({ store }: Process): Promise<Step> {
  const { calls } = partsOf(store).leases;
  const { index, answer } = await calls.ask({ type: "migrations" }, { timeoutMs: 600 });
  const [last, text] = [
    answer.migrations.findLast(({ machine }) => machine === "mint"),
    `lists ${JSON.stringify(answer.migrations)}`,
  ];
  if (last?.state !== "done") return says(text);
  const check = inModel("complete-migration", ({ model }) => {
    const old = [...TWINS, ...KEYS].filter((key) => {
      const found = model.store.at(COIN_PREFIX + key, index);
      return (
        found && model.store.migrationsAt(COIN_PREFIX, found.modifiedIndex).at(-1) !== last.name
      );
    });
    const isRight = old.join() === last.failures.map(({ key }) => key).join();
    return isRight ? undefined : `${text}, but the old rows are [${old.join()}]`;
  });
  return { ...says(text, check), index };
}

function seen({ level, amounts }: { level: number; amounts: readonly unknown[] }): Step {
  const text = `finds ${JSON.stringify(amounts)} with ${level} migrations`;
  const isRight = amounts.every((amount) => (amount ?? worthAt(level)) === worthAt(level));
  return isRight ? says(text) : broken("reads-migrated-once", text);
}

function failed(error: unknown): Step {
  const { code } = error as Partial<RaftError>;
  return UNEXPECTED.includes(code)
    ? broken("no-uncaught-error", `fails with ${String(error)}`)
    : says(`fails with ${code}`);
}
