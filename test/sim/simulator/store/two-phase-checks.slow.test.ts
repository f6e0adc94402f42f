/** Tests that each check of two-phase commit reports a violation of its property. */

import { beforeEach, expect, test } from "vitest";
import type { Order } from "../../../../sim/simulator/store/features/two-phase/databases.ts";
import { MachineChecks } from "../../../../sim/simulator/store/checks/machine-checks.ts";
import { runSchedule } from "../../../../sim/simulator/store/run.ts";
import { TwoPhaseChecks } from "../../../../sim/simulator/store/features/two-phase/two-phase-checks.ts";
import { counterOfOrder } from "../../../../sim/simulator/store/features/two-phase/databases.ts";
import { Ghost } from "../../../../sim/simulator/safety/ghost.ts";
import { generate } from "../../../../sim/simulator/profiles/generate.ts";
import { keyOf } from "../../../../src/integrations/two-phase/records.ts";
import { encodeCommand } from "../../../../src/store/protocol/commands.ts";
import type { TransactionOperation } from "../../../../src/store/keys/protocol/transactions.ts";
import { toStored } from "../../../../src/store/protocol/values.ts";
import { encodeSessionCommand } from "../../../../src/raft/codec/sessions.ts";

const key = keyOf("id");
const BEGIN = { type: "put", key, value: "preparing" } as const;
const DECIDE = { type: "put", key, value: toStored({ state: "committed" }) } as const;
const WRITE = { type: "increment", key: counterOfOrder("id"), by: 1 } as const;
const FORGET = { type: "delete", key } as const;

let properties: Set<string>;
let ghost: Ghost;
let checks: TwoPhaseChecks;
let order: Order;

beforeEach(() => {
  properties = new Set();
  startCluster();
  order = { id: "id", participants: ["a", "b"], states: new Map(), isDecided: false };
  commit(BEGIN);
  set("a", "prepared");
  set("b", "prepared");
});

function startCluster(): void {
  ghost = new Ghost(
    (property) => properties.add(property),
    () => 0,
  );
  ghost.golden.configuration = { clusterUid: "uid", voters: [], votersOutgoing: [], learners: [] };
  checks = new TwoPhaseChecks(ghost, new MachineChecks(ghost));
}

function commit(...then: TransactionOperation[]): void {
  const index = ghost.golden.lastIndex + 1;
  const command = encodeCommand({ type: "transaction", when: [], then, else: [] });
  const payload = encodeSessionCommand({ type: "plain", payload: command });
  const entry = { kind: "command", index, term: 1, time: 0, payload, encoded: undefined } as const;
  ghost.golden.push({ entry, commitTerm: 1, timeUs: 0 });
  checks.onCommit();
}

function note(type: "changed" | "given-up" | "recovered"): void {
  checks.onNews(type, [order], () => false);
}

function set(participant: string, state: "prepared" | "committed" | "aborted"): void {
  order.states.set(participant, state);
  note("changed");
}

function tell(told: NonNullable<Order["told"]>): void {
  order.told = told;
  note("changed");
}

test("a transaction that is decided, committed and forgotten is correct", () => {
  commit(WRITE, DECIDE);
  set("a", "committed");
  tell({ pending: ["b"] });
  set("b", "committed");
  commit(FORGET);
  note("recovered");
  expect([...properties]).toEqual([]);
});

test("a change of a former cluster may stay prepared", () => {
  startCluster();
  note("given-up");
  note("recovered");
  expect([...properties]).toEqual([]);
});

const decide = (): void => commit(WRITE, DECIDE);
const abortA = (): void => set("a", "aborted");
const commitA = (): void => set("a", "committed");
const commitB = (): void => set("b", "committed");
const recovered = (): void => note("recovered");

test.each<[string, string, (() => unknown)[]]>([
  ["a commit without a decision", "atomic-two-phase", [commitA]],
  ["an abort after the decision", "atomic-two-phase", [decide, abortA]],
  ["a decision after an abort", "atomic-two-phase", [abortA, decide]],
  ["a decision before a prepare", "atomic-two-phase", [() => order.states.delete("a"), decide]],
  [
    "an abort of what a former cluster has decided",
    "atomic-two-phase",
    [decide, startCluster, abortA],
  ],
  [
    "a commit next to an abort in a new cluster",
    "atomic-two-phase",
    [startCluster, abortA, commitB],
  ],
  ["a decision without its writes", "atomic-two-phase", [() => commit(DECIDE)]],
  ["a write without a decision", "atomic-two-phase", [() => commit(WRITE)]],
  ["a repeated write", "atomic-two-phase", [decide, decide]],
  ["a decision after a rejection", "true-two-phase-outcome", [() => tell("rejected"), decide]],
  ["a result without a decision", "true-two-phase-outcome", [() => tell({ pending: ["a", "b"] })]],
  [
    "a result that hides a pending participant",
    "true-two-phase-outcome",
    [decide, commitA, () => tell({ pending: [] })],
  ],
  ["a change that stays prepared", "two-phase-resolves", [() => commit(FORGET), abortA, recovered]],
  ["a record that is left", "two-phase-resolves", [decide, commitA, commitB, recovered]],
  [
    "a change of this cluster that recovery gives up",
    "two-phase-resolves",
    [() => note("given-up")],
  ],
])("%s violates %s", (_, property, steps) => {
  for (const step of steps) step();
  expect([...properties]).toEqual([property]);
});

test("a run with two-phase commit commits and aborts changes, and can be repeated", async () => {
  const operations = Array.from({ length: 8 }, (_, id) => {
    return { id, atMs: 1000, client: 0, type: "two-phase", key: id, deadlineMs: 2000 } as const;
  });
  const schedule = { ...generate(1, { profile: "calm", nodes: 3, durationMs: 4000 }), operations };

  const { violation, history, hash } = await runSchedule(schedule);

  expect(violation).toBeUndefined();
  const changes = history.flatMap(
    ({ answer = "" }) => /^has (\w+) \S+ in /.exec(answer)?.[1] ?? [],
  );
  expect(new Set(changes)).toEqual(new Set(["prepared", "committed", "aborted"]));
  expect(history.map(({ answer }) => answer)).toContain("has recovered");
  expect((await runSchedule(schedule)).hash).toBe(hash);
});
