/** Tests of schedules and appointments, with a leader whose wall clock the test sets. */

import { expect, test } from "vitest";
import { STORE_BOUNDS } from "../../../../src/store/protocol/bounds.ts";
import type { StoreCommand } from "../../../../src/store/protocol/commands.ts";
import { MAX_WAITING } from "../../../../src/store/jobs/protocol/job-operations.ts";
import type { SetScheduleCommand } from "../../../../src/store/jobs/protocol/schedules.ts";
import { memoryTables } from "../../../../src/tables/memory.ts";
import { countingTables } from "../../support/counting-tables.ts";
import { QueueStore } from "../../support/queue-store.ts";
import { TestStore, turnsUntil } from "../../support/test-store.ts";

const HOUR = 3_600_000;

class ScheduledStore extends QueueStore {
  /** Returns the command that a leader proposes at a time, such as "2030-01-01 02:30". */
  commandAt(time: string): StoreCommand | undefined {
    this.clock.wallStart = Date.parse(`${time}Z`) - this.clock.now();
    const cluster = {
      time: this.time,
      formatVersion: undefined,
      wallTime: this.clock.wallTime(),
    };
    return this.store.machine.commandDue(cluster);
  }

  /** Applies all commands that a leader proposes at these times. Returns their number. */
  async lead(...times: readonly string[]): Promise<number> {
    let count = 0;
    for (const time of times) {
      for (let next = this.commandAt(time); next !== undefined; next = this.commandAt(time)) {
        await this.store.apply(next);
        count += 1;
        if (count > 1_000) throw new Error("the leader always finds something to do");
      }
    }
    return count;
  }

  /** By default, the schedule occurs daily at 2:30 UTC. */
  async schedule(settings: Partial<SetScheduleCommand> = {}): Promise<string> {
    const defaults = { name: "s", cron: "30 2 * * *", timeZone: "UTC", queue: "q", data: "1" };
    const rest = { overlap: "allow", catchUpMs: HOUR } as const;
    const command = { type: "set-schedule", ...defaults, ...rest, ...settings } as const;
    return (await this.store.apply(command)).status;
  }

  async ids(): Promise<readonly string[]> {
    return (await this.jobs()).map(({ id }) => id);
  }

  /** Returns the next occurrence of each schedule. */
  async next(): Promise<readonly (string | undefined)[]> {
    const query = { type: "schedules", after: undefined, limit: 1_000 } as const;
    const { schedules } = await this.query(query);
    return schedules.map(({ next }) =>
      next === undefined ? undefined : new Date(next).toISOString().slice(0, 16),
    );
  }
}

test("an occurrence adds one job, whose id is the name of the schedule and the time in UTC", async () => {
  const store = new ScheduledStore();
  await store.schedule({ timeZone: "Europe/Berlin" });
  await store.lead("2030-01-01 00:00", "2030-01-01 01:29:59");
  expect(await store.ids()).toEqual([]);
  expect(await store.next()).toEqual(["2030-01-01T01:30"]);
  await store.lead("2030-01-01 01:30", "2030-01-01 01:31", "2030-01-01 23:00");
  expect(await store.jobs()).toMatchObject([{ id: "s/2030-01-01T01:30Z", state: "waiting" }]);
  await store.lead("2030-01-02 01:30");
  expect(await store.ids()).toEqual(["s/2030-01-01T01:30Z", "s/2030-01-02T01:30Z"]);
});

test("each occurrence adds one job while ten processes declare the schedule in a crash loop (bullmq#2876)", async () => {
  const store = new ScheduledStore();
  const times = ["02:28", "02:29:59", "02:30", "02:30:01", "02:31", "02:32"];
  for (const time of times) {
    for (let process = 0; process < 10; process += 1) await store.schedule({ cron: "* * * * *" });
    await store.lead(`2030-01-01 ${time}`);
  }
  const minutes = [29, 30, 31, 32];
  expect(await store.ids()).toEqual(minutes.map((minute) => `s/2030-01-01T02:${minute}Z`));
});

