/** A loopback port without credentials admits only its own user and root. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { connect, createServer, type AddressInfo, type Socket } from "node:net";
import { networkInterfaces } from "node:os";
import { afterEach, assert, describe, expect, onTestFinished, test } from "vitest";
import { TcpClientLink } from "../../../src/raft/transport/tcp-client.ts";
import { askKernel, ownUserCheck, searchTables } from "../../../src/raft/util/socket-owners.ts";
import { Caller, start } from "../../integrations/http/support.ts";
import { closeAll, TestNode } from "../transport/fixtures.ts";

afterEach(closeAll);

const NOBODY = 65_534;
const SECRET = "a-secret-with-at-least-32-characters";
const hasIPv6 = Object.values(networkInterfaces()).some((all) =>
  all?.some(({ address }) => address === "::1"),
);

/** Only root can start a process of another user. */
const IS_ROOT = process.geteuid?.() === 0;

const RELAY = `const net = require("node:net");
const server = net.createServer((near) => {
  const far = net.connect(Number(process.argv[1]), "127.0.0.1");
  for (const [from, to] of [[near, far], [far, near]]) from.on("error", () => to.destroy()).pipe(to);
}).listen(0, "127.0.0.1", () => console.log(server.address().port));`;

/** Returns an address whose connections reach this port as those of another user. */
async function throughOtherUser(port: number | string): Promise<string> {
  const options = { uid: NOBODY, gid: NOBODY, cwd: "/", env: {} };
  const relay = spawn(process.execPath, ["--eval", RELAY, String(port)], options);
  onTestFinished(() => void relay.kill());
  return `127.0.0.1:${parseInt(String(await once(relay.stdout, "data")))}`;
}

async function visit(address: string, secret?: string): Promise<string> {
  const link = new TcpClientLink({ secret });
  onTestFinished(() => link.close());
  const handler = { onFrame: (): void => undefined, onClose: (): void => undefined };
  await link.connect(address, handler, new AbortController().signal);
  return "admitted";
}

function get(caller: Caller) {
  return caller.post("keys/get", { key: "k" }, { authorization: `Bearer ${SECRET}` });
}

async function listenAt(host: string) {
  const server = createServer({ allowHalfOpen: true }).listen(0, host);
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const accepted = once(server, "connection").then(([socket]) => socket as Socket);
  return { bound: server.address() as AddressInfo, accepted };
}

describe.each([
  ["sock_diag", askKernel],
  ["/proc", searchTables],
])("with %s", (_, way) => {
  test.for([
    ["127.0.0.1", "127.0.0.1"],
    ["127.0.0.1", "::ffff:127.0.0.1"],
    ["::1", "::1"],
  ] as const)(
    "a server at %s admits its own user who dials %s, until that socket is closed",
    async ([host, dialled], { skip }) => {
      skip(dialled.includes(":") && !hasIPv6, "this host has no IPv6");
      const { bound, accepted } = await listenAt(host);
      const check = ownUserCheck(bound, [way]);
      assert(check !== undefined);
      const caller = connect(bound.port, dialled);
      const [socket] = await Promise.all([accepted, once(caller, "connect")]);
      onTestFinished(() => void socket.destroy());

      expect(check(socket)).toBeUndefined();

      await once(caller.destroy(), "close");
      expect(check(socket)).toBe(
        "the caller has already closed its socket, or its user is unknown",
      );
    },
  );

  test.runIf(IS_ROOT)("a server refuses another user", async () => {
    const { bound, accepted } = await listenAt("127.0.0.1");
    const [, port] = (await throughOtherUser(bound.port)).split(":");
    const caller = connect(Number(port), "127.0.0.1").on("error", () => undefined);
    onTestFinished(() => void caller.destroy());

    expect(ownUserCheck(bound, [way])?.(await accepted)).toContain(`(uid ${NOBODY})`);
  });
});

test("there is no check if the system does not know the server's own socket", async () => {
  const { bound } = await listenAt("127.0.0.1");

  expect(ownUserCheck(bound, [() => undefined])).toBeUndefined();
});

test.runIf(IS_ROOT)(
  "a member without a secret refuses the clients and peers of another user",
  async () => {
    const [n1, n2] = [await TestNode.start("n1"), await TestNode.start("n2")];
    const address = await throughOtherUser(n1.port);
    const message = expect.stringMatching(/another user.*secret.*insecure/);

    await expect(visit(address)).rejects.toMatchObject({ code: "RAFT_HANDSHAKE_REFUSED", message });
    n2.join({ name: "n1", address });

    expect((await n2.refusals.until()).refusal.reason).toEqual(message);
    expect([n1.clients.items, n1.admissions.items]).toEqual([[], []]);
    expect(await visit(n1.address)).toBe("admitted");
  },
);

test.runIf(IS_ROOT)("a member admits another user with insecure, or with its secret", async () => {
  const open = await TestNode.start("n1", { insecure: true });
  const guarded = await TestNode.start("n1", { secret: SECRET });

  expect(await visit(await throughOtherUser(open.port))).toBe("admitted");
  expect(await visit(await throughOtherUser(guarded.port), SECRET)).toBe("admitted");
});

test.runIf(IS_ROOT).each([
  [{}, 401],
  [{ insecure: true }, 200],
  [{ token: SECRET }, 200],
])("the HTTP server with %o answers another user with %i", async (options, status) => {
  const { front } = await start(options);
  const other = new Caller(`http://${await throughOtherUser(new URL(front.url).port)}`);

  expect(await get(other)).toMatchObject({ status });
  expect(await get(front)).toMatchObject({ status: 200 });
  expect(await other.send("GET", "/readyz")).toMatchObject({ status: 200 });
});
