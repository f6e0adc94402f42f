// Runs a cluster whose log is many times larger than the memory of this process. large-log.nightly.test.ts starts it:
//   node --max-old-space-size=64 large-log-process.mjs <log|snapshot> <folder> <MiB>
// Two of three members fill the log while the third is stopped. Uses the built code and real disks.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { MemoryNetwork } from "../../../../dist/src/raft/transport/memory.js";
import { fileStorage } from "../../../../dist/src/raft/storage/file-storage.js";
import { RaftNode } from "../../../../dist/src/raft/node/node.js";

const [how = "log", folder = "", mebibytes = "64"] = process.argv.slice(2);
const COMMAND_BYTES = 64 * 1024;
const COMMANDS = (Number(mebibytes) * 1024 * 1024) / COMMAND_BYTES;
const AT_ONCE = 64;
const SNAPSHOT_MIB = 64;
const IDS = ["n1", "n2", "n3"];

/** Counts commands and sums some of their bytes. The state is small, but its snapshot has many chunks. */
class Counter {
  count = 0;
  sum = 0;
  restored = 0;

  apply(commands) {
    return commands.map(({ payload }) => {
      this.sum += payload[0] + payload[payload.length - 1];
      return (this.count += 1);
    });
  }

  query() {
    return this.count;
  }

  async *snapshot() {
    yield Buffer.from(JSON.stringify([this.count, this.sum]).padEnd(1024));
    for (let chunk = 0; chunk < SNAPSHOT_MIB; chunk += 1) yield Buffer.alloc(1024 * 1024, chunk);
  }

  async restore(chunks) {
    let head;
    let bytes = 0;
    for await (const chunk of chunks) {
      head ??= chunk.subarray(0, 1024).toString();
      bytes += chunk.length;
    }
    assert.equal(bytes, 1024 + SNAPSHOT_MIB * 1024 * 1024);
    [this.count, this.sum] = JSON.parse(head);
    this.restored += 1;
  }
}

const network = new MemoryNetwork();
const machines = new Map();

function start(id) {
  const machine = new Counter();
  machines.set(id, machine);
  const never = 2 ** 40;
  return RaftNode.start({
    id,
    members: IDS.map((each) => ({ id: each, address: `${each}:1` })),
    stateMachine: machine,
    storage: fileStorage(join(folder, id)),
    transport: network.transport(`${id}:1`),
    // On a busy host a write can take seconds, and a leader whose disk hangs for this long steps down.
    electionTimeoutMs: 6000,
    heartbeatIntervalMs: 200,
    // The three members share the memory that is meant for one.
    tuning: { maxTailBytes: 2 * 1024 * 1024, maxInflightBytes: 1024 * 1024 },
    snapshot:
      how === "log"
        ? { everyEntries: never, everyBytes: never }
        : { everyEntries: COMMANDS, everyBytes: never, keepEntries: 10 },
  });
}

/** Resident memory without mapped files, because the system can reclaim those. */
function residentBytes() {
  try {
    const [, kilobytes] = /^RssAnon:\s+(\d+) kB$/m.exec(readFileSync("/proc/self/status", "utf8"));
    return Number(kilobytes) * 1024;
  } catch {
    // Only Linux reports the two separately.
    return 0;
  }
}

let peakRss = 0;
const gauge = setInterval(() => (peakRss = Math.max(peakRss, residentBytes())), 50);

const [stopped, ...nodes] = await Promise.all(["n3", "n1", "n2"].map(start));
await stopped.waitForApplied(2);
await stopped.stop();
const { id } = await nodes[0].waitForLeader();
const leader = nodes.find((node) => node.id === id);
const fillStart = performance.now();
let proposed = 0;
async function client() {
  while (proposed < COMMANDS) {
    proposed += 1;
    await leader.propose(Buffer.alloc(COMMAND_BYTES, proposed));
  }
}
await Promise.all(Array.from({ length: AT_ONCE }, client));
if (how === "snapshot") {
  // Adds commands until the log is compacted; before that the leader would send entries instead of the snapshot.
  while (leader.status().firstIndex === 1) await leader.propose(Buffer.alloc(1));
}
const { lastIndex } = leader.status();

const catchUpStart = performance.now();
const late = await start("n3");
await late.waitForApplied(lastIndex, { signal: AbortSignal.timeout(80_000) });
const end = performance.now();
const [expected, actual] = [machines.get(id), machines.get("n3")];
assert.deepEqual([actual.count, actual.sum], [expected.count, expected.sum]);
assert.ok(actual.count >= COMMANDS);
assert.equal(actual.restored > 0, how === "snapshot");

await Promise.all([...nodes, late].map((node) => node.stop()));
clearInterval(gauge);
process.stdout.write(
  JSON.stringify({
    how,
    logMiB: Number(mebibytes),
    peakRssMiB: Math.round(peakRss / 1024 / 1024),
    fillMs: Math.round(catchUpStart - fillStart),
    catchUpMs: Math.round(end - catchUpStart),
  }),
);
