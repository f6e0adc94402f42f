/** Tests that each check of what programs see reports a violation of its property. */

import { beforeEach, expect, test } from "vitest";
import type { KeyOperation } from "../../../../sim/simulator/store/clients/operation.ts";
import { Ghost } from "../../../../sim/simulator/safety/ghost.ts";
import { encodeSessionCommand } from "../../../../src/raft/codec/sessions.ts";
import { encodeCommand, type StoreCommand } from "../../../../src/store/protocol/commands.ts";
import { StoreChecks } from "../../../../sim/simulator/store/checks/checks.ts";
import { says, type StepCheck } from "../../../../sim/simulator/store/clients/process.ts";
import {
  hasReleased,
  holds,
  owns,
  ownsNothing,
} from "../../../../sim/simulator/store/features/lock-checks.ts";
import { counts } from "../../../../sim/simulator/store/features/transfers.ts";
import { viewOf } from "../../../../sim/simulator/store/features/watch-checks.ts";

const LOCK = "resource";

let properties: string[] = [];
let ghost: Ghost;
let checks: StoreChecks;

beforeEach(() => {
  ghost = new Ghost(
    (property) => properties.push(property),
    () => 0,
  );
  ghost.golden.configuration = { clusterUid: "uid", voters: [], votersOutgoing: [], learners: [] };
  checks = new StoreChecks(ghost);
});

/** Commits a command. Returns its index. */
function commit(command: StoreCommand): number {
  const index = ghost.golden.lastIndex + 1;
  const payload = encodeSessionCommand({ type: "plain", payload: encodeCommand(command) });
  const entry = { kind: "command", index, term: 1, time: 0, payload, encoded: undefined } as const;
  ghost.golden.push({ entry, commitTerm: 1, timeUs: 0 });
  return index;
}

/** Gives the lock to a new lease of a client. */
function acquire(process: number, mode: "read" | "write") {
  const lease = commit({
    type: "grant-lease",
    ttlMs: 2000,
    host: "simulated",
    process,
  });
  const request = { name: LOCK, lease, request: 1, mode, permits: undefined, wait: true };
  return {
    name: LOCK,
    lease,
    leases: [lease],
    token: commit({ type: "acquire", ...request }),
    maxHolders: 1,
  };
}

/** Returns the properties that a step of the first client violates. */
function violatedBy(check: StepCheck, cluster: string = "uid"): readonly string[] {
  properties = [];
  checks.onReturn({
    client: 0,
    type: "lock",
    step: says("", check),
    cluster,
  } as KeyOperation);
  return properties;
}

test("a client that still believes to hold a lock that it has lost violates exclusive-locks, unless a clock was wrong or it uses another cluster", () => {
  const held = acquire(0, "write");
  expect(violatedBy(holds(held))).toEqual([]);
  expect(violatedBy(hasReleased(LOCK, held.token))).toEqual(["exclusive-locks"]);

  commit({ type: "end-lease", lease: held.lease });

  expect(violatedBy(holds(held))).toEqual(["exclusive-locks"]);
  expect(violatedBy(holds(held), "former")).toEqual(["exclusive-locks"]);
  ghost.excuses.record("new cluster");
  expect(violatedBy(holds(held), "former")).toEqual([]);
  ghost.excuses.onClock(0, { byMs: 1000 });
  expect(violatedBy(holds(held))).toEqual([]);
  expect(violatedBy(holds({ ...held, leases: [] }))).toEqual(["exclusive-locks"]);
});

test("a lock with too many holders, or a leader whose key has another value, violates exclusive-locks", () => {
  const held = acquire(0, "read");
  expect(violatedBy(holds({ ...held, announces: 1 }))).toEqual(["exclusive-locks"]);

  acquire(1, "read");

  expect(violatedBy(holds({ ...held, maxHolders: 2 }))).toEqual([]);
  expect(violatedBy(holds(held))).toEqual(["exclusive-locks"]);
});

test("a cache that mixes two moments, or goes back to an earlier one, violates consistent-watches", () => {
  commit({ type: "put", key: "c/a", value: 1 });
  commit({ type: "put", key: "c/a", value: 2 });
  commit({ type: "put", key: "c/b", value: 3 });
  const view = viewOf("c/");
  const sees = (values: Record<string, number>) => view(new Map(Object.entries(values)));

  expect(violatedBy(sees({ "c/a": 1, "c/b": 3 }))).toEqual(["consistent-watches"]);
  expect(violatedBy(sees({ "c/a": 2 }))).toEqual([]);
  expect(violatedBy(sees({ "c/a": 1 }))).toEqual(["consistent-watches"]);
});

test("a transaction that takes effect more or less often than its caller is told violates atomic-transactions", () => {
  commit({ type: "put", key: "n", value: 2 });

  expect(violatedBy(counts({ key: "n", min: 1, max: 2 }))).toEqual([]);
  expect(violatedBy(counts({ key: "n", min: 1, max: 1 }))).toEqual(["atomic-transactions"]);
  expect(violatedBy(counts({ key: "n", min: 3, max: 3 }))).toEqual(["atomic-transactions"]);
});

test("a client that has released everything, but still has a place at a lock or a key, violates nothing-left-over", () => {
  const { lease } = acquire(0, "write");
  expect(violatedBy(ownsNothing(lease, [lease]))).toEqual(["nothing-left-over"]);
  // A lease that the client has given up keeps its places until it expires.
  expect(violatedBy(ownsNothing(undefined, []))).toEqual([]);
  commit({ type: "release", name: LOCK, lease, request: 1 });
  expect(violatedBy(ownsNothing(lease, [lease]))).toEqual([]);
  expect(violatedBy(owns("k", [lease]))).toEqual(["consistent-watches"]);

  commit({ type: "put", key: "k", value: 1, lease: { id: lease } });

  expect(violatedBy(owns("k", [lease]))).toEqual([]);
  expect(violatedBy(ownsNothing(lease, [lease]))).toEqual(["nothing-left-over"]);
});
