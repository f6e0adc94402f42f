/** Programs that follow keys: with a watch, with a cache, and as instances of a service that know each other. */

import { isRaftError } from "../../../../src/raft/errors.ts";
import type { LogIndex } from "../../../../src/core/types.ts";
import type { PlainValue } from "../../../../src/store/protocol/values.ts";
import type { Service } from "../../../../src/store/leases/client/service-registry.ts";
import type { WatchEvent } from "../../../../src/store/watch/client/watch.ts";
import { LAST_TURNS, settle } from "./locks.ts";
import { pause, Scope } from "../../../../src/raft/util/scope.ts";
import { broken, ignoreFault, LEASE_TTL_MS, says } from "../clients/process.ts";
import type { Process, Step } from "../clients/process.ts";
import type { Feature } from "./feature.ts";
import { owns } from "./lock-checks.ts";
import { fail } from "./every-call/session.ts";
import { hasCopy, isListed, viewOf, type View } from "./watch-checks.ts";

const CACHED = "cached/";
const SERVICE = "api";
const SERVICE_KEYS = `_service/${SERVICE}/`;

/** Time in milliseconds in which a copy must catch up after the faults. A connection that is half open delays a poll by ten seconds. */
const CATCH_UP_MS = 25_000;

/** Time in milliseconds for which a watch continues after a pause. */
const SHORT_WATCH_MS = 200;

export const watches: Feature = {
  type: "watch",
  plan: { turns: [0], minSize: 1, maxSize: 1 },
  program: watch,
  sharesClient: true,
  maxTtlMs: 0,
};
export const caches: Feature = {
  type: "cache",
  plan: { turns: [4], minSize: 2, maxSize: 4 },
  program: cache,
  ending: LAST_TURNS,
};
export const registry: Feature = {
  type: "register",
  plan: { turns: [6], minSize: 2, maxSize: 4 },
  program: register,
  ending: LAST_TURNS,
};

/** Rebuilds the store from a watch of all keys. Halfway, another client continues the watch, and later repeats it from earlier indexes. */
async function* watch(process: Process): AsyncGenerator<Step, Step> {
  const { kv, store, clock, rng, timeoutMs, ending, record } = process;
  let copy = new Map<string, PlainValue>();
  let after: LogIndex | undefined;
  const apply = ({ type, index, changes }: WatchEvent): void => {
    if (type === "state") copy.clear();
    else if (changes.some((change) => change.index <= (after ?? 0)))
      record(broken("consistent-watches", `receives a change up to index ${after} again`));
    for (const change of changes) {
      if (change.type === "put") copy.set(change.key, change.value);
      else copy.delete(change.key);
    }
    after = index;
  };
  const { clusterUid } = await kv.status({ timeoutMs });
  const first = new Scope(clock).endAfter(timeoutMs / 2);
  for await (const event of kv.watch({ prefix: "", signal: first.signal })) {
    apply(event);
    const { type, index } = event;
    yield {
      ...says(`delivers the ${type}`, hasCopy(copy, index)),
      index,
      isRead: type === "state",
    };
  }
  const earlier: { after: LogIndex | undefined; copy: typeof copy }[] = [];
  for (let forMs = timeoutMs / 2; !ending.aborted; forMs = SHORT_WATCH_MS) {
    earlier.push({ after, copy });
    const start = rng.pick(earlier);
    [after, copy] = [start.after, new Map(start.copy)];
    const { signal } = new Scope(clock).endAfter(forMs);
    for await (const event of store.watch({ prefix: "", after, signal })) {
      // The log index of another cluster has no meaning.
      if (process.onlyCluster() !== clusterUid) return says("ends");
      apply(event);
      yield says(`delivers the ${event.type}`, viewOf("")(copy, event.index, event.index));
    }
    // Meanwhile, the next leader can restart, install a snapshot, or forget the changes.
    await pause(clock, rng.between(500, 2000), ending);
  }
  return says("ends");
}

