/** Tests that each check of what programs see reports a violation of its property. */

import { beforeEach, expect, test } from "vitest";
import { MachineChecks } from "../../../../sim/simulator/store/checks/machine-checks.ts";
import type { KvOperation } from "../../../../sim/simulator/store/clients/operation.ts";
import { LOCK, says } from "../../../../sim/simulator/store/clients/process.ts";
import type { Step } from "../../../../sim/simulator/store/clients/process.ts";
import { ProgramChecks } from "../../../../sim/simulator/store/checks/program-checks.ts";
import { Ghost } from "../../../../sim/simulator/safety/ghost.ts";
import { encodeSessionCommand } from "../../../../src/raft/protocol/sessions.ts";
import { encodeCommand } from "../../../../src/store/protocol/commands.ts";
import type { KvCommand } from "../../../../src/store/protocol/commands.ts";

let properties: string[] = [];
let ghost: Ghost;
let machines: MachineChecks;
let checks: ProgramChecks;

beforeEach(() => {
  ghost = new Ghost(
    (property) => properties.push(property),
    () => 0,
  );
  ghost.golden.configuration = { clusterUid: "uid", voters: [], votersOutgoing: [], learners: [] };
  machines = new MachineChecks(ghost);
  checks = new ProgramChecks(ghost, machines, true);
});

/** Commits a command. Returns its index. */
function commit(command: KvCommand): number {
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
    wallTime: 0,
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

function viewOf(values: Record<string, number>): Partial<Step> {
  return { view: { prefix: "c/", keys: new Map(Object.entries(values)), from: 0 } };
}

/** Returns the properties that a step of the first client violates. */
function violatedBy(step: Partial<Step>, cluster: string = "uid"): readonly string[] {
  properties = [];
  checks.onReturn({
    client: 0,
    type: "lock",
    step: { ...says(""), ...step },
    cluster,
  } as KvOperation);
  return properties;
}

test("a client that still believes to hold a lock that it has lost violates S32, unless clocks differ or it uses another cluster", () => {
  const held = acquire(0, "write");
  expect(violatedBy({ held })).toEqual([]);
  expect(violatedBy({ released: held.token })).toEqual(["S32"]);

  commit({ type: "end-lease", lease: held.lease });

  expect(violatedBy({ held })).toEqual(["S32"]);
  expect(violatedBy({ held }, "former")).toEqual([]);
  checks = new ProgramChecks(ghost, machines, false);
  expect(violatedBy({ held })).toEqual([]);
  expect(violatedBy({ held: { ...held, leases: [] } })).toEqual(["S32"]);
});

test("a lock with too many holders, or a leader whose key has another value, violates S32", () => {
  const held = acquire(0, "read");
  expect(violatedBy({ held: { ...held, announces: 1 } })).toEqual(["S32"]);

  acquire(1, "read");

  expect(violatedBy({ held: { ...held, maxHolders: 2 } })).toEqual([]);
  expect(violatedBy({ held })).toEqual(["S32"]);
});

test("a cache that mixes two moments, or goes back to an earlier one, violates S33", () => {
  commit({ type: "put", key: "c/a", value: 1 });
  commit({ type: "put", key: "c/a", value: 2 });
  commit({ type: "put", key: "c/b", value: 3 });

  expect(violatedBy(viewOf({ "c/a": 1, "c/b": 3 }))).toEqual(["S33"]);
  expect(violatedBy(viewOf({ "c/a": 2 }))).toEqual([]);
  expect(violatedBy(viewOf({ "c/a": 1 }))).toEqual(["S33"]);
});

test("a transaction that takes effect more or less often than its caller is told violates S34", () => {
  commit({ type: "put", key: "n", value: 2 });

  expect(violatedBy({ counted: { key: "n", min: 1, max: 2 } })).toEqual([]);
  expect(violatedBy({ counted: { key: "n", min: 1, max: 1 } })).toEqual(["S34"]);
  expect(violatedBy({ counted: { key: "n", min: 3, max: 3 } })).toEqual(["S34"]);
});

test("a client that has released everything, but still has a place at a lock or a key, violates L12", () => {
  const { lease } = acquire(0, "write");
  expect(violatedBy({ idle: { lease, live: [lease] } })).toEqual(["L12"]);
  // A lease that the client has given up keeps its places until it expires.
  expect(violatedBy({ idle: { lease: undefined, live: [] } })).toEqual([]);
  commit({ type: "release", name: LOCK, lease, request: 1 });
  expect(violatedBy({ idle: { lease, live: [lease] } })).toEqual([]);
  expect(violatedBy({ owns: { key: "k", leases: [lease] } })).toEqual(["S33"]);

  commit({ type: "put", key: "k", value: 1, lease: { id: lease } });

  expect(violatedBy({ owns: { key: "k", leases: [lease] } })).toEqual([]);
  expect(violatedBy({ idle: { lease, live: [lease] } })).toEqual(["L12"]);
});
