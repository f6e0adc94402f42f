/** Tests that `TcpTransport` and `TcpClientLink` refuse wrong options, and name the option and its value. */

import { describe, expect, test } from "vitest";
import { TcpClientLink } from "../../../src/raft/transport/tcp-client.ts";
import { TcpTransport } from "../../../src/raft/transport/tcp.ts";

const PEM = { cert: "cert", key: "key", ca: "ca" };

type Refused = readonly [options: unknown, ...mentions: string[]];

const OF_BOTH: readonly Refused[] = [
  [null, "options must be an object", "null"],
  ["127.0.0.1:7000", "options must be an object", '"127.0.0.1:7000"'],
  [PEM, "cert is not an option", "key is not an option", "ca is not an option"],
  [{ tsl: PEM }, "tsl is not an option"],
  [{ tls: null }, "tls must be an object", "null"],
  [{ tls: "cert.pem" }, "tls must be an object", '"cert.pem"'],
  [{ tls: { ...PEM, pass: "x" } }, "tls.pass is not an option"],
  [{ tls: {} }, "tls.cert must be PEM"],
];

const OF_TRANSPORTS: readonly Refused[] = [
  [{ listen: "7000" }, "listen must be host:port", '"7000"'],
  [{ port: 7000 }, "port is not an option"],
  [{ maxClients: "4" }, "maxClients must be a whole number of at least 1", '"4"'],
  [{ insecure: "no" }, "insecure must be true or false", '"no"'],
];

const OF_LINKS: readonly Refused[] = [
  [{ clock: 5 }, "clock must be an object with the methods", "not 5"],
  [{ clusterName: 5 }, "clusterName must be a string of 1 to 64 characters", "5"],
  // In a handshake, an empty id stands for any cluster.
  [{ clusterName: "" }, "clusterName must be", '""'],
  [{ clusterName: "c".repeat(65) }, "clusterName must be"],
];

describe.each([
  {
    what: "TcpTransport",
    refused: [...OF_BOTH, ...OF_TRANSPORTS],
    make: (options: unknown) => new TcpTransport(options as object),
  },
  {
    what: "TcpClientLink",
    refused: [...OF_BOTH, ...OF_LINKS],
    make: (options: unknown) => new TcpClientLink(options as object),
  },
])("$what", ({ what, refused, make }) => {
  test.each(refused.map(([options, ...mentions]) => ({ options, mentions })))(
    `${what} refuses wrong options: $mentions`,
    ({ options, mentions }) => {
      const construct = (): unknown => make(options);
      expect(construct).toThrow(expect.objectContaining({ code: "RAFT_INVALID_OPTION" }));
      for (const mention of mentions) expect(construct).toThrow(mention);
    },
  );
});

test("TCP options that are undefined have their defaults", () => {
  const tls = undefined;
  expect(() => new TcpClientLink({ tls, clock: undefined, clusterName: undefined })).not.toThrow();
  const rest = { listen: undefined, insecure: undefined, maxClients: undefined };
  expect(() => new TcpTransport({ tls, ...rest })).not.toThrow();
});
