/** Tests of whole runs: they have no violations, are reproducible, and depend only on the schedule. */

import { runProfile } from "../../../../sim/simulator/profiles/run.ts";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { SimTransport } from "../../../../sim/simulator/network/network.ts";
import { generate } from "../../../../sim/simulator/profiles/generate.ts";
import type { Schedule } from "../../../../sim/simulator/schedule/schedule.ts";
import type { TraceEvent } from "../../../../sim/simulator/engine/trace.ts";
import { SHORT, testRuns } from "./simulation.support.ts";

describe("runs without violations", () => {
  testRuns({ seeds: [76], sizes: [1, 2, 3] });

  test("Raft alone has no violation in 20 seeds", async () => {
    let committed = 0;
    for (let seed = 1; seed <= 20; seed += 1) {
      const { violation, counts } = await runProfile(generate(seed, { ...SHORT, profile: "raft" }));
      expect(violation, `seed ${seed}`).toBeUndefined();
      committed += counts.committed;
    }
    expect(committed).toBeGreaterThan(20 * 15);
  });
});

test("clients behind a balancer get answers of the leader on connections that followers pass on", async () => {
  const { relay } = Object.getOwnPropertyDescriptors(SimTransport.prototype);
  let answers = 0;
  const spy = vi.spyOn(SimTransport.prototype, "relay");
  onTestFinished(() => spy.mockRestore());
  spy.mockImplementation(function (this: SimTransport, client, name, handler, signal) {
    let frames = 0;
    const onFrame = (frame: Uint8Array): void => {
      // The first frame only introduces the cluster.
      if ((frames += 1) > 1) answers += 1;
      handler.onFrame(frame);
    };
    return relay.value?.call(this, client, name, { ...handler, onFrame }, signal) ?? expect.fail();
  });
  // The generator itself must put clients behind a balancer.
  const schedules = Array.from({ length: 100 }, (_, seed) => generate(seed, { ...SHORT, nodes: 3 }))
    .filter(({ clients }) => clients.some(({ hasBalancer }) => hasBalancer))
    .slice(0, 10);

  for (const schedule of schedules) {
    const { violation } = await runProfile({ ...schedule, liveness: false });
    expect(violation, `seed ${schedule.seed}`).toBeUndefined();
    if (answers > 10) break;
  }

  expect(answers).toBeGreaterThan(10);
});

describe("reproducible runs", () => {
  test("a schedule always gives the same hash and events, also after a conversion to JSON", async () => {
    const first: TraceEvent[] = [];
    const second: TraceEvent[] = [];
    const schedule = { ...generate(23, SHORT), liveness: false };
    const one = await runProfile(schedule, { onEvent: (event) => first.push(event) });
    const copy = JSON.parse(JSON.stringify(schedule)) as Schedule;
    const two = await runProfile(copy, { onEvent: (event) => second.push(event) });
    expect(two.hash).toBe(one.hash);
    // The steps of programs contain their checks, which are new functions in each run.
    expect(second.map((event) => JSON.stringify(event))).toEqual(
      first.map((event) => JSON.stringify(event)),
    );
    expect(first.length).toBeGreaterThan(100);
  });

  test("the hash depends on the seed, but not on an event listener", async () => {
    const schedule = generate(76, SHORT);
    const { hash } = await runProfile(schedule);
    expect((await runProfile(schedule, { onEvent: () => undefined })).hash).toBe(hash);
    expect((await runProfile(generate(81, SHORT))).hash).not.toBe(hash);
  });

  test("a single changed byte of a message changes the hash", async () => {
    const options = { ...SHORT, operationsPerSecond: 50, profile: "calm", nodes: 3 } as const;
    const schedule = generate(6, options);
    const { hash } = await runProfile(schedule);
    const changed = await runProfile(schedule, {
      tamper: ({ bytes, message }) => {
        // The last 16 bytes of a heartbeat are its round and its time.
        if (message.type === "Heartbeat" && message.round === 9) bytes[bytes.length - 9] = 8;
      },
    });
    expect(changed.hash).not.toBe(hash);
  });
});

test("a schedule without some nodes, faults and operations is valid", async () => {
  const schedule = generate(8, SHORT);
  for (const nodes of [1, 2, schedule.nodes]) {
    const part = {
      ...schedule,
      nodes,
      faults: schedule.faults.filter(({ id }) => id % 2 === 0),
      operations: schedule.operations.filter(({ id }) => id % 3 === 0),
    };
    expect((await runProfile(part)).violation, `with ${nodes} nodes`).toBeUndefined();
  }
});

test("the faults of a seed do not depend on the number of operations", () => {
  const schedule = generate(9);
  expect(generate(9).faults).toEqual(schedule.faults);
  expect(generate(9, { operationsPerSecond: 10 }).faults).toEqual(schedule.faults);
});
