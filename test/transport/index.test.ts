import { expect, test } from "vitest";
import { isRaftError } from "../../src/errors.ts";
import { decodeMessage, encodeMessage } from "../../src/transport/index.ts";
import type { PeerMessage } from "../../src/transport/index.ts";
import { plain } from "../../src/testing/conformance.ts";
import { messagesOfEveryType } from "../../src/testing/transport-world.ts";

test("quorate/transport encodes and decodes every type of message, and refuses other bytes", () => {
  for (const message of messagesOfEveryType("n1", "n2")) {
    const arrived: PeerMessage = decodeMessage(Buffer.concat(encodeMessage(message)));
    expect(plain(arrived)).toEqual(plain(message));
  }
  expect(() => decodeMessage(Buffer.from("something else"))).toThrow(
    expect.toSatisfy((error) => isRaftError(error, "RAFT_BAD_FRAME")) as Error,
  );
});
