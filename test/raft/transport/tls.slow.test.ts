import { connect } from "node:net";
import { connect as connectTls } from "node:tls";
import { afterEach, expect, test } from "vitest";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import { TcpClientLink } from "../../../src/raft/transport/tcp-client.ts";
import { certificate, closeAll, deliver, TestNode } from "./fixtures.ts";

afterEach(closeAll);

/** Connects as a client with this certificate, then disconnects. */
async function visit(address: string, name: string, authority = "ca"): Promise<void> {
  const link = new TcpClientLink({ clock: systemClock, tls: certificate(name, authority) });
  const handler = { onFrame: (): void => undefined, onClose: (): void => undefined };
  await link.connect(address, handler, new AbortController().signal);
  await link.close();
}

test("members whose certificates contain their names exchange messages", async () => {
  const n1 = await TestNode.start("n1", { tls: certificate("n1") });
  const n2 = await TestNode.start("n2", { tls: certificate("n2") });
  n1.join(n2);
  n2.join(n1);
  await deliver(n1, n2);
  await deliver(n2, n1);
  expect(n1.admissions.items).toContainEqual(n2.identity);
});

test("the common name of a certificate is used if there is no subjectAltName", async () => {
  const n1 = await TestNode.start("n1", { tls: certificate("n1") });
  const n2 = await TestNode.start("n2", { tls: certificate("cn") });
  n1.join(n2);
  await deliver(n1, n2);
  expect(n2.refusals.items).toEqual([]);
});

test("a member that dials with the certificate of another member is refused", async () => {
  const n1 = await TestNode.start("n1", { tls: certificate("client") });
  const n2 = await TestNode.start("n2", { tls: certificate("n2") });
  n1.join(n2);
  expect((await n1.refusals.until()).refusal).toMatchObject({
    code: "RAFT_WRONG_NODE",
    reason: "the certificate does not contain the name n1",
  });
  expect(await n2.logger.warnings.until()).toContain(
    "the certificate does not contain the name n1",
  );
  expect(n2.admissions.items).toEqual([]);
});

test("a member that answers with the certificate of another member is refused", async () => {
  const n1 = await TestNode.start("n1", { tls: certificate("n1") });
  const n2 = await TestNode.start("n2", { tls: certificate("client") });
  n1.join(n2);
  expect(await n1.logger.warnings.until()).toContain(
    "the certificate does not contain the name n2",
  );
  expect(n1.admissions.items).toEqual([]);
});

test("a certificate whose name differs from that of the member in case is refused", async () => {
  const n1 = await TestNode.start("N1", { tls: certificate("n1") });
  const n2 = await TestNode.start("n2", { tls: certificate("n2") });
  n1.join(n2);
  expect((await n1.refusals.until()).refusal.code).toBe("RAFT_WRONG_NODE");
});

test("members with certificates of different authorities refuse each other", async () => {
  const n1 = await TestNode.start("n1", { tls: certificate("n1") });
  const n2 = await TestNode.start("n2", { tls: certificate("other-n2", "other-ca") });
  n1.join(n2);
  n2.join(n1);
  await Promise.all([n1.logger.warnings.until(), n2.logger.warnings.until()]);
  expect([...n1.admissions.items, ...n2.admissions.items]).toEqual([]);
});

test("a member with TLS and a member without it cannot connect, and both log the reason", async () => {
  const n1 = await TestNode.start("n1");
  const n2 = await TestNode.start("n2", { tls: certificate("n2") });
  n1.join(n2);
  n2.join(n1);
  const [plainClient, encryptedServer, plainServer, encryptedClient] = await Promise.all([
    n1.logger.warnings.until((text) => text.includes("n2")),
    n2.logger.warnings.until((text) => text.includes("TLS failed")),
    n1.logger.warnings.until((text) => text.startsWith("connections from")),
    n2.logger.warnings.until((text) => text.includes("n1")),
  ]);
  expect(plainClient).toMatch(
    /(closed by the other side|middle of a frame|lost: .*) before it answered: has it stopped, is it too busy, or does it want a secret or a certificate\?$/,
  );
  expect(encryptedServer).toMatch(/TLS failed: (wrong version number|packet length too long)$/);
  expect(plainServer).toContain("the other side uses TLS, but this side does not");
  expect(encryptedClient).toMatch(/or does it not speak TLS\?$/);
  expect([...n1.admissions.items, ...n2.admissions.items]).toEqual([]);

  const socket = connect({ host: "127.0.0.1", port: n2.port });
  socket.on("error", () => undefined);
  socket.write("GET / HTTP/1.1\r\n\r\n");
  await new Promise((resolve) => socket.once("close", resolve));
});

test("both sides log that a certificate was not accepted", async () => {
  const n1 = await TestNode.start("n1", { tls: certificate("n1") });
  const ca = [certificate("n1").ca, certificate("n1", "other-ca").ca].join("");
  const n2 = await TestNode.start("n2", { tls: { ...certificate("other-n2"), ca } });
  n2.join(n1);
  const [refusing, refused] = await Promise.all([
    n1.logger.warnings.until(),
    n2.logger.warnings.until(),
  ]);
  expect(refusing).toMatch(/TLS failed: the certificate was not accepted: [A-Z_]+$/);
  expect(refused).toMatch(
    /before it answered: has it stopped, is it too busy, or does it refuse this secret or certificate\?$/,
  );
});

test("a connection without a client certificate is closed", async () => {
  const n1 = await TestNode.start("n1", { tls: certificate("n1") });
  const { ca } = certificate("client");
  const socket = connectTls({ host: "127.0.0.1", port: n1.port, ca, rejectUnauthorized: false });
  socket.on("error", () => undefined);
  await new Promise((resolve) => socket.once("close", resolve));
  expect(await n1.logger.warnings.until()).toContain("TLS failed");
});

test("a client and a member connect only if both certificates are valid and the member's contains its id", async () => {
  const n1 = await TestNode.start("n1", { tls: certificate("n1") });
  await visit(n1.address, "client");
  await expect(visit(n1.address, "other-n2")).rejects.toMatchObject({
    code: "RAFT_CONNECTION_LOST",
  });
  await expect(visit(n1.address, "client", "other-ca")).rejects.toMatchObject({
    code: "RAFT_CONNECTION_LOST",
  });
  const impostor = await TestNode.start("n2", { tls: certificate("n1") });
  await expect(visit(impostor.address, "client")).rejects.toMatchObject({
    code: "RAFT_WRONG_NODE",
  });
});

test("a TcpClientLink parses its certificates when it is created, and reports two steps while connecting", async () => {
  const n1 = await TestNode.start("n1", { tls: certificate("n1") });
  const tls = { ...certificate("client") };
  const link = new TcpClientLink({ tls });
  tls.cert = "not a certificate";
  let steps = 0;
  const handler = {
    onProgress: (): void => void (steps += 1),
    onFrame: (): void => undefined,
    onClose: (): void => undefined,
  };
  await link.connect(n1.address, handler);
  expect(steps).toBe(2);
  await link.close();
});
