/** Tests of `cron` with three members and several clients, in simulated time. */

import { expect, onTestFinished, test } from "vitest";
import { Client, partsOf } from "../../../../src/store/client/client.ts";
import type { CronJob, CronOptions } from "../../../../src/store/jobs/client/cron.ts";
import { scheduleCommand } from "../../../../src/store/jobs/client/schedules.ts";
import { kvStore } from "../../../../src/store/member/kv-store.ts";
import { pause } from "../../../../src/raft/util/scope.ts";
import { World } from "../../support/world.ts";
import { Cluster, type JournalOptions } from "../../../support/cluster.ts";

const MINUTE = 60_000;
const EVERY_MINUTE = "* * * * *";

/** The instances of a service. The wall clock starts at 2030-01-01 00:00:30 UTC. */
class Service {
  readonly world: World;
  readonly clock: World["cluster"]["clock"];
  readonly warnings: string[] = [];
  /** The time of the occurrence and the attempt of each run, such as "00:01 #1". */
  readonly runs: string[] = [];

  constructor(world: World) {
    this.world = world;
    this.clock = world.cluster.clock;
    this.setTime("00:00:30");
  }

  setTime(time: string): void {
    this.clock.wallStart = Date.parse(`2030-01-01T${time}Z`) - this.clock.now();
  }

  instance(): Client {
    return this.world.client("n1", { logger: loggerFor(this.warnings) });
  }

  readonly note = ({ scheduledAt, attempt }: CronJob): void => {
    this.runs.push(`${scheduledAt.toISOString().slice(11, 16)} #${attempt}`);
  };

  /** Lets a few seconds pass at each of these times. */
  async visit(...times: readonly string[]): Promise<void> {
    await this.clock.advance(3_000);
    for (const time of times) {
      this.setTime(time);
      await this.clock.advance(3_000);
    }
  }
}

function loggerFor(lines: string[]): Record<"info" | "warn" | "error", (line: string) => void> {
  const log = (line: string): void => void lines.push(line);
  return { info: log, warn: log, error: log };
}

async function start(): Promise<Service> {
  const world = await World.start();
  onTestFinished(async () => expect(await world.stop()).toBe(0));
  return new Service(world);
}

test("each occurrence runs once in three instances, although the leader changes (node-cron#93)", async () => {
  const service = await start();
  for (let count = 0; count < 3; count += 1)
    void service.instance().cron("report", EVERY_MINUTE, service.note);
  await service.visit("00:01");
  await service.clock.settle(service.instance().transferLeadership());
  await service.visit("00:02", "00:03");
  expect(service.runs).toEqual(["00:01 #1", "00:02 #1", "00:03 #1"]);
  expect(service.warnings).toEqual([]);
});

test("the expression is in the given time zone, and the id has the time in UTC", async () => {
  const service = await start();
  const ids: string[] = [];
  const options = { timeZone: "Asia/Kolkata" };
  void service.instance().cron("a/b", "0 7 * * *", ({ id }) => ids.push(id), options);
  await service.visit("01:30", "07:00");
  expect(ids).toEqual(["a/b/2030-01-01T01:30Z"]);
});

test("expressions of AWS and abbreviated time zones are refused, and the advice works", async () => {
  const service = await start();
  const db = service.instance();
  const declare = (cron: string, timeZone?: string) => () =>
    void db.cron("noon", cron, service.note, { timeZone });
  for (const cron of ["0 12 * * ? *", "0 18 ? * 2-6 *", "0/15 * * * ? *", "0 9 ? * MON *"])
    expect(declare(cron)).toThrow(/AWS.* year/);
  expect(declare("? 12 * * *")).toThrow('"?" only for the day');
  for (const zone of ["BST", "IST", "cst", "EST", "PST", "AST"])
    expect(declare("0 12 * * *", zone)).toThrow(`not the abbreviation "${zone}"`);
  const schedule = { cron: "0 12 * * ? *", timeZone: "BST", queue: "mail" };
  await expect(db.schedule("noon", schedule)).rejects.toMatchObject({
    code: "RAFT_INVALID_OPTION",
    message: expect.stringMatching(/AWS.*abbreviation/s),
  });
  for (const timeZone of ["UTC", "GMT", "CET", "Japan", "EST5EDT", "Etc/UTC"])
    scheduleCommand("a", { cron: "0 0 12 ? * MON", timeZone, queue: "mail" });

  declare("0 12 * * ?", "Europe/London")();
  await service.visit("00:12", "12:00");
  expect(service.runs).toEqual(["12:00 #1"]);
});

