/** Tests that a node rejects invalid options by name and value before it opens anything. */

import { describe, expect, test } from "vitest";
import { silentLogger } from "../../../src/raft/util/logging.ts";
import { RaftNode, type NodeOptions } from "../../../src/raft/node/node.ts";
import { settingsOf } from "../../../src/raft/node/options.ts";
import { memoryStorage } from "../../../src/raft/storage/memory.ts";
import { MemoryNetwork } from "../../../src/raft/transport/memory.ts";
import { Cluster } from "../../support/cluster.ts";
import { Journal } from "../../support/journal.ts";
import { ManualClock } from "../../support/manual-clock.ts";

type Options = NodeOptions<number, undefined, readonly string[]>;

function withOptions(changes: Partial<Options>): () => unknown {
  const clock = new ManualClock();
  const network = new MemoryNetwork({ clock });
  const options: Options = {
    id: "n1",
    members: ["n1", "n2", "n3"].map((id) => ({ id, address: `${id}:1` })),
    stateMachine: new Journal(),
    storage: memoryStorage(),
    transport: network.transport("n1:1"),
    clock,
    ...changes,
  };
  return () => settingsOf(options);
}

const A = { id: "n1", address: "n1:1" };

const REFUSED: readonly (readonly [changes: Partial<Options>, ...mentions: string[]])[] = [
  [{ id: "n9" }, "id", '"n9"'],
  [{ id: "" }, "id", '""'],
  [{ id: "x".repeat(65), members: [{ id: "x".repeat(65), address: "x" }] }, "id", "64"],
  [{ members: [] }, "members"],
  [{ members: [A, { id: "n1", address: "other:1" }] }, "members", '"n1"'],
  [{ members: [A, { id: "n2", address: "n1:1" }] }, "members", '"n1:1"'],
  [{ members: [A, { id: "", address: "n2:1" }] }, "id", '""'],
  [{ members: [A, { id: "n/2", address: "n2:1" }] }, "id", '"n/2"'],
  [{ members: [A, { id: "n2", address: "" }] }, "address", '""'],
  [{ members: [A, { id: "n2", address: "n2:99999" }] }, "address", '"n2:99999"'],
  [{ members: [A, { id: "n2", address: "n 2:1" }] }, "address", '"n 2:1"'],
  [{ clusterName: "" }, "clusterName", '""'],
  [{ clusterName: "c".repeat(65) }, "clusterName"],
  [{ electionTimeoutMs: 0 }, "electionTimeoutMs", "0"],
  [{ electionTimeoutMs: Number.NaN }, "electionTimeoutMs", "NaN"],
  [
    { electionTimeoutMs: 100, heartbeatIntervalMs: 50 },
    "electionTimeoutMs",
    "3 x heartbeatIntervalMs (150), not 100",
  ],
  [{ heartbeatIntervalMs: -5 }, "heartbeatIntervalMs", "-5"],
  [{ electionTimeoutMs: 2 ** 31 }, "electionTimeoutMs", String(2 ** 31)],
  [{ tuning: { maxAppendBytes: 0 } }, "tuning.maxAppendBytes must be", "0"],
  [
    { tuning: { maxAppendBytes: 2 ** 24 } },
    "tuning.maxAppendBytes must be",
    String(2 ** 24),
    String(2 ** 23),
  ],
  [{ tuning: { maxInflightAppends: 0 } }, "tuning.maxInflightAppends must be", "0"],
  [{ tuning: { maxInflightAppends: 1.5 } }, "tuning.maxInflightAppends must be", "1.5"],
  [{ tuning: { maxInflightBytes: Infinity } }, "tuning.maxInflightBytes must be", "Infinity"],
  [{ tuning: { maxUncommittedBytes: 0 } }, "tuning.maxUncommittedBytes must be"],
  [{ tuning: { maxTailBytes: -1 } }, "tuning.maxTailBytes must be", "-1"],
  [{ tuning: { maxApplyBytes: 0 } }, "tuning.maxApplyBytes must be", "0"],
  [{ tuning: { maxPendingReads: 0 } }, "tuning.maxPendingReads must be", "0"],
  [{ tuning: { maxPendingReads: 0.5 } }, "tuning.maxPendingReads must be", "0.5"],
  [{ tuning: { maxWritesInFlight: 0 } }, "tuning.maxWritesInFlight must be", "0"],
  [{ tuning: { maxWritesInFlight: 1.5 } }, "tuning.maxWritesInFlight must be", "1.5"],
  [{ snapshot: { everyEntries: 0 } }, "snapshot.everyEntries", "0"],
  [{ snapshot: { everyBytes: 0 } }, "snapshot.everyBytes", "0"],
  [{ snapshot: { keepEntries: -1 } }, "snapshot.keepEntries", "-1"],
  [{ snapshot: { keepBytes: 0.5 } }, "snapshot.keepBytes", "0.5"],
  [{ limits: { maxProposals: 0 } }, "limits.maxProposals", "0"],
  [{ limits: { maxMessageBytes: 1.5 } }, "limits.maxMessageBytes", "1.5"],
  [{ limits: { maxCommandBytes: Number.NaN } }, "limits.maxCommandBytes", "NaN"],
  [{ limits: { maxCommandBytes: 2 ** 24 } }, "limits.maxCommandBytes", String(2 ** 24)],
];

