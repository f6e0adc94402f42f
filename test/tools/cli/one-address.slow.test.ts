/** Tests the command line and a client behind a TCP balancer, with members whose own addresses do not answer clients. */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { Collector } from "../../../src/tools/dashboard/collector.ts";
import { RaftError } from "../../../src/raft/errors.ts";
import { Client } from "../../../src/store/client/client.ts";
import { TcpClientLink } from "../../../src/raft/transport/tcp-client.ts";
import { onAbort } from "../../../src/raft/util/scope.ts";
import { TcpProxy } from "../../support/proxy.ts";
import {
  clusterArguments,
  endpointsFrom,
  freePorts,
  LONG_TIMEOUT_MS,
  quorate,
  startMember,
  temporaryFolder,
  untilLed,
} from "./support.ts";

/** Lets all clients of this process wait forever for any address but this one. */
function silenceAllBut(address: string, onConnect?: () => void): void {
  const { connect } = Object.getOwnPropertyDescriptors(TcpClientLink.prototype);
  const spy = vi.spyOn(TcpClientLink.prototype, "connect");
  spy.mockImplementation(async function (this: TcpClientLink, ...parts) {
    const [target, , signal] = parts;
    if (target === address && connect.value) {
      onConnect?.();
      return await connect.value.apply(this, parts);
    }
    await new Promise<void>((resolve) => signal && onAbort(signal, resolve));
    throw new RaftError("RAFT_ABORTED", "aborted");
  });
  onTestFinished(() => spy.mockRestore());
}

test("the command line and a client work through a balancer that leads only to followers", async () => {
  const folder = await temporaryFolder();
  const basePort = await freePorts();
  const members = clusterArguments(folder, basePort).map((args) => startMember(...args));
  await untilLed(members);
  const addresses = endpointsFrom(basePort).split(",");
  await using direct = Client.connect(addresses);
  const leader = await direct.waitForLeader();
  const [first = "", second] = addresses.filter((address) => address !== leader.address);
  const balancer = await TcpProxy.start(first);
  silenceAllBut(balancer.address);
  const run = (...args: string[]) => quorate(...args, "--endpoints", balancer.address);

  expect(await run("kv", "put", "k", "v")).toMatchObject({ code: 0 });
  // On a busy host, another member may lead by now.
  expect((await run("members")).stdout).toMatch(/:\d+ +leader/);
  expect(await run("backup", join(folder, "backup"))).toMatchObject({ code: 0 });

  await using client = Client.connect(balancer.address);
  await client.increment("n");
  balancer.target = second;
  const writes = Promise.all(Array.from({ length: 500 }, () => client.increment("n")));
  await members[addresses.indexOf(first)]?.stop();
  await writes;
  expect(await client.get("n")).toMatchObject({ value: 501 });

  const stopped = leader.members.find(({ address }) => address === first)?.id ?? "";
  expect(await run("members", "remove", stopped)).toMatchObject({ code: 0 });
});

/** Starts three members. Only a balancer leads to them, and it takes n1 and n2 in turn. */
async function behindBalancer() {
  const folder = await temporaryFolder();
  const basePort = await freePorts();
  const commandLines = clusterArguments(folder, basePort);
  const members = commandLines.map((args) => startMember(...args));
  const addresses = endpointsFrom(basePort).split(",");
  expect(await quorate("status", "--ready", "--endpoints", addresses.join())).toMatchObject({
    code: 0,
  });
  const balancer = await TcpProxy.start(addresses[0] ?? "");
  let turn = 0;
  silenceAllBut(balancer.address, () => (balancer.target = addresses[turn++ % 2]));
  const run = (...args: string[]) => quorate(...args, "--endpoints", balancer.address);
  return { folder, commandLines, members, addresses, balancer, run };
}

test("quorate status and quorate report describe every member behind a balancer", async () => {
  const { folder, commandLines, members, addresses, run } = await behindBalancer();

  // A member that has no processor for a second is rightly described as unreachable.
  await vi.waitFor(async () => {
    const { stdout } = await run("status");
    for (const [at, address] of addresses.entries())
      expect(stdout).toMatch(new RegExp(`^n${at + 1} +${address} +(?!unreachable)\\w`, "m"));
  }, LONG_TIMEOUT_MS);

  let reports = 0;
  const described = await vi.waitFor(async () => {
    const path = join(folder, `report-${(reports += 1)}`);
    await run("report", path);
    const report = JSON.parse(readFileSync(path, "utf8")) as {
      members: { status: { id: string }; diagnostics: { status: { id: string } } | null }[];
    };
    expect(report.members.filter(({ diagnostics }) => diagnostics !== null)).toHaveLength(3);
    return report.members;
  }, LONG_TIMEOUT_MS);
  const names = described.map((each) => `${each.status.id} ${each.diagnostics?.status.id}`);
  expect(names.toSorted()).toEqual(["n1 n1", "n2 n2", "n3 n3"]);

  await members[2]?.stop();
  const without = await run("status", "--ready", "n3", "--timeout", "1500");
  expect(without).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/^n3 is not ready: (?!.*caught up)/),
  });
  expect(without.stdout).not.toMatch(/^n3 +\S+ +(leader|follower)/m);

  const waiting = run("status", "--ready", "n3");
  startMember(...(commandLines[2] ?? []));
  expect(await waiting).toMatchObject({ code: 0, stderr: "" });
});

test("the dashboard shows every member behind a balancer, and notices when one stops and returns", async () => {
  const { commandLines, members, balancer } = await behindBalancer();
  const endpoints = [balancer.address];
  await using client = Client.connect(endpoints);
  const collector = new Collector(client);
  onTestFinished(() => collector.close());
  const answering = () =>
    expect.poll(
      async () => {
        const state = await collector.state();
        return state?.members.filter((each) => each.state !== "unreachable").map(({ id }) => id);
      },
      { timeout: LONG_TIMEOUT_MS },
    );

  await answering().toEqual(["n1", "n2", "n3"]);
  await members[2]?.stop();
  await answering().toEqual(["n1", "n2"]);
  startMember(...(commandLines[2] ?? []));
  await answering().toEqual(["n1", "n2", "n3"]);
});

test("quorate members says which members run behind a balancer if none leads", async () => {
  const [port, folder] = [await freePorts(), await temporaryFolder()];
  const commandLines = clusterArguments(folder, port);
  const members = commandLines.map((args) => startMember(...args));
  await quorate("status", "--ready", "--endpoints", endpointsFrom(port));
  await Promise.all(members.map((member) => member.stop()));
  // Both run, but neither starts an election.
  const withLongTimeouts = commandLines
    .slice(0, 2)
    .map((args) => [...args, "--election-timeout", "3600000"]);
  for (const args of withLongTimeouts) startMember(...args);
  const direct = ["--endpoints", endpointsFrom(port)];
  const followers = async () => (await quorate("status", ...direct)).stdout.match(/follower/g);
  await expect.poll(followers, { timeout: LONG_TIMEOUT_MS }).toHaveLength(2);
  const balancer = await TcpProxy.start(`127.0.0.1:${port}`);
  silenceAllBut(balancer.address);

  const advice = async () =>
    (await quorate("members", "--endpoints", balancer.address, "--timeout", "2000")).stdout;

  await expect
    .poll(advice, { timeout: LONG_TIMEOUT_MS })
    .toMatch(/n2 at \S+ runs\n +n3 at \S+ does not answer/);
});
