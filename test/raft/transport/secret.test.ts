/** Tests secrets, tokens, revocation and new credentials at run time, with real sockets. */

import { generateKeyPairSync, X509Certificate } from "node:crypto";
import { once } from "node:events";
import { connect, createServer as createTcpServer, type AddressInfo, type Socket } from "node:net";
import { hostname } from "node:os";
import nodeTls, { connect as connectTls, createServer } from "node:tls";
import type { ConnectionOptions } from "node:tls";
import { inspect } from "node:util";
import { afterEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import { Metrics } from "../../../src/raft/util/metrics.ts";
import { dial } from "../../../src/raft/transport/dial.ts";
import { frameOf } from "../../../src/raft/transport/frame.ts";
import { WIRE_VERSION } from "../../../src/raft/transport/messages.ts";
import { Security, type Credentials } from "../../../src/raft/transport/authentication.ts";
import { createSecret, createToken } from "../../../src/raft/transport/tokens.ts";
import { TcpClientLink } from "../../../src/raft/transport/tcp-client.ts";
import { TcpTransport } from "../../../src/raft/transport/tcp.ts";
import { certificate, closeAll, deliver, Events, TestNode } from "./fixtures.ts";

const [secret, next] = [createSecret(), createSecret()];
const shop = createToken(secret, "shop");
const REFUSED = { code: "RAFT_HANDSHAKE_REFUSED" };

afterEach(async () => {
  vi.unstubAllEnvs();
  await closeAll();
});

/** Connects as a client. `answers` says whether the connection still works. */
async function visit(address: string, credentials: Credentials) {
  const link = new TcpClientLink(credentials);
  onTestFinished(() => link.close());
  const events = new Events<"answer" | "end">();
  const connection = await link.connect(address, {
    onFrame: () => events.add("answer"),
    onClose: () => events.add("end"),
  });
  const answers = async (): Promise<boolean> => {
    connection.send(Uint8Array.of(1));
    await events.until();
    return events.items.shift() === "answer";
  };
  return { link, answers };
}

describe("a secret", () => {
  test("members with the same secret exchange messages", async () => {
    const [n1, n2] = [
      await TestNode.start("n1", { secret }),
      await TestNode.start("né 2", { secret }),
    ];
    n1.join(n2);
    n2.join(n1);

    await Promise.all([deliver(n1, n2), deliver(n2, n1)]);

    expect(n1.admissions.items).toContainEqual(n2.identity);
  });

  test("the secret makes a client an operator, and a token gives it its name and role", async () => {
    const n1 = await TestNode.start("n1", { secret });

    for (const each of [secret, shop, createToken(secret, "ann@ops.example", "operator")])
      await visit(n1.address, { secret: each });

    expect(n1.clients.items.map(({ caller }) => caller)).toEqual([
      { name: hostname(), role: "operator" },
      { name: "shop", role: "application" },
      { name: "ann@ops.example", role: "operator" },
    ]);
  });

  test("QUORATE_SECRET applies unless there is an option", async () => {
    vi.stubEnv("QUORATE_SECRET", secret);
    const n1 = await TestNode.start("n1");
    const n2 = await TestNode.start("n2", { tls: certificate("n2") });

    await visit(n1.address, {});
    await visit(n2.address, { tls: certificate("client") });
    await expect(visit(n1.address, { secret: next })).rejects.toMatchObject(REFUSED);
  });

  test("clients with another secret, a certificate or nothing are refused, and both sides say why", async () => {
    const n1 = await TestNode.start("n1", { secret });

    await expect(visit(n1.address, { secret: next })).rejects.toThrow(
      "does not accept this secret",
    );
    await expect(visit(n1.address, { tls: certificate("n2") })).rejects.toThrow("cannot connect");
    await expect(visit(n1.address, {})).rejects.toThrow("does it want a secret");

    expect(await n1.logger.warnings.until()).toContain("a secret that this member does not have");
    expect(n1.clients.items).toEqual([]);
  });

  test("a secret works under node --tls-max-v1.2", async () => {
    const before = nodeTls.DEFAULT_MAX_VERSION;
    onTestFinished(() => void (nodeTls.DEFAULT_MAX_VERSION = before));
    nodeTls.DEFAULT_MAX_VERSION = "TLSv1.2";
    const n1 = await TestNode.start("n1", { secret });

    const { answers } = await visit(n1.address, { secret });

    expect(await answers()).toBe(true);
  });

  test.each(["bun", "deno"])("a secret is unsupported in %s, unlike certificates", (runtime) => {
    process.versions[runtime] = "1";
    onTestFinished(() => {
      delete process.versions[runtime];
    });
    const unsupported = expect.objectContaining({ code: "RAFT_UNSUPPORTED" }) as Error;

    expect(() => new TcpTransport({ secret })).toThrow(unsupported);
    vi.stubEnv("QUORATE_SECRET", shop);
    expect(() => new TcpClientLink()).toThrow(unsupported);
    expect(() => new TcpClientLink({ tls: certificate("client") })).not.toThrow();
  });

  test("a client with a secret refuses a member without one", async () => {
    const n1 = await TestNode.start("n1");

    await expect(visit(n1.address, { secret })).rejects.toThrow("does it have no secret?");
  });

  test("a server with a certificate instead of the secret receives nothing, even if Node is told to trust everyone", async () => {
    vi.stubEnv("NODE_TLS_REJECT_UNAUTHORIZED", "0");
    // Node warns about this variable.
    const warn = vi.spyOn(process, "emitWarning").mockReturnValue();
    onTestFinished(() => warn.mockRestore());
    const received: unknown[] = [];
    const server = createServer(certificate("n1"), (socket) =>
      socket.on("error", () => undefined).on("data", (data) => received.push(data)),
    );
    onTestFinished(() => void server.close());
    await once(server.listen(0, "127.0.0.1"), "listening");
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;

    await expect(visit(address, { secret })).rejects.toThrow("a certificate instead of proving");
    await expect(visit(address, { tls: certificate("client", "other-ca") })).rejects.toThrow(
      "cannot connect",
    );

    expect(received).toEqual([]);
  });

  test.each([
    ["is short", { secret: "hidden-hidden" }, "at least 32 characters"],
    ["is empty", { secret: "\n" }, "the secret is empty"],
    ["is no text", { secret: { value: "hidden" } }, "must be a string"],
    ["has three parts", { secret: Array.from({ length: 3 }, () => "hidden".repeat(6)) }, "got 3"],
    ["is a damaged token", { secret: "quorate-token.hidden.hidden.hidden.hidden" }, "damaged"],
    ["is a token", { secret: createToken(secret, "hidden") }, "needs the secret itself"],
    ["comes with certificates", { secret: "hidden".repeat(6), tls: certificate("n1") }, "exclude"],
    ["is listed as revoked", { secret, revoked: [createToken(secret, "hidden")] }, "not of tokens"],
  ])("a member refuses a secret that %s, and does not repeat it", (_, options, message) => {
    const construct = (): unknown => new TcpTransport(options as object);

    expect(construct).toThrow(message);
    expect(construct).toThrow(
      expect.objectContaining({
        code: "RAFT_INVALID_OPTION",
        message: expect.not.stringContaining("hidden") as string,
      }),
    );
  });

  test.each<[string, (text: never) => unknown]>([
    ["the options of a transport", (text) => new TcpTransport(text)],
    ["the options of a link", (text) => new TcpClientLink(text)],
    ["tls", (tls) => new TcpClientLink({ tls })],
    ["new credentials", (text) => new TcpTransport({ secret }).setCredentials(text)],
  ])("a secret in place of %s is not in the error", (_, use) => {
    expect(() => use(next as never)).toThrow("must be an object");
    expect(() => use(next as never)).not.toThrow(next);
  });

  test("a printed transport or link does not show the secret", () => {
    const both = [new TcpTransport({ secret }), new TcpClientLink({ secret })];

    expect(inspect(both, { depth: null, showHidden: true })).not.toContain(secret);
  });
});

describe("a token", () => {
  test("the derivation of tokens does not change, because issued ones would stop working", () => {
    expect(createToken("0".repeat(64), "shop")).toBe(
      "quorate-token.afdc24873c899445.application.shop.bb4267606e45f0e8053c4356528f98d8fbc144fee469351e965bfe303b4ce5d2",
    );
  });

  test.each([
    ["application.shop", "operator.shop"],
    ["application.shop", "member.shop"],
    ["application.shop", "application.bank"],
  ])("a token in which %s is changed to %s is refused", async (from, to) => {
    const n1 = await TestNode.start("n1", { secret });

    await expect(visit(n1.address, { secret: shop.replace(from, to) })).rejects.toMatchObject(
      REFUSED,
    );

    expect(await n1.logger.warnings.until()).toContain("has not proved its key");
    expect(n1.clients.items).toEqual([]);
  });

  test("neither a token nor its key gives other tokens", async () => {
    const n1 = await TestNode.start("n1", { secret });

    expect(() => createToken(shop, "bank")).toThrow("not from a token");
    expect(() => createToken(secret, "n2", "member" as "operator")).toThrow("the role");
    await expect(visit(n1.address, { secret: shop.slice(-64) })).rejects.toMatchObject(REFUSED);
  });

  test.each(["application", "operator"] as const)(
    "the token of an %s with the name of a member cannot act as that member",
    async (role) => {
      const n1 = await TestNode.start("n1", { secret });
      const security = new Security({ secret: createToken(secret, "n2", role) }, "client");
      const controller = new AbortController();
      onTestFinished(() => controller.abort());
      const hello = [
        "peer",
        "quorate",
        WIRE_VERSION,
        "cluster",
        "n1",
        "n2",
        "n2/a",
        "uid",
        "a:1",
        "1",
        "1000",
        "counter",
        "run",
      ];

      const answer = await dial(
        n1.address,
        { security, clock: systemClock, controller },
        (socket) => {
          socket.send(frameOf([Buffer.from(JSON.stringify(hello))]));
          return socket.nextFrame();
        },
      );

      expect(Buffer.from(answer).toString()).toContain(`n2 has the role ${role}`);
      expect(n1.admissions.items).toEqual([]);
    },
  );
});

describe.each([
  {
    kind: "a secret",
    member: () => ({ secret }),
    client: { secret: shop },
    name: "shop",
    other: { secret },
  },
  {
    kind: "certificates",
    member: (id: string) => ({ tls: certificate(id) }),
    client: { tls: certificate("client") },
    name: "client",
    other: { tls: certificate("operator") },
  },
])("revocation with $kind", ({ member, client, name, other }) => {
  test.each([`${name}\r`, ` "${name}"`, `mail,${name}`, `${name} # left`])(
    "the item %j of revoked refuses that client",
    async (item) => {
      const n1 = await TestNode.start("n1", member("n1"));

      n1.transport.setCredentials({ revoked: [item] });

      await expect(visit(n1.address, client)).rejects.toThrow(`the name ${name} is revoked`);
    },
  );

  test("a revoked client loses its connection and is refused, while others stay", async () => {
    const n1 = await TestNode.start("n1", member("n1"));
    const [revoked, kept] = [await visit(n1.address, client), await visit(n1.address, other)];

    n1.transport.setCredentials({ revoked: [name] });

    expect([await revoked.answers(), await kept.answers()]).toEqual([false, true]);
    n1.transport.setCredentials(member("n1"));
    await expect(visit(n1.address, client)).rejects.toThrow(`the name ${name} is revoked`);
    n1.transport.setCredentials({ revoked: [] });
    await visit(n1.address, client);
  });

  test("a revoked member loses its connections in both directions", async () => {
    const [n1, n2] = [
      await TestNode.start("n1", member("n1")),
      await TestNode.start("n2", member("n2")),
    ];
    n1.join(n2);
    n2.join(n1);
    await Promise.all([deliver(n1, n2), deliver(n2, n1)]);

    n1.transport.setCredentials({ revoked: ["n2"] });

    expect((await n2.refusals.until()).refusal.reason).toBe("the name n2 is revoked");
    await n1.logger.warnings.until((text) =>
      /^no connection to n2.*refuses n2.*revoked/.test(text),
    );
  });

  test("a TLS session cannot be resumed without the credentials", async () => {
    const n1 = await TestNode.start("n1", member("n1"));
    const [way] = new Security(client, "client").waysToDial(undefined);
    const open = (more: ConnectionOptions) =>
      connectTls({ ...more, host: "127.0.0.1", port: n1.port })
        .on("error", () => undefined)
        .resume();
    const first = open({ ...way?.options });
    const [session] = (await once(first, "session")) as [Buffer];
    first.destroy();

    const second = open({ session, rejectUnauthorized: false });
    const outcome = await new Promise((resolve) => {
      second.once("secureConnect", () => second.isSessionReused() && resolve("resumed"));
      second.once("close", () => resolve("closed"));
    });

    expect(outcome).toBe("closed");
  });
});

/** Starts a balancer, which passes the first bytes of a connection through `change`, or closes it if that returns nothing. Returns its port. */
async function balancer(
  { port }: TestNode,
  change: (first: Buffer, near: Socket) => Buffer | undefined,
): Promise<number> {
  const server = createTcpServer((near) => {
    near
      .on("error", () => undefined)
      .once("data", (first: Buffer) => {
        const changed = change(first, near);
        if (changed === undefined) return void near.end();
        const far = connect(port, "127.0.0.1").on("error", () => near.destroy());
        far.write(changed);
        near.pipe(far).pipe(near);
      });
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
}

describe.each([
  ["a secret", { secret }, { secret }],
  ["certificates", { tls: certificate("n1") }, { tls: certificate("client") }],
])("a balancer in front of a member with %s", (_, own, credentials) => {
  /** The fatal TLS alert unrecognized_name. */
  const ALERT = Uint8Array.of(21, 3, 3, 0, 2, 2, 112);

  test.each([
    ["closes the connection", new Uint8Array()],
    ["sends an alert", ALERT],
  ])("the balancer can route by name, and the error names SNI if it %s", async (_how, answer) => {
    const port = await balancer(await TestNode.start("n1", own), (first, near) =>
      first.includes("localhost") ? first : void near.write(answer),
    );

    const { answers } = await visit(`localhost:${port}`, credentials);

    expect(await answers()).toBe(true);
    await expect(visit(`127.0.0.1:${port}`, credentials)).rejects.toThrow("SNI");
  });
});

describe.each([
  ["1", "PROXY TCP4 127.0.0.1 127.0.0.1 1 2\r\n"],
  ["2", "\r\n\r\n\0\r\nQUIT\n\x20\0\0\0"],
])("a balancer with version %s of the PROXY protocol", (_, header) => {
  test.each([
    ["nothing", {}, {}, "before it answered"],
    ["a secret", { secret }, { secret }, "PROXY protocol"],
    ["certificates", { tls: certificate("n1") }, { tls: certificate("client") }, "PROXY protocol"],
  ])("a member with %s names the protocol", async (_kind, own, credentials, error) => {
    const n1 = await TestNode.start("n1", own);
    const port = await balancer(n1, (first) => Buffer.concat([Buffer.from(header), first]));

    await expect(visit(`127.0.0.1:${port}`, credentials)).rejects.toThrow(error);

    expect(await n1.logger.warnings.until()).toContain("PROXY protocol");
  });
});

describe("new credentials", () => {
  test("tokens end with their secret, and the member names the applications that still use it", async () => {
    const n1 = await TestNode.start("n1", { secret });
    const info = vi.spyOn(n1.logger, "info");
    const old = await visit(n1.address, { secret: shop });

    n1.transport.setCredentials({ secret: `${next}\n${secret}\n` });
    const renewed = await visit(n1.address, { secret: createToken([next, secret], "shop") });
    expect(await old.answers()).toBe(true);
    expect(info).toHaveBeenLastCalledWith(expect.stringMatching(/still used by shop$/));

    n1.transport.setCredentials({ secret: next });
    expect([await old.answers(), await renewed.answers()]).toEqual([false, true]);
    await expect(visit(n1.address, { secret: shop })).rejects.toMatchObject(REFUSED);
  });

  test("a client with two secrets reaches a member that only has the second, until it drops that one", async () => {
    const n1 = await TestNode.start("n1", { secret });
    const { link, answers } = await visit(n1.address, { secret: [next, secret] });
    expect(await answers()).toBe(true);

    link.setCredentials({ secret: next });

    expect(await answers()).toBe(false);
  });

  test("a member shows its new certificate, and keeps its connections", async () => {
    const n1 = await TestNode.start("n1", { tls: certificate("n1") });
    const client = await visit(n1.address, { tls: certificate("client") });
    const tls = certificate("n1-renewed");

    n1.transport.setCredentials({ tls });

    const socket = connectTls({
      ...certificate("client"),
      host: "127.0.0.1",
      port: n1.port,
      servername: "n1",
    });
    await once(socket, "secureConnect");
    expect(socket.getPeerCertificate().raw).toEqual(new X509Certificate(tls.cert).raw);
    socket.destroy();
    expect(await client.answers()).toBe(true);
  });

  test("certificates end with their authority", async () => {
    const n1 = await TestNode.start("n1", { tls: certificate("n1") });
    const ca = [certificate("n1").ca, certificate("n1", "other-ca").ca].join("");
    const tls = certificate("other-n2");
    n1.transport.setCredentials({ tls: { ...certificate("n1"), ca } });
    const foreign = await visit(n1.address, { tls });

    n1.transport.setCredentials({ tls: certificate("n1") });

    expect(await foreign.answers()).toBe(false);
    await expect(visit(n1.address, { tls })).rejects.toMatchObject({
      code: "RAFT_CONNECTION_LOST",
    });
  });

  test("a member refuses a new certificate that has its name, but not its role", async () => {
    const ann = await TestNode.start("ann", { tls: certificate("n1") });

    expect(() => ann.transport.setCredentials({ tls: certificate("operator") })).toThrow(
      "OU=quorate-member",
    );
  });

  const ED25519_KEY = generateKeyPairSync("ed25519").privateKey.export({
    type: "pkcs8",
    format: "pem",
  });

  test.each([
    [{ tls: certificate("n2") }, "does not contain the name n1"],
    [{ tls: { ...certificate("n1"), key: certificate("n2").key } }, "cannot be used"],
    [{ tls: { ...certificate("n1"), key: ED25519_KEY } }, "does not belong to the certificate"],
    [{ tls: { ...certificate("n1"), ca: "half a file" } }, "contains no certificate"],
    [{ secret }, "exclude each other"],
  ])("invalid credentials change nothing: %#", async (changes, message) => {
    const n1 = await TestNode.start("n1", { tls: certificate("n1") });

    expect(() => n1.transport.setCredentials({ ...changes, revoked: ["client"] })).toThrow(message);

    await visit(n1.address, { tls: certificate("client") });
  });

  test("a member without credentials refuses to get some, because its open connections have proved nothing", async () => {
    const n1 = await TestNode.start("n1");

    expect(() => n1.transport.setCredentials({ secret })).toThrow("start again");
    expect(() => n1.transport.setCredentials({ revoked: ["shop"] })).toThrow("needs a secret");
  });
});

test("the end of a certificate is a metric, and a warning in its last 30 days", async () => {
  const tls = certificate("n1");
  const endsAt = Math.min(
    ...[tls.cert, tls.ca].map((pem) => Date.parse(new X509Certificate(pem).validTo)),
  );
  const metrics = new Metrics();
  onTestFinished(() => metrics.stop());
  let daysLeft = 31;
  const clock = Object.create(systemClock, {
    wallTime: { value: () => endsAt - daysLeft * 86_400_000 },
  }) as typeof systemClock;
  const n1 = await TestNode.start("n1", { tls, clock });

  for (daysLeft of [29, 28.5, -1]) n1.transport.setCredentials({ tls });

  expect(metrics.text()).toContain(
    `quorate_certificate_expiry_timestamp_seconds{member="n1"} ${endsAt / 1000}\n`,
  );
  expect(n1.logger.warnings.items).toEqual([
    expect.stringContaining("expires within 29 days"),
    expect.stringContaining("has expired"),
  ]);
});