/** Options that TypeScript would reject. */
const MALFORMED: readonly (readonly [changes: object, ...mentions: string[]])[] = [
  [{ members: undefined }, "members is required"],
  [{ join: ["n2:1"], address: "n1:1" }, "members and join exclude each other"],
  [{ members: undefined, join: ["n2:1"] }, "address is required with join"],
  [{ members: undefined, join: [], address: "n1:1" }, "join must be a list"],
  [{ members: { n1: "n1:1" } }, "members must be a list", "{ n1: 'n1:1' }"],
  [{ members: ["n1"] }, "members[0] must be { id, address }", '"n1"'],
  [{ members: [A, null] }, "members[1] must be { id, address }", "null"],
  [{ members: [{ id: 5n, address: "n1:1" }] }, "members[0].id must be", "5n"],
  [{ members: [{ id: "n1", address: 7n }] }, "members[0].address must be host:port", "7n"],
  [{ electionTimeout: 500 }, "electionTimeout is not an option: there are id, members"],
  [{ electionTimeoutMs: "500" }, "electionTimeoutMs"],
  [{ heartbeatIntervalMs: 5n }, "heartbeatIntervalMs", "5"],
  [{ id: 5n }, "id must be a string of 1 to 64 characters without /, not 5"],
  [{ clusterName: 7 }, "clusterName", "7"],
  [{ snapshot: "often" }, "snapshot must be an object", '"often"'],
  [{ snapshot: { everyEntry: 5 } }, "snapshot.everyEntry is not an option"],
  [{ snapshot: { everyEntries: "5" } }, "snapshot.everyEntries", '"5"'],
  [{ tuning: "fast" }, "tuning must be an object", '"fast"'],
  [{ tuning: null }, "tuning must be an object", "null"],
  [{ tuning: { heartbeatIntervalMs: 50 } }, "tuning.heartbeatIntervalMs is not an option"],
  [{ tuning: { preVote: "yes" } }, "tuning.preVote must be true or false", '"yes"'],
  [{ maxTailBytes: 500 }, "maxTailBytes is not an option"],
  [{ limits: null }, "limits must be an object", "null"],
  [{ stateMachine: undefined }, "stateMachine must be an object with the methods", "undefined"],
  [
    { stateMachine: Journal },
    "stateMachine must be an object with the methods apply, query",
    "Journal",
  ],
  [
    { stateMachine: { apply() {}, query() {}, snapshot() {} } },
    "stateMachine",
    "which lacks restore",
  ],
  [
    { stateMachine: Object.assign(new Journal(), { records: new Map() }) },
    "stateMachine.records must be a function",
  ],
  [{ storage: "data" }, "storage must be an object with the methods open", 'not "data"'],
  [{ transport: undefined }, "transport must be an object with the methods", "undefined"],
  [
    { clock: Date },
    "clock must be an object with the methods now, wallTime, setTimer, defer, soon",
    "Date",
  ],
  [{ logger: (): void => {} }, "logger must be an object with the methods info, warn, error"],
  [{ onClient: {} }, "onClient must be a function", "{}"],
  [{ random: 4 }, "random must be a function", "4"],
];

