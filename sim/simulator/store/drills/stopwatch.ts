/**
 * Drills with a stopwatch. `promised-times`: in a calm cluster with the default options, everything takes the time that the documents promise. Each drill
 * runs three times and the median counts, because a vote can be split by chance.
 */

import { isRaftError, messageOf } from "../../../../src/raft/errors.ts";
import type { Channel } from "../../../../src/store/watch/client/channels.ts";
import type { Client } from "../../../../src/store/client/client.ts";
import type { JobHandler } from "../../../../src/store/jobs/client/attempt.ts";
import type { Queue } from "../../../../src/store/jobs/client/queue.ts";
import { STORE_BOUNDS } from "../../../../src/store/protocol/bounds.ts";
import type { SimProcess } from "../../cluster/process.ts";
import type { Simulation } from "../../cluster/simulation.ts";
import type { DrillName } from "../../schedule/schedule.ts";
import { administer } from "./administration.ts";
import { Lab } from "./lab.ts";
import { LEASE_TTL_MS } from "../clients/process.ts";
import { CELLS, cellWith, ledgerOf, NOTE_PREFIX } from "../features/ledger/module.ts";
import { shop } from "../features/every-call/module.ts";
import { itemsOf } from "../features/every-call/session.ts";
import { makeAllTours } from "../features/every-call/every-call.ts";

interface Drill {
  /** The time that it measures. */
  readonly subject: string;
  /** The promised time in milliseconds. The calls and writes around it may add `WORK_MS`. */
  readonly minMs?: number;
  readonly maxMs: number;
  /** Whether the followers wait for `leaderGraceMs` if it is set. */
  readonly hasGrace?: boolean;
  /** A drill without an election needs no median. Default `ROUNDS`. */
  readonly rounds?: number;
  readonly measure: (lab: Lab) => Promise<number>;
}

/** Makes a fault. `db` is the client that is measured afterwards. */
type Fail = (lab: Lab, db: Client) => unknown;

/** A message or a disk sync takes up to a millisecond in these runs. */
const WORK_MS = 20;
/** The followers campaign in turns of 25 ms, and the client must find the winner. */
const ELECTION_MS = 30;
const ELECTION_TIMEOUT_MS = 500;
const HEARTBEAT_MS = 50;
/** Maximum time between two calls of the `LeaderTask`, which ends delays and lifetimes. */
const TASK_MS = 2 * HEARTBEAT_MS;
const BACKOFF_MS = 1000;

const ROUNDS = 3;
const MAX_ROUND_MS = 30_000;

const kill = (lab: Lab): void => lab.simulation.crash(lab.leader.slot);
const freeze = (lab: Lab): void => lab.freeze(lab.leader);

