import { describe, test } from "vitest";
import { systemClock } from "../../src/interfaces/clock.ts";
import { transportConformance } from "../../src/testing/transport-conformance.ts";
import type { TransportFixture } from "../../src/testing/transport-conformance.ts";
import { MemoryNetwork, MemoryTransport } from "../../src/transport/memory.ts";
import {
  createSecret,
  TcpClientLink,
  TcpTransport,
  type Credentials,
} from "../../src/transport/tcp.ts";
import type { Transport } from "../../src/interfaces/transport.ts";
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
