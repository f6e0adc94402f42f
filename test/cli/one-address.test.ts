/** Tests the command line and a client behind a TCP balancer, with members whose own addresses do not answer clients. */

import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { RaftError } from "../../src/errors.ts";
import { KvClient } from "../../src/kv/client/client.ts";
import { TcpClientLink } from "../../src/transport/tcp.ts";
import { onAbort } from "../../src/util/scope.ts";
import { TcpProxy } from "../support/proxy.ts";
import {
  clusterArguments,
  endpointsFrom,
  freePorts,
  quorate,
  startMember,
  temporaryFolder,
  untilLed,
} from "./support.ts";

/** Lets all clients of this process wait forever for any address but this one. */
function silenceAllBut(address: string): void {
  const { connect } = Object.getOwnPropertyDescriptors(TcpClientLink.prototype);
  const spy = vi.spyOn(TcpClientLink.prototype, "connect");
  spy.mockImplementation(async function (this: TcpClientLink, ...parts) {
    const [target, , signal] = parts;
    if (target === address && connect.value) return await connect.value.apply(this, parts);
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
  await using direct = KvClient.connect(addresses);
  const leader = await direct.waitForLeader();
  const [first = "", second] = addresses.filter((address) => address !== leader.address);
  const balancer = await TcpProxy.start(first);
  silenceAllBut(balancer.address);
  const run = (...args: string[]) => quorate(...args, "--endpoints", balancer.address);

  expect(await run("kv", "put", "k", "v")).toMatchObject({ code: 0 });
  // On a busy machine, another member may lead by now.
  expect((await run("members")).stdout).toMatch(/:\d+ +leader/);
  expect(await run("backup", join(folder, "backup"))).toMatchObject({ code: 0 });

  await using client = KvClient.connect(balancer.address);
  await client.increment("n");
  balancer.target = second;
  const writes = Promise.all(Array.from({ length: 500 }, () => client.increment("n")));
  await members[addresses.indexOf(first)]?.stop();
  await writes;
  expect(await client.get("n")).toMatchObject({ value: 501 });

  const stopped = leader.members.find(({ address }) => address === first)?.id ?? "";
  expect(await run("members", "remove", stopped)).toMatchObject({ code: 0 });
});
