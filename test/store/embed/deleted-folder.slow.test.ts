/** A member whose files are deleted or replaced while it runs. */

import { once } from "node:events";
import { cpSync, existsSync, readdirSync, readlinkSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { assert, expect, onTestFinished, test } from "vitest";
import { RaftNode } from "../../../src/raft/node/node.ts";
import { fileStorage, MemoryNetwork } from "../../../src/raft/index.ts";
import { isGone } from "../../../src/raft/util/folders.ts";
import { temporaryFolder } from "../../tools/cli/support.ts";
import { Journal } from "../../support/journal.ts";
import { ask, Lines, start } from "./members.ts";

const LOSS = /was deleted, moved or replaced/;

function remove(folder: string, pattern = /./): void {
  for (const name of readdirSync(folder))
    if (pattern.test(name)) rmSync(join(folder, name), { recursive: true });
}

function replaceByCopy(folder: string): void {
  renameSync(folder, `${folder}.old`);
  cpSync(`${folder}.old`, folder, { recursive: true });
}

/** Returns the files in `folder` that this process has open. */
function openIn(folder: string): readonly string[] {
  const paths = readdirSync("/proc/self/fd").flatMap((fd) => {
    try {
      return readlinkSync(`/proc/self/fd/${fd}`);
    } catch {
      return [];
    }
  });
  return paths.filter((path) => path.startsWith(folder));
}

async function running() {
  const [data, logger] = [join(await temporaryFolder(), "data"), new Lines()];
  const db = await start({ data, logger });
  await db.put("key", 1);
  return { db, data, logger };
}

test.each<[string, (data: string) => void]>([
  ["folder is replaced by a copy", replaceByCopy],
  ["segments are deleted", (data) => remove(join(data, "log"), /^segment-\w+$/)],
  ["state is deleted", (data) => remove(data, /^state$/)],
  ["files *.log are deleted", (data) => remove(join(data, "state"), /\.log$/)],
])("a member whose %s stops acknowledging writes, and says why", async (_, damage) => {
  const { db, data, logger } = await running();

  damage(data);

  await logger.shows(LOSS);
  await expect(db.put("key", 2, { timeoutMs: 100 })).rejects.toMatchObject({
    code: "RAFT_TIMEOUT",
  });
  expect(await ask(db, "/readyz")).toMatch(/^503 .* was deleted/);
  expect(await ask(db, "/healthz")).toBe("200 ok\n");
});

test("a member keeps its deleted files until it is closed, and no process creates the folder again (only Linux: needs /proc)", async () => {
  const { db, data, logger } = await running();
  const other = await start({ data });
  const failed = once(other.member, "error");

  rmSync(data, { recursive: true, maxRetries: 3 });

  await logger.shows(LOSS);
  expect(await failed).toMatchObject([{ message: expect.stringMatching(LOSS) }]);
  expect(await ask(db, "/readyz")).toMatch(LOSS);
  // A restart of the container would end the process that holds the files.
  expect(await ask(other, "/healthz")).toBe("200 ok\n");
  expect(openIn(data).join()).toMatch(/segment-.*state|state.*segment-/);
  await db.close();
  expect([openIn(data), existsSync(data)]).toEqual([[], false]);
});

test("a node that fails because of its deleted folder reports the deletion, and closes only in stop", async () => {
  const folder = join(await temporaryFolder(), "data");
  const node = await RaftNode.start({
    id: "n1",
    members: [{ id: "n1", address: "n1:1" }],
    stateMachine: new Journal(),
    storage: fileStorage(folder, { segmentBytes: 64 * 1024 }),
    transport: new MemoryNetwork().transport("n1:1"),
  });
  onTestFinished(() => node.stop());
  await node.ready();
  const events: string[] = [];
  node.on("error", () => events.push("error")).on("stopped", () => events.push("stopped"));
  const failed = once(node, "error");

  renameSync(folder, `${folder}.old`);
  await expect(node.propose(Buffer.alloc(100_000))).rejects.toMatchObject({
    code: "RAFT_STORAGE_FAILED",
  });

  expect(await failed).toMatchObject([{ message: expect.stringMatching(LOSS) }]);
  expect(events).toEqual(["error"]);
});

test("a removed node stops as usual if its folder is deleted at once", async () => {
  const [root, network] = [await temporaryFolder(), new MemoryNetwork()];
  const members = ["n1", "n2"].map((id) => ({ id, address: `${id}:1` }));
  const nodes = await Promise.all(
    members.map(({ id, address }) =>
      RaftNode.start({
        id,
        members,
        stateMachine: new Journal(),
        storage: fileStorage(join(root, id), { segmentBytes: 64 * 1024 }),
        transport: network.transport(address),
      }),
    ),
  );
  for (const node of nodes) onTestFinished(() => node.stop());
  await Promise.all(nodes.map((node) => node.ready()));
  const [leader, other] = nodes.toSorted((a, b) => Number(b.isLeader) - Number(a.isLeader));
  assert(leader !== undefined && other !== undefined);
  const stopped = new Promise((resolve) => other.on("stopped", resolve));
  const failed = once(other, "error");

  await leader.changeMembers({ remove: [other.id] });
  rmSync(join(root, other.id), { recursive: true, maxRetries: 3 });

  expect(await failed).toMatchObject([{ code: "RAFT_REMOVED" }]);
  await stopped;
});

test("a file that cannot be examined for another reason does not count as deleted", async () => {
  const tooLong = join(await temporaryFolder(), "x".repeat(300));

  expect(await isGone(tooLong, { dev: 0n, ino: 0n })).toBe(false);
});
