/** Processes that write the tables of a drawn program in every way, and read them while indexes are built and rows are migrated. */

import { pause } from "../../../../../src/raft/util/scope.ts";
import { partsOf } from "../../../../../src/store/client/client.ts";
import type { Cache } from "../../../../../src/store/watch/client/cache.ts";
import type {
  IndexDefinition,
  IndexInfo,
} from "../../../../../src/store/modules/protocol/indexes.ts";
import { migrationMarkOf, releaseOf } from "../../../../../src/store/releases/protocol.ts";
import { withDeployment } from "../../../schedule/deployment.ts";
import type { Fault, Schedule } from "../../../schedule/schedule.ts";
import { deepEqual } from "../../../util/deep-equal.ts";
import { Rng } from "../../../util/random.ts";
import { Swarm } from "../../../util/swarm.ts";
import { broken, ignoreFault, inModel, LEASE_TTL_MS, says } from "../../clients/process.ts";
import type { Process, Step } from "../../clients/process.ts";
import { isComplete, listingOf, valuesIn } from "../../model/naive-indexes.ts";
import { PUBLISHER_TTL_MS } from "../channels.ts";
import type { Feature } from "../feature.ts";
import { attempt, claims, rowFor, visitsOf, written, type Visit } from "./visits.ts";
import { carry, enqueue, work } from "./flows.ts";
import { ask, firstBuildMs, lateBuildsMs, swapped } from "./module.ts";
import type { Act, Answer, Entry, Question } from "./module.ts";
import {
  describePlain,
  isRow,
  KEYS,
  listOf,
  migrated,
  MODULE,
  Program,
  programOf,
  type Build,
  type Table,
} from "./program.ts";
import { gives, isOutdated, propertyOf, rowsFor, rowsOf, TableChecks } from "./table-checks.ts";

/** The only row whose lifetime other calls change. */
const PROLONGED = "a";

/** Finds the key in a finding about a unique index. */
const DUPLICATE = /in the unique index \S+: change or delete it \("([^"]+)"/g;

/** Each seed leaves out some of these calls, and some ways to write and to read. */
const CALLS = { command, put, race, write, read, enqueue, carry, list };
const UNTYPED = ["untyped", "increment", "untypedSwap", "untypedCopy"] as const;
const DELETIONS = ["delete", "deletePrefix", "expire", "lease", "lifetime"] as const;
const WRITES = [...UNTYPED, ...DELETIONS, "compareAndSet", "list", "swap"] as const;
const READS = ["table", "query", "query in service", "table in service", "cache"] as const;

export const tables: Feature = {
  type: "table",
  plan: withTables,
  program: visit,
  checks: [TableChecks],
  ending: { type: "table", call: "complete all indexes", program: complete },
  maxTtlMs: PUBLISHER_TTL_MS,
};

/** Adds a process with the old code and one with the new code, restarts with other builds, and a deployment. Each eighth seed gets them. */
function withTables(given: Schedule): Schedule {
  const { seed, profile } = given;
  const rng = new Rng(seed, "generate tables");
  if (![8, 12].includes(seed % 16) && profile !== "indexes" && profile !== "releases") return given;
  const deploys = given.deployAtMs === undefined && rng.chance(850_000);
  const schedule = deploys ? withDeployment(given, rng.chance(250_000)) : given;
  const { nodes, operations, faults, durationMs, deployAtMs = durationMs } = schedule;
  const firstId = Math.max(0, ...[...operations, ...faults].map(({ id }) => id)) + 1;
  const program = { type: "table", atMs: 0, client: 0, deadlineMs: durationMs };
  const hasRestarts = new Program(seed, true).features.has("other indexes") && !given.isCanary;
  const restarts = listOf(hasRestarts ? 4 : 0, (at): Fault => {
    const atMs =
      at < 3
        ? rng.between(firstBuildMs(schedule), deployAtMs)
        : rng.between(lateBuildsMs(schedule), durationMs);
    const action = { type: "crash", target: rng.below(nodes), downMs: 20 } as const;
    return { id: firstId + at, when: { type: "at", atMs }, action };
  });
  const indexRows = rng.pick([1, 1, 2, 3, 8]);
  return {
    ...schedule,
    programSeed: seed,
    limits: { ...schedule.limits, indexRows, indexBytes: rng.pick([300, 3000]) },
    operations: [...operations, ...listOf(2, (key) => ({ ...program, key, id: firstId + key }))],
    faults: [...faults, ...restarts],
    ...(rng.chance(500_000) && { callsNewCode: true }),
  };
}

