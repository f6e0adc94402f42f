/** Makes transports from the example for WebSockets. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import type { TransportFixture } from "../../../src/raft/conformance/transport.ts";
import { TcpClientLink } from "../../../src/raft/transport/tcp-client.ts";
import type { Dial, Listen } from "../../../src/raft/index.ts";
import { streamTransport } from "../../../src/raft/transport/tcp.ts";
import type { Credentials } from "../../../src/raft/transport/authentication.ts";
import type { Transport } from "../../../src/raft/interfaces/transport.ts";

const example = new URL("../../../examples/websocket.ts", import.meta.url).href;
const { dial, listenOn } = (await import(example)) as {
  dial: Dial;
  listenOn: (server: object) => Listen;
};

export { dial };

export function webSockets(credentialsOf: (name: string) => Credentials): TransportFixture {
  const addresses = new WeakMap<Transport, string>();
  return {
    clock: systemClock,
    transport(name, address = ":0") {
      const listen: Listen = async (accept) => {
        const server = createServer().listen(Number(address.split(":")[1]), "127.0.0.1");
        await once(server, "listening");
        addresses.set(transport, `127.0.0.1:${(server.address() as AddressInfo).port}`);
        await listenOn(server)(accept);
        return () => (server.close().closeAllConnections(), once(server, "close"));
      };
      const transport = streamTransport({ ...credentialsOf(name), dial, listen });
      return transport;
    },
    addressOf: (transport) => addresses.get(transport) ?? "not started",
    clientLink: () => new TcpClientLink({ dial, ...credentialsOf("client") }),
  };
}
