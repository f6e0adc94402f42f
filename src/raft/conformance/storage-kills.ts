/**
 * Kills a process again and again while it writes to a storage. The next process must find all acknowledged writes, and no part of a write.
 *
 * This cannot see a missing sync, because the operating system keeps what a killed process has written.
 */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Write } from "../../core/types.ts";
import { messageOf } from "../errors.ts";
import { systemClock } from "../interfaces/clock.ts";
import type { Storage, StorageIdentity } from "../interfaces/storage.ts";
import { rm } from "../util/folders.ts";
import { command, commandsFrom, plain, snapshotAt } from "./cases.ts";

const KILLS = 20;
const WRITES_IN_FLIGHT = 8;
const ROUND_TIMEOUT_MS = 60_000;

/** Each write replaces the last `REPLACED` entries, and adds `ADDED` more. Every `SNAPSHOT_EVERY`th one also compacts the log. */
const [ADDED, REPLACED, SNAPSHOT_EVERY] = [30, 10, 16];

/** The program of the process. It calls the methods that its parent names. */
const PROGRAM = `
  const storage = import(process.argv[1]).then((module) => module.default(process.argv[2]));
  process.on("disconnect", () => process.exit());
  process.on("message", ([id, method, args]) =>
    storage.then((it) => it[method](...args)).then(
      (value) => process.send([id, value]),
      (error) => process.send([id, undefined, String(error)]),
    ));`;

export async function killWhileWriting(module: URL, identity: StorageIdentity): Promise<void> {
  const folder = await mkdtemp(join(tmpdir(), "quorate-kills-"));
  let acknowledged = 0;
  try {
    for (let kills = 0; kills <= KILLS; kills += 1) {
      const { storage, kill, wasKilled } = startProcess(module, folder);
      try {
        const found = await check(storage, identity, acknowledged).catch((error: unknown) =>
          assert.fail(
            `after ${kills} kills, and ${acknowledged} acknowledged writes: ${messageOf(error)}`,
          ),
        );
        await writeAfter(storage, found, (number) => {
          acknowledged = Math.max(acknowledged, number);
          if (number === found + 3) systemClock.setTimer(kills, () => void kill());
        }).catch((error: unknown) => assert.ok(wasKilled(), messageOf(error)));
      } finally {
        await kill();
      }
    }
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

/** Returns the write with this number, which is also its term. */
function writeOf(number: number): Omit<Write, "sequence"> {
  const first = ADDED * (number - 1) + 1;
  const snapshot = number % SNAPSHOT_EVERY === 0 ? snapshotAt(first - 1, number - 1) : undefined;
  return {
    hardState: { currentTerm: number, votedFor: "a", commitIndex: first - 1, promiseMs: 0 },
    truncateFrom: number > 1 ? first : undefined,
    entries: commandsFrom(first, ADDED * number + REPLACED, number),
    snapshot,
    compactTo: snapshot?.lastIncluded,
  };
}

/** Writes until a write fails. */
async function writeAfter(storage: Storage, last: number, onWritten: (number: number) => void) {
  const running: Promise<void>[] = [];
  for (let sequence = 1; ; sequence += 1) {
    const write = { ...writeOf(last + sequence), sequence };
    if (write.snapshot)
      await storage.stageChunk(write.snapshot.id, 0, Buffer.from(write.snapshot.id));
    const written = storage.write(write).then(() => onWritten(last + sequence));
    written.catch(() => undefined);
    if (running.push(written) >= WRITES_IN_FLIGHT) await running.shift();
  }
}

/** Opens the storage, and returns the number of its last write. Throws unless it has exactly the writes up to there. */
async function check(storage: Storage, identity: StorageIdentity, acknowledged: number) {
  const { hardState, snapshot, compacted, lastIndex } = (await storage.open(identity)).state;
  const last = hardState.currentTerm;
  assert.ok(last >= acknowledged, `the storage has lost the writes after number ${last}`);
  const torn = (part: string) =>
    `a write is not atomic: the term is from write ${last}, but not ${part}`;
  assert.equal(lastIndex, last && ADDED * last + REPLACED, torn("the end of the log"));
  const expected =
    last < SNAPSHOT_EVERY ? undefined : writeOf(last - (last % SNAPSHOT_EVERY)).snapshot;
  assert.equal(snapshot.id, expected?.id ?? "", torn("the snapshot"));
  assert.ok(compacted.index <= snapshot.lastIncluded.index, torn("the start of the log"));
  const chunk = await storage.readChunk(snapshot.id, 0);
  assert.equal(Buffer.from(chunk ?? "").toString(), snapshot.id, "the snapshot has lost its chunk");
  for (let from = compacted.index + 1; from <= lastIndex;) {
    const entries = await storage.readEntries({ from, to: lastIndex, maxBytes: 2 ** 20 });
    assert.ok(entries.length > 0, torn(`entry ${from}`));
    for (const entry of entries) {
      const written = command(from, Math.min(last, Math.ceil(from / ADDED)));
      assert.deepEqual(
        plain({ ...entry, encoded: undefined }),
        plain(written),
        torn(`entry ${from++}`),
      );
    }
  }
  return last;
}

function startProcess(module: URL, folder: string) {
  const child = spawn(process.execPath, ["--eval", PROGRAM, String(module), folder], {
    stdio: ["ignore", "inherit", "inherit", "ipc"],
    serialization: "advanced",
    timeout: ROUND_TIMEOUT_MS,
    killSignal: "SIGKILL",
  });
  const exited = once(child, "exit");
  child.on("message", ([id, ...answer]: [number, unknown]) => child.emit(`answer ${id}`, answer));
  child.setMaxListeners(0);
  let [calls, wasKilled] = [0, false];
  const remote =
    (method: string) =>
    async (...args: unknown[]) => {
      child.send([(calls += 1), method, args], () => undefined);
      const ended = exited.then(() =>
        assert.fail(`the process has ended or hung during ${method}`),
      );
      const [[value, error]] = (await Promise.race([once(child, `answer ${calls}`), ended])) as [
        unknown[],
      ];
      return error === undefined ? value : assert.fail(error as string);
    };
  return {
    storage: new Proxy({} as Storage, { get: (_, method) => remote(String(method)) }),
    wasKilled: () => wasKilled,
    kill: () => ((wasKilled = true), child.kill("SIGKILL"), exited),
  };
}