/** Starts a few calls at a time. It does not wait for them, because a call that needs an incomplete index or another release takes long. */
async function* visit(process: Process): AsyncGenerator<Step, Step> {
  const { store, clock, rng, ending, timeoutMs } = process;
  const next = visitsOf(process);
  const first = next();
  const { program, module, pace } = first;
  const release = releaseOf([module]);
  const reported = { id: release.id, migrations: migrationMarkOf(release) };
  partsOf(store).leases.calls.release = () => reported;
  const calls: Promise<unknown>[] = [work(first)];
  const kinds = new Swarm(program.seed, "calls", Object.keys(CALLS) as (keyof typeof CALLS)[]);
  const callSome = (table?: Table): void => {
    const kind = rng.chance(600_000) ? CALLS[kinds.pick(rng)] : rng.pick([read, write, enqueue]);
    for (let left = rng.between(1, 3); left > 0; left -= 1) calls.push(kind(next(table)));
  };
  // A pass is short, so few calls would meet it by chance. Each untyped write has its own rule for old rows.
  const rush = (table: Table): void => {
    if (ending.aborted) return;
    for (let left = 2; left > 0; left -= 1) callSome(table);
    for (const way of rng.shuffled(UNTYPED)) calls.push(write(next(table), way));
  };
  for (const table of program.tables) {
    calls.push(follow(next(table), rush).catch(ignoreFault));
    for (const key of first.build.isNew ? [] : KEYS) calls.push(fill(next(table), key));
  }
  yield says("begins");
  for (const deadline = clock.now() + timeoutMs; clock.now() < deadline && !ending.aborted;) {
    callSome();
    await pause(clock, rng.below(rng.pick([5, 200 * pace, 500 * pace])), ending);
  }
  // The watches end first, and add no more calls afterwards.
  await Promise.all(calls);
  await Promise.all(calls);
  for (const cache of await Promise.all(first.caches.values())) cache?.close();
  return says("ends");
}

/** Writes a first row. Some live until the middle of the run or longer. */
function fill(each: Visit, key: string): Promise<Step> {
  const { rng, timeoutMs } = each;
  const ttlMs = rng.chance(250_000) ? rng.between(timeoutMs / 2, timeoutMs) : undefined;
  return attempt(each, `put ${key}`, async () => {
    await each.rows.put(key, rowFor(each), { ttlMs: ttlMs && Math.ceil(ttlMs), timeoutMs: 2000 });
    return written(each.id);
  });
}

function command(each: Visit, first: readonly Act[] = []): Promise<Step> {
  const { store, rng, id, program, module, options } = each;
  // Small commands are more likely to share an entry.
  const length = first.length === 0 ? rng.between(1, 4) : rng.pick([0, 0, 0, 1, 3]);
  const others = listOf(length, (): Act => {
    const own = rng.pick([each.table, rng.pick(program.tables)]);
    const [table, key] = [own.name, program.keyToWrite(rng)];
    return rng.pick<() => Act>([
      () => questionOf(own, rng, false),
      () => questionOf(own, rng, false),
      () => ({ table, key }),
      () => ({ table, key, row: program.row(own, id, rng) }),
      () => ({ table, key, row: program.row(own, id, rng), ttlMs: rng.pick([undefined, 200]) }),
      () => ({ table, swap: [...new Set([key, program.keyToWrite(rng)])] }),
    ])();
  });
  const acts = [...first, ...others];
  return attempt(each, `act ${shown(acts)}`, async () =>
    written(id, describePlain(await store.use(module, options).act(id, acts))),
  );
}

/** The puts of one moment share a batch. */
function put(each: Visit, row = rowFor(each)): Promise<Step> {
  const key = each.program.keyToWrite(each.rng);
  return attempt(each, `put ${key} ${shown(row)}`, async () => {
    await each.rows.put(key, row);
    return written(each.id);
  });
}

/** Commands look up the values of a put in flight, which the leader does not foresee. Two of them can share an entry. */
function race(each: Visit): Promise<unknown> {
  const [{ table, rng }, putting] = [each, { ...each, id: `${each.id}+` }];
  const row = rowFor(putting);
  const questions = table.indexes.flatMap((index) => {
    const equal = index.kind === "index" ? undefined : valuesIn(index, row);
    return isComplete(equal) ? { table: table.name, name: index.name, equal } : [];
  });
  const ids = [each.id, `${each.id}b`].slice(rng.below(2));
  return Promise.all([
    put(putting, row),
    ...ids.map((id) => command({ ...each, id }, rng.shuffled(questions).slice(0, 1))),
  ]);
}