const DRILLS: Readonly<Record<DrillName, Drill>> = {
  "killed-leader": failover("the leader was killed", 0, async (lab, db) => {
    // A client must be as fast after many failovers as after its first.
    for (let earlier = 0; earlier < 5; earlier += 1) {
      const { slot } = lab.leader;
      kill(lab);
      await db.put(lab.name(), 1);
      lab.simulation.start(slot);
      await lab.sleep(ELECTION_TIMEOUT_MS + 4 * HEARTBEAT_MS);
    }
    kill(lab);
  }),
  "killed-after-lease-read": failover("a lease read and a kill of the leader", 200, kill, true),
  "frozen-leader": failover("the leader has frozen", 150, freeze),
  "frozen-after-lease-read": failover("a lease read and a freeze of the leader", 200, freeze, true),
  "refusing-leader": {
    ...failover("a proxy in front of the leader has refused", 100, (lab) => {
      const { leader, followers, simulation } = lab;
      lab.isolate(leader);
      simulation.network.reportGone(
        leader.slot,
        followers.map(({ slot }) => slot),
      );
    }),
    minMs: 0,
  },
  "stopped-leader": pauseOfWrites("a clean stop of the leader", WORK_MS, ({ leader }) => {
    void stop(leader);
  }),
  "lonely-leader": {
    subject: "the time until a leader without a majority steps down",
    maxMs: 2 * ELECTION_TIMEOUT_MS,
    measure: (lab) => stepsDown(lab, () => lab.isolate(lab.leader)),
  },
  "deposed-leader": {
    subject: "the read of a service that is still connected to a deposed leader",
    // A client asks for the next leader after a tenth of `attemptTimeoutMs`.
    maxMs: 100 + WORK_MS,
    async measure(lab) {
      const [{ db }, writer, key] = [
        await lab.service(lab.followers[0]),
        await lab.client(),
        lab.name(),
      ];
      for (let reads = 0; reads < 3; reads += 1) await db.get(key);
      const channel = db.channel(key, { durable: false });
      await channel.publish("old");
      const [current, late] = [writer, await lab.client()].map((each) =>
        each.db.channel(key, { durable: false }),
      ) as [Channel, Channel];
      lab.isolate(lab.leader);
      await writer.db.put(key, "new");
      await current.publish("old");
      const events = await current.subscribe();
      const first = late.subscribe().then(async (own) => {
        await message;
        await current.publish("new");
        if ((await itemsOf(own, 1))[0]?.type !== "message")
          throw new Error("a deposed leader has accepted a subscriber");
      });
      const read = db.get(key).then(({ value }) => {
        if (value !== "new")
          lab.simulation.safety.report(
            "fresh-embedded-reads",
            "a deposed leader has answered a read",
            undefined,
          );
      });
      // The round does not end if the deposed leader acknowledges this message.
      const message = channel.publish("new").then(
        () => events.next(),
        () => undefined,
      );
      return (await Promise.all([lab.time(read), first]))[0];
    },
  },
  "hanging-disk": {
    subject: "the time until a leader with a hanging disk steps down",
    maxMs: 2 * ELECTION_TIMEOUT_MS,
    measure: (lab) => stepsDown(lab, () => hang(lab, [lab.leader])),
  },
  "hanging-majority": {
    subject: "the time until a leader steps down whose followers have hanging disks",
    maxMs: 24 * ELECTION_TIMEOUT_MS,
    measure: (lab) => stepsDown(lab, () => hang(lab, lab.followers)),
  },
  "lost-appends": {
    subject: "the time until a leader steps down whose appends are lost",
    maxMs: 4 * ELECTION_TIMEOUT_MS,
    measure: (lab) =>
      stepsDown(lab, () => {
        for (const { slot } of lab.followers)
          lab.simulation.network.link(lab.leader.slot, slot).filter(["AppendEntries"]);
      }),
  },
  "stuck-state-machine": {
    subject: "the time until a leader with a stuck state machine hands over",
    maxMs: 4 * ELECTION_TIMEOUT_MS + WORK_MS,
    measure: (lab) => stepsDown(lab, () => (lab.leader.applyUs = 1000 * MAX_ROUND_MS)),
  },
  "longer-timeouts": {
    ...pauseOfWrites(
      "a pause of 200 ms and a later freeze of the leader",
      2 * 250 + 200,
      async (lab) => {
        // Only the paused leader and the next one learn of a pause that has caused an election.
        for (let pauses = lab.followers.length / 2; pauses > 0; pauses -= 1) {
          lab.leader.pauseUntil(lab.simulation.scheduler.nowUs + 200_000);
          await lab.sleep(1000);
        }
        lab.restartsAll = true;
        freeze(lab);
      },
    ),
    minMs: 2 * 200 - HEARTBEAT_MS,
    hasGrace: true,
  },
  "silent-address": {
    subject: "the first write of a client for which the leader's address drops packets",
    maxMs: 250 + WORK_MS,
    async measure(lab) {
      lab.silent = lab.leader;
      return lab.time((await lab.client(lab.followers[0])).db.put(lab.name(), 1));
    },
  },
  "killed-reader": pauseOfWrites("the kill of a member with a read lease", 230, async (lab) => {
    const [reader] = lab.followers;
    await lab.startReader(reader);
    lab.simulation.crash(reader.slot);
  }),
  "transfer-with-reader": {
    subject: "the duration of a transfer of the leadership next to a read lease",
    maxMs: 200 + WORK_MS,
    async measure(lab) {
      const { db } = await lab.client();
      await lab.startReader(lab.followers[0]);
      return lab.time(db.transferLeadership().then(() => db.put(lab.name(), 1)));
    },
  },
  "transfer-with-quarantine": {
    subject: "the duration of a transfer of the leadership next to a member in quarantine",
    maxMs: WORK_MS,
    measure: transferWithQuarantine,
  },
  "frozen-watched-member": {
    subject: "the delay of a change for a watch whose member has frozen",
    maxMs: 2000,
    async measure(lab) {
      const [member] = lab.followers;
      const [writer, { db }, key] = [await lab.client(), await lab.client(member), lab.name()];
      const changed = itemsOf(db.watch({ key }), 2);
      await lab.sleep(200);
      lab.freeze(member);
      await writer.db.put(key, 1);
      return lab.time(changed);
    },
  },
  "rolling-restart": {
    subject: "the time in which a busy subscriber catches up after a rolling restart",
    maxMs: 250,
    measure: restartInTurn,
  },
  // The longest tour watches a cron job for three seconds.
  tours: {
    subject: "the duration of all tours",
    maxMs: 4000,
    rounds: 1,
    measure: (lab) => lab.time(makeAllTours(() => lab.tourist(), lab.name())),
  },
  // No document promises this time. It has two checks and a copy of the former state, of half a second each.
  repair: {
    subject: "the duration of a backup, a repair and two checks",
    maxMs: 2500,
    measure: repair,
  },
  // No document promises this time. The limit only shows that no call hangs.
  administration: {
    subject: "the duration of three membership changes and two backups",
    maxMs: 2000,
    rounds: 1,
    measure: administer,
  },
  "full-disk": {
    subject: "the time to notice a full or a free disk",
    maxMs: 2 * HEARTBEAT_MS,
    measure: fill,
  },
  "time-limit": {
    subject: "the duration of a call with a timeoutMs of 300 that gets no answer",
    minMs: 300,
    maxMs: 300,
    async measure(lab) {
      const { db } = await lab.client();
      for (const follower of lab.followers) lab.freeze(follower);
      return lab.time(db.put(lab.name(), 1, { timeoutMs: 300 }).catch(() => undefined));
    },
  },
  "idle-watch": {
    subject: "the time until a watch of an unchanged key learns the log index",
    maxMs: 10_000,
    async measure(lab) {
      const { db } = await lab.client();
      const events = itemsOf(db.watch({ key: lab.name() }), 2);
      await lab.sleep(100);
      await db.put(lab.name(), 1);
      return lab.time(events);
    },
  },
  "key-lifetime": {
    subject: "the lifetime of a key with a ttlMs of 700",
    minMs: 700,
    maxMs: 700 + TASK_MS,
    async measure(lab) {
      const [{ db }, key] = [await lab.client(), lab.name()];
      const expiring = db.put(key, 1, { ttlMs: 700 });
      return lab.time(expiring.then(({ index }) => itemsOf(db.watch({ key, after: index }), 1)));
    },
  },
  "mass-expiry": {
    subject: "the duration of reads when more rows have expired than one tick removes",
    maxMs: 2 * TASK_MS,
    rounds: 1,
    measure: readExpired,
  },
  // No document promises this time. The query may have to run a second time.
  "overtaken-query": {
    subject: "the duration of a query of 500 ms whose rows are changed and flushed",
    maxMs: 2 * 500,
    measure: overtakeQuery,
  },
  "dead-holder": takeover("lock", (db, name, use) => db.lock(name).run(use)),
  "dead-candidate": takeover("leadership in an election", (db, name, use) =>
    db.election(name, { value: 0 }).run(use),
  ),
  "lost-lease": {
    subject: "the time until a client gives up a lease of 2000 ms that it cannot renew",
    minMs: 0.9 * LEASE_TTL_MS - WORK_MS,
    maxMs: 0.9 * LEASE_TTL_MS,
    async measure(lab) {
      const { db } = await lab.client();
      const { signal } = await db.grantLease({ ttlMs: LEASE_TTL_MS });
      for (const follower of lab.followers) lab.freeze(follower);
      return lab.time(lab.until(() => signal.aborted));
    },
  },
  "slow-transaction": {
    subject: "the time for which a slow transaction delays the next one at its key",
    maxMs: 1000,
    async measure(lab) {
      const [{ db }, key] = [await lab.client(), lab.name()];
      let runs = 0;
      // Its first run has a conflict, so its second one has the turn.
      const slow = db.transaction(async (tx) => {
        await tx.get(key);
        await ((runs += 1) === 1 ? db.put(key, 1) : lab.sleep(MAX_ROUND_MS));
        tx.increment(key);
      });
      slow.catch(() => undefined);
      await lab.until(() => runs === 2);
      return lab.time(db.transaction((tx) => tx.get(key)));
    },
  },
  "stopped-worker": {
    subject: "the time that a handler has after its worker was stopped",
    minMs: 10_000,
    maxMs: 10_000,
    async measure(lab) {
      const [queue, stopping] = [(await lab.client()).db.queue(lab.name()), new AbortController()];
      await queue.enqueue(0);
      const signal = await new Promise<AbortSignal>((resolve) => {
        const handler: JobHandler = (job) => {
          resolve(job.signal);
          return lab.sleep(MAX_ROUND_MS);
        };
        void queue.work(handler, { signal: stopping.signal });
      });
      stopping.abort();
      return lab.time(lab.until(() => signal.aborted));
    },
  },
  "revoked-lease": {
    subject: "the time until a client notices that its lease was revoked",
    maxMs: 6000 / 3 + HEARTBEAT_MS,
    async measure(lab) {
      const { db } = await lab.client();
      const { id, signal } = await db.grantLease({ ttlMs: 6000 });
      await db.revokeLease(id);
      return lab.time(lab.until(() => signal.aborted));
    },
  },
  "dead-worker": {
    subject: "the time until the job of a dead process runs elsewhere",
    minMs: LEASE_TTL_MS,
    maxMs: LEASE_TTL_MS + BACKOFF_MS + 2 * TASK_MS,
    measure: (lab) => loseWorker(lab, true),
  },
  "absent-worker": {
    subject: "the time until a job runs that a dead process has not received",
    maxMs: 1000,
    measure: (lab) => loseWorker(lab, false),
  },
  "failed-job": lastStart("the first retry of a job", 0, BACKOFF_MS, 2, (queue) =>
    queue.enqueue("fails"),
  ),
  "delayed-job": lastStart("a job with a delayMs of 700", 700, 700, 1, (queue) =>
    queue.enqueue(0, { delayMs: 700 }),
  ),
  "rate-limit": lastStart(
    "the second job at a rate of 1 per second",
    1000,
    1130 + WORK_MS,
    2,
    (queue) =>
      queue
        .configure({ rateLimit: { max: 1, perMs: 1000 } })
        .then(() => queue.enqueueMany([{ data: 1 }, { data: 2 }])),
  ),
  cron: {
    subject: "the delay of the occurrence of a cron job",
    maxMs: TASK_MS,
    async measure(lab) {
      const [{ db }, name] = [await lab.client(), lab.name()];
      const { scheduler } = lab.simulation;
      const delayMs = await new Promise<number>((resolve) => {
        void db.cron(name, "* * * * * *", ({ scheduledAt }) =>
          resolve(scheduler.wallMsOf(undefined) - scheduledAt.getTime()),
        );
      });
      await db.unschedule(name);
      return delayMs;
    },
  },
};

