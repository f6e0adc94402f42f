/** Creates clients of a `FakeCluster` and waits for their calls. */

import type { RaftError } from "../../../src/raft/errors.ts";
import type { RaftClientOptions } from "../../../src/raft/client/options.ts";
import { Client } from "../../../src/store/client/client.ts";
import type { StoreOptions } from "../../../src/store/member/kv-store.ts";
import type { StoreBounds } from "../../../src/store/protocol/bounds.ts";
import { FakeCluster } from "./fake-cluster.ts";
import { ManualClock } from "../../support/manual-clock.ts";

export interface Setup {
  readonly clock: ManualClock;
  readonly cluster: FakeCluster;
  readonly client: Client;
}

export function setUp(
  options: Partial<RaftClientOptions> = {},
  store: StoreOptions = {},
  bounds?: StoreBounds,
): Setup {
  const clock = new ManualClock();
  const cluster = new FakeCluster(clock, store, bounds);
  const client = Client.connect({
    endpoints: ["n1:1", "n2:1", "n3:1"],
    link: cluster,
    clock,
    random: () => 0,
    ...options,
  });
  return { clock, cluster, client };
}

/** Creates a client that cannot reach the addresses which the members use for each other, as with port forwarding. */
export function setUpBehindForwarding(options: Partial<RaftClientOptions> = {}): Setup {
  const setup = setUp(options);
  setup.cluster.advertised = (node) => `inner-${node}:1`;
  for (const node of ["n1", "n2", "n3"]) setup.cluster.deaf.add(`inner-${node}`);
  return setup;
}

/** Advances the clock until the call has settled. */
export async function outcome<Value>(
  clock: ManualClock,
  call: Promise<Value>,
  ms = 20_000,
): Promise<Value> {
  const progress = { isSettled: false };
  const watched = call.finally(() => (progress.isSettled = true));
  watched.catch(() => undefined);
  await clock.settle();
  for (let passed = 0; passed < ms && !progress.isSettled; passed += 5) await clock.advance(5);
  if (!progress.isSettled) throw new Error(`not settled within ${ms} ms`);
  return watched;
}

export async function failure(
  clock: ManualClock,
  call: Promise<unknown>,
  ms?: number,
): Promise<RaftError> {
  return outcome(
    clock,
    call.then(
      (value) => Promise.reject(new Error(`the call succeeded with ${JSON.stringify(value)}`)),
      (error: unknown) => error as RaftError,
    ),
    ms,
  );
}

/** Lets a client ask no other member for a new leader, so that a test can count its connections. */
export const ASKS_NOBODY = { leaderAfter: (): Promise<never> => new Promise(() => undefined) };
