/** Runs the packed package with Node for Windows under Wine. Needs Linux on x64 and the npm registry: `npm run test:separate -- system/windows`. */

import { randomBytes } from "node:crypto";
import { cpSync, existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { connect, type Client } from "../../../src/index.ts";
import { endpointsFrom, freePorts, Program } from "../../tools/cli/support.ts";
import { APP, LONG_TIMEOUT, setUp, taskkill, tearDown, WindowsNode } from "./wine.ts";

beforeAll(setUp, 900_000);
afterAll(tearDown);

const quorate = (command: string): WindowsNode =>
  new WindowsNode("node_modules/quorate/dist/bundles/src/tools/cli/main.js", ...command.split(" "));

const service = (options: object): WindowsNode =>
  new WindowsNode("service.mjs", JSON.stringify(options));

const peersFrom = (port: number): string =>
  [0, 1, 2].map((at) => `n${at + 1}=127.0.0.1:${port + at}`).join();

function clientOf(endpoints: string): Client {
  const client = connect({ endpoints: endpoints.split(","), timeoutMs: LONG_TIMEOUT.timeout });
  onTestFinished(() => client.close());
  return client;
}

/** Increments a key until the returned function is called, which checks that each increment has counted once. */
function keepCounting(client: Client): () => Promise<void> {
  const stop = new AbortController();
  const counting = (async () => {
    for (let count = 1; !stop.signal.aborted; count += 1)
      expect((await client.increment("count")).value).toBe(count);
  })();
  counting.catch(() => undefined);
  return () => {
    stop.abort();
    return counting;
  };
}

test("two members on Windows and one on Linux lose no write in a kill of the leader, a snapshot and a kill of all", async () => {
  const port = await freePorts();
  const peers = peersFrom(port);
  const snapshot = { everyEntries: 20, keepEntries: 0 };
  const onWindows = (id: string) => service({ id, peers, data: `mixed\\${id}`, snapshot });
  const onLinux = () =>
    new Program("node", "--id", "n3", "--peers", peers, "--data", join(APP, "n3"));
  const [n1, n2, n3] = [onWindows("n1"), onWindows("n2"), onLinux()];
  await Promise.all([n1, n2].map((member) => member.shows(/is ready/)));
  const client = clientOf(endpointsFrom(port));
  // A transfer fails until the member has caught up.
  const makeLeader = (id: string) => vi.waitFor(() => client.transferLeadership(id), LONG_TIMEOUT);
  await makeLeader("n1");
  const endCounting = keepCounting(client);
  const values = Array.from({ length: 40 }, () => randomBytes(256 * 1024).toString("hex"));

  taskkill(await n1.pid());
  for (const [at, value] of values.entries()) await client.put(`large/${at}`, value);
  await makeLeader("n2");
  const behind = onWindows("n1");
  await behind.shows(/has received the snapshot/);
  taskkill(await behind.pid(), await n2.pid());
  n3.signal("SIGKILL");
  // Without the member on Linux, all data must come from the folders on Windows.
  await Promise.all(["n1", "n2"].map((id) => onWindows(id).shows(/is ready/)));

  await endCounting();
  for (const [at, value] of values.entries())
    expect((await client.get(`large/${at}`)).value === value).toBe(true);
  await onLinux().shows(/follows/);
  await makeLeader("n3");
  await quorate(`verify --endpoints ${endpointsFrom(port)}`).ends();
  expect(n2.output).not.toContain("for development");
});

test.each(["embed", "node"])("Ctrl-C makes a leader hand over and stop: %s", async (kind) => {
  const port = await freePorts();
  const peers = peersFrom(port);
  const command = (id: string) => `node --id ${id} --peers ${peers} --data ${kind}/${id}`;
  const leader =
    kind === "node" ? quorate(command("n1")) : service({ id: "n1", peers, data: "embed/n1" });
  // These members would not start an election by themselves during the test.
  const others = ["n2", "n3"].map((id) =>
    quorate(`${command(id)} --election-timeout 600000 --leader-grace 600000`),
  );
  await Promise.all(others.map((member) => member.shows(/follows n1/)));
  if (kind === "embed") await leader.shows(/is ready/);

  expect(await leader.ctrlC()).toMatch(/stopped/);

  await expect.poll(() => others.map(({ output }) => output).join()).toMatch(/leader in term/);
});

test("a locked folder refuses a second member, and another process of the service takes it over after a kill", async () => {
  const address = `127.0.0.1:${await freePorts()}`;
  const options = { id: "n1", address, data: "locked", modules: ".\\seats.ts" };
  const first = service(options);
  await first.shows(/is ready/);
  await new WindowsNode("client.mjs", address, "ann").ends();
  const second = service(options);
  await second.shows(/is ready/);

  await quorate(`node --id n1 --peers n1=${address} --data locked`).shows(/locked is in use/);
  expect(second.output).not.toMatch(/listens/);
  taskkill(await first.pid());

  expect(await new WindowsNode("client.mjs", address, "bob").ends()).toContain("belongs to ann");
});

test("a blocked rename succeeds when the file becomes free, and fails if the file stays busy", async () => {
  const address = `127.0.0.1:${await freePorts()}`;
  await service({ address, data: "busy" }).shows(/is ready/);
  await clientOf(address).queue("mail").enqueue("hello");
  writeFileSync(join(APP, "busy.backup"), "old");
  const scanner = new WindowsNode("scanner.mjs", "busy.backup");
  await scanner.shows(/holds/);
  const command = `backup busy.backup --force --endpoints ${address}`;

  expect(await quorate(command).ends(1)).toMatch(/E(?:PERM|BUSY).*rename/);
  const backup = quorate(command);
  await expect.poll(() => readdirSync(APP).join(), LONG_TIMEOUT).toContain(".incomplete");
  // This is the duration of the fault. Nothing shows that an attempt has failed.
  await delay(2000);
  await scanner.ctrlC();

  await backup.ends();
  await quorate(
    `bootstrap --jobs run --backup busy.backup --id n1 --address ${address} --data restored`,
  ).ends();
  expect(await quorate(`export --endpoints ${address}`).ends()).toContain("hello");
});

test("LevelDB stays loaded after the thread of a member has ended", async () => {
  const output = await new WindowsNode("restarts.mjs").ends();

  expect(output.match(/(?<=is loaded: )\w+/g)).toEqual(["true", "true"]);
});

test("a member with peers on other hosts logs once that Windows is for development", async () => {
  const port = await freePorts();
  // In this form, the addresses count as those of other hosts, although no packet leaves this one.
  const peers = peersFrom(port).replaceAll(/(?<=n[23]=)127.0.0.1/g, "[::ffff:127.0.0.1]");
  const member = quorate(`node --id n1 --peers ${peers} --data remote`);

  await member.shows(/for development/);

  expect((await member.ctrlC()).match(/not tested against a loss of power/g)).toHaveLength(1);
});

test("quorate start restarts a member after taskkill, offers no pause, and stops at Ctrl-C", async () => {
  const start = quorate(`start --verbose --base-port ${await freePorts()}`);
  const page = await start.shows(/http:\S+/);
  const act = (action: string) =>
    fetch(`${page}?do=member`, { method: "POST", body: JSON.stringify({ id: "n1", action }) });

  taskkill(await start.shows(/(?<=taskkill \/F \/PID )\d+/));
  await start.shows(/was restarted/);

  expect(await (await fetch(`${page}?ask=state`)).json()).toMatchObject({ canPause: false });
  expect([(await act("pause")).status, (await act("cut-off")).status]).toEqual([409, 200]);
  expect((await start.ctrlC()).match(/ info +stopped/g)).toHaveLength(3);
});

test("a seed of quorate sim has the same history as on Linux, and seeds run in threads", async () => {
  await quorate("sim --seed 1 --history windows.txt").ends();
  await new Program("sim", "--seed", "1", "--history", join(APP, "linux.txt")).ended;

  expect(readFileSync(join(APP, "windows.txt"), "utf8")).toBe(
    readFileSync(join(APP, "linux.txt"), "utf8"),
  );
  await quorate("sim --profile raft --runs 2").ends();
});

test("quorate playground writes its page", async () => {
  await quorate("playground").ends();

  expect(existsSync(join(APP, "quorate-playground.html"))).toBe(true);
});

test("the example of testCluster passes", async () => {
  // Node strips no types below node_modules.
  cpSync(join(APP, "node_modules/quorate/examples"), join(APP, "examples"), { recursive: true });
  const example = new WindowsNode("examples/test-service.ts");

  expect(await example.ends()).toMatch(/pass [1-9]/);
});
