/** Tests that each check of the module's callers reports a violation of its property. */

import { beforeEach, expect, test } from "vitest";
import { LedgerChecks } from "../../../../sim/simulator/store/features/ledger/ledger-checks.ts";
import {
  CELL_PREFIX,
  cellWith,
  LEDGER_QUEUE,
  RECEIPT_KEYS,
  type Run,
} from "../../../../sim/simulator/store/features/ledger/module.ts";
import { MachineChecks } from "../../../../sim/simulator/store/checks/machine-checks.ts";
import type { KeyOperation } from "../../../../sim/simulator/store/clients/operation.ts";
import { Ghost } from "../../../../sim/simulator/safety/ghost.ts";
import { encodeCommand, type StoreCommand } from "../../../../src/store/protocol/commands.ts";
import type { TransactionOperation } from "../../../../src/store/keys/protocol/transactions.ts";
import { toStored } from "../../../../src/store/protocol/values.ts";
import { encodeSessionCommand } from "../../../../src/raft/codec/sessions.ts";
import type { Scene } from "../../../../sim/simulator/store/clients/process.ts";
import type { LedgerAnswer } from "../../../../sim/simulator/store/features/ledger/ledger-checks.ts";

const RUN: Run = { id: "1.1", stamp: "s1", read: { a: null }, written: { b: "s1" }, addsJob: true };
const SECOND_RUN: Run = { ...RUN, stamp: "s2", written: { b: "s2" } };

let properties: string[] = [];
let ghost: Ghost;
let checks: LedgerChecks;

beforeEach(() => {
  properties = [];
  ghost = new Ghost(
    (property) => properties.push(property),
    () => 0,
  );
  ghost.golden.configuration = { clusterUid: "uid", voters: [], votersOutgoing: [], learners: [] };
  checks = new LedgerChecks(ghost, new MachineChecks(ghost));
});

function commit(command: StoreCommand): void {
  const index = ghost.golden.lastIndex + 1;
  const payload = encodeSessionCommand({ type: "plain", payload: encodeCommand(command) });
  const entry = { kind: "command", index, term: 1, time: 0, payload, encoded: undefined } as const;
  ghost.golden.push({ entry, commitTerm: 1, timeUs: 0 });
  checks.onCommit();
}

function put(cell: string, label: string) {
  return {
    type: "put",
    key: CELL_PREFIX + cell,
    value: toStored(cellWith(label, "small")),
  } as const;
}

/** Commits the effects of a run, except for one of them. */
function commitRun(run: Run, without?: "write" | "job" | "receipt"): void {
  const { stamp } = run;
  const effects: Record<string, TransactionOperation> = {
    write: put("b", stamp),
    job: { type: "enqueue", queue: LEDGER_QUEUE, id: stamp, data: JSON.stringify(stamp) },
    receipt: { type: "put", key: RECEIPT_KEYS[0] as string, value: toStored(run) },
  };
  const then = Object.entries(effects).flatMap(([name, each]) => (name === without ? [] : [each]));
  commit({ type: "transaction", when: [], then, else: [] });
}

/** Begins a call. Returns the function that ends it. */
function begin(): (ledger: LedgerAnswer) => void {
  const operation = { id: 1, client: 0, type: "ledger" } as KeyOperation;
  checks.onInvoke(operation);
  return (ledger) =>
    checks.onAnswer(ledger, { operation, isExcused: () => false } as unknown as Scene);
}

test("a command that returns the run that has taken effect is correct", () => {
  const end = begin();
  commitRun(RUN);
  commit(put("a", "later"));
  end({ seen: RUN.read, returned: RUN });
  expect(properties).toEqual([]);
});

test("a run that takes effect after another write of a key that it has read violates serializable-commands", () => {
  commit(put("a", "plain"));
  commitRun(RUN);
  expect(properties).toEqual(["serializable-commands"]);
});

test.each([
  ["were overwritten before the call", { a: "old" }],
  ["are not committed", { a: "in flight" }],
  ["were never current together", { a: "current", b: "new" }],
])("an answer with values that %s violates serializable-commands", (_, seen) => {
  commit(put("a", "old"));
  commit(put("a", "current"));
  const end = begin();
  commit(put("a", "next"));
  commit(put("b", "new"));
  end({ seen });
  expect(properties).toEqual(["serializable-commands"]);
});

test("a call that takes effect twice violates atomic-commands", () => {
  commitRun(RUN);
  commitRun(SECOND_RUN);
  expect(properties).toEqual(["atomic-commands"]);
});

test.each(["write", "job", "receipt"] as const)(
  "a run without its %s violates atomic-commands",
  (effect) => {
    commitRun(RUN, effect);
    expect(new Set(properties)).toEqual(new Set(["atomic-commands"]));
  },
);

test("the result of another run than the one that has taken effect violates atomic-commands", () => {
  const end = begin();
  commitRun(RUN);
  end({ returned: SECOND_RUN });
  expect(properties).toEqual(["atomic-commands"]);
});

test("the result of a run whose writes have not taken effect violates atomic-commands", () => {
  begin()({ returned: RUN });
  expect(properties).toEqual(["atomic-commands"]);
});

test("a call that is rejected after it has taken effect violates atomic-commands", () => {
  const end = begin();
  commitRun(RUN);
  end({ rejected: RUN.id });
  expect(properties).toEqual(["atomic-commands"]);
});

test("a plain write that takes effect after it was rejected violates atomic-commands", () => {
  begin()({ rejected: "1.2" });
  commit(put("a", "1.2"));
  expect(properties).toEqual(["atomic-commands"]);
});