/** Runs the drills of the schedule. Returns no nodes, because the cluster is not at rest afterwards. */
export async function runStopwatch(simulation: Simulation): Promise<readonly number[]> {
  const { schedule, safety, recorder } = simulation;
  const lab = new Lab(simulation);
  simulation.freeze();
  for (const name of schedule.drills ?? []) {
    const drill = DRILLS[name];
    const times: number[] = [];
    // The faults of the last drill may have raised the timeouts of some nodes.
    lab.restartsAll = name !== schedule.drills?.[0];
    while (times.length < (drill.rounds ?? ROUNDS) && safety.violation === undefined) {
      // The clock of a client can be a little fast.
      const timeMs = Math.round(await runRound(lab, drill));
      const text = `${drill.subject} is ${timeMs} ms`;
      recorder.emit({ type: "operator", node: lab.leader.slot, text });
      times.push(timeMs);
    }
    const graceMs = drill.hasGrace === true ? (schedule.raft.leaderGraceMs ?? 0) : 0;
    // The grace begins with the last heartbeat.
    const minMs = Math.max(drill.minMs ?? 0, graceMs - HEARTBEAT_MS);
    const maxMs = Math.max(drill.maxMs, graceMs && graceMs + ELECTION_TIMEOUT_MS) + WORK_MS;
    const medianMs = times.toSorted((a, b) => a - b)[times.length >> 1] ?? minMs;
    if (medianMs >= minMs && medianMs <= maxMs) continue;
    const text = `${drill.subject} is ${medianMs} ms, expected ${Math.round(minMs)} to ${maxMs}`;
    safety.report("promised-times", text, undefined);
  }
  return [];
}

