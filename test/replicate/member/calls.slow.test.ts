/** The calls of a definition: batches, watches, local reads and `whileLeading`. */

import { expect, test } from "vitest";
import { z } from "zod";
import type { CallOptions } from "../../../src/raft/client/options.ts";
import type { Machine } from "../../../src/replicate/definition/machine.ts";
import { defineState, Refusal, type CommandInfo } from "../../../src/raft/index.ts";
import { Disks, FULL, ROOMY } from "../../support/disks.ts";
import { watch } from "../../raft/node/support/outcome.ts";
import { membersOf, membersWith } from "./members.ts";

type Total = { total: number };
const add = (state: Total, amount: number) => (state.total += amount);
const LOCAL = { consistency: "local" } as const;
const counter = {
  name: "counter",
  initial: { total: 0 },
  commands: { add },
};

test("commands that share an entry keep their own schema, refusal, signal and index", async () => {
  const definition = {
    ...counter,
    commands: {
      say: {
        input: z.string().refine((text) => text !== "bad"),
        run(_: Total, text: string, { index }: CommandInfo) {
          if (text === "no") throw new Refusal("NO");
          return index;
        },
      },
    },
  };
  const { at, settle, propose, deploy } = await membersOf(definition);
  const first = (await propose(1, "say", "a")) as number;
  const aborting = new AbortController();
  const calls = ["a\nb", "bad", "no", "gone", "2:a"].map((each) =>
    at(1).propose("say", each, each === "gone" ? { signal: aborting.signal } : {}),
  );

  aborting.abort();

  expect(await settle(Promise.allSettled(calls))).toMatchObject([
    { value: first + 1 },
    { reason: { code: "RAFT_INVALID_COMMAND" } },
    { reason: { code: "NO" } },
    { reason: { code: "RAFT_ABORTED", outcome: "rejected" } },
    { value: first + 3 },
  ]);
  expect(at(1).node.status().lastApplied).toBe(first + 1);
  const indexes = await settle(
    Promise.all(Array.from({ length: 50 }, () => at(1).propose("say", "a"))),
  );
  await deploy(definition, 1);
  expect(await propose(1, "say", "a")).toBeGreaterThan(indexes.at(-1) as number);
});

test("the member that receives a call parses it, so a leader with a stricter schema takes the calls of others", async () => {
  const strict = { ...counter, commands: { add: { input: z.int().positive(), run: add } } };
  const { at, settle } = await membersOf(strict, counter);

  const ends = await settle(Promise.allSettled([1, 2].map((n) => at(n).propose("add", -1))));

  expect(ends).toMatchObject([{ reason: { outcome: "rejected" } }, { value: -1 }]);
});

test("the results of a batch may exceed the limit of a response", async () => {
  const texts = {
    ...counter,
    commands: { text: (_: Total, n: number) => "€".repeat(900_000 + n) },
  };
  const { at, settle } = await membersOf(texts, texts);
  const numbers = [0, 1, 2, 3, 4, 5];

  const results = await settle(Promise.all(numbers.map((n) => at(2).propose("text", n))));

  expect(results.map((text) => (text as string).length - 900_000)).toEqual(numbers);
});

test("a local read waits for the acknowledged commands of its own process", async () => {
  const { at, settle, propose, network, clock } = await membersOf(counter, counter, counter);
  network.cut("n1", "n3");
  await propose(3, "add", 5);

  const reading = at(3).read(undefined, { consistency: "local" });
  await clock.advance(10);
  network.healAll();

  expect(await settle(reading)).toEqual({ total: 5 });
});

test("a local read on a follower gets the commit of its own command without a timer", async () => {
  const { at, propose, clock } = await membersOf(counter, counter, counter);
  await propose(3, "add", 1);
  const startedAt = clock.now();

  const reading = at(3)
    .propose("add", 4)
    .then(() => at(3).read(undefined, LOCAL));

  expect(await clock.settle(reading)).toEqual({ total: 5 });
  expect(clock.now()).toBe(startedAt);
});

test("a local read succeeds although the leader does not answer its question for the commit", async () => {
  const { at, settle, propose, lostTypes } = await membersOf(counter, counter, counter);
  lostTypes.add("ReadIndex");
  await propose(3, "add", 5);

  expect(await settle(at(3).read(undefined, { ...LOCAL, timeoutMs: 10 }))).toEqual({ total: 5 });
});

