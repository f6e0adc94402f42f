/** Tests of a member behind a slow connection, on which short messages overtake entries. */

import { expect, test } from "vitest";
import { encodedSize } from "../../../src/raft/codec/log-entries.ts";
import { isBulk } from "../../../src/raft/transport/messages.ts";
import type { PeerMessage } from "../../../src/raft/interfaces/transport.ts";
import { Cluster } from "../../support/cluster.ts";
import { Wire } from "./support/outcome.ts";

const COMMANDS = 200;
const COMMAND_BYTES = 10_000;

/** Returns the approximate number of bytes of a message. */
function sizeOf(message: PeerMessage): number {
  const entries = message.type === "AppendEntries" ? message.entries : [];
  return entries.reduce((bytes, entry) => bytes + encodedSize(entry), 60);
}

test.each([1000, 100, 30])(
  "rule 33: appends that are late on a connection with %i bytes per ms are not sent again",
  async (bytesPerMs) => {
    const wire = new Wire();
    const cluster = await Cluster.startWithout("n3", { policy: wire.policy });
    const leader = await cluster.leader();
    const outcomes = Array.from({ length: COMMANDS }, () =>
      leader.propose(Buffer.alloc(COMMAND_BYTES, "x")),
    );
    await cluster.clock.settle(Promise.all(outcomes));
    let sent = 0;
    let isFreeAt = 0;
    wire.fate = (message, _from, to) => {
      if (to !== "n3") return [0];
      const bytes = sizeOf(message);
      sent += bytes;
      if (!isBulk(message)) return [bytes / bytesPerMs];
      const now = cluster.clock.now();
      isFreeAt = Math.max(isFreeAt, now) + bytes / bytesPerMs;
      return [isFreeAt - now];
    };
    const { node } = await cluster.boot("n3");
    const wanted = COMMANDS * COMMAND_BYTES;
    await cluster.clock.until(
      () => node.status().lastIndex > COMMANDS,
      (1.2 * wanted) / bytesPerMs,
    );

    expect(sent).toBeLessThan(1.2 * wanted);
    await cluster.stop();
  },
);