test("an occurrence that two leaders have found due adds one job", async () => {
  const store = new ScheduledStore();
  const worker = await store.worker();
  await store.schedule();
  await store.lead("2030-01-01 00:00");
  const first = store.commandAt("2030-01-01 02:30");
  const second = store.commandAt("2030-01-01 02:30:01");
  for (const command of [first, second]) {
    if (command === undefined) throw new Error("the schedule is not due");
    await store.store.apply(command);
    for (const { claim } of (await store.claimed(worker)) ?? []) await store.done(worker, claim);
  }
  expect(await store.status()).toMatchObject({ finished: 1, waiting: 0 });
});

test("an occurrence adds no second job if the wall clock is set back", async () => {
  const store = new ScheduledStore();
  const worker = await store.worker();
  await store.schedule({ cron: "10,20,30 2 * * *" });
  const times = ["02:05", "02:10", "02:20", "02:30"].map((time) => `2030-01-01 ${time}`);
  await store.lead(...times);
  for (const claim of [1, 2, 3]) expect(await store.done(worker, claim)).toBe("ok");
  await store.lead("2030-01-01 02:15", ...times.slice(2));
  expect(await store.status()).toMatchObject({ finished: 3, running: 0 });
  await store.lead("2030-01-02 02:10");
  expect(await store.running(worker)).toEqual(["s/2030-01-02T02:10Z"]);
});

test.each(["12:05", "20:00"])(
  "a schedule goes on after all clocks have shown %s for a moment",
  async (wrong) => {
    const store = new ScheduledStore();
    const worker = await store.worker();
    await store.schedule({ cron: "* * * * *" });
    await store.lead("2030-01-01 11:59:30", "2030-01-01 12:00", `2030-01-01 ${wrong}:01`);
    await store.lead("2030-01-01 12:00:04");
    expect(await store.next()).toEqual(["2030-01-01T12:01"]);
    for (const claim of [1, 2]) await store.done(worker, claim);
    await store.lead("2030-01-01 12:01", `2030-01-01 ${wrong}`);
    expect(await store.running(worker)).toEqual(["s/2030-01-01T12:01Z"]);
  },
);

test("an occurrence adds one job if the schedule changes while the leader proposes it", async () => {
  const store = new ScheduledStore();
  await store.schedule();
  await store.lead("2030-01-01 00:00");
  const outdated = store.commandAt("2030-01-01 02:30");
  if (outdated === undefined) throw new Error("the schedule is not due");
  await store.schedule({ data: "2" });
  await store.store.apply(outdated);
  expect(await store.ids()).toEqual([]);

  const worker = await store.worker();
  await store.lead("2030-01-01 02:30:01", "2030-01-01 02:30:02");
  expect(await store.claimed(worker)).toMatchObject([{ id: "s/2030-01-01T02:30Z", data: "2" }]);
  await store.schedule({ data: "3" });
  await store.lead("2030-01-01 02:30:03");
  expect(await store.ids()).toEqual(["s/2030-01-01T02:30Z"]);
});

test("a schedule that is declared again without changes stays as it is", async () => {
  const store = new ScheduledStore();
  await store.schedule();
  await store.lead("2030-01-01 00:00");
  const due = store.commandAt("2030-01-01 02:30");
  if (due === undefined) throw new Error("the schedule is not due");
  expect(await store.schedule()).toBe("ok");
  await store.store.apply(due);
  expect(await store.ids()).toEqual(["s/2030-01-01T02:30Z"]);
  await store.schedule();
  expect(await store.lead("2030-01-01 02:30")).toBe(0);
});

test("a changed schedule does not occur at the times that have passed", async () => {
  const store = new ScheduledStore();
  await store.schedule();
  await store.lead("2030-01-01 02:30", "2030-01-01 09:20");
  await store.schedule({ cron: "0 9 * * *" });
  await store.lead("2030-01-01 09:20:01");
  expect(await store.ids()).toEqual([]);
  expect(await store.next()).toEqual(["2030-01-02T09:00"]);
});