/** Changes rows in one of the other ways. */
function write(each: Visit, way?: (typeof WRITES)[number]): Promise<Step> {
  const { store, rows, table, program, clock, rng, id, options } = each;
  const [key, other, row] = [program.keyToWrite(rng), program.keyToWrite(rng), rowFor(each)];
  // An untyped write of a row would count as migrated. The model says which of these calls must wait for the pass.
  const [untyped, value] = [table.prefix + rng.pick(KEYS), rng.pick([1, program.value(id, 200)])];
  /** Those that resolve with true have written a row with `id`. */
  const ways: Readonly<Record<(typeof WRITES)[number], () => Promise<unknown>>> = {
    delete: () => rows.delete(key, options),
    deletePrefix: () => rows.deletePrefix(rng.pick([key, key, key, "a", ""]), options),
    expire: () => rows.expire(PROLONGED, 100, options),
    untyped: () => store.put(table.prefix + key, value as number, options),
    increment: () => store.increment(untyped, 1, options),
    untypedSwap: () => store.compareAndSet(untyped, { type: "value", value: 1 }, 1, options),
    untypedCopy: () =>
      store.transaction(async (tx) => {
        if ((await tx.get(untyped)) === 1) tx.put(untyped, 1);
      }, options),
    compareAndSet: async () =>
      (await rows.compareAndSet(key, { type: "absent" }, row, options)).status === "ok",
    list: () =>
      store.transaction(async (tx) => {
        const own = tx.table(rows);
        const writes = [() => own.put(other, rowFor(each)), () => own.put(key, rowFor(each))];
        for (const run of rng.shuffled([...writes, () => own.delete(other)])) run();
        own.put(key, row);
        return (await own.get(key)) !== undefined;
      }, options),
    swap: () =>
      store.transaction(async (tx) => {
        const keys = [...new Set([key, other])];
        const found = await Promise.all(keys.map((one) => tx.table(rows).get(one)));
        const writes = swapped(table, keys, found, id);
        for (const [one, next] of writes) tx.table(rows).put(one, next);
        return writes.length > 0;
      }, options),
    async lease() {
      const lease = await store.grantLease({ ttlMs: LEASE_TTL_MS, ...options });
      try {
        await rows.put(key, row, { lease, ...options });
        await pause(clock, rng.below(500));
      } finally {
        await lease.release().catch(ignoreFault);
      }
      return true;
    },
    async lifetime() {
      const ttlMs = rng.between(20, 400);
      await rows.put(key, row, { ttlMs, ...options });
      // Members round their clocks.
      await pause(clock, ttlMs + 5);
      await read({ ...each, id: "" }, each.hasCorrectClocks && key !== PROLONGED ? id : undefined);
      return true;
    },
  };
  const name = way ?? (rng.chance(700_000) ? each.pick("writes", WRITES) : rng.pick(WRITES));
  return attempt(each, `${name} ${key},${other} ${shown(row)}`, async () =>
    (await ways[name]?.()) === true ? written(id) : says("ends"),
  );
}

/** Reads in one way, and follows the cursor. `expired` is the id of a row whose lifetime is over. */
async function read(each: Visit, expired?: string): Promise<void> {
  const { rng, program, module, table, options, clock } = each;
  const way = each.pick("reads", READS);
  if (way === "cache") {
    await attempt(each, "read the cache", () => readCache(each));
    return;
  }
  const client = (way.endsWith("service") ? each.embedded() : undefined) ?? each.store;
  const isDirect = way.startsWith("table");
  const others = listOf(rng.below(3), () => questionOf(rng.pick(program.tables), rng));
  const send = async (question: Question) => {
    type Answers = { build: Build; answers: readonly (Answer | null)[] };
    const [calls, rows] = [client.use(module, options), client.table(module, table.name)];
    if (!isDirect && question.range === undefined) return (await calls.get(question)) as Answers;
    const pauseMs = rng.below(rng.pick([1, 20, 250]));
    if (!isDirect) return (await calls.ask([question, ...others], pauseMs)) as Answers;
    return { build: each.build, answers: [await ask(rows, question, options)] };
  };
  let next: Question | undefined = questionOf(table, rng, expired === undefined ? undefined : true);
  if (isDirect && !next.name && !next.range) {
    await get(each, client);
    return;
  }
  // The cursor of a failed row has its old values, which the caller does not see. These are the rows that a cursor can stand for.
  let cursors: (Entry | undefined)[] = [undefined];
  for (let pages = 0; next !== undefined && cursors.length > 0 && pages < 4; pages += 1) {
    const questions: readonly [Question, ...Question[]] = [next, ...others];
    next = undefined;
    await attempt(each, `ask the ${way} ${shown(questions)}`, async () => {
      const [question] = questions;
      const { build, answers } = await send(question);
      const { entries, next: after } = answers[0]?.page ?? {};
      if (after !== undefined) next = { ...question, range: { ...question.range, after } };
      if (expired && describePlain(answers).includes(`"id":"${expired}"`))
        return broken("no-expired-reads", `finds ${expired} after its lifetime`);
      const property = propertyOf(questions.slice(0, answers.length));
      const [key = "", former] = [entries?.at(-1)?.key, cursors];
      cursors = [];
      return claims(property, `finds ${shown({ build, answers })}`, (state) => {
        const isTrue = answers.every((answer, at) => {
          const asked = questions[at] as Question;
          const own = program.table(asked.table);
          if (!answer) return true;
          if (asked.name && isOutdated(state, own, build)) return false;
          return (at === 0 ? former : [undefined]).some((last) =>
            gives(own, build, rowsFor(state, own, build), { ...asked, last }, answer, isDirect),
          );
        });
        if (isTrue) cursors.push({ key, value: rowsFor(state, table, build).get(key) });
        return isTrue;
      });
    });
    await pause(clock, rng.below(50));
  }
}

