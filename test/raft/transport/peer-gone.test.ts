/** Tests when the TCP transport reports a peer as gone. The clock stands still unless a test moves it. */

import { once } from "node:events";
import { createServer, type AddressInfo } from "node:net";
import { afterEach, expect, test } from "vitest";
import { ManualTimers } from "../../support/manual-clock.ts";
import { TcpProxy } from "../../support/proxy.ts";
import { closeAll, deliver, nextTick, TestNode } from "./fixtures.ts";

afterEach(closeAll);

/** Starts n1, which reaches n2 through a proxy. */
async function connectedPair() {
  const clock = new ManualTimers();
  const [n1, n2] = [await TestNode.start("n1", { clock }), await TestNode.start("n2")];
  const proxy = await TcpProxy.start(n2.address);
  n1.join({ name: "n2", address: proxy.address });
  await deliver(n1, n2, 1);
  return { clock, n1, n2, proxy };
}

test("a peer is reported as gone if its connection ends and a new one fails", async () => {
  const { n1, proxy } = await connectedPair();
  proxy.cut();
  expect(await n1.gone.until()).toBe("n2/a");
  expect(proxy.accepted).toBe(2);
});

test("a peer is not reported if its connection ends and a new one succeeds", async () => {
  const { n1, n2, proxy } = await connectedPair();
  proxy.flap();
  await deliver(n1, n2, 2);
  expect(n1.gone.items).toEqual([]);
});

test("a peer is not reported if its port accepts a connection, but is too busy to answer", async () => {
  const { clock, n1, proxy } = await connectedPair();
  await using busy = createServer((socket) => socket.resume()).listen(0, "127.0.0.1");
  await once(busy, "listening");
  proxy.target = `127.0.0.1:${(busy.address() as AddressInfo).port}`;
  const accepted = once(busy, "connection");
  proxy.flap();
  await accepted;

  clock.advanceSync(5000);

  await n1.logger.warnings.until((text) => text.includes("no handshake"));
  await nextTick();
  expect(n1.gone.items).toEqual([]);
  proxy.cut();
});

test("a peer is reported if the new connection reaches another process of it", async () => {
  const { n1, proxy } = await connectedPair();
  proxy.target = (await TestNode.start("n2")).address;
  proxy.flap();
  expect(await n1.gone.until()).toBe("n2/a");
});

test("a peer that dies soon after its connection has flapped is reported after the first regular delay", async () => {
  const { clock, n1, n2, proxy } = await connectedPair();
  proxy.flap();
  await deliver(n1, n2, 2);
  proxy.cut();
  while ((clock.next ?? Infinity) > 40) await nextTick();
  expect(proxy.accepted).toBe(2);
  clock.advanceSync(40);
  expect(await n1.gone.until()).toBe("n2/a");
});

test("a peer that has connected after its restart, and dies before it was dialled again, is reported", async () => {
  const { clock, n1, n2, proxy } = await connectedPair();
  await n2.transport.close();
  await n1.gone.until();
  proxy.cut();
  clock.leap(500);
  const restarted = await TestNode.start("n2");
  restarted.join(n1);
  await deliver(restarted, n1);
  await restarted.transport.close();
  await n1.gone.until(() => n1.gone.items.length === 2);
  expect(n1.gone.items).toEqual(["n2/a", "n2/a"]);
});
