/** Tests followers behind a slow line. */

import { describe, expect, onTestFinished, test } from "vitest";
import { encodeMessage } from "../../../src/raft/transport/messages.ts";
import { Cluster, type JournalOptions } from "../../support/cluster.ts";
import { bytes, Wire } from "./support/outcome.ts";

/** Starts n3, which lacks 1 MB, behind a slow line. If it is `needed`, the other follower is down. Returns the time and the new terms. */
async function catchUp(bytesPerMs: number, n3: string, node: JournalOptions) {
  const wire = new Wire();
  const cluster = await Cluster.startWithout("n3", { policy: wire.policy, node });
  onTestFinished(() => cluster.stop());
  const [{ clock }, leader] = [cluster, await cluster.leader()];
  const command = bytes("x".repeat(5000));
  await clock.settle(Promise.all(Array.from({ length: 200 }, () => leader.propose(command))));
  await clock.advance(100);
  let freeAt = 0;
  wire.fate = (message, _from, to) => {
    if (to !== "n3") return [1];
    const size = Buffer.concat(encodeMessage(message)).length;
    freeAt = Math.max(freeAt, clock.now()) + size / bytesPerMs;
    return [freeAt - clock.now()];
  };
  const [startedAt, { currentTerm }] = [clock.now(), leader.state];
  if (n3 === "needed") for (const { id } of cluster.followersOf(leader)) cluster.crash(id);
  const { machine } = await cluster.boot("n3");
  await clock.until(() => machine.commands.length === 200, 200_000);
  return { tookMs: clock.now() - startedAt, terms: leader.state.currentTerm - currentTerm };
}

describe("rule 123: one ordered channel without onProgress", () => {
  const snapshot = { everyEntries: 100, keepEntries: 0 };

  test.each(["spare", "needed"])("a %s follower gets a snapshot at almost 1 Mbit/s", async (n3) => {
    const { tookMs, terms } = await catchUp(125, n3, { snapshot });
    expect(tookMs).toBeLessThan(10_000);
    expect(terms).toBe(0);
  });

  test("a needed follower gets entries at almost 1 Mbit/s with the tuning of the reference", async () => {
    const tuning = { maxAppendBytes: 8192, maxInflightBytes: 16_384 };
    const { tookMs, terms } = await catchUp(125, "needed", { tuning });
    expect(tookMs).toBeLessThan(10_000);
    expect(terms).toBe(0);
  });
});
