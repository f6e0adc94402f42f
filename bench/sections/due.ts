/** Section `due`: very many things become due at one moment, while another client makes calls that touch none of them. */

import { setTimeout as sleep } from "node:timers/promises";
import type { Client } from "../../src/index.ts";
import type { Clusters } from "../clusters.ts";
import { importFrom } from "../quorate/build.ts";
import type { Build } from "../quorate/build.ts";
import { QuorateSystem } from "../quorate/cluster.ts";
import type { Run } from "../run.ts";

const PATIENT = { timeoutMs: 600_000 };
const PART = 500;
const PARTS_PER_LEASE = 40;

/** Number of parts that are added at a time. */
const LANES = 4;

/** A sample of this size shows how long it will take to add all things. */
const SAMPLE = 20_000;

/** Maximum time in milliseconds for which the calls are measured. A million things need minutes to end. */
const OBSERVED_MS = 20_000;

interface Kind {
  /** Maximum number of things, if they take long to add. */
  readonly maxCount?: number;
  /** Returns a function that adds things which are due at `at`, in milliseconds since 1970. */
  adder(
    db: Client,
    name: string,
    at: number,
    build: Build,
  ): (ids: readonly string[]) => Promise<unknown>;
  isLeft(db: Client, name: string): Promise<boolean>;
}

const KINDS: Readonly<Record<string, Kind>> = {
  keys: {
    adder: (db, name, at) => (ids) =>
      db.transaction((tx) => ids.forEach((id) => tx.put(name + id, 1, { ttlMs: msUntil(at) }))),
    isLeft: hasKeys,
  },
  "keys of leases": {
    adder(db, name, at) {
      let parts = 0;
      let granting: ReturnType<Client["grantLease"]>;
      return async (ids) => {
        const isNew = parts++ % PARTS_PER_LEASE === 0;
        if (isNew) granting = db.grantLease({ ttlMs: PATIENT.timeoutMs });
        const lease = await granting;
        if (isNew) setTimeout(() => void lease.release(), msUntil(at)).unref();
        await db.transaction((tx) => ids.forEach((id) => tx.put(name + id, 1, { lease })));
      };
    },
    isLeft: hasKeys,
  },
  jobs: {
    adder(db, name, at) {
      const queue = db.queue(name);
      const configured = queue.configure({ maxWaiting: 10_000_000 });
      return (ids) =>
        configured.then(() => queue.enqueueMany(ids.map(() => ({ data: 1, at: new Date(at) }))));
    },
    isLeft: hasDelayedJobs,
  },
  workflows: {
    maxCount: 100_000,
    adder(db, name, at, build) {
      const queue = db.queue(name);
      const configured = queue.configure({ maxWaiting: 10_000_000, maxRunning: PART });
      const working = configured.then(async () => {
        const { workflow } = await importFrom(build.folder, "quorate");
        const handler = workflow((_, flow) => flow.sleep("rest", { at: new Date(at) }));
        void queue.work(handler, { concurrency: PART });
      });
      let added = 0;
      return async (ids) => {
        const count = (added += ids.length);
        await working;
        await queue.enqueueMany(ids.map(() => ({ data: 1 })));
        while ((await queue.status()).delayed < count && Date.now() < at) await sleep(50);
      };
    },
    isLeft: hasDelayedJobs,
  },
};

const CALLS: Readonly<Record<string, (db: Client) => Promise<unknown>>> = {
  get: (db) => db.get("other/1"),
  put: (db) => db.put("other/1", 1),
  range: (db) => db.range({ prefix: "other/" }),
};

export async function measureDue(run: Run, clusters: Clusters): Promise<void> {
  for (const [unit, kind] of Object.entries(KINDS))
    for (const build of clusters.builds) {
      const count = Math.min(run.plan.entries.at(-1) ?? 0, kind.maxCount ?? Infinity);
      for (const system of await clusters.add(QuorateSystem.start(build, 1)))
        await measureKind(run, system, kind, { count, unit });
      await clusters.stop();
    }
}

async function measureKind(
  run: Run,
  system: QuorateSystem,
  kind: Kind,
  load: { count: number; unit: string },
): Promise<void> {
  run.progress.step(`adding ${load.count} ${load.unit} to ${system.name}`);
  await using db = system.connect(PATIENT);
  await using other = system.connect(PATIENT);
  const at = await safeMoment(db, kind, load.count, system.build);
  await addAll(load.count, kind.adder(db, "due/", at, system.build));
  if (Date.now() > at) throw new Error(`the ${load.unit} became due before all were added`);
  run.progress.step(`waiting until the ${load.unit} are due`);
  await sleep(msUntil(at - 500));

  run.progress.step(`ending ${load.count} ${load.unit}`);
  const ended = new AbortController();
  const time = async (name: string, call: () => Promise<unknown>): Promise<void> => {
    let longestMs = 0;
    while (!ended.signal.aborted) {
      await sleep(10);
      const sentAt = performance.now();
      await call();
      longestMs = Math.max(longestMs, performance.now() - sentAt);
    }
    run.record(system, { what: `longest ${name} in ms`, load }, longestMs);
  };
  const untilEnded = async (): Promise<void> => {
    let isLeft: boolean;
    while ((isLeft = await kind.isLeft(db, "due/")) && Date.now() < at + OBSERVED_MS)
      await sleep(1000);
    ended.abort();
    if (!isLeft)
      run.record(system, { what: "s until all have ended", load }, (Date.now() - at) / 1000);
  };
  await Promise.all([
    untilEnded(),
    ...Object.entries(CALLS).map(([name, call]) => time(name, () => call(other))),
  ]);
}

/** Returns a moment by which `count` things can be added. The first sample only counts once, because it also warms up the member. */
async function safeMoment(db: Client, kind: Kind, count: number, build: Build): Promise<number> {
  const [startedAt, sample] = [Date.now(), Math.min(SAMPLE, count)];
  const add = kind.adder(db, "sample/", startedAt + 86_400_000, build);
  await addAll(sample, add);
  const warmAt = Date.now();
  await addAll(sample, add, sample);
  const addingMs = ((Date.now() - warmAt) * count) / sample;
  // Adding gets slower as the database grows.
  return Date.now() + 3000 + (warmAt - startedAt) + Math.ceil((2 + count / 250_000) * addingMs);
}

async function addAll(count: number, add: ReturnType<Kind["adder"]>, first = 0): Promise<void> {
  let added = 0;
  const nextId = (): string => String(1e9 + first + added++);
  const lane = async (): Promise<void> => {
    for (let left; (left = count - added) > 0;)
      await add(Array.from({ length: Math.min(PART, left) }, nextId));
  };
  await Promise.all(Array.from({ length: LANES }, lane));
}

async function hasDelayedJobs(db: Client, name: string): Promise<boolean> {
  return (await db.queue(name).status()).delayed > 0;
}

/** A local read also finds keys that are overdue. */
async function hasKeys(db: Client, prefix: string): Promise<boolean> {
  return (await db.range({ prefix, limit: 1 }, { consistency: "local" })).entries.length > 0;
}

function msUntil(at: number): number {
  return Math.max(1, at - Date.now());
}
