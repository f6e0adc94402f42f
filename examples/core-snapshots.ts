// Drives three cores with snapshots. Server c is cut off while the others compact their logs, so it needs a snapshot to catch up.
// Run it: node examples/core-snapshots.ts

import assert from "node:assert/strict";
import { defaultRaftOptions, Raft, storedStateOf } from "quorate/core";
import type { Entry, HardState, Ready, SnapshotMeta, Write } from "quorate/core";

interface Server {
  id: string;
  raft: Raft;
  total: number;
  disk: { hardState?: HardState; snapshot?: SnapshotMeta; log: Map<number, Entry>; snapshots: Map<string, number> };
}

const voters = ["a", "b", "c"].map((id) => ({ id, address: `${id}:1` }));
const servers = new Map<string, Server>(voters.map(({ id }, seed) => {
  const raft = Raft.open({ ...defaultRaftOptions, id, seed }, storedStateOf(), 0);
  raft.step(0, { type: "bootstrap", configuration: { clusterUid: "demo", voters, votersOutgoing: [], learners: [] } });
  // The disk has the entries by their index, and the bytes of each snapshot by its id. The state is a number.
  return [id, { id, raft, total: 0, disk: { log: new Map(), snapshots: new Map() } }];
}));
const serverOf = (id: string) => servers.get(id) ?? assert.fail();
let now = 0;
const canReach = (from: string, to: string) => now > 3000 || (from !== "c" && to !== "c");

function store({ disk }: Server, { hardState, truncateFrom = Infinity, snapshot, entries, compactTo }: Write) {
  const remove = (isOld: (index: number) => boolean) => [...disk.log.keys()].filter(isOld).forEach((index) => disk.log.delete(index));
  remove((index) => index >= truncateFrom);
  if (snapshot && disk.log.get(snapshot.lastIncluded.index)?.term !== snapshot.lastIncluded.term) disk.log.clear();
  for (const entry of entries) disk.log.set(entry.index, entry);
  if (compactTo) remove((index) => index <= compactTo.index);
  disk.hardState = hardState ?? disk.hardState;
  disk.snapshot = snapshot ?? disk.snapshot;
}

/** Returns `undefined` if the entries have been compacted. */
function read({ disk }: Server, { from, to }: { from: number; to: number }) {
  return disk.log.has(from) ? Array.from({ length: to - from + 1 }, (_, at) => disk.log.get(from + at) ?? assert.fail()) : undefined;
}

function apply(server: Server, task: NonNullable<Ready["apply"]>) {
  const { id, raft, disk } = server;
  if (task.type === "restore") {
    server.total = disk.snapshots.get(task.snapshot.id) ?? assert.fail();
    console.log(`${id} restores a total of ${server.total}`);
    return raft.step(now, { type: "applied", index: task.snapshot.lastIncluded.index });
  }
  const entries = task.entries ?? read(server, task) ?? [];
  for (const entry of entries) if (entry.kind === "command") server.total += entry.payload[0];
  const { index, time } = entries.at(-1) ?? assert.fail();
  raft.step(now, { type: "applied", index });
  if (index < (disk.snapshot?.lastIncluded.index ?? 0) + 10) return;
  // Save the bytes first. The next write then makes this snapshot the current one.
  disk.snapshots.set(`${id}-${index}`, server.total);
  raft.step(now, { type: "snapshotTaken", id: `${id}-${index}`, index, time, compactTo: index });
}

/** The core sends no snapshot itself. You copy the bytes, and then make the message for the receiver's core. */
function sendSnapshot({ id, raft, disk }: Server, { peer, term, snapshot }: Ready["sendSnapshots"][number]) {
  const delivered = canReach(id, peer);
  if (delivered) {
    const receiver = serverOf(peer);
    receiver.disk.snapshots.set(snapshot.id, disk.snapshots.get(snapshot.id) ?? assert.fail());
    receiver.raft.step(now, { type: "message", message: { type: "InstallSnapshot", from: id, to: peer, term, snapshot } });
  }
  raft.step(now, { type: "snapshotSent", peer, id: snapshot.id, delivered });
}

for (; now < 6000; now += 10) {
  for (const server of servers.values()) {
    const { raft } = server;
    if (now >= raft.deadline) raft.step(now, { type: "tick" });
    if (now > 2000 && now <= 2250 && raft.status().role === "leader") raft.step(now, { type: "propose", commands: [Uint8Array.of(1)] });

    const ready = raft.takeReady();
    for (const message of ready.messages) if (canReach(message.from, message.to)) serverOf(message.to).raft.step(now, { type: "message", message });
    if (ready.write) {
      store(server, ready.write);
      raft.step(now, { type: "persisted", sequence: ready.write.sequence });    // on a real disk: after the sync
    }
    for (const request of ready.readEntries) raft.step(now, { type: "entriesRead", request, entries: read(server, request) });
    for (const request of ready.sendSnapshots) sendSnapshot(server, request);
    if (ready.apply) apply(server, ready.apply);
  }
}
for (const { id, total } of servers.values()) console.log(`${id} has ${total}`);

const { hardState, snapshot, log } = serverOf("c").disk;
const restarted = Raft.open({ ...defaultRaftOptions, id: "c", seed: 7 }, storedStateOf({ hardState, snapshot, entries: log.values() }), now);
console.log(`c restarts, and its first task is to ${restarted.takeReady().apply?.type}`);
