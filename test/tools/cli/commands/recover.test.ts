/** `quorate recover` on the data folders of real storages, also if it is interrupted. */

import { cp, readdir } from "node:fs/promises";
import { join } from "node:path";
import { Readable } from "node:stream";
import { describe, expect, test } from "vitest";
import { assertNotHalfReplaced } from "../../../../src/store/embed/data-folder.ts";
import { storeIn } from "../../../../src/store/embed/member.ts";
import { kvStore } from "../../../../src/store/member/kv-store.ts";
import { recoverFolders } from "../../../../src/tools/cli/recovery.ts";
import { encodeSessionCommand } from "../../../../src/raft/protocol/sessions.ts";
import type { StoredState } from "../../../../src/raft/core/types.ts";
import { isRaftError } from "../../../../src/raft/errors.ts";
import { encodeCommand } from "../../../../src/store/protocol/commands.ts";
import { fileStorage } from "../../../../src/raft/storage/file-storage.ts";
import { command, configuration, hard, write } from "../../../raft/storage/support.ts";
import { temporaryFolder } from "../support.ts";

const DISTANCE = 2 ** 32;
const LAST = 6;
const SMALL = { segmentBytes: 65_536 };
const STORE_ID = "0123456789abcdef0123456789abcdef";

function identityOf(name: string, stateMachine = "quorate/kv") {
  return { clusterId: "quorate", name, stateMachine, newStoreId: STORE_ID };
}

function put(index: number) {
  const payload = encodeCommand({ type: "put", key: `key ${index}`, value: index });
  return { ...command(index), payload: encodeSessionCommand({ type: "plain", payload }) };
}

/** Writes the data of a member of n1, n2 and n3. */
async function writeMember(folder: string, stateMachine?: string): Promise<void> {
  const storage = fileStorage(folder, SMALL);
  await storage.open(identityOf("n3", stateMachine));
  const voters = ["n1", "n2", "n3"].map((name) => `${name}/${STORE_ID.slice(0, 8)}`);
  const entries = [configuration(1, 1, voters)];
  const commands = Array.from({ length: LAST - 1 }, (_, at) => put(at + 2));
  await storage.write(write(1, { hardState: hard(1), entries: [...entries, ...commands] }));
  await storage.close();
}

/** Moves the commands up to `index` from the log to the state. */
async function flushState(folder: string, index: number): Promise<void> {
  const storage = fileStorage(folder, SMALL);
  const { state, storeId } = await storage.open(identityOf("n3"));
  const { stateMachine } = storeIn(folder);
  await stateMachine.durable?.open(storeId);
  for (let at = 2; at <= index; at += 1) await stateMachine.apply([put(at)]);
  await stateMachine.durable?.flush(index, []);
  await stateMachine.durable?.close();
  const [configured = state.snapshot.configuration] = state.configurations.slice(-1);
  const lastIncluded = { term: 1, index };
  const snapshot = { id: "flushed", lastIncluded, time: 0, configuration: configured };
  await storage.write(
    write(1, { hardState: { ...hard(1), commitIndex: index }, snapshot, compactTo: lastIncluded }),
  );
  await storage.close();
}

/** Returns the stored state, or the code of the error with which a member would fail to start. */
async function stateIn(folder: string): Promise<StoredState | string> {
  const storage = fileStorage(folder, SMALL);
  try {
    return (await storage.open(identityOf("n3"))).state;
  } catch (error) {
    if (!isRaftError(error)) throw error;
    return error.code;
  } finally {
    await storage.close();
  }
}

/** Whether some, but not all files of the new cluster have replaced the old ones. */
async function isHalfRecovered(path: string): Promise<boolean> {
  const names = await readdir(path);
  const waiting = names.includes("recovery") ? await readdir(join(path, "recovery")) : [];
  return waiting.length > 0 && names.includes("before-recovery");
}

function recover(path: string, lost: readonly string[] = ["n1", "n2"]) {
  return recoverFolders({ folders: [{ name: "n3", path }], lost, clusterId: "quorate" });
}

/** Takes at most `count` steps. Returns whether the recovery is complete. */
async function take(steps: ReturnType<typeof recover>, count = Infinity): Promise<boolean> {
  for (let taken = 0; taken < count; taken += 1)
    if ((await steps.next()).done === true) return true;
  // Closes the storages, like the end of a process. No other step follows.
  await steps.return({ name: "", path: "" });
  return false;
}