test('with overlap "skip", an occurrence adds no job while the previous one waits, runs or is retried', async () => {
  const store = new ScheduledStore();
  await store.schedule({ cron: "* * * * *", overlap: "skip" });
  await store.lead("2030-01-01 00:00", "2030-01-01 00:01", "2030-01-01 00:02");
  expect(await store.ids()).toEqual(["s/2030-01-01T00:01Z"]);
  const worker = await store.worker();
  await store.lead("2030-01-01 00:03");
  await store.fail(worker, 1);
  await store.lead("2030-01-01 00:04");
  expect(await store.ids()).toEqual(["s/2030-01-01T00:01Z"]);
  await store.pass(2_000);
  await store.done(worker, 2);
  await store.lead("2030-01-01 00:04:30");
  expect(await store.ids()).toEqual([]);
  await store.lead("2030-01-01 00:05");
  expect(await store.ids()).toEqual(["s/2030-01-01T00:05Z"]);
});

test("after a day without a cluster, the latest missed occurrence adds one job if it is not too old", async () => {
  const store = new ScheduledStore();
  await store.schedule({ name: "daily" });
  await store.schedule({ name: "hourly", cron: "15 * * * *" });
  await store.schedule({ name: "patient", catchUpMs: 24 * HOUR });
  await store.schedule({ name: "strict", cron: "15 * * * *", catchUpMs: 0 });
  await store.lead("2030-01-01 03:00", "2030-01-02 14:00");
  expect(await store.ids()).toEqual(["hourly/2030-01-02T13:15Z", "patient/2030-01-02T02:30Z"]);
  expect(await store.next()).toEqual([
    "2030-01-03T02:30",
    "2030-01-02T14:15",
    "2030-01-03T02:30",
    "2030-01-02T14:15",
  ]);
});

test("an occurrence is not lost if it was due during an election", async () => {
  const store = new ScheduledStore();
  await store.schedule({ catchUpMs: 0 });
  await store.lead("2030-01-01 02:29:50", "2030-01-01 02:30:20");
  expect(await store.ids()).toEqual(["s/2030-01-01T02:30Z"]);
});

test("a schedule recovers if the wall clock of a leader was years ahead", async () => {
  const store = new ScheduledStore();
  await store.schedule({ name: "a" });
  await store.lead("2030-01-01 00:00", "2099-01-01 02:30");
  await store.schedule({ name: "b" });
  await store.lead("2099-01-01 03:00");
  // The leader checks one schedule at a time.
  await store.lead(...Array.from({ length: 5 }, () => "2030-01-01 01:00"));
  expect(await store.next()).toEqual(["2030-01-01T02:30", "2030-01-01T02:30"]);
  await store.lead("2030-01-01 02:30");
  const expected = ["a/2030-01-01T02:30Z", "a/2099-01-01T02:30Z", "b/2030-01-01T02:30Z"];
  expect(await store.ids()).toEqual(expected);
});

test("a schedule waits for another leader if this one does not know its time zone", async () => {
  const store = new ScheduledStore();
  await store.schedule({ timeZone: "Europe/Atlantis" });
  expect(await store.lead("2030-01-01 00:00", "2030-01-02 00:00")).toBe(0);
  expect(await store.next()).toEqual([undefined]);
});

test("an occurrence adds its job later if the queue was full, or else counts as skipped", async () => {
  const store = new ScheduledStore();
  await store.schedule();
  await store.lead("2030-01-01 02:00");
  const jobs = Array.from({ length: MAX_WAITING }, (_, at) => `${at}`);
  for (let at = 0; at < jobs.length; at += 1_000) {
    const then = jobs.slice(at, at + 1_000).map((id) => {
      return { type: "enqueue", queue: "q", id, data: "1" } as const;
    });
    await store.store.apply({ type: "transaction", when: [], then, else: [] });
  }
  expect(await store.lead("2030-01-01 02:30")).toBe(1);
  expect(await store.status()).toMatchObject({ waiting: MAX_WAITING });
  expect(await skipsOf(store)).toBe("0 none 01-01, queue is full");
  await store.store.apply({ type: "delete-job", queue: "q", id: "0" });
  await store.lead("2030-01-01 02:31");
  const after = "s/";
  const { jobs: added } = await store.query({ type: "jobs", queue: "q", after, limit: 10 });
  expect(added).toMatchObject([{ id: "s/2030-01-01T02:30Z" }]);
  await store.lead("2030-01-02 02:30", "2030-01-02 04:00");
  expect(await skipsOf(store)).toBe("1 full 01-02");
});

