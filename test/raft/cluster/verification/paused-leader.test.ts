/** A comparison in which only the leader pauses. The members of a test cluster share one clock, so these have stubs around them. */

import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { Verifier } from "../../../../src/raft/cluster/verification/verifier.ts";
import type { Verification } from "../../../../src/raft/interfaces/verification.ts";

const IDS = ["n1", "n2", "n3"];
const [PAUSE_MS, GRACE_MS, CHECKSUM_MS, STEP_MS] = [5000, 10_000, 25_000, 100];

const ignore = (): void => undefined;

test.for([
  ["runs slow commands", { pauseMs: PAUSE_MS, graceMs: GRACE_MS, graceEndsAt: Infinity }],
  ["has run a slow command", { pauseMs: 0, graceMs: 2 * GRACE_MS, graceEndsAt: 8000 }],
] as const)("a leader that %s asks often enough for the others to go on", async ([, slow]) => {
  const load = { graceMs: slow.graceMs };
  const time = { now: 0 };
  const computed = Promise.withResolvers<[]>();
  const inboxes = new Map(IDS.map((id): [string, never[]] => [id, []]));
  const voters = IDS.map((id) => ({ id, address: id }));
  const configuration = { clusterUid: "c", voters, votersOutgoing: [], learners: [] };
  const members = IDS.map((id) => {
    const state = {
      now: 0,
      graceMs: load.graceMs,
      leader: "n1",
      currentTerm: 1,
      leadership: id === "n1" ? { progress: new Map() } : undefined,
      log: { lastIndex: 1 },
      configurations: [{ index: 0, configuration }],
    };
    const settings = {
      name: id,
      raft: { id, electionTimeoutMs: 500 },
      load,
      verifyEveryMs: 0,
      hooks: {},
      logger: { info: ignore, warn: ignore, error: ignore },
      clock: { now: () => time.now, wallTime: () => time.now, defer: queueMicrotask },
      stateMachine: {
        async *records() {
          yield await computed.promise;
        },
      },
      transport: {
        send: (message: { to: string }) => inboxes.get(message.to)?.push(message as never),
      },
    };
    const host = {
      state,
      members: { isKnown: () => true, gone: new Set() },
      applier: { index: 1, capture: (start: () => unknown) => start() },
      track: ignore,
      sleep: { wake: ignore },
      wantTurn: ignore,
      report: ignore,
    };
    return { id, state, verifier: new Verifier(settings as never, host as never, new Map()) };
  });
  const results: Verification[] = [];
  void members[0]?.verifier.checks.verify().then((result) => results.push(result));

  for (; results.length === 0 && time.now < 4 * CHECKSUM_MS; time.now += STEP_MS) {
    if (time.now >= CHECKSUM_MS) computed.resolve([]);
    if (time.now >= slow.graceEndsAt) load.graceMs = 0;
    for (const { id, state, verifier } of members) {
      if (id === "n1" && time.now % (slow.pauseMs + STEP_MS) > STEP_MS) continue;
      for (const message of inboxes.get(id)?.splice(0) ?? [])
        verifier.messages[(message as { type: "Verdict" }).type](message);
      Object.assign(state, load, time);
      verifier.onIdle();
      verifier.onTurn();
    }
    await setImmediate();
  }

  expect(results).toMatchObject([{ outcome: "equal" }]);
});