/** Returns `Infinity` if the round does not end. */
async function runRound(lab: Lab, { subject, measure }: Drill): Promise<number> {
  const { scheduler, safety } = lab.simulation;
  let timeMs: number | undefined;
  lab
    .reset()
    .then(() => measure(lab))
    .then(
      (measured) => (timeMs = measured),
      (error: unknown) =>
        safety.report(
          "promised-times",
          `${subject} cannot be measured: ${messageOf(error)}`,
          undefined,
        ),
    );
  await scheduler.run(scheduler.nowUs + 1000 * MAX_ROUND_MS, () => timeMs !== undefined);
  return timeMs ?? Infinity;
}

function pauseOfWrites(cause: string, maxMs: number, fail: Fail): Drill {
  return {
    subject: `the pause of writes after ${cause}`,
    maxMs,
    async measure(lab) {
      const { db } = await lab.client();
      await fail(lab, db);
      return lab.time(db.put(lab.name(), 1));
    },
  };
}

/** `waitMs` is the time until the election begins. */
function failover(cause: string, waitMs: number, fail: Fail, reads = false): Drill {
  const drill = pauseOfWrites(cause, waitMs + ELECTION_MS, async (lab, db) => {
    if (reads) await (await lab.client()).db.get("_lab", { consistency: "lease" });
    await fail(lab, db);
  });
  // The wait begins with the last heartbeat.
  return { ...drill, minMs: waitMs - HEARTBEAT_MS, hasGrace: true };
}

