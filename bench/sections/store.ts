/** Sections `store`, `footprint`, `verify` and `memory`: the cost of many keys, and of many finished jobs. */

import type { Child } from "../child.ts";
import type { Clusters } from "../clusters.ts";
import { EtcdSystem } from "../etcd/cluster.ts";
import { UNLIMITED_MS } from "../load/job.ts";
import { mebibytes, usageOf } from "../process-usage.ts";
import { THIS_BUILD } from "../quorate/build.ts";
import { QuorateSystem } from "../quorate/cluster.ts";
import { EmbeddedSystem } from "../quorate/embedded-cluster.ts";
import type { Label, Load } from "../results.ts";
import type { Named, Run } from "../run.ts";
import { sum } from "../statistics.ts";
import type { SingleServer, System } from "../system.ts";
import { QUORATE_WORKERS } from "./loads.ts";

/** A load that ends after a number of operations. */
const COUNTED = { concurrency: 1000, warmUpMs: 0, measureMs: UNLIMITED_MS };

const WARM_UP_READS = 150_000;

/** A load of unknown duration consists of loads of this duration. */
const SLICE_MS = 1000;

/**
 * Each system is a single server. It gets all keys twice, is killed and started again, and answers reads of random keys. Then a second
 * member joins quorate while writes continue.
 */
export async function measureStore(run: Run, clusters: Clusters): Promise<void> {
  const { etcd } = clusters.compared;
  for (const keys of run.plan.entries) {
    const ours = await clusters.ofEachBuild((build) => QuorateSystem.start(build, 1));
    const systems = [
      ...ours,
      ...(await clusters.add(etcd && EtcdSystem.start(etcd, 1))),
      ...(await clusters.redis()),
    ];
    for (const system of systems) await fillAndRestart(run, system, keys);
    const reads = { operation: "get", random: true, keys } as const;
    for (const system of systems) await run.warmUp(system, reads, WARM_UP_READS);
    run.progress.step(`reading ${keys} keys`);
    await run.inTurns(systems, run.plan.rounds, async (system) => {
      const { perSecond } = await run.measure(system, reads);
      run.record(system, labelOf("random reads/s", keys), perSecond);
    });
    run.progress.step(`sending ${keys} keys to a new member`);
    for (const system of ours) await addMember(run, system, keys);
    await clusters.stop();
  }
}

/**
 * Measures the memory of `quorate node`, and of a service that calls `embed` and writes the keys through its own client. Memory does not
 * depend on the order of the start, so each build has only one member.
 */
export async function measureFootprint(run: Run, clusters: Clusters): Promise<void> {
  for (const keys of run.plan.entries) {
    const fill = async (
      what: string,
      starting: Promise<System>,
      connections: number,
    ): Promise<void> => {
      for (const system of await clusters.add(starting)) {
        run.progress.step(`writing ${keys} keys to ${system.name}`);
        const writes = { ...COUNTED, connections, keys, operations: 2 * keys };
        const { residentBytes } = await run.measure(system, writes);
        run.record(system, labelOf(what, keys), mebibytes(residentBytes));
      }
      await clusters.stop();
    };
    for (const build of new Set(clusters.builds)) {
      await fill("MiB of a member", QuorateSystem.start(build, 1), 8);
      const service = EmbeddedSystem.start(build, 1, { snapshots: true, thread: true });
      await fill("MiB of a service with embed", service, 1);
    }
  }
}

/** Measures the writes of three members while they compare their states, and then for the same time without a check. */
export async function measureVerify(run: Run, clusters: Clusters): Promise<void> {
  for (const keys of run.plan.entries) {
    for (const system of await clusters.add(QuorateSystem.start(THIS_BUILD, 3))) {
      run.progress.step(`writing ${keys} keys to ${system.name}`);
      await run.measure(system, { ...COUNTED, keys, operations: keys });
      await using client = system.connect();
      const record = (what: string, value: number): void =>
        run.record(system, labelOf(what, keys), value);
      const check = async (what: string): Promise<void> => {
        const start = performance.now();
        const { members } = await client.verify();
        if (members.some(({ result }) => result !== "equal"))
          throw new Error(JSON.stringify(members));
        record(what, performance.now() - start);
      };
      const writeUntil = async (isEnough: (slices: number) => boolean): Promise<number[]> => {
        const rates: number[] = [];
        do
          rates.push(
            (await run.measure(system, { keys, warmUpMs: 0, measureMs: SLICE_MS })).perSecond,
          );
        while (!isEnough(rates.length));
        return rates;
      };
      run.progress.step("comparing the states");
      await run.inTurns([system], run.plan.rounds, async () => {
        let hasEnded = false;
        const checking = check("ms for a check under load").finally(() => (hasEnded = true));
        const [during] = await Promise.all([writeUntil(() => hasEnded), checking]);
        const without = await writeUntil((slices) => slices === during.length);
        record("writes/s during a check", sum(during) / during.length);
        record("writes/s without a check", sum(without) / without.length);
        await check("ms for a check at rest");
      });
    }
    await clusters.stop();
  }
}

