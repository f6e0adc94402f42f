/** Programs that compete for locks, for the permits of a semaphore, and in an election. */

import type { LogIndex } from "../../../../src/core/types.ts";
import { isRaftError } from "../../../../src/raft/errors.ts";
import { LockHandle, type HeldLock, type Lock } from "../../../../src/store/locks/client/locks.ts";
import { pause, Scope } from "../../../../src/raft/util/scope.ts";
import { broken, isNotAborted, LEASE_TTL_MS, says } from "../clients/process.ts";
import type { Process, Step } from "../clients/process.ts";
import type { Ending, Feature } from "./feature.ts";
import { hasReleased, hasWritten, holds, ownsNothing, type Holding } from "./lock-checks.ts";
import { viewOf } from "./watch-checks.ts";

/** A lock, and the rules for its holders. */
type Claim = Omit<Holding, "token" | "leases">;
type Holder = Pick<HeldLock, "token" | "signal">;

const LOCK = "resource";
const WRITER: Claim = { name: LOCK, maxHolders: 1 };
const READER: Claim = { name: LOCK, maxHolders: Infinity };
const PERMIT: Claim = { name: "pool", maxHolders: 2 };

const ELECTION = "boss";
const ELECTION_KEY = `_election/${ELECTION}`;

/** Time in milliseconds in which a lock must be granted after the faults. A connection that is half open delays a poll by ten seconds. */
const GRANT_MS = 15_000;

export const LAST_TURNS: Ending = { type: "work", call: "end all programs", program: lastTurns };

export const locks: Feature = {
  type: "lock",
  plan: { turns: [2, 7], minSize: 2, maxSize: 4 },
  program: lock,
  ending: LAST_TURNS,
};
export const elections: Feature = {
  type: "elect",
  plan: { turns: [5], minSize: 2, maxSize: 4 },
  program: elect,
  ending: LAST_TURNS,
};

/** A number that is changed under a lock. It rejects a token that is lower than the last one it saw. */
class Resource {
  value = 0;
  #token: LogIndex = 0;

