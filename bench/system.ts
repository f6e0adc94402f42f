/** A tested system: its server processes, and the process that sends the load. */

import { Child, ownPids } from "./child.ts";
import { diskBytesWritten } from "./disk-probe.ts";
import type { Job } from "./load/job.ts";
import { measuredOf, type Measured, type Sample } from "./measured.ts";
import { busyness, usageOf } from "./process-usage.ts";

/**
 * `other build` is the one that `--against` names. The names up to `delayed jobs` are other ways to use this build. etcd has two interfaces for
 * locks, and BullMQ runs on Redis.
 */
export type SystemName =
  | "quorate"
  | "other build"
  | "no leases"
  | "delayed jobs"
  | "copy of the files"
  | "etcd"
  | "etcd Mutex"
  | "etcd v3lock"
  | "etcd-io/raft"
  | "hashicorp/raft"
  | "with a class"
  | "with levelStorage"
  | "Redis"
  | "ioredis"
  | "BullMQ"
  | "PostgreSQL"
  | "with standbys"
  | "DBOS";

export interface System {
  readonly name: SystemName;
  /** Whether its code is compiled in advance, so that a short warm-up is enough. */
  readonly isNative?: boolean;
  measure(job: Job): Promise<Measured>;
  stop(): Promise<void>;
}

/** A cluster that survives the death of its leader. */
export interface Replicated extends System {
  /** Resolves after a write, so that the client is connected. */
  findLeader(): Promise<Leader>;
}

/** The leader of a cluster, and a client of this cluster. Disposing of it closes the client. */
export interface Leader extends AsyncDisposable {
  readonly pid: number;
  /** Resolves when any member has acknowledged a write. */
  write(): Promise<unknown>;
  /** Kills this member, unless it is dead, and starts it again. Resolves when it has caught up. */
  restart(): Promise<void>;
}

/** Returns the same servers under another name, with other settings for their load. */
export function variantOf(system: System, name: SystemName, settings: Partial<Job>): System {
  return {
    name,
    isNative: system.isNative ?? false,
    measure: (job) => system.measure({ ...job, ...settings }),
    stop: () => system.stop(),
  };
}

/** Runs a job on `load` and measures the resources that it takes. Rejects if a member has ended. */
export async function measureWith(
  load: Child,
  serverPids: readonly number[],
  job: Job,
): Promise<Measured> {
  const own = ownPids();
  const sample = (): Sample => ({
    servers: serverPids.map(usageOf),
    load: serverPids.includes(load.pid) ? undefined : usageOf(load.pid),
    host: busyness(own),
    diskBytes: diskBytesWritten(),
  });
  let begin = sample();
  let end = begin;
  const result = await load.run(job, (moment) => {
    if (moment === "begin") begin = sample();
    else end = sample();
  });
  // A cluster goes on without one member, and is then faster.
  for (const pid of serverPids) Child.byPid.get(pid)?.throwIfEnded();
  return measuredOf(result, begin, end);
}

/** Runs a job on several processes at once. The rate, the failures and `serversMicros` count all of them, and the rest only the first one. */
export async function measureWithAll(
  loads: readonly Child[],
  serverPids: readonly number[],
  job: Job,
): Promise<Measured> {
  const all = await Promise.all(loads.map((load) => measureWith(load, serverPids, job)));
  return all.reduce((total, { perSecond, failed, failure }) => ({
    ...total,
    perSecond: total.perSecond + perSecond,
    serversMicros:
      total.serversMicros &&
      (total.serversMicros * total.perSecond) / (total.perSecond + perSecond),
    failed: total.failed + failed,
    failure: total.failure ?? failure,
  }));
}
