/** Section `adapters`: sessions, rate limits, socket.io and Keyv, each next to its adapter for Redis. */

import type { Clusters } from "../clusters.ts";
import { UNLIMITED_MS, type Job } from "../load/job.ts";
import { THIS_BUILD } from "../quorate/build.ts";
import { EmbeddedSystem } from "../quorate/embedded-cluster.ts";
import { IoredisServices } from "../redis/services.ts";
import type { Run } from "../run.ts";
import { variantOf } from "../system.ts";

const KEYS = 1000;
const MANY = 64;

const ADAPTER_LIBRARIES = ["keyv", "socket.io", "socket.io-adapter"] as const;
const REDIS_LIBRARIES = [
  "@keyv/redis",
  "@socket.io/redis-adapter",
  "connect-redis",
  "ioredis",
  "rate-limit-redis",
  "redis",
] as const;

const CALLS: Readonly<Record<string, Pick<Job, "adapter" | "operation">>> = {
  "session read": { adapter: "session", operation: "get" },
  "session write": { adapter: "session", operation: "put" },
  "rate limit check": { adapter: "limit", operation: "put" },
  "socket.io packet": { adapter: "socket.io", operation: "put" },
  "volatile socket.io packet": { adapter: "volatile socket.io", operation: "put" },
  "Keyv get": { adapter: "keyv", operation: "get" },
  "Keyv set": { adapter: "keyv", operation: "put" },
};

export async function measureAdapters(run: Run, clusters: Clusters): Promise<void> {
  const hasLibraries = clusters.hasLibraries("measure the adapters", ADAPTER_LIBRARIES);
  const hasRedis =
    clusters.compared.hasRedis &&
    clusters.hasLibraries("compare with the adapters for Redis", REDIS_LIBRARIES);
  if (!hasLibraries) return;
  const services = await clusters.add(
    EmbeddedSystem.start(THIS_BUILD, 3, { consistency: "lease" }),
  );
  const redis = await clusters.add(hasRedis && IoredisServices.start());
  const systems = [...services, ...redis.map((system) => variantOf(system, "Redis", {}))];
  for (const [name, call] of Object.entries(CALLS)) {
    const job = { ...call, keys: KEYS, concurrency: MANY, connections: 1, atFollower: true };
    for (const system of systems) {
      const once = { warmUpMs: 0, measureMs: UNLIMITED_MS, operations: KEYS };
      if (call.operation === "get")
        await run.measure(system, { ...job, ...once, operation: "put" });
      await run.warmUp(system, job, 20 * KEYS);
    }
    run.progress.step(name);
    await run.inTurns(systems, run.plan.rounds, async (system) => {
      const alone = await run.measure(system, { ...job, concurrency: 1 });
      run.record(system, { what: `µs per ${name}, one at a time` }, 1e6 / alone.perSecond);
      const { perSecond } = await run.measure(system, job);
      run.record(system, { what: `${name}s/s, ${MANY} at a time` }, perSecond);
    });
  }
}