test("stored schedules that a client would refuse occur as before", async () => {
  const service = await start();
  const db = service.instance();
  const stored = { a: { cron: "0 12 * * ? *" }, b: { cron: "0 7 * * *", timeZone: "BST" } };
  for (const [name, times] of Object.entries(stored)) {
    const command = scheduleCommand(name, { cron: "@daily", queue: "mail", overlap: "allow" });
    await service.clock.settle(partsOf(db).leases.calls.call({ ...command, ...times }));
  }

  await service.visit("00:12", "01:00", "01:12");

  const { jobs } = await service.clock.settle(db.queue("mail").list({ state: "waiting" }));
  expect(jobs.map(({ id }) => id)).toEqual([
    "a/2030-01-01T00:12Z",
    "a/2030-01-01T01:12Z",
    "b/2030-01-01T01:00Z",
  ]);
});

test("another instance repeats the occurrence of an instance that has died, and its writes count once", async () => {
  const service = await start();
  for (const db of [service.instance(), service.instance()])
    void db.cron("report", "1 0 * * *", async (job, tx) => {
      service.note(job);
      tx.increment("reports");
      if (job.attempt === 1) service.world.kill(db);
    });
  await service.visit("00:01");
  await service.clock.advance(20_000);
  expect(service.runs).toEqual(["00:01 #1", "00:01 #2"]);
  expect(await service.clock.settle(service.instance().get("reports"))).toMatchObject({ value: 1 });
});

test.each<[CronOptions, readonly string[]]>([
  [{}, ["00:01 #1", "00:03 #1"]],
  [{ overlap: "allow" }, ["00:01 #1", "00:02 #1", "00:03 #1"]],
])("with the options %j, a slow run leads to the runs %j", async (options, runs) => {
  const service = await start();
  const slow = async (job: CronJob): Promise<void> => {
    service.note(job);
    await pause(service.clock, 5_000, job.signal);
  };
  for (const db of [service.instance(), service.instance()])
    void db.cron("report", EVERY_MINUTE, slow, options);
  await service.visit("00:01", "00:02", "00:03");
  expect(service.runs).toEqual(runs);
});

test.each<[CronOptions, readonly string[]]>([
  [{}, ["03:00 #1"]],
  [{ catchUpMs: 10 * MINUTE }, []],
])("with the options %j, three missed occurrences lead to the runs %j", async (options, runs) => {
  const service = await start();
  void service.instance().cron("report", "0 * * * *", service.note, options);
  await service.visit("03:20");
  expect(service.runs).toEqual(runs);
});

test("the expression of the instance that started last stays, even if an older instance registers its worker again", async () => {
  const service = await start();
  const old = service.instance();
  void old.cron("report", "10 * * * *", service.note);
  await service.visit();
  void service.instance().cron("report", "20 * * * *", service.note);
  service.world.kill(old);
  await service.clock.advance(20_000);
  service.world.cluster.network.healAll();
  await service.clock.advance(MINUTE);
  await service.visit("00:10", "00:20");
  expect(service.runs).toEqual(["00:20 #1"]);
});

test("a cron job that no instance runs leaves one waiting job, and unschedule removes the schedule", async () => {
  const service = await start();
  const [db, stopping] = [service.instance(), new AbortController()];
  const running = db.cron("report", EVERY_MINUTE, service.note, { signal: stopping.signal });
  await service.visit();
  stopping.abort();
  await service.clock.settle(running);
  await service.visit("00:01", "00:02", "00:03");
  expect((await service.clock.settle(db.queue("cron/report").list())).jobs).toHaveLength(1);
  await service.clock.settle(db.unschedule("report"));
  expect(await service.clock.settle(db.listSchedules())).toEqual([]);
  expect(service.runs).toEqual([]);
});

test("a run that fails is logged and repeated, and the next occurrence runs after its last attempt", async () => {
  const service = await start();
  const failing = (job: CronJob): void => {
    service.note(job);
    throw new Error("no mail server");
  };
  void service.instance().cron("report", EVERY_MINUTE, failing, { maxAttempts: 2 });
  await service.visit("00:01", "00:02");
  expect(service.runs).toEqual(["00:01 #1", "00:01 #2", "00:02 #1", "00:02 #2"]);
  expect(service.warnings).toContain(
    'the job "report/2030-01-01T00:01Z" of the queue "cron/report" is a dead letter after attempt 2: no mail server',
  );
});

test("old dead letters are deleted, so that a long series of failures does not stop the queue", async () => {
  const service = await start();
  const db = service.instance();
  void db.cron("report", EVERY_MINUTE, (job) => job.deadLetter("no mail server"));
  await service.visit();
  const queue = db.queue("cron/report");
  await service.clock.settle(Promise.all(Array.from({ length: 120 }, () => queue.enqueue({}))));
  await service.visit("00:01", "00:02");
  const listing = db.queue("cron/report").list({ state: "dead", limit: 1_000 });
  const { jobs: letters } = await service.clock.settle(listing);
  expect(letters.length).toBeLessThanOrEqual(101);
  expect(letters.at(-1)?.id).toBe("report/2030-01-01T00:02Z");
});