/** Reads a cache, and changes its keys. Some processes keep it until the faults have ended. */
async function* cache(process: Process): AsyncGenerator<Step, Step> {
  const { store, clock, rng, timeoutMs, ending } = process;
  const prefix = rng.pick([CACHED, CACHED, CACHED, "", "k", "account-"]);
  let from = await changeKeys(process);
  const keys = await store.cache({ prefix, timeoutMs });
  const sees = viewOf(prefix);
  const look = (): Step => says(`has ${keys.size} keys`, sees(keys, from));
  try {
    for (let turns = rng.between(4, 12); turns > 0 && !ending.aborted; turns -= 1) {
      yield look();
      await changeKeys(process)
        .then(async (index) => {
          if (rng.chance(500_000)) return;
          await keys.reached(index, { timeoutMs });
          from = index;
          process.record(look());
        })
        .catch(ignoreFault);
      await pause(clock, rng.below(200), ending);
    }
    if (prefix !== CACHED || rng.chance(600_000)) return look();
    while (!ending.aborted) {
      await pause(clock, 1000, ending);
      yield look();
    }
    const key = `${CACHED}last-${process.number}`;
    await store.transaction({ then: [{ type: "put", key, value: 1 }] });
    if (await comesTrue(process, () => keys.has(key))) return look();
    return broken("work-finishes", "has a cache that no longer follows the store");
  } finally {
    keys.close();
  }
}

/** Registers an instance, and picks others. Some processes stay until the faults have ended, and must be registered then. */
async function* register(process: Process): AsyncGenerator<Step, Step> {
  const { store, clock, rng, number, timeoutMs, ending, record } = process;
  const address = `host${number}:80`;
  const key = `${SERVICE_KEYS}${address}`;
  const isStaying = rng.chance(250_000);
  const isKept = await process.watchLease();
  const startedAt = clock.now();
  const load = (): number => {
    if (clock.now() === startedAt) return 1;
    return ending.aborted || rng.chance(500_000) ? 2 : fail();
  };
  const registration = await store.register(SERVICE, { address, load });
  record(says("is registered", owns(key, process.liveLeases())));
  const sees = viewOf(SERVICE_KEYS);
  let service: Service | undefined;
  try {
    service = await store.service(SERVICE, { timeoutMs });
    const endAt = isStaying ? Infinity : clock.now() + rng.below(2 * LEASE_TTL_MS);
    do {
      yield lookAt(service, sees, key);
      await pause(clock, rng.below(1000), ending);
    } while (clock.now() < endAt && !ending.aborted);
    const isKnown = (): boolean => service?.instances.get(address)?.load === 2;
    if (isStaying && !(await comesTrue(process, isKnown)))
      record(broken("work-finishes", "is not registered with its current load"));
    record(says("is still registered", isListed(key)));
    if (rng.chance(200_000)) {
      process.kill();
      return says("dies");
    }
  } catch (error) {
    if (!isRaftError(error)) throw error;
  } finally {
    service?.close();
  }
  await registration.release();
  return settle(process, isKept());
}

function lookAt(service: Service, sees: View, ownKey: string): Step {
  const { instances } = service;
  const [except] = instances.values();
  const picked = service.pick({ except });
  const isRight =
    picked === undefined
      ? instances.size <= 1
      : instances.has(picked.address) && picked.address !== except?.address;
  if (!isRight)
    return broken(
      "consistent-watches",
      `picks ${picked?.address} among ${instances.size} instances`,
    );
  const keys = new Map([...instances].map(([at, { load }]) => [`${SERVICE_KEYS}${at}`, load]));
  return says(`knows ${keys.size} instances`, sees(keys), isListed(ownKey));
}

/** Sets, deletes or lets expire a few cached keys at one log index, and returns this index. */
async function changeKeys({ store, rng, timeoutMs }: Process): Promise<LogIndex> {
  const then = Array.from({ length: rng.between(1, 4) }, () => {
    const key = `${CACHED}${rng.below(8)}`;
    if (rng.chance(300_000)) return { type: "delete", key } as const;
    const ttlMs = rng.chance(200_000) ? rng.between(1000, 2000) : undefined;
    return { type: "put", key, value: rng.below(1_000_000), ttlMs } as const;
  });
  return (await store.transaction({ then }, { timeoutMs })).index;
}

/** Returns false if the cluster answers, but the condition does not become true in time. */
async function comesTrue({ store, clock }: Process, condition: () => boolean): Promise<boolean> {
  await store.get(CACHED);
  for (const deadline = clock.now() + CATCH_UP_MS; clock.now() < deadline; await pause(clock, 50))
    if (condition()) return true;
  return false;
}
