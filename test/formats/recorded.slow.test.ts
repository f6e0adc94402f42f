/** Starts members from the recorded data folders, and tests the names of new recordings. */

import { execFileSync } from "node:child_process";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, describe, expect, onTestFinished, test } from "vitest";
import { readBackup } from "../../src/raft/storage/backup-file.ts";
import { verifyLog } from "../../src/tools/admin/log.ts";
import { bootstrapCluster } from "../../src/tools/admin/bootstrap.ts";
import { storeIn } from "../../src/store/embed/member.ts";
import type { ClientLink } from "../../src/raft/interfaces/transport.ts";
import { Client } from "../../src/store/client/client.ts";
import { workflow } from "../../src/store/jobs/client/workflow.ts";
import { kvStore } from "../../src/store/member/kv-store.ts";
import { backupOfStorage } from "../../src/raft/node/survivors.ts";
import { restoreBackup } from "../../src/raft/node/backup-log.ts";
import { RaftNode } from "../../src/raft/node/node.ts";
import { fileStorage } from "../../src/raft/storage/file-storage.ts";
import { MemoryNetwork } from "../../src/raft/transport/memory.ts";
import { FakeParticipant } from "../store/support/fake-participant.ts";
import { closeAll } from "../raft/transport/fixtures.ts";
import {
  askMember,
  BACKUP,
  clockAt,
  FOLDERS,
  IDENTITY,
  MEMBER,
  PREVIEW,
  RECORDED_AT,
  recordingOf,
  recordsIn,
  ROOT,
  seats,
  SEGMENT_BYTES,
} from "./recording.ts";
import { freeName } from "./recording-name.ts";
import { listTwoPhase, twoPhase } from "../../src/integrations/two-phase/index.ts";
import { versions, restoredRecordsOf } from "./recorded.support.ts";

afterEach(closeAll);

const storageIn = (folder: string) => fileStorage(folder, { segmentBytes: SEGMENT_BYTES });