/** Measures the time from the death of a process until another one has what `hold` requests. */
function takeover(
  subject: string,
  hold: (db: Client, name: string, use: () => unknown) => Promise<unknown>,
): Drill {
  return {
    subject: `the time until the ${subject} of a dead process is free`,
    minMs: LEASE_TTL_MS - WORK_MS,
    maxMs: LEASE_TTL_MS + TASK_MS,
    async measure(lab) {
      const [first, { db }, name] = [await lab.client(), await lab.client(), lab.name()];
      await new Promise((resolve) => void hold(first.db, name, () => new Promise(resolve)));
      first.kill();
      return lab.time(hold(db, name, () => undefined));
    },
  };
}

async function stepsDown(lab: Lab, fail: () => void): Promise<number> {
  const { db } = await lab.client();
  const { node } = lab.leader;
  fail();
  db.put(lab.name(), 1).catch(() => undefined);
  return lab.time(lab.until(() => node?.isLeader !== true));
}

async function stop({ incarnation, node }: SimProcess): Promise<void> {
  // Otherwise the stop would count as a failure.
  if (incarnation !== undefined) incarnation.isHurt = true;
  await node?.stop();
}

async function restartInTurn(lab: Lab): Promise<number> {
  const { simulation } = lab;
  const { db } = await lab.client();
  const channel = db.channel(lab.name());
  const events = await channel.subscribe();
  await channel.publish(1);
  // A member does not apply the entries before its last snapshot again.
  await causeSnapshot(lab, db);
  for (const process of simulation.processes) {
    await stop(process);
    simulation.crash(process.slot);
    simulation.start(process.slot);
    await lab.sleep(ELECTION_TIMEOUT_MS);
  }
  const startedAt = lab.now;
  const [event] = await itemsOf(events, 1);
  if (event?.type !== "message") throw new Error("it has got a gap");
  return lab.now - startedAt;
}