test("all schedules that are due at the same time add their jobs, and a deleted one adds none", async () => {
  const store = new ScheduledStore();
  for (let n = 0; n < 250; n += 1) await store.schedule({ name: `${n}` });
  await store.lead("2030-01-01 02:00");
  await store.store.apply({ type: "delete-schedule", name: "7" });
  expect(await store.lead("2030-01-01 02:30")).toBe(3);
  expect(await store.ids()).toHaveLength(249);
});

test("a leader whose state was just loaded checks 100 schedules at a time, because it can do nothing else meanwhile", async () => {
  const store = new ScheduledStore();
  for (let n = 0; n < 250; n += 1) await store.schedule({ name: `${n}` });
  await store.lead("2030-01-01 02:00");
  const counted = countingTables();
  const copy = new ScheduledStore(counted.tables);
  await copy.store.machine.restore(store.store.machine.snapshot());
  for (let heartbeat = 0; heartbeat < 3; heartbeat += 1) {
    counted.accesses = 0;
    expect(copy.commandAt("2030-01-01 02:00")).toBeUndefined();
    expect(counted.accesses).toBeLessThanOrEqual(100);
  }
  expect(await copy.lead("2030-01-01 02:30")).toBe(3);
  expect(await copy.ids()).toHaveLength(250);
});

test("there are at most 10,000 schedules", async () => {
  const store = new ScheduledStore();
  for (let n = 0; n < STORE_BOUNDS.schedules; n += 1) await store.schedule({ name: `${n}` });
  expect(await store.schedule({ name: "more" })).toBe("full");
  expect(await store.schedule({ name: "0", data: "2" })).toBe("ok");
  await store.store.apply({ type: "delete-schedule", name: "0" });
  expect(await store.schedule({ name: "more" })).toBe("ok");
});

test("a member that has restored a snapshot continues the schedules and appointments", async () => {
  const tables = memoryTables();
  const store = new ScheduledStore(tables);
  await store.schedule();
  await store.enqueue("appointment", { at: Date.parse("2030-01-01T02:45Z") });
  await store.lead("2030-01-01 02:00");
  const copy = new ScheduledStore();
  await copy.store.machine.restore(store.store.machine.snapshot());
  expect(await copy.lead("2030-01-01 02:00")).toBe(0);
  await copy.lead("2030-01-01 02:45");
  expect(await copy.jobs()).toMatchObject([
    { id: "appointment", state: "waiting" },
    { id: "s/2030-01-01T02:30Z", state: "waiting" },
  ]);
});

test("an appointment starts when it is due by the wall clock, however much cluster time has passed", async () => {
  const store = new ScheduledStore();
  const at = Date.parse("2030-01-01T12:00Z");
  expect(await store.enqueue("a", { at })).toBe("added");
  expect(await store.enqueue("deleted", { at })).toBe("added");
  await store.store.apply({ type: "delete-job", queue: "q", id: "deleted" });
  await store.pass(1_000 * HOUR);
  await store.lead("2030-01-01 11:59:59");
  expect(await store.jobs()).toMatchObject([{ id: "a", state: "delayed", at }]);
  const worker = await store.worker();
  expect(await store.running(worker)).toEqual([]);
  await store.lead("2030-01-01 12:00");
  expect(await store.claimed(worker)).toMatchObject([{ id: "a", attempt: 1 }]);

  await store.fail(worker, 1);
  expect(await store.jobs()).toMatchObject([{ id: "a", state: "delayed", at: undefined }]);
  await store.pass(1_001);
  expect(await store.running(worker)).toEqual(["a"]);
});