test.each(["linearizable", "local"] as const)(
  "each waiting %s read has its own time limit and its own signal",
  async (consistency) => {
    const { at, propose, network, clock } = await membersOf(counter, counter, counter);
    network.cut("n1", "n3");
    await propose(3, "add", 5);
    const aborting = new AbortController();
    const [long, short, aborted] = [{ timeoutMs: 80 }, { timeoutMs: 20 }, aborting].map(
      ({ timeoutMs, signal }: CallOptions) =>
        watch(at(3).read(undefined, { consistency, timeoutMs, signal })),
    );

    await clock.advance(19);
    expect(short?.state).toBe("pending");
    aborting.abort("enough");
    await clock.advance(1);

    const message = "n3 has waited for 20 ms: it may not have caught up with a leader";
    expect(short?.value).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "rejected", message });
    expect(aborted?.value).toMatchObject({
      code: "RAFT_ABORTED",
      outcome: "rejected",
      cause: "enough",
    });
    network.healAll();
    await clock.advance(59);
    expect(long).toEqual({ state: "done", value: { total: 5 } });
  },
);

test("a read that has ended leaves no timer, and one that was aborted before does not run", async () => {
  const { at, settle, clock } = await membersOf(counter);
  const [{ timers }, seen] = [clock, [] as unknown[]];

  await settle(at(1).read());
  const reading = at(1).read((state) => seen.push(state), { signal: AbortSignal.abort() });

  await expect(settle(reading)).rejects.toMatchObject({ code: "RAFT_ABORTED" });
  await clock.settle();
  expect([clock.timers, seen]).toEqual([timers, []]);
});

test("each command of a batch has its own time limit", async () => {
  const { at, propose, lostTypes, clock } = await membersOf(counter, counter);
  await propose(1, "add", 0);
  lostTypes.add("AppendEntries");
  const [long, short] = [5000, 20].map((timeoutMs) =>
    watch(at(1).propose("add", 1, { timeoutMs })),
  );

  await clock.advance(21);
  lostTypes.clear();

  const message = "no answer from a leader within 20 ms";
  expect(short?.value).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "unknown", message });
  await clock.until(() => long?.state !== "pending");
  expect(long?.value).toBe(1);
});

const lengths = { ...counter, commands: { length: (_: Total, text: string) => text.length } };
const storing = {
  ...counter,
  commands: { length: (state: object, text: string) => Object.assign(state, { text }).text.length },
};

test("a full disk takes the short commands of a batch, and later commands share an entry again", async () => {
  const { at, settle, storageOf, clock } = await membersOf(storing);
  const send = (...sizes: number[]) =>
    settle(Promise.allSettled(sizes.map((size) => at(1).propose("length", "x".repeat(size)))));
  const disks = new Disks();
  disks.storage(storageOf(1), "n1");
  disks.set(FULL, "n1");
  await clock.advance(200);

  expect(await send(600, 2000, 700)).toMatchObject([
    { value: 600 },
    { reason: { code: "RAFT_NO_SPACE", outcome: "rejected" } },
    { value: 700 },
  ]);
  disks.set(ROOMY, "n1");
  await clock.advance(200);
  const { lastApplied } = at(1).node.status();
  await send(1, 2, 3);
  expect(at(1).node.status().lastApplied).toBe(lastApplied + 1);
});

test("the limits of a command and of a batch count bytes, and not characters", async () => {
  const { at, settle } = await membersOf(lengths);
  const sizes = [15_000, 15_000, 3_000_000];

  const calls = sizes.map((size) => at(1).propose("length", "€".repeat(size)));

  expect(await settle(Promise.allSettled(calls))).toMatchObject([
    { value: 15_000 },
    { value: 15_000 },
    { reason: { code: "RAFT_TOO_LARGE", message: expect.stringContaining("has 9000010 bytes") } },
  ]);
});

test("a watch yields the present value and each new one, and a slow consumer gets the last", async () => {
  const { at, settle, propose, clock } = await membersOf<Total>(counter, counter);
  await propose(1, "add", 1);
  const totals = at(2).watch(({ total }) => [total]);
  expect((await settle(totals.next())).value).toEqual([1]);

  const waiting = totals.next();
  for (const n of [0, 1, 1, 1]) await propose(1, "add", n).then(() => clock.advance(100));

  expect([(await waiting).value, (await settle(totals.next())).value]).toEqual([[2], [4]]);
});

test("5,000 watches share their reads, and ended ones do not delay the one that remains", async () => {
  const { at, settle, propose, clock } = await membersOf<Total>(counter);
  const watches = Array.from({ length: 5000 }, (_, n) => at(1).watch(({ total }) => total > n));
  for (const each of watches) await settle(each.next());
  const [first, ...others] = watches.map((each) => each.next());
  await clock.advance(100);
  await settle(Promise.all(watches.slice(1).map(async (each) => each.return?.())));
  const startedAt = clock.now();

  await propose(1, "add", 1);

  expect(await settle(first as Promise<unknown>)).toEqual({ done: false, value: true });
  expect(clock.now() - startedAt).toBeLessThan(30);
  expect((await Promise.all(others)).every(({ done }) => done)).toBe(true);
});

