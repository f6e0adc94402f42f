/** Tests `quorate http` behind nginx, with the configuration of the guide. */

import { once } from "node:events";
import { connect, createServer, type AddressInfo } from "node:net";
import { pipeline } from "node:stream";
import { expect, onTestFinished, test } from "vitest";
import { ask } from "../../../support/example.ts";
import { startNginx, startStore } from "./support.ts";

/** Passes connections on to a port, and counts them. */
async function counting(target: number): Promise<{ port: number; opened: number; closed: number }> {
  const counts = { port: 0, opened: 0, closed: 0 };
  const server = createServer((socket) => {
    counts.opened += 1;
    pipeline(socket, connect(target, "127.0.0.1"), socket, () => (counts.closed += 1));
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  counts.port = (server.address() as AddressInfo).port;
  return counts;
}

test("nginx lets a whole poll through, and reuses a connection that was idle meanwhile", async () => {
  const { folder, ports } = await startStore(1, { hasToken: false });
  const connections = await counting(ports[0] ?? 0);
  const { port, statuses } = await startNginx(folder, [connections.port]);
  const { body: state } = await ask(port, "/v1/watch/next", { key: "quiet" });

  // This takes almost twice as long as Node keeps an idle connection by default.
  const poll = ask(port, "/v1/watch/next", { key: "quiet", after: state["after"] });
  while (connections.opened < 2) await ask(port, "/v1/keys/get", { key: "quiet" });
  expect((await poll).body).toMatchObject({ type: "changes", changes: [] });
  await Promise.all([1, 2].map(() => ask(port, "/v1/keys/increment", { key: "n" })));

  expect(connections).toMatchObject({ opened: 2, closed: 0 });
  expect(new Set(statuses())).toEqual(new Set([200]));
});

test("nginx passes on a body above its default limit, and the Host that the server checks", async () => {
  const { folder, ports } = await startStore(1, { hasToken: false });
  const { port } = await startNginx(folder, ports);
  const answerTo = async (host: string, body: string): Promise<string> => {
    const socket = connect(port, "127.0.0.1");
    onTestFinished(() => void socket.destroy());
    const head = `host: ${host}\r\ncontent-type: application/json\r\ncontent-length: ${body.length}`;
    socket.write(`POST /v1/keys/get HTTP/1.1\r\n${head}\r\n\r\n${body}`);
    return String(await once(socket, "data"));
  };

  const large = await answerTo("localhost", '{"key": "a"}'.padEnd(2 * 2 ** 20));
  const foreign = await answerTo("shop.example", '{"key": "a"}');

  expect(large).toMatch(/^HTTP\/1.1 200 /);
  expect(foreign).toMatch(/^HTTP\/1.1 403 /);
});