test("schedules and appointments start in time although keys expire all the time", async () => {
  const store = new ScheduledStore();
  await store.schedule();
  await store.enqueue("appointment", { at: Date.parse("2030-01-01T02:30Z") });
  await store.lead("2030-01-01 02:00");
  for (let heartbeat = 0; heartbeat < 10; heartbeat += 1) {
    await store.store.apply({ type: "put", key: "k", value: 1, ttlMs: 1 });
    store.store.time += 2;
    const command = store.commandAt("2030-01-01 02:30");
    if (command !== undefined) await store.store.apply(command);
    expect(store.store.get("k")).toBeUndefined();
  }
  expect(await store.jobs()).toMatchObject([
    { id: "appointment", state: "waiting" },
    { id: "s/2030-01-01T02:30Z", state: "waiting" },
  ]);
});

test("the event loop handles other events while 5,000 appointments become due", async () => {
  const store = new TestStore();
  const jobs = Array.from({ length: 5_000 }, (_, n) => {
    return { type: "enqueue", queue: "q", id: `${n}`, data: "1", at: 1 } as const;
  });
  while (jobs.length > 0)
    await store.apply({ type: "transaction", when: [], then: jobs.splice(0, 1_000), else: [] });
  const applied = store.apply({ type: "tick", limit: 5_000, wallTime: 1 });
  expect(await turnsUntil(applied)).toBeGreaterThanOrEqual(9);
});

test("an appointment in the past starts at once", async () => {
  const store = new ScheduledStore();
  const worker = await store.worker();
  await store.enqueue("a", { at: 0 });
  await store.lead("2030-01-01 12:00");
  expect(await store.running(worker)).toEqual(["a"]);
});

test.each([
  [{ cron: "*/30 * * * * *" }, ["02:30:30Z", "02:31Z"]],
  [{ cron: undefined, everyMs: 22_500 }, ["02:30:22.500Z", "02:30:45Z"]],
])("with %j, each occurrence adds a job with an id of its own", async (times, expected) => {
  const store = new ScheduledStore();
  await store.schedule(times);
  await store.lead("2030-01-01 02:30:01", "2030-01-01 02:30:31", "2030-01-01 02:31:01");
  expect(await store.ids()).toEqual(expected.map((time) => `s/2030-01-01T${time}`));
});

async function skipsOf(store: ScheduledStore): Promise<string> {
  const [found] = (await store.query({ type: "schedules", after: undefined, limit: 1 })).schedules;
  const { at = 0, reason = "none" } = found?.lastSkipped ?? {};
  const full = found?.isQueueFull === true ? ", queue is full" : "";
  return `${found?.skipped} ${reason} ${new Date(at).toISOString().slice(5, 10)}${full}`;
}

test("a schedule shows occurrences that overlap or are too late, also after a change", async () => {
  const store = new ScheduledStore();
  await store.schedule({ overlap: "skip" });
  await store.lead("2030-01-01 00:00", "2030-01-01 02:30");
  expect(await skipsOf(store)).toBe("0 none 01-01");
  await store.lead("2030-01-02 02:30");
  expect(await skipsOf(store)).toBe("1 overlap 01-02");
  await store.schedule({ overlap: "allow" });
  await store.lead("2030-01-04 12:00");
  expect(await skipsOf(store)).toBe("2 late 01-04");
  await store.lead("2030-01-06 02:31");
  expect(await skipsOf(store)).toBe("3 late 01-05");
});

test("an occurrence adds no job if its id is in use, and counts as skipped if the data differs", async () => {
  const store = new ScheduledStore();
  const worker = await store.worker();
  await store.enqueue("s/2030-01-01T02:30Z", { data: "1" });
  await store.enqueue("s/2030-01-02T02:30Z", { data: "2" });
  for (const claim of [1, 2]) await store.done(worker, claim);
  await store.schedule();

  await store.lead("2030-01-01 00:00", "2030-01-01 02:30", "2030-01-02 02:30", "2030-01-03 02:30");

  expect(await store.ids()).toEqual(["s/2030-01-03T02:30Z"]);
  const { schedules } = await store.query({ type: "schedules", after: undefined, limit: 1 });
  expect(schedules).toMatchObject([{ skipped: 1, lastSkipped: { reason: "overlap" } }]);
});