test("a watch sees a state that has come as a snapshot", async () => {
  const machines: Machine[] = [];
  const { at, settle, propose } = await membersWith<Total>(
    { prepare: ({ machine }, n) => (machines[n] = machine) },
    counter,
    counter,
    counter,
  );
  await propose(3, "add", 5);
  await settle(at(3).read());
  Object.assign(machines[3]?.state.value ?? {}, { total: 0 });
  const totals = at(3).watch(({ total }) => total);
  await settle(totals.next());
  const waiting = totals.next();

  await settle(at(3).node.repair({ from: ["n1"] }));

  expect((await settle(waiting)).value).toBe(5);
});

test.each(["signal", "return", "close"])("%s ends a watch that waits", async (how) => {
  const { at, settle, clock } = await membersOf(counter);
  const aborting = new AbortController();
  const states = at(1).watch(undefined, { signal: aborting.signal });
  await settle(states.next());
  const waiting = states.next();
  await clock.advance(100);

  if (how === "signal") aborting.abort();
  else await (how === "close" ? at(1).close() : states.return?.());

  expect((await settle(waiting)).done).toBe(true);
});

test("a slow select runs less often under load, and its exception ends the watch", async () => {
  const { at, propose, clock } = await membersOf<Total>(counter);
  let runs = 0;
  const watching = at(1).watch(({ total }) => {
    runs += 1;
    clock.leap(10);
    if (total === 200) throw new Error("enough");
  });
  const ended = watching
    .next()
    .then(() => watching.next())
    .catch((error: unknown) => error);

  for (let n = 0; n < 200; n += 1) await propose(1, "add", 1).then(() => clock.advance(1));

  expect(await clock.settle(ended)).toMatchObject({ code: "RAFT_QUERY_FAILED" });
  expect(runs).toBeLessThan(8);
});

test("whileLeading lets entries expire, also under the next leader and after an exception", async () => {
  let calls = 0;
  const hold = defineState({
    name: "hold",
    initial: { until: Infinity },
    commands: {
      hold: (state, _, { time }) => void (state.until = time + 1000),
      expire: (state) => void (state.until = Infinity),
    },
    whileLeading({ until }, { time }) {
      if ((calls += 1) === 1) throw new Error("once");
      return time >= until ? ["expire"] : undefined;
    },
  });
  const { propose, read, clock, lead, at } = await membersOf(hold, hold);
  await propose(1, "hold");
  await lead(2);
  expect((await read(1))["until"]).toBeLessThan(Infinity);

  await clock.advance(1000);

  expect(await read(1)).toEqual({ until: Infinity });
  expect(at(1).logger.text + at(2).logger.text).toContain("whileLeading has failed: once");
});

test("the command of whileLeading is parsed once, and an invalid one is logged and has no effect", async () => {
  const due = [["add", 5], ["cancel"], "add", false, null, ["add", "5"]];
  const commands = { add: { input: z.string().transform(Number), run: add } };
  const { read, clock, at } = await membersOf({
    ...counter,
    commands,
    whileLeading: () => due.shift(),
  });

  await clock.advance(1000);

  expect(await read(1)).toEqual({ total: 5 });
  expect(at(1).logger.text.match(/(?<=whileLeading has failed: ).*/g)).toEqual([
    expect.stringContaining("the input of add does not fit its schema"),
    'version 1 is active, and has no command "cancel"',
    expect.stringContaining("it must return [name, input]"),
  ]);
});

test("whileLeading sees the new date after a schema has read the old one from its input", async () => {
  type Timer = { job: { due: Date }; runs: number };
  const run = (state: Timer) => void ((state.runs += 1), state.job.due.setTime(1));
  const { read, clock } = await membersOf({
    name: "timer",
    initial: { job: { due: new Date(0) }, runs: 0 },
    commands: { fire: { input: z.object({ due: z.date() }), run } },
    whileLeading: ({ job }: Timer) => job.due.getTime() === 0 && ["fire", job],
  });

  await clock.advance(1000);

  expect(await read(1)).toEqual({ job: { due: new Date(1) }, runs: 1 });
});

const failing = () => Promise.reject(new Error("late"));

// An unhandled rejection fails the test run.
test("a rejected promise from a select or from whileLeading fails only that function", async () => {
  const { at, clock, settle } = await membersOf<Total>({ ...counter, whileLeading: failing });

  await clock.advance(1000);

  await expect(settle(at(1).watch(failing).next())).rejects.toMatchObject({
    code: "RAFT_QUERY_FAILED",
  });
  expect(at(1).logger.text).toContain("whileLeading has failed: it must return [name, input]");
});