/** `migration-keeps-lifetime`: a row has a lifetime exactly if the model says so. */
function get(each: Visit, client: Visit["store"]): Promise<Step> {
  const [{ table, module, options }, key] = [each, each.rng.pick(KEYS)];
  return attempt(each, `get ${key}`, async () => {
    const found = await client.table(module, table.name).get(key, options);
    const { value, expiresInMs } = found;
    const isMortal = expiresInMs !== undefined;
    if (value !== undefined)
      each.record(
        claims(
          "migration-keeps-lifetime",
          `finds ${key} ${isMortal ? "with" : "without"} a lifetime`,
          ({ mortal }) => mortal.includes(table.prefix + key) === isMortal,
          found.index,
        ),
      );
    return sees(each, [[key, value]]);
  });
}

/** Reads all rows from a cache that lives as long as the process. */
async function readCache(each: Visit): Promise<Step> {
  const { rows, table, caches, options } = each;
  const loading = caches.get(table) ?? rows.cache(options).catch(ignoreFault);
  const cache: Cache<unknown> | undefined = await caches.set(table, loading).get(table);
  if (cache === undefined) return (caches.delete(table), says("has no cache"));
  await cache.reached((await each.store.get(table.prefix, options)).index, options);
  return sees(
    each,
    KEYS.map((key) => [key, cache.get(key)]),
  );
}

/** Calls `onPass` when a row changes but keeps its id. A watch ends at the first row that its code cannot read. */
async function follow(each: Visit, onPass: (table: Table) => void): Promise<void> {
  const ids = new Map<string, unknown>();
  for await (const { changes, index } of each.rows.watch({ signal: each.ending })) {
    const last = new Map(changes.map(({ key, value }) => [key, value]));
    if (last.size > 0) each.record(sees(each, [...last], index));
    if ([...last].some(([key, row]) => isRow(row) && ids.get(key) === row.id)) onPass(each.table);
    for (const [key, row] of last) ids.set(key, isRow(row) && row.id);
  }
}

function sees(
  { table, build }: Visit,
  all: readonly (readonly [string, unknown])[],
  at?: number,
): Step {
  const isTrue: Parameters<typeof claims>[2] = (state) =>
    all.every(([key, found]) =>
      gives(table, build, rowsOf(state, table), { table: table.name, equal: [key] }, { found }),
    );
  return claims("reads-migrated-once", `finds ${shown({ build, all })}`, isTrue, at);
}

/** Asks for the state of the indexes, or of the last migration. `complete-migration`: when a pass is done, exactly the rows that it lists as failed are old. */
function list(each: Visit): Promise<Step> {
  const { store, rng, table, options } = each;
  if (rng.chance(400_000))
    return attempt(each, "list the indexes", async () => {
      const listed = await store.listIndexes(options);
      return claims("correct-index-reads", `finds ${JSON.stringify(listed)}`, (state) =>
        deepEqual(listed.map(listingOf), state.listing),
      );
    });
  return attempt(each, "list the migrations", async () => {
    if (rng.chance(300_000)) await store.waitForRelease({ timeoutMs: 1500 });
    const { index, answer } = await partsOf(store).leases.calls.ask(
      { type: "migrations" },
      options,
    );
    const last = answer.migrations.findLast(
      (one) => one.module === MODULE && one.table === table.storedName,
    );
    const text = `lists ${JSON.stringify(last)}`;
    if (last?.state !== "done") return says(text);
    const check = inModel("complete-migration", ({ model }) => {
      const old = KEYS.filter((key) => {
        const at = model.store.at(table.prefix + key, index)?.modifiedIndex;
        return at && model.store.migrationsAt(table.prefix, at).at(-1) !== last.name;
      });
      const isRight = old.join() === last.failures.map(({ key }) => key).join();
      return isRight ? undefined : `${text}, but the old rows are [${old.join()}]`;
    });
    return { ...says(text, check), index };
  });
}

