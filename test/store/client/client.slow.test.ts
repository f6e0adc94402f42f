/** Tests the client with long elections, large loads and many unfinished calls. */
import { describe, expect, test } from "vitest";
import { STORE_BOUNDS } from "../../../src/store/protocol/bounds.ts";
import { Client } from "../../../src/store/client/client.ts";
import { failure, outcome, setUp } from "../support/client.ts";

describe("finding the leader", () => {
  test("the client finds a new leader within 500 ms, however long the election has taken", async () => {
    for (const electionMs of [500, 600, 700, 800, 900, 1000]) {
      // This number results in the longest possible waits.
      const { clock, cluster, client } = setUp({ random: () => 0.999 });
      cluster.leader = "n3";
      await outcome(clock, client.put("k", "v"));
      cluster.leader = undefined;
      cluster.down.add("n3");
      cluster.cut("n3");
      const call = client.put("k", "w");
      await clock.advance(electionMs);

      cluster.leader = "n1";
      const electedAt = clock.now();
      await outcome(clock, call);

      expect(clock.now() - electedAt).toBeLessThan(500);
    }
  });
});

describe("busy nodes", () => {
  test("the client has at most 16 MiB in flight and sends more as the node answers", async () => {
    const { clock, cluster, client } = setUp();
    await outcome(clock, client.put("warm", "up"));
    cluster.frames.length = 0;
    cluster.script.push(...Array.from({ length: 40 }, () => "hold" as const));
    const value = new Uint8Array(1024 * 1024);
    const calls = Array.from({ length: 40 }, (_, n) => client.put(`k${n}`, value));
    await clock.settle();
    expect(cluster.frames).toHaveLength(16);

    cluster.release(3);
    await clock.settle();
    expect(cluster.frames).toHaveLength(19);
    for (let left = 37; left > 0; left -= 1) {
      cluster.release(1);
      await clock.settle();
    }
    await outcome(clock, Promise.all(calls));
    expect(cluster.frames).toHaveLength(40);
  });
});

describe("sessions", () => {
  test("a write whose result was forgotten is unknown and not sent again", async () => {
    const { clock, cluster, client } = setUp({ endpoints: ["n1:1"] });
    const value = "x".repeat(2 ** 20);
    await outcome(clock, client.put("k", value));
    cluster.script.push("apply and disconnect");
    cluster.down.add("n1");
    const failed = failure(clock, client.put("k", value, { previous: true }));
    await clock.settle();
    const other = Client.connect({ endpoints: ["n2:1"], link: cluster, clock, random: () => 0 });
    cluster.leader = "n2";
    for (let n = 0; n < 16; n += 1) {
      await outcome(clock, other.put("k", value, { previous: true }));
    }
    cluster.down.delete("n1");

    expect(await failed).toMatchObject({ code: "RAFT_SESSION_EXPIRED", outcome: "unknown" });
    expect((await failed).message).toContain("has either taken effect or been refused");
    expect((await outcome(clock, client.get("k"))).modifiedIndex).toBe(20);
  });
});

describe("back-pressure", () => {
  test("a client keeps its lease although it always has as many unfinished calls as it may", async () => {
    const { clock, cluster, client } = setUp({ maxPending: 50, maxInFlight: 10 });
    const lease = await outcome(clock, client.grantLease());
    cluster.script.push(...Array.from({ length: 1000 }, () => "hold" as const));
    const write = (): unknown => client.put("k", "v").then(write, () => undefined);
    for (let n = 0; n < 50; n += 1) void write();
    // The cluster executes ten commands per second.
    for (let second = 0; second < 30; second += 1) {
      await clock.advance(1000);
      cluster.release();
    }

    expect(lease.signal.aborted).toBe(false);
  });

  test("all writes succeed even if the server accepts few requests or keeps few results", async () => {
    for (const limits of [{ maxOutstanding: 4 }, { maxResultsPerSession: 4 }]) {
      const { clock, client } = setUp({}, {}, { ...STORE_BOUNDS, ...limits });
      const calls = Array.from({ length: 40 }, () => client.increment("n"));

      const results = await outcome(clock, Promise.all(calls));

      const values = new Set(results.map(({ value }) => value));
      expect(values).toEqual(new Set(Array.from({ length: 40 }, (_, n) => n + 1)));
    }
  });

  test("while the oldest write hangs, the client sends only as many others as the members keep results", async () => {
    const { clock, cluster, client } = setUp({ attemptTimeoutMs: 60_000, timeoutMs: 50_000 });
    await outcome(clock, client.put("k", "v"));
    cluster.script.push("hold");
    const hanging = client.increment("n");
    const others = Array.from({ length: 1500 }, () => client.increment("m"));
    await clock.advance(10);
    // The last 64 numbers are for renewals of leases.
    expect(cluster.index).toBe(2 + 1023 - 64);

    cluster.release();
    await outcome(clock, Promise.all([hanging, ...others]));

    expect((await outcome(clock, client.get("m"))).value).toBe(1500);
  });
});