describe("a recovery of data", () => {
  test("rule 97: a recovery that is interrupted after any step can be repeated @nightly", async () => {
    const folder = await temporaryFolder();
    const original = join(folder, "original");
    await writeMember(original);

    const seen = new Set<string>();
    for (let count = 0, isComplete = false; !isComplete; count += 1) {
      const path = join(folder, `n3-${count}`);
      await cp(original, path, { recursive: true });
      isComplete = await take(recover(path), count);

      // The commands for members and logs say that the recovery must be repeated, instead of that the data is damaged.
      const isHalf = await isHalfRecovered(path);
      if (isHalf) expect(() => assertNotHalfReplaced(path)).toThrow("run it again");
      else assertNotHalfReplaced(path);
      // A member that starts now has either all old or all new data, or it does not start.
      const between = await stateIn(path);
      if (typeof between === "string") seen.add(between);
      else {
        const { lastIndex } = between;
        if (lastIndex !== LAST) expect(lastIndex).toBeGreaterThan(LAST + DISTANCE);
        seen.add(lastIndex === LAST ? "old" : "new");
      }
      if (!isComplete && (typeof between === "string" || between.lastIndex === LAST))
        expect(await take(recover(path))).toBe(true);
      const after = await stateIn(path);
      if (typeof after === "string") throw new Error(after);
      expect(after.lastIndex).toBeGreaterThan(LAST + DISTANCE);
      const names = (await readdir(path)).toSorted();
      if (isComplete) expect(names).toEqual(["before-recovery", "guard", "log", "state"]);
    }
    expect([...seen]).toEqual(expect.arrayContaining(["RAFT_CORRUPT", "new"]));
  });

  test("rule 97: a recovery that is repeated after its end is refused and changes nothing @slow", async () => {
    const path = join(await temporaryFolder(), "n3");
    await writeMember(path);
    await take(recover(path));
    const state = await stateIn(path);
    await expect(take(recover(path))).rejects.toMatchObject({ code: "RAFT_CHANGE_UNSAFE" });
    expect(await stateIn(path)).toEqual(state);
  });

  test("a recovery includes commands that are no longer in the log", async () => {
    const path = join(await temporaryFolder(), "n3");
    await writeMember(path);
    await flushState(path, LAST - 1);
    await take(recover(path));

    const storage = fileStorage(path, SMALL);
    const { state } = await storage.open(identityOf("n3"));
    const chunks: Uint8Array[] = [];
    for (let at = 0; ; at += 1) {
      const chunk = await storage.readChunk(state.snapshot.id, at);
      if (chunk === undefined) break;
      chunks.push(chunk);
    }
    await storage.close();
    const { stateMachine } = kvStore();
    await stateMachine.restore(Readable.from(chunks));
    for (let index = 2; index <= LAST; index += 1) {
      const answer = await stateMachine.query({ type: "get", key: `key ${index}` } as never);
      expect(answer).toMatchObject({ found: { value: index } });
    }
  });

  test("a recovery is refused while a member uses the folder", async () => {
    const path = join(await temporaryFolder(), "n3");
    await writeMember(path);
    const member = fileStorage(path, SMALL);
    await member.open(identityOf("n3"));
    await expect(take(recover(path))).rejects.toMatchObject({
      code: "RAFT_DATA_IN_USE",
      message: expect.stringContaining("in use") as string,
    });
    await member.close();
    expect(await stateIn(path)).toMatchObject({ lastIndex: LAST });
  });
});

test("a recovery is refused if the folder has no data, and creates nothing there", async () => {
  const folder = await temporaryFolder();
  const recovering = take(recover(folder));
  await expect(recovering).rejects.toMatchObject({ code: "RAFT_CHANGE_UNSAFE" });
  expect(await readdir(folder)).toEqual([]);
});

test("a recovery is refused if the folder belongs to another state machine", async () => {
  const path = join(await temporaryFolder(), "n3");
  await writeMember(path, "counter");
  await expect(take(recover(path))).rejects.toMatchObject({
    code: "RAFT_WRONG_CLUSTER",
    message: expect.stringContaining('the state machine "counter"') as string,
  });
  expect(await stateIn(path)).toBe("RAFT_WRONG_CLUSTER");
});
