/** Lists the locks for the page. */

import type { CallOptions } from "../client/options.ts";
import type { CoordinationCalls } from "../kv/client/coordination-calls.ts";
import type { LockEntry } from "../kv/protocol/locks.ts";
import type { LockHolder, LockList, LockState } from "./state.ts";

/** Maximum number of holders and waiting processes that are read at a time. */
const MAX_ENTRIES = 1000;
const MAX_LOCKS = 100;
/** Maximum number of processes that the page shows for a lock. */
const MAX_SHOWN = 10;

export async function readLocks(
  calls: Pick<CoordinationCalls, "list">,
  options: CallOptions,
): Promise<LockList> {
  const { time, entries } = await calls.list({ limit: MAX_ENTRIES }, options);
  const byName = new Map<string, LockEntry[]>();
  for (const entry of entries) {
    const requests = byName.get(entry.name);
    if (requests === undefined) byName.set(entry.name, [entry]);
    else requests.push(entry);
  }
  const locks = [...byName].map(([name, requests]) => lockFrom(name, requests, time));
  return {
    locks: locks.toSorted((a, b) => (a.name < b.name ? -1 : 1)).slice(0, MAX_LOCKS),
    isPartial: entries.length === MAX_ENTRIES || locks.length > MAX_LOCKS,
  };
}

function lockFrom(name: string, requests: readonly LockEntry[], time: number): LockState {
  const inOrder = requests.toSorted((a, b) => a.index - b.index);
  const holders = inOrder.filter(({ token }) => token !== undefined);
  const waiters = inOrder.filter(({ token }) => token === undefined);
  const shown = (entries: readonly LockEntry[]): readonly LockHolder[] =>
    entries.slice(0, MAX_SHOWN).map(({ host, process, since }) => ({
      process: `${process}@${host}`,
      durationMs: Math.max(0, time - since),
    }));
  return {
    name,
    isShared: holders.some(({ mode }) => mode === "read"),
    holders: shown(holders),
    waiters: shown(waiters),
    waiting: waiters.length,
  };
}
