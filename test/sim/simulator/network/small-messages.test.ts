/** Tests that the fault "loses large messages" is no cut of the link, although messages grow from version to version. */

import { expect, test } from "vitest";
import { SMALL_BYTES } from "../../../../sim/simulator/schedule/action.ts";
import { heartbeat } from "../../../../src/raft/conformance/transport-world.ts";
import { encodeMessage } from "../../../../src/raft/transport/messages.ts";

test("a link that loses large messages passes a heartbeat", () => {
  const parts = encodeMessage(heartbeat("n1/0123456789abcdef", "n2/0123456789abcdef", 1));

  expect(Buffer.concat(parts).length).toBeLessThanOrEqual(SMALL_BYTES);
});
