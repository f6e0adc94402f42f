/** Notes about a run: how to read its figures, the host, and what has failed or is missing. */

import { QUIET_SHARE, type Quietness } from "../quiet-watch.ts";
import type { Results } from "../results.ts";

export interface Note {
  readonly text: string;
  /** Whether the note gives a reason to doubt the figures. */
  readonly isWarning?: boolean;
}

const REDIS = "Redis is one server that syncs every write. It has no replica.";
/** Explanations of the columns. */
const SYSTEMS: Readonly<Record<string, string>> = {
  Redis: REDIS,
  BullMQ: REDIS,
  "etcd-io/raft":
    "etcd-io/raft has a driver that is written for speed: it puts all waiting commands into one entry, pipelines, and appends to a zeroed file with O_DSYNC. It has no sessions or snapshots, and overwrites its oldest entries.",
  "with a class":
    "With a class, replicate runs a stateMachine whose commands are bytes, on every member. The libraries in Go do the same.",
  "hashicorp/raft":
    "hashicorp/raft has its largest batches (1,024 entries), a log cache, and BoltDB, which syncs each batch twice. It has no sessions.",
  DBOS: "DBOS has one PostgreSQL that syncs every commit. It has no replica.",
  "with standbys":
    "With standbys, PostgreSQL has two replicas, and each commit waits until one has synced it (ANY 1), as in quorate.",
  PostgreSQL:
    "PostgreSQL is one server with default settings, which answers a prepared statement over a Unix socket.",
};

export function notesOf(results: Results): Note[] {
  const { figures, versions, command, tookMs, quietness, failures, absent } = results;
  const hasRatios = figures.some(({ system }) => system !== "quorate");
  const names = Object.entries(versions).map((pair) => pair.join(" "));
  const ratios = hasRatios ? " A ratio is quorate divided by the system to its left." : "";
  const cold = "The warm-up was shortened, so the figures are not reliable.";
  return [
    { text: `Figures are medians, and ± is their noise.${ratios}` },
    ...[...new Set(figures.flatMap(({ system }) => SYSTEMS[system] ?? []))].map((text) => ({
      text,
    })),
    ...placeNotes(results),
    { text: `${names.join(", ")}. \`${command}\` took ${(tookMs / 1000).toFixed(0)} s.` },
    quietnessNote(quietness),
    ...(results.wasWarm ? [] : [{ text: cold, isWarning: true }]),
    ...failures.map(({ section, system, count, message }) => ({
      text: `In ${section}, ${count} of the operations of ${system} failed: ${message}`,
      isWarning: true,
    })),
    ...results.errors.map((text) => ({ text, isWarning: true })),
    ...absent.map((text) => ({ text })),
  ];
}

function placeNotes({ host, quietness, rttMs, running }: Results): Note[] {
  if (running !== undefined)
    return [{ text: `The cluster at ${running}.` }, { text: `The load came from ${host}.` }];
  const local = { text: `${host}. A sync of 4 KiB took ${quietness.syncMs.toFixed(2)} ms.` };
  if (rttMs === undefined) return [local];
  const text = `A relay added ${rttMs} ms to each round trip between members. Clients had no delay.`;
  return [{ text }, local];
}

function quietnessNote({ othersShare }: Quietness): Note {
  if (othersShare === undefined)
    return { text: "Only on Linux can the benchmark check whether the host is quiet." };
  const used = `other programs used ${(othersShare * 100).toFixed(0)} % of the processor`;
  if (othersShare <= QUIET_SHARE) return { text: `The host was quiet: ${used}.` };
  return { text: `The host was busy: ${used}, so the figures mean little.`, isWarning: true };
}
