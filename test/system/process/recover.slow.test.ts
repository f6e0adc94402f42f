/** Backups of a running cluster, and recovery after a majority was lost. The members have a real storage and TCP. */

import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { freeBasePort } from "../../../bench/ports.ts";
import { MEMBER_IDS } from "../../../src/tools/cli/local-cluster/cluster.ts";
import { Client } from "../../../src/store/client/client.ts";
import {
  LONG_TIMEOUT_MS,
  Program,
  quorate,
  startMember,
  temporaryFolder,
  TIMING,
} from "../../tools/cli/support.ts";
import { comeBack, Hosts } from "./hosts.ts";

const DISTANCE = 2 ** 32;

function connect(...endpoints: readonly string[]): Client {
  const client = Client.connect({ endpoints, timeoutMs: LONG_TIMEOUT_MS, retryMaxMs: 50 });
  onTestFinished(() => client.close());
  return client;
}

test("a backup under load contains every acknowledged write and no half transfer, and can be restored", async () => {
  const folder = await temporaryFolder();
  const hosts = await Hosts.cluster(MEMBER_IDS);
  const addresses = MEMBER_IDS.map((id) => hosts.address(id));
  const client = connect(...addresses);
  // Several parts, so that transfers happen while the backup is being read. Their keys are the first and the last one.
  for (let at = 0; at < 20; at += 1) await client.put(`ballast ${at}`, "x".repeat(200_000));
  let transfers = 0;
  const stopping = new AbortController();
  const transferring = (async () => {
    while (!stopping.signal.aborted) {
      await client.transaction({
        then: [
          { type: "increment", key: "a", by: -1 },
          { type: "increment", key: "z", by: 1 },
        ],
      });
      transfers += 1;
    }
  })();

  const file = join(folder, "backup");
  await expect.poll(() => transfers, { timeout: LONG_TIMEOUT_MS }).toBeGreaterThan(10);
  const before = transfers;
  const made = await new Program("backup", file, "--endpoints", addresses.join(",")).ended;
  expect(made).toMatchObject({ code: 0, stderr: "" });
  const after = transfers;
  stopping.abort();
  await transferring;
  expect(after).toBeGreaterThan(before);

  const address = `127.0.0.1:${await freeBasePort(1)}`;
  const place = ["--id", "b1", "--data", join(folder, "restored")];
  const restored = await new Program("bootstrap", "--backup", file, ...place, "--address", address)
    .ended;
  expect(restored).toMatchObject({ code: 0, stderr: "" });
  const again = await quorate("bootstrap", "--backup", file, ...place, "--address", address);
  expect(again.stderr).toContain("has data");
  const member = startMember("node", ...place, "--peers", `b1=${address}`, ...TIMING);
  await member.shows(/leader in term/);
  const copy = connect(address);
  const { value: given } = await copy.get("a");
  const { value: taken, index } = await copy.get("z");
  expect(Number(given) + Number(taken)).toBe(0);
  expect(taken).toBeGreaterThanOrEqual(before);
  expect(taken).toBeLessThanOrEqual(after);
  expect(index).toBeGreaterThan(DISTANCE);
});

test("after the loss of a majority, one member keeps all data, refuses an old member, and the cluster grows again", async () => {
  const hosts = await Hosts.cluster(MEMBER_IDS, { killable: ["n3"] });
  await hosts.underLoad(MEMBER_IDS, async () => undefined);
  const left = ["--data", hosts.folder("n3"), "--lost", "n1,n2"];
  const tooEarly = await quorate("backup", join(await temporaryFolder(), "backup"), ...left);
  expect(tooEarly).toMatchObject({ code: 1, stdout: "" });
  expect(tooEarly.stderr).toMatch(/^RAFT_DATA_IN_USE: .* in use/);
  await hosts.member("n3").kill();
  for (const id of ["n1", "n2"]) await hosts.member(id).stop();
  await comeBack(hosts, "n3", ...left);

  const survivor = await hosts.start("n3", ...MEMBER_IDS);
  await survivor.until(({ role, commitIndex }) => role === "leader" && commitIndex > DISTANCE);
  await hosts.expectAllWrites();
  const old = await hosts.start("n1", ...MEMBER_IDS);
  await old.logs(/n3 refuses n1: RAFT_WRONG_CLUSTER/);
  expect((await survivor.status()).members.map(({ id }) => id)).toEqual(["n3"]);
  await old.stop();

  await hosts.underLoad(["n3"], async (progress) => {
    for (const id of ["n1", "n2"]) {
      hosts.insertDisk(id, "new");
      await hosts.start(id, ...MEMBER_IDS);
    }
    const add = hosts.addressesOf("n1", "n2");
    expect(await hosts.change({ add })).toEqual(MEMBER_IDS);
    await survivor.kill();
    await progress();
    await hosts.start("n3", ...MEMBER_IDS);
  });
});
