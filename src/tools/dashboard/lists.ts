/** Lists the locks and the unfinished transactions for the page. */

import type { CallOptions } from "../../raft/client/index.ts";
import type { Client, LockInfo } from "../../index.ts";
import { holderOf } from "../../store/util/holders.ts";
import type { LockHolder, LockList, LockState, TwoPhaseList } from "./state.ts";
import { listTwoPhase } from "../../integrations/index.ts";

/** Maximum number of entries per read. An entry is a lock holder, a waiting process or a transaction. */
const MAX_ENTRIES = 1000;
const MAX_LOCKS = 100;
/** Maximum number of items shown in each list: the holders of a lock, its waiting processes, and the transactions. */
const MAX_SHOWN = 10;

export async function readLocks(client: Client, options: CallOptions): Promise<LockList> {
  const entries = await client.listLocks({ ...options, limit: MAX_ENTRIES });
  const byName = new Map<string, LockInfo[]>();
  for (const entry of entries) {
    const requests = byName.get(entry.name);
    if (requests === undefined) byName.set(entry.name, [entry]);
    else requests.push(entry);
  }
  const locks = [...byName].map(([name, requests]) => lockFrom(name, requests));
  return {
    locks: locks.slice(0, MAX_LOCKS),
    isPartial: entries.length === MAX_ENTRIES || locks.length > MAX_LOCKS,
  };
}

function lockFrom(name: string, requests: readonly LockInfo[]): LockState {
  const holders = requests.filter(({ token }) => token !== undefined);
  const waiters = requests.filter(({ token }) => token === undefined);
  return {
    name,
    isShared: holders.some(({ mode }) => mode === "read"),
    holders: shown(holders),
    waiters: shown(waiters),
    waiting: waiters.length,
  };
}

function shown(entries: readonly LockInfo[]): readonly LockHolder[] {
  return entries
    .slice(0, MAX_SHOWN)
    .map(({ host, process, durationMs }) => ({ process: holderOf(host, process), durationMs }));
}

/** Age in milliseconds from which a decided transaction is shown. Younger ones are normal, and would make the page flicker. */
const LATE_MS = 5000;

export async function readTwoPhase(client: Client, options: CallOptions): Promise<TwoPhaseList> {
  const all = await listTwoPhase(client, { ...options, limit: MAX_ENTRIES });
  const late = all.filter(({ ageMs }) => ageMs >= LATE_MS);
  return {
    transactions: late
      .slice(0, MAX_SHOWN)
      .map(({ id, name, pending, ageMs }) => ({ id, name, pending, ageMs })),
    isPartial: late.length > MAX_SHOWN,
  };
}