test("a job that is added to the queue by hand runs at once, with the current time", async () => {
  const service = await start();
  const db = service.instance();
  void db.cron("report", "0 7 * * *", service.note);
  await service.clock.settle(db.queue("cron/report").enqueue({}));
  await service.visit();
  expect(service.runs).toEqual(["00:00 #1"]);
});

test("cron throws at once if an argument is invalid or the name is in use", async () => {
  const service = await start();
  const [db, { note }] = [service.instance(), service];
  const stopping = new AbortController();
  void db.cron("used", EVERY_MINUTE, note, { signal: stopping.signal });
  const calls: Record<string, () => unknown> = {
    "the name of a cron job must be": () => db.cron("", EVERY_MINUTE, note),
    "the cron expression must have five fields": () => db.cron("a", "* * * *", note),
    'the field "hour" of the cron expression': () => db.cron("a", "0 24 * * *", note),
    "the handler must be": () => db.cron("a", EVERY_MINUTE, undefined as never),
    "timeZone must be": () => db.cron("a", EVERY_MINUTE, note, { timeZone: "Berlin" }),
    timezone: () => db.cron("a", EVERY_MINUTE, note, { timezone: "UTC" } as never),
    'already runs a cron job "used"': () => db.cron("used", EVERY_MINUTE, note),
  };
  for (const [message, call] of Object.entries(calls)) expect(call).toThrow(message);
  stopping.abort();
  void db.cron("used", "2 0 * * *", note);
  await service.visit("00:01", "00:02");
  expect(service.runs).toEqual(["00:02 #1"]);
});

test("cron and work wait while no member answers and while the cluster is not bootstrapped, and warn once", async () => {
  const cluster: Cluster = Cluster.prepare({
    node: () => kvStore({ clock: cluster.clock }) as unknown as JournalOptions,
  });
  const { clock, ids, network } = cluster;
  const [warnings, ran]: [string[], string[]] = [[], []];
  const options = { endpoints: ["n1:1"], link: network.clientLink("client"), clock };
  const db = Client.connect({ ...options, random: () => 0.5, logger: loggerFor(warnings) });
  const calls = [
    db.cron("report", EVERY_MINUTE, (_, tx) => tx.enqueue("mail", {})),
    db.queue("mail").work(() => ran.push("mail")),
  ];
  for (const id of ids) {
    await clock.advance(25_000);
    await cluster.boot(id);
  }
  await clock.advance(MINUTE + 5_000);
  expect(ran).toContain("mail");
  expect(warnings).toEqual([
    expect.stringContaining('the worker of the queue "cron/report" waits for a member: '),
    expect.stringContaining('the worker of the queue "mail" waits for a member: '),
  ]);
  await clock.settle(Promise.all([db.close(), ...calls]));
  await cluster.stop();
  expect(clock.timers).toBe(0);
});

test("a cron job with everyMs runs at the multiples of its interval", async () => {
  const service = await start();
  const client = service.instance();
  expect(() => client.cron("fast", { everyMs: 999 }, service.note)).toThrow("everyMs must be");
  void client.cron("report", { everyMs: 2 * MINUTE }, service.note);
  await service.visit("00:01:00", "00:02:00", "00:03:00", "00:04:00");
  expect(service.runs).toEqual(["00:02 #1", "00:04 #1"]);
});

test("an occurrence that ends during a long outage does not run again", async () => {
  const service = await start();
  const { clock, world } = service;
  const db = service.instance();
  void db.cron("report", "1 0 * * *", async (job) => {
    service.note(job);
    await pause(clock, 20_000);
  });
  await service.visit("00:01");

  const { cluster } = world;
  for (const id of cluster.ids) cluster.crash(id);
  await clock.advance(30_000);
  for (const id of cluster.ids) await cluster.boot(id);
  await clock.advance(40_000);

  expect(service.runs).toEqual(["00:01 #1"]);
  expect(await clock.settle(db.queue("cron/report").status())).toMatchObject({ finished: 1 });
});

test("an interval with a time zone is refused, because the zone would have no effect", async () => {
  const service = await start();
  const db = service.instance();
  const [everyMs, timeZone] = [86_400_000, "Asia/Tokyo"];
  const message = "timeZone has no effect with everyMs";
  expect(() => db.cron("report", { everyMs }, service.note, { timeZone })).toThrow(message);
  const declared = db.schedule("report", { everyMs, timeZone, queue: "q" });
  await expect(service.clock.settle(declared)).rejects.toThrow(message);
});