/** Returns a new data folder: a copy of a recorded one, or the result of restoring the recorded backup. */
async function folderFrom(version: string, source: string): Promise<string> {
  const folder = mkdtempSync(join(tmpdir(), "quorate-formats-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(ROOT, version, source);
  if (source === BACKUP) await bootstrapCluster(storageIn(folder), MEMBER, await readBackup(path));
  else cpSync(path, folder, { recursive: true });
  return folder;
}

/** Starts a member one day after the recording. */
async function startMember(folder: string): Promise<{ client: Client; link: ClientLink }> {
  const clock = clockAt(RECORDED_AT + 86_400_000);
  const network = new MemoryNetwork({ clock });
  const { id, address } = MEMBER;
  const node = await RaftNode.start({
    id,
    members: [{ id, address }],
    storage: storageIn(folder),
    transport: network.transport(address),
    clock,
    ...storeIn(folder, { clock, modules: [seats], commandTimeoutMs: 30_000 }),
  });
  const link = network.clientLink("client");
  const client = Client.connect({ endpoints: [address], link, clock, timeoutMs: 30_000 });
  onTestFinished(async () => {
    await client.close();
    await node.stop();
  });
  return { client, link };
}

describe.each([PREVIEW, ...versions])("the store's data of %s", (version) => {
  const { history, ids, ...recording } = recordingOf(version);

  test.each(FOLDERS)(
    "the folder %s is intact, and has the records of the backup",
    async (source) => {
      const folder = await folderFrom(version, source);
      expect(await verifyLog(folder)).toMatchObject({ damage: [], failure: undefined });
      const storage = storageIn(folder);
      const { stateMachine } = storeIn(folder);
      onTestFinished(async () => {
        await stateMachine.durable?.close();
        await storage.close();
      });

      const { state, storageId } = await storage.open(IDENTITY);
      const index = (await stateMachine.durable?.open(storageId)) ?? 0;
      const backup = await backupOfStorage(storage, state, "", { machine: stateMachine, index });
      const restored = kvStore().stateMachine;
      await restoreBackup(restored, backup);

      expect(await recordsIn(restored.snapshot())).toEqual(await restoredRecordsOf(version));
    },
  );

  test.each([...FOLDERS, BACKUP])(
    "a member that starts from %s goes on with the unfinished work",
    async (source) => {
      const { client, link } = await startMember(await folderFrom(version, source));

      const keys = ["text", "number", "json", "expiring", "expired", "leased"];
      const values = await Promise.all(keys.map(async (key) => (await client.get(key)).value));
      expect(values).toEqual(["grüße!", -1.5, { list: [1, null, true] }, "v", undefined, "v"]);
      expect(await client.use(seats).owner("A1")).toBe("ann");
      // The clients of the preview cannot connect.
      for (const { bytes, answer } of version === PREVIEW ? [] : recording.calls)
        expect(await askMember(MEMBER.address, link, bytes)).toMatchObject(answer);
      await client.use(seats).reserve("B2", "bob");
      expect(await client.use(seats).owner("B2")).toBe("bob");
      expect(await client.queue("sums").result("done")).toBe(42);
      expect(await client.queue("sums").get("dead")).toMatchObject({
        state: "dead",
        error: "no sum",
      });
      expect(await client.listSchedules()).toMatchObject([{ name: "rarely" }, { name: "yearly" }]);

      expect(await client.lock("held").tryAcquire()).toBeUndefined();
      for (const { id } of await client.listLeases())
        if (id <= (history.at(-1)?.index ?? 0)) await client.revokeLease(id);
      expect(await client.lock("held").tryAcquire()).toBeDefined();
      expect((await client.get("leased")).value).toBeUndefined();

      const mail = client.queue("mail");
      void mail.work(({ data }) => data);
      await mail.resume();
      const results = ["first", "blocked", "grouped", "published"].map((id) => mail.result(id));
      expect(await Promise.all(results)).toEqual([1, 2, 3, 6]);
      expect(await mail.status()).toMatchObject({ waiting: 0, delayed: 2 });

      const step = await new Promise((resolve) => {
        const steps = workflow(async (_, flow) => {
          const flight = await flow.step("flight", () => "has run again");
          await flow.step("hotel", ({ idempotencyKey }) => resolve({ idempotencyKey, flight }));
        });
        void client.queue("trips").work(steps);
      });
      expect(step).toMatchObject({
        idempotencyKey: ids.idempotencyKey,
        flight: "booked",
      });

      const participants = { orders: new FakeParticipant(), stock: new FakeParticipant() };
      participants.stock.changes.set(ids.twoPhase, ["item"]);
      expect(await listTwoPhase(client)).toMatchObject([{ id: ids.twoPhase, pending: ["stock"] }]);
      void twoPhase(client, "shop", participants).recover();
      await expect.poll(() => participants.stock.rows).toEqual(["item"]);
    },
  );
});

describe("the recordings are complete (if not, run npm run tool -- record-formats)", () => {
  test("a new recording gets a name that no commit has used, even if that folder is deleted", () => {
    const folder = mkdtempSync(join(tmpdir(), "quorate-formats-"));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const git = (...args: string[]) =>
      execFileSync("git", ["-c", "user.name=test", "-c", "user.email=test@example.com", ...args], {
        cwd: folder,
      });
    git("init", "--quiet");
    expect(freeName(folder, "1.0.0")).toBe("1.0.0");

    for (const name of ["1.0.0", "1.0.0-2"])
      cpSync(join(ROOT, "0.4.0", BACKUP), join(folder, name, BACKUP));
    git("add", "1.0.0");
    git("commit", "--quiet", "--message", "Record");
    rmSync(join(folder, "1.0.0"), { recursive: true });

    expect(freeName(folder, "1.0.0")).toBe("1.0.0-3");
  });
});