describe("invalid options of a node", () => {
  test.each(REFUSED.map(([changes, ...mentions]) => ({ changes, mentions })))(
    "an invalid option is reported with its name and value: $mentions",
    ({ changes, mentions }) => {
      const start = withOptions(changes);
      expect(start).toThrow(expect.objectContaining({ code: "RAFT_INVALID_OPTION" }));
      for (const mention of mentions) expect(start).toThrow(mention);
    },
  );

  test.each(MALFORMED.map(([changes, ...mentions]) => ({ changes, mentions })))(
    "an option that TypeScript would reject is reported: $mentions",
    ({ changes, mentions }) => {
      const start = withOptions(changes);
      expect(start).toThrow(expect.objectContaining({ code: "RAFT_INVALID_OPTION" }));
      for (const mention of mentions) expect(start).toThrow(mention);
    },
  );

  test("options that are missing or not an object are rejected", () => {
    for (const options of [undefined, null, "n1", {}]) {
      const start = (): unknown => settingsOf(options as Options);
      expect(start).toThrow(expect.objectContaining({ code: "RAFT_INVALID_OPTION" }));
    }
  });

  test("all invalid options are reported at once", () => {
    const start = withOptions({
      id: "n9",
      tuning: { maxTailBytes: 0 },
      snapshot: { keepBytes: -1 },
    });
    for (const mention of ["n9", "tuning.maxTailBytes", "snapshot.keepBytes"])
      expect(start).toThrow(mention);
  });
});

test("0 is a valid number of entries to keep, and undefined selects the default", () => {
  expect(withOptions({ snapshot: { keepEntries: 0, keepBytes: 0 } })).not.toThrow();
  const left: Partial<Options> = {
    electionTimeoutMs: undefined,
    snapshot: { everyEntries: undefined },
    limits: undefined,
    logger: undefined,
  };
  expect(withOptions(left)).not.toThrow();
});

test("an even number of members is accepted with a warning", () => {
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (text: string) => void warnings.push(text) };
  withOptions({ logger })();
  expect(warnings).toEqual([]);
  withOptions({ logger, members: [A, { id: "n2", address: "n2:1" }] })();
  expect(warnings).toEqual([expect.stringContaining("2 members")]);
});

test("a start with the storage of a running node is rejected and does not affect that node", async () => {
  const cluster = await Cluster.start({ size: 1 });
  const storage = memoryStorage();
  const options = {
    id: "x",
    members: [{ id: "x", address: "x:1" }],
    stateMachine: new Journal(),
    clock: cluster.clock,
  };
  const network = new MemoryNetwork({ clock: cluster.clock });
  const start = (address: string): Promise<RaftNode<number, undefined, readonly string[]>> =>
    RaftNode.start({ ...options, storage, transport: network.transport(address) });
  const first = await cluster.clock.settle(start("x:1"));

  await expect(cluster.clock.settle(start("y:1"))).rejects.toMatchObject({
    code: "RAFT_INVALID_OPTION",
  });
  await cluster.clock.until(() => first.status().role === "leader");
  await expect(
    cluster.clock.settle(first.propose(Buffer.from("still here"))),
  ).resolves.toMatchObject({ result: 1 });
  await cluster.clock.settle(first.stop());
  await cluster.stop();
});

test("a command that is not a Uint8Array is rejected and not replicated", async () => {
  const cluster = await Cluster.start({ size: 1 });
  const leader = await cluster.leader();
  for (const command of ["hello", 5, {}, undefined] as unknown as Uint8Array[]) {
    await expect(cluster.clock.settle(leader.propose(command))).rejects.toMatchObject({
      code: "RAFT_INVALID_COMMAND",
      outcome: "rejected",
    });
  }
  expect(cluster.server("n1").machine.commands).toEqual([]);
  await cluster.stop();
});