/**
 * Measures the memory of three members, without garbage, as more and more jobs have finished. The heap is what their objects and buffers
 * need. The memory of the processes also contains free room that V8 and `malloc` keep, which varies by some MiB in each member.
 */
export async function measureMemory(run: Run, clusters: Clusters): Promise<void> {
  const systems = await clusters.quorate();
  const job = { operation: "enqueue", connections: QUORATE_WORKERS } as const;
  let before = 0;
  for (const count of run.plan.entries) {
    run.progress.step(`${count} jobs`);
    for (const system of systems) {
      await run.measure(system, { ...job, ...COUNTED, operations: count - before });
      await recordMemory(run, system, { count, unit: "finished jobs" });
    }
    before = count;
  }
}

/** Records the memory of all members, without garbage, as figures of `source`. */
export async function recordMemory(
  run: Run,
  system: QuorateSystem,
  load: Load,
  source: Named = system,
): Promise<void> {
  const probes = await Promise.all(
    system.members.map((member) => member.run({ probe: "collect" })),
  );
  const heapBytes = sum(probes.map((probe) => probe.heapBytes ?? 0));
  run.record(source, { what: "heap in MiB", load }, mebibytes(heapBytes));
  const bytes = system.pids.flatMap((pid) => usageOf(pid)?.anonymousBytes ?? []);
  if (bytes.length > 0) run.record(source, { what: "memory in MiB", load }, mebibytes(sum(bytes)));
}

async function fillAndRestart(run: Run, system: SingleServer, keys: number): Promise<void> {
  run.progress.step(`writing ${keys} keys to ${system.name}`);
  const writes = { ...COUNTED, keys, operations: keys };
  // The first pass warms the server up.
  await run.measure(system, writes);
  const members = system instanceof QuorateSystem ? system.members : [];
  const [blockedMs] = await longestBlocks(members, async () => {
    const { perSecond, residentBytes } = await run.measure(system, writes);
    run.record(system, labelOf("writes/s", keys), perSecond);
    run.record(system, labelOf("memory in MiB", keys), mebibytes(residentBytes));
  });
  run.record(system, labelOf("ms until it is readable again", keys), await system.restart());
  run.record(system, labelOf("longest block in ms, writing", keys), blockedMs);
}

async function addMember(run: Run, system: QuorateSystem, keys: number): Promise<void> {
  const admit = await system.launchNew("n2");
  const end = new AbortController();
  const writeMeanwhile = async (): Promise<void> => {
    while (!end.signal.aborted)
      await run.measure(system, { perSecond: 1000, warmUpMs: 0, measureMs: 500, keys });
  };
  const [sending, receiving] = await longestBlocks(system.members, () =>
    Promise.all([writeMeanwhile(), admit().finally(() => end.abort())]),
  );
  run.record(system, labelOf("longest block in ms, sending", keys), sending);
  run.record(system, labelOf("longest block in ms, receiving", keys), receiving);
}

function labelOf(what: string, keys: number): Label {
  return { what, load: { count: keys, unit: "keys" } };
}

/** Returns the longest time in milliseconds that the event loop of each member was blocked during `action`. */
async function longestBlocks(
  members: readonly Child[],
  action: () => Promise<unknown>,
): Promise<number[]> {
  await Promise.all(members.map((member) => member.run({ probe: "watch" })));
  await action();
  const results = await Promise.all(members.map((member) => member.run({ probe: "report" })));
  return results.map(({ elapsedMs }) => elapsedMs);
}