/** `indexes-get-ready`: each index gets ready or is dropped, and refuses writes only while the active release or a ready instance has it. */
async function complete(process: Process): Promise<Step> {
  const { store, clock, timeoutMs } = process;
  const deadline = clock.now() + (2 * timeoutMs) / 3;
  const advance = async (): Promise<readonly object[]> => {
    const all = await store.listIndexes();
    const releases = await store.listReleases();
    const instances = releases.flatMap((each) => each.instances);
    // Without a ready instance no call runs. So this follows the advice of the findings, and deletes the rows that are rightly named.
    if (instances.every(({ state }) => state !== "ready")) {
      const text = instances.flatMap(({ findings }) => findings).join();
      const named = new Set(Array.from(text.matchAll(DUPLICATE), ([, key = ""]) => key));
      for (const key of named) if (await hasTwin(process, key)) await store.delete(key);
      if (named.size > 0) return instances;
    }
    const added = releases
      .filter((each) => each.instances.some(({ state }) => state === "ready"))
      .flatMap(({ changes }) => changes.filter((text) => text.startsWith("adds")));
    let active: readonly IndexDefinition[] = [];
    await process.track("look at the log", async () =>
      says("has looked", (scene) => void (active = scene.checksOf(TableChecks).active)),
    );
    const isStale = ({ name, isEnforced }: IndexInfo) =>
      isEnforced &&
      !added.some((text) => text.includes(`.${name} (`)) &&
      !active.some((each) => each.name === name);
    return all.filter((each) => each.state !== "ready" || isStale(each));
  };
  for (; ; await pause(clock, 250)) {
    const left = await advance().catch(ignoreFault);
    if (left?.length === 0) return says("has completed all indexes");
    if (clock.now() > deadline)
      return broken("indexes-get-ready", `still finds ${JSON.stringify(left)}`);
  }
}

/** Whether another row has the same values in a unique index, before or after the migrations. */
async function hasTwin({ schedule, store }: Process, key: string): Promise<boolean> {
  const table = programOf(schedule)?.tables.find(({ prefix }) => key.startsWith(prefix));
  if (table === undefined) return false;
  const { entries } = await store.range({ prefix: table.prefix });
  const own = entries.find((each) => each.key === key);
  const uniques = table.indexes.filter(({ kind }) => kind === "unique");
  return uniques.some((index) =>
    [table.first, table.migrations.length].some((level) => {
      const valuesOf = (row: unknown) => valuesIn(index, migrated(table, row, level));
      const values = valuesOf(own?.value);
      return entries.some(
        (each) => each !== own && values && deepEqual(valuesOf(each.value), values),
      );
    }),
  );
}

function questionOf(own: Table, rng: Rng, isRange = rng.chance(600_000)): Question {
  const fitting = own.indexes.filter(({ kind }) => kind !== (isRange ? "count" : "index"));
  const index = rng.chance(300_000) ? undefined : rng.shuffled(fitting)[0];
  const pools = index?.fields.map((field) => own.fields.get(field) ?? []) ?? [KEYS];
  const asked = { table: own.name, ...(index && { name: index.name }) };
  const equal = pools.map((pool) => rng.pick(pool));
  if (!isRange) return { ...asked, equal };
  const fixed = index ? rng.pick([0, rng.below(pools.length + 1)]) : 0;
  const bounds = pools[fixed];
  const bound = () => (bounds !== undefined && rng.chance(250_000) ? rng.pick(bounds) : undefined);
  const order = { reverse: rng.chance(500_000), limit: rng.pick([1, 2, 3, 100, 100]) };
  return {
    ...asked,
    equal: equal.slice(0, fixed),
    range: { start: bound(), end: bound(), ...order },
  };
}

/** Describes a value for the trace, without the parts of rows that can be large. */
function shown(value: unknown): string {
  return JSON.stringify(value, (name, part: unknown) =>
    name === "b" || name === "list" ? undefined : part,
  );
}