  accepts(token: LogIndex): boolean {
    if (token < this.#token) return false;
    this.#token = token;
    return true;
  }
}

/** Requests a lock or a permit a few times, in all possible ways. The process can be paused or killed while it holds it. */
async function* lock(process: Process): AsyncGenerator<Step, Step> {
  const { rng, variant, ending, record } = process;
  for (let turns = rng.between(1, 4); turns > 0 && !ending.aborted; turns -= 1) {
    const claim = variant % 3 === 1 ? PERMIT : rng.pick([WRITER, WRITER, READER]);
    try {
      if ((await takeTurn(process, claim)) === "killed") return says("dies");
    } catch (error) {
      if (!isRaftError(error)) throw error;
      record(says(`gets ${error.code} for ${claim.name}`));
    }
    yield says("has had its turn");
  }
  return settle(process);
}

/** Is a candidate for a while, and watches who leads. */
async function* elect(process: Process): AsyncGenerator<Step, Step> {
  const { store, clock, rng, number, ending, record } = process;
  const isKept = await process.watchLease();
  const election = store.election(ELECTION, { value: number });
  const time = new Scope(clock, ending).endAfter(rng.between(200, 3 * LEASE_TTL_MS));
  const leaving = new AbortController();
  const watching = watchLeaders(process, election.watch({ signal: leaving.signal }));
  const claim = { name: ELECTION_KEY, maxHolders: 1, announces: number };
  let state = "waiting" as "waiting" | "leading" | "deposed" | "done";
  const lead = async (leader: Holder): Promise<void> => {
    if (state === "leading" || state === "done")
      record(broken("exclusive-locks", `is elected although its last call is ${state}`));
    state = "leading";
    const hasKept = await hold(process, leader, claim);
    // A function can be slow to notice its signal.
    if (!hasKept) await pause(clock, rng.below(1.5 * LEASE_TTL_MS));
    state = hasKept && !leader.signal.aborted ? "done" : "deposed";
  };
  let kept: number | undefined;
  try {
    await election.run(lead, { signal: time.signal });
    kept = isKept();
    const isOver = time.signal.aborted ? state !== "leading" : state === "done";
    if (!isOver) record(broken("exclusive-locks", `leaves the election although it is ${state}`));
  } finally {
    leaving.abort();
    await watching;
    time.dispose();
  }
  yield says("has left the election");
  return settle(process, kept);
}

/** Requests the lock twice after all other programs have ended, so that one request has to wait for the other. */
async function lastTurns({ store, clock }: Process): Promise<Step> {
  const turn = (): Promise<void> =>
    store.lock(LOCK).run(() => pause(clock, 10), { timeoutMs: GRANT_MS });
  const turns = await Promise.allSettled([turn(), turn()]);
  const isStuck = turns.some(
    (each) => each.status === "rejected" && isRaftError(each.reason, "RAFT_TIMEOUT"),
  );
  return isStuck
    ? broken("work-finishes", "does not get a free lock")
    : says("has had the lock twice");
}

async function takeTurn(process: Process, claim: Claim): Promise<"killed" | undefined> {
  const { clock, rng, record, kill } = process;
  const shared = lockOf(process, claim);
  // A request with a short timeout ends at any moment, also while the lock is being granted.
  const timeoutMs = rng.pick([rng.between(1, 30), rng.between(30, 500), process.timeoutMs, 10_000]);
  const time = new Scope(clock, process.ending).endAfter(timeoutMs);
  const options = rng.chance(500_000) ? { timeoutMs } : { signal: time.signal };
  try {
    if (rng.chance(400_000)) {
      const run = async (held: HeldLock) => (await hold(process, held, claim)) && hasToken(held);
      if (!(await shared.run(run, options)))
        record(
          broken(
            "exclusive-locks",
            "is not told that it has lost the lock before its function ended",
          ),
        );
      return undefined;
    }
    const held = await (rng.chance(250_000) ? shared.tryAcquire(options) : shared.acquire(options));
    if (held === undefined) return undefined;
    await hold(process, held, claim);
    if (rng.chance(100_000)) {
      kill();
      return "killed";
    }
    await release(process, held, claim);
    return undefined;
  } finally {
    time.dispose();
  }
}

function lockOf({ store }: Process, claim: Claim): Lock {
  if (claim === PERMIT) return store.semaphore(claim.name, { permits: claim.maxHolders });
  return store.lock(claim.name, { mode: claim === READER ? "read" : "write" });
}

/**
 * Uses a lock for a while, and increments a number if it is the only holder. Relies either on the token or on the signal. Returns false if
 * this says that the lock is lost.
 */
async function hold(process: Process, holder: Holder, claim: Claim): Promise<boolean> {
  const { clock, rng, record, freeze } = process;
  const resource = process.shared(Resource);
  if (!hasToken(holder)) {
    record(broken("exclusive-locks", `gets the lock ${claim.name} although it is lost`));
    return false;
  }
  const { token } = holder;
  const usesSignal = rng.chance(500_000);
  const endAt = clock.now() + (rng.chance(300_000) ? 2.5 * LEASE_TTL_MS : 0);
  if (rng.chance(50_000)) freeze(1.5 * LEASE_TTL_MS);
  let isOverwriting = false;
  for (let isLast = false; ; isLast = clock.now() >= endAt) {
    const held = { ...claim, token, leases: process.liveLeases() };
    record(
      says(`has ${claim.name} with the token ${token}`, hasWritten(isOverwriting), holds(held)),
    );
    if (isLast) return true;
    const before = claim === WRITER && resource.accepts(token) ? resource.value : undefined;
    await pause(clock, rng.below(300));
    if (before !== undefined && resource.accepts(token)) {
      isOverwriting = resource.value !== before;
      resource.value = before + 1;
    }
    if (usesSignal ? await isNotAborted(clock, holder.signal) : hasToken(holder)) continue;
    record(says(`has lost ${claim.name}`, hasWritten(isOverwriting)));
    return false;
  }
}

async function release({ record }: Process, held: HeldLock, claim: Claim): Promise<void> {
  const token = hasToken(held) ? held.token : undefined;
  await held.release();
  if (hasToken(held))
    record(broken("exclusive-locks", "still has a token after it has released the lock"));
  const isConfirmed = held instanceof LockHandle && !held.lease.isLost();
  if (claim === WRITER && isConfirmed)
    record(says("has released the lock", hasReleased(LOCK, token)));
}

function hasToken(holder: Holder): boolean {
  try {
    return holder.token > 0;
  } catch {
    return false;
  }
}

async function watchLeaders({ record }: Process, leaders: AsyncIterable<unknown>): Promise<void> {
  const sees = viewOf(ELECTION_KEY);
  try {
    for await (const leader of leaders) {
      const keys = new Map(leader === undefined ? [] : [[ELECTION_KEY, Number(leader)]]);
      record(says(`sees the leader ${String(keys.get(ELECTION_KEY))}`, sees(keys)));
    }
  } catch (error) {
    if (!isRaftError(error)) throw error;
  }
}

/**
 * Makes a few writes. Then the releases of failed requests, which no call waits for, have arrived, too. `keptLease` is a lease
 * that was not lost until the program had released its keys.
 */
export async function settle(process: Process, keptLease?: number): Promise<Step> {
  const { store, clock, timeoutMs } = process;
  for (let writes = 0; writes < 3; writes += 1) {
    await pause(clock, 50);
    await store.transaction({ then: [] }, { timeoutMs });
  }
  return says("has released everything", ownsNothing(keptLease, process.liveLeases()));
}
