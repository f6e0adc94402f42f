/** Runs the conformance suite on WebSockets with certificates. */
import { describe, test } from "vitest";
import { transportConformance } from "../../../src/raft/conformance/transport.ts";
import type { TransportFixture } from "../../../src/raft/conformance/transport.ts";
import { certificate } from "./fixtures.ts";
import { webSockets } from "./conformance.support.ts";

const open = (): TransportFixture => webSockets((name) => ({ tls: certificate(name) }));

describe("conformance of the transport: WebSocket with certificates", () => {
  // eslint-disable-next-line vitest/expect-expect -- the checks assert by themselves
  test.each(transportConformance(open))("$name", (check) => check.run());
});