async function causeSnapshot({ simulation }: Lab, db: Client): Promise<void> {
  for (let left = simulation.schedule.snapshot.everyEntries ?? 0; left > 0; left -= 1)
    await db.put("_lab", left);
}

/** All rows are added, replaced or deleted together while a query of a service pauses. So it must find the same label in each. */
async function overtakeQuery(lab: Lab): Promise<number> {
  const { store, kv, clock, rng } = await lab.tourist();
  const write = async (label: string | undefined): Promise<void> => {
    await kv.transaction((tx) => {
      for (const cell of CELLS)
        if (label === undefined) tx.delete(NOTE_PREFIX + cell);
        else tx.put(NOTE_PREFIX + cell, cellWith(label, "small"));
    });
    await causeSnapshot(lab, kv);
  };
  const read = async (): Promise<void> => {
    const labels = await store.use(ledgerOf(clock)).notes(500, rng.chance(500_000));
    if (new Set(CELLS.map((cell) => labels[cell])).size === 1) return;
    const text = `a query finds ${JSON.stringify(labels)}, which mixes two states`;
    lab.simulation.safety.report("fresh-embedded-reads", text, undefined);
  };
  const [before, after] = rng.shuffled([lab.name(), lab.name(), undefined]);
  await write(before);
  return (await Promise.all([lab.time(read()), lab.sleep(WORK_MS).then(() => write(after))]))[0];
}

function hang(lab: Lab, processes: readonly SimProcess[]): void {
  for (const { disk } of processes)
    disk.device.stalledUntilUs = lab.simulation.scheduler.nowUs + 1000 * MAX_ROUND_MS;
}

async function repair(lab: Lab): Promise<number> {
  const { db } = await lab.client();
  const [follower] = lab.followers;
  const member = lab.memberClient(lab.leader);
  const startedAt = lab.now;
  const { index } = await db.put(lab.name(), 1);
  const backup = await member.backup();
  if (backup.index < index) throw new Error(`the backup ends before the write at ${index}`);
  const chunks = await itemsOf(backup.chunks);
  const { safety } = lab.simulation;
  const view = safety.ghost.viewOn(lab.leader.disk.durable);
  if (view !== undefined) safety.onSnapshot(view, "taken", backup.index, chunks);
  await db.verify();
  await member.repair(follower.name);
  await member.ready(follower.name);
  await db.verify();
  await Promise.all([member.status(), member.status(follower.name), member.diagnostics()]);
  await member.close();
  return lab.now - startedAt;
}

/** A member in quarantine would pass the leadership on at once, which takes a second election. */
async function transferWithQuarantine(lab: Lab): Promise<number> {
  const { db } = await lab.client();
  const [suspect] = lab.followers;
  const isQuarantined = (): boolean => suspect.node?.status().waitingFor !== undefined;
  const termNow = (): number => lab.leader.node?.state.currentTerm ?? 0;
  suspect.misreads = true;
  await db.verify();
  await lab.until(isQuarantined);
  await lab.sleep(2 * HEARTBEAT_MS);
  const [term, { node }] = [termNow(), lab.leader];
  const timeMs = await lab.time(node?.transferLeadership() ?? Promise.resolve());
  await lab.sleep(2 * HEARTBEAT_MS);
  if (termNow() > term + 1) throw new Error(`the transfer has taken ${termNow() - term} elections`);
  // After this restart, only the metadata of its state can tell it about the quarantine.
  lab.isolate(suspect);
  lab.simulation.crash(suspect.slot);
  lab.simulation.start(suspect.slot);
  await lab.sleep(2 * HEARTBEAT_MS);
  const read = suspect.node?.read({ type: "get", key: "_lab" }, { consistency: "local" });
  if (await read?.catch(() => false)) throw new Error("a restart has ended the quarantine");
  lab.simulation.network.heal();
  await lab.sleep(ELECTION_TIMEOUT_MS);
  suspect.misreads = false;
  await db.verify();
  await lab.until(() => !isQuarantined());
  return timeMs;
}

