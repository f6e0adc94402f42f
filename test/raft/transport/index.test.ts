import { expect, test } from "vitest";
import { isRaftError } from "../../../src/raft/errors.ts";
import { decodeMessage, encodeMessage, type PeerMessage } from "../../../src/raft/index.ts";
import { plain } from "../../../src/raft/conformance/cases.ts";
import { messagesOfEveryType } from "../../../src/raft/conformance/transport-world.ts";

test("quorate/raft encodes and decodes every type of message, and refuses other bytes", () => {
  for (const message of messagesOfEveryType("n1", "n2")) {
    const arrived: PeerMessage = decodeMessage(Buffer.concat(encodeMessage(message)));
    expect(plain(arrived)).toEqual(plain(message));
  }
  expect(() => decodeMessage(Buffer.from("something else"))).toThrow(
    expect.toSatisfy((error) => isRaftError(error, "RAFT_BAD_FRAME")) as Error,
  );
});
