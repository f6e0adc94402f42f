// @module-tag slow

import { describe, test } from "vitest";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import { transportConformance } from "../../../src/raft/conformance/transport.ts";
import type { TransportFixture } from "../../../src/raft/conformance/transport.ts";
import { MemoryNetwork, MemoryTransport } from "../../../src/raft/transport/memory.ts";
import { createSecret } from "../../../src/raft/transport/tokens.ts";
import { TcpClientLink } from "../../../src/raft/transport/tcp-client.ts";
import { TcpTransport } from "../../../src/raft/transport/tcp.ts";
import { type Credentials } from "../../../src/raft/transport/authentication.ts";
import type { Transport } from "../../../src/raft/interfaces/transport.ts";
import { certificate } from "./fixtures.ts";

function memory(): TransportFixture {
  const network = new MemoryNetwork({ clock: systemClock });
  let port = 0;
  return {
    clock: systemClock,
    transport: (_name, address) => network.transport(address ?? `memory:${(port += 1)}`),
    addressOf: (transport) =>
      transport instanceof MemoryTransport ? transport.address : "not of this network",
    clientLink: () => network.clientLink("client"),
  };
}

const secret = createSecret();

function tcp(credentialsOf: (name: string) => Credentials): TransportFixture {
  return {
    clock: systemClock,
    transport: (name, address) => new TcpTransport({ listen: address, ...credentialsOf(name) }),
    addressOf: (transport: Transport) =>
      transport instanceof TcpTransport ? (transport.address ?? "not started") : "not TCP",
    clientLink: () => new TcpClientLink({ clock: systemClock, ...credentialsOf("client") }),
  };
}

describe.each([
  ["memory", memory],
  ["tcp", () => tcp(() => ({}))],
  ["tcp with certificates", () => tcp((name) => ({ tls: certificate(name) }))],
  ["tcp with a secret", () => tcp(() => ({ secret }))],
] as const)("conformance of the transport: %s", (_name, open) => {
  // eslint-disable-next-line vitest/expect-expect -- the checks assert by themselves
  test.each(transportConformance(open))("$name", (check) => check.run());
});
