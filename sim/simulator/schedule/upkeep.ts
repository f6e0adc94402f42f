/** Adds what happens to a cluster in everyday use: backups, orderly restarts, and followers that are slow for a long time. */

import { Rng } from "../util/random.ts";
import { hasLonePattern } from "./generate.ts";
import { allowsLeases } from "./leases.ts";
import type { Fault, Schedule } from "./schedule.ts";

type Draft = Omit<Fault, "id">;

/** The share of a run at whose start only followers are slow, if they hold read leases. The leader needs two seconds to notice that. */
const CALM_SHARE = 0.2;

/** Faults up to this time disturb the bootstrap. */
const BOOTSTRAP_MS = 50;

export function withUpkeep(schedule: Schedule): Schedule {
  const { seed, durationMs, stateOnDisk, faults } = schedule;
  const rng = (concern: string): Rng => new Rng(seed, `generate ${concern}`);
  const restarts = hasLonePattern(schedule) ? [] : drawRestarts(rng("restarts"), schedule);
  const slowness = drawSlowFollowers(rng("slowness"), schedule);
  const calmMs = slowness.length === 0 ? 0 : Math.floor(CALM_SHARE * durationMs);
  const firstId = Math.max(0, ...faults.map(({ id }) => id)) + 1;
  const drafts = [...restarts.flatMap((draft) => after(calmMs, draft)), ...slowness];
  const backups = rng("backups");
  const readsFlushed = stateOnDisk !== undefined && backups.chance(500_000);
  return {
    ...schedule,
    ...(restarts.length > 0 && stateOnDisk !== undefined && { snapshot: withFlushes(schedule) }),
    ...(readsFlushed && { stateOnDisk: { ...stateOnDisk, readsFlushed } }),
    ...((readsFlushed || backups.chance(600_000)) && { backupEveryMs: backups.pick([1500, 4000]) }),
    resumesWatches: true,
    faults: [
      ...faults.flatMap((fault) => after(calmMs, fault)),
      ...drafts.map((draft, at) => ({ ...draft, id: firstId + at })),
    ],
  };
}

/** Returns a policy that flushes the state between two restarts. Otherwise a member would forget nothing and apply its whole log again. */
function withFlushes({ snapshot, operations }: Schedule): Schedule["snapshot"] {
  const everyEntries = Math.max(12, Math.floor(operations.length / 16));
  return { ...snapshot, everyEntries: Math.min(snapshot.everyEntries ?? Infinity, everyEntries) };
}

/** Keeps a fault from happening between the bootstrap and `calmMs`. */
function after<Kind extends Draft>(calmMs: number, fault: Kind): readonly Kind[] {
  const { when } = fault;
  if (when.type === "at") return when.atMs > BOOTSTRAP_MS && when.atMs < calmMs ? [] : [fault];
  return [{ ...fault, when: { ...when, fromMs: Math.max(when.fromMs, calmMs) } }];
}

/** Restarts one node several times, in an orderly way or by a crash. Only a state on disk keeps something from an orderly stop. */
function drawRestarts(rng: Rng, { nodes, durationMs, stateOnDisk }: Schedule): readonly Draft[] {
  if (!rng.chance(stateOnDisk === undefined ? 200_000 : 800_000)) return [];
  const target = rng.below(nodes);
  const drafts: Draft[] = [];
  const gapMs = (): number => Math.ceil((durationMs * rng.between(3, 30)) / 100);
  for (let atMs = gapMs(); atMs < durationMs && drafts.length < 4; atMs += gapMs()) {
    const type = drafts.length % 2 === 0 || rng.chance(200_000) ? "stop" : "crash";
    const downMs = rng.pick([1, 50, 300]);
    drafts.push({ when: { type: "at", atMs }, action: { type, target, downMs } });
  }
  return drafts;
}

/**
 * Slows the disks of a minority behind the first leader in each third of the run, if followers hold read leases. The leader takes a lease
 * away above a delay of 15 ms, and grants none if the delay is much longer.
 */
function drawSlowFollowers(rng: Rng, schedule: Schedule): readonly Draft[] {
  const { nodes, durationMs, disk, raft, servicesReadEveryMs } = schedule;
  const hasHolders = servicesReadEveryMs !== undefined && raft.checkQuorum !== false;
  if (!hasHolders || !allowsLeases(schedule)) return [];
  const [thirdMs, forMs] = [Math.floor(durationMs / 3), Math.floor(CALM_SHARE * durationMs)];
  const syncUs = (disk.syncMinUs + disk.syncMaxUs) / 2;
  return [0, thirdMs, 2 * thirdMs].flatMap((fromMs) => {
    const window = { fromMs, untilMs: fromMs + thirdMs, times: 1, delayMs: 0 };
    const first = rng.below(nodes);
    return Array.from({ length: Math.floor((nodes - 1) / 2) }, (_, nth): Draft => {
      const factor = Math.max(2, Math.ceil(rng.pick([20_000, 30_000]) / syncUs));
      return {
        when: { type: "on", event: "becomes-leader", ...window },
        action: { type: "disk-slow", target: `after-subject-${first + nth}`, factor, forMs },
      };
    });
  });
}
