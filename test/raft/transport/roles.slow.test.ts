/** Tries every message between members with every role. `test/raft/server/roles.slow.test.ts` does the same for the requests of clients. */

import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { createServer } from "node:tls";
import { afterEach, describe, expect, onTestFinished, test } from "vitest";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import type { PeerMessage } from "../../../src/raft/interfaces/transport.ts";
import { messagesOfEveryType } from "../../../src/raft/conformance/transport-world.ts";
import { dial } from "../../../src/raft/transport/dial.ts";
import { frameOf, type Frame } from "../../../src/raft/transport/frame.ts";
import { FrameSocket, PEER_LIMITS } from "../../../src/raft/transport/frame-socket.ts";
import { encodeMessage, WIRE_VERSION } from "../../../src/raft/transport/messages.ts";
import { Security, unproven } from "../../../src/raft/transport/authentication.ts";
import { createSecret, createToken } from "../../../src/raft/transport/tokens.ts";
import type { Credentials } from "../../../src/raft/transport/authentication.ts";
import { callerIn } from "../../../src/raft/transport/tls.ts";
import { allowedBy, ROLES } from "../../support/roles.ts";
import { certificate, closeAll, TestNode } from "./fixtures.ts";

afterEach(closeAll);

/** The row of the table in docs/guides/security.md for each type. The compiler asks for that of a new one. */
const ROWS: Record<PeerMessage["type"], string> = {
  PreVote: "Speak Raft",
  PreVoteResponse: "Speak Raft",
  RequestVote: "Speak Raft",
  RequestVoteResponse: "Speak Raft",
  TimeoutNow: "Speak Raft",
  AppendEntries: "Speak Raft",
  AppendEntriesResponse: "Speak Raft",
  Heartbeat: "Speak Raft",
  HeartbeatResponse: "Speak Raft",
  ReadIndex: "Speak Raft",
  ReadIndexResponse: "Speak Raft",
  ReadLeaseRequest: "Speak Raft",
  ReadLeaseGrant: "Speak Raft",
  InstallSnapshot: "Speak Raft",
  InstallSnapshotResponse: "Speak Raft",
  SnapshotChunk: "Speak Raft",
  SnapshotChunkResponse: "Speak Raft",
  StateRequest: "Speak Raft",
  RepairRequest: "Speak Raft",
  SpaceReport: "Speak Raft",
  Announcement: "Speak Raft",
  AnnouncementResponse: "Speak Raft",
  ClockQuestion: "Speak Raft",
  ClockReport: "Speak Raft",
  ChecksumRequest: "Speak Raft",
  ChecksumReport: "Speak Raft",
  Verdict: "Speak Raft",
  Bootstrap: "Speak Raft",
  Presence: "Speak Raft",
  PresenceResponse: "Speak Raft",
  Invitation: "Speak Raft",
};

const secret = createSecret();

/** The credentials of the member n1, and for each role a name and credentials that prove this name. */
const KINDS = {
  "a certificate": {
    n1: { tls: certificate("n1") },
    application: ["client", { tls: certificate("client") }],
    operator: ["ann", { tls: certificate("operator") }],
    member: ["n2", { tls: certificate("n2") }],
  },
  "a secret": {
    n1: { secret },
    application: ["n2", { secret: createToken(secret, "n2") }],
    operator: ["n2", { secret: createToken(secret, "n2", "operator") }],
    member: ["n2", { secret }],
  },
} as const;

function frameWith(...texts: readonly string[]): Frame {
  return frameOf([Buffer.from(JSON.stringify(texts))]);
}

/** Introduces itself as the member `name`, and sends the message whatever the answer is. Resolves with the type of the answer. */
async function sendAs(name: string, own: Credentials, to: TestNode, message?: PeerMessage) {
  const security = new Security(own, "client");
  const options = { security, name, clock: systemClock, controller: new AbortController() };
  return await dial(to.address, options, async (socket) => {
    const identity = [name, `${name}/a`, "uid", "127.0.0.1:1", "1", "1000", "counter", "run"];
    socket.limit(PEER_LIMITS);
    socket.send(frameWith("peer", "quorate", WIRE_VERSION, "cluster", to.name, ...identity));
    if (message !== undefined) socket.send(frameOf(encodeMessage(message)));
    const [answer] = JSON.parse(Buffer.from(await socket.nextFrame()).toString()) as string[];
    if (answer === "welcome") await to.received.until(({ type }) => type === message?.type);
    else await socket.nextFrame().catch(() => undefined);
    socket.close();
    return answer;
  });
}

describe.each(Object.entries(KINDS))("with %s", (_, kind) => {
  test.each(ROLES)(
    "a member only receives the messages that the table allows the role %s",
    async (role) => {
      const n1 = await TestNode.start("n1", kind.n1);
      const [name, credentials] = kind[role];
      const examples = messagesOfEveryType(`${name}/a`, n1.id);

      for (const [type, row] of Object.entries(ROWS)) {
        const message = examples.find((each) => each.type === type);
        const answer = await sendAs(name, credentials, n1, message);

        const hasArrived = n1.received.items.some((each) => each.type === type);
        const isAllowed = allowedBy(row, role);
        expect([type, message?.type]).toEqual([type, type]);
        expect([type, answer, hasArrived]).toEqual([
          type,
          isAllowed ? "welcome" : "refused",
          isAllowed,
        ]);
      }
      expect(examples.filter(({ type }) => !(type in ROWS))).toEqual([]);
    },
  );

  test("the log names an application that introduces itself as a member with another name", async () => {
    const n1 = await TestNode.start("n1", kind.n1);
    const [name, credentials] = kind.application;
    await sendAs("n3", credentials, n1);
    expect(await n1.logger.warnings.until()).toContain(`the application "${name}"`);
  });
});

test.each(["client", "operator"])(
  "a member that dials does not believe the certificate %s that it was removed",
  async (name) => {
    const server = createServer(certificate(name), (accepted) => {
      const socket = new FrameSocket(accepted, unproven(accepted));
      socket.send(frameWith("refused", "RAFT_REMOVED", "n1 was removed"));
    });
    onTestFinished(() => void server.close());
    await once(server.listen(0, "127.0.0.1"), "listening");
    const n1 = await TestNode.start("n1", { tls: certificate("n1") });

    n1.join({ name: "n2", address: `127.0.0.1:${(server.address() as AddressInfo).port}` });

    expect(await n1.logger.warnings.until()).toMatch(/has the role (application|operator)/);
    expect(n1.refusals.items).toEqual([]);
  },
);

test.each([
  ["n1", "quorate", "member"],
  ["operator", "ann", "operator"],
  ["client", "client", "application"],
  ["pretender", "shop\nOU=quorate-member", "application"],
])("the certificate %s has the name %j and the role %s", (file, name, role) => {
  expect(callerIn(new X509Certificate(certificate(file).cert))).toEqual({ name, role });
});