/** While one disk is full, the cluster refuses new data, but deletes and reads, also for a new client. */
async function fill(lab: Lab): Promise<number> {
  const [{ db }, key] = [await lab.client(), lab.name()];
  const { device } = lab.followers[0].disk;
  const putUntil = async (isRefused: boolean): Promise<void> => {
    for (; ; await lab.sleep(HEARTBEAT_MS)) {
      const error: unknown = await db.put(key, 1).catch((failure: unknown) => failure);
      if (isRaftError(error, "RAFT_NO_SPACE") === isRefused) return;
    }
  };
  device.level = "full";
  lab.simulation.excuses.record("quota");
  const refusedMs = await lab.time(putUntil(true));
  const { db: newcomer } = await lab.client(lab.leader);
  await newcomer.delete(key);
  await db.get(key);
  device.level = "ok";
  return Math.max(refusedMs, await lab.time(putUntil(false)));
}

async function readExpired(lab: Lab): Promise<number> {
  const [{ store, kv, rng }, prefix] = [await lab.tourist(), `${lab.name()}/`];
  const keys = Array.from({ length: STORE_BOUNDS.duePerTick + 50 }, (_, at) => prefix + at);
  await kv.transaction((tx) => {
    for (const key of keys) tx.table(kv.table(shop, "stock")).put(key, 1, { ttlMs: 300 });
  });
  // Members round their clocks.
  await lab.sleep(305);
  const startedAt = lab.now;
  const reads = [store, kv].flatMap((db) => {
    const [stock, key] = [db.table(shop, "stock"), rng.pick(keys)];
    return [
      db.use(shop).has(key),
      stock.get(key).then(({ value }) => value !== undefined),
      stock.range({ prefix }).then(({ entries }) => entries.length > 0),
    ];
  });
  if ((await Promise.all(reads)).includes(true))
    lab.simulation.safety.report("no-expired-reads", "a read finds an expired row", undefined);
  return lab.now - startedAt;
}

async function loseWorker(lab: Lab, hasJob: boolean): Promise<number> {
  const [first, { db }, name] = [await lab.client(), await lab.client(), lab.name()];
  const queue = db.queue(name);
  void first.db.queue(name).work(() => lab.sleep(MAX_ROUND_MS));
  if (hasJob) await queue.enqueue(0, { id: "a" });
  await lab.sleep(100);
  first.kill();
  if (!hasJob) await queue.enqueue(0, { id: "a" });
  void queue.work(() => undefined);
  return lab.time(queue.result("a"));
}

/** Measures the time from `add` until handlers have started `count` times. */
function lastStart(
  job: string,
  minMs: number,
  maxMs: number,
  count: number,
  add: (queue: Queue) => Promise<unknown>,
): Drill {
  return {
    subject: `the time until the start of ${job}`,
    minMs,
    maxMs: maxMs + TASK_MS,
    async measure(lab) {
      const queue = (await lab.client()).db.queue(lab.name());
      let starts = 0;
      const handler: JobHandler = ({ data }) => {
        starts += 1;
        if (data === "fails") throw Object.assign(new Error("the job fails"), { stack: "" });
      };
      void queue.work(handler);
      await lab.sleep(100);
      const timeMs = await lab.time(add(queue).then(() => lab.until(() => starts >= count)));
      await queue.destroy();
      return timeMs;
    },
  };
}
