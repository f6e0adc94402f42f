/**
 * Random commands for leases, locks, transactions, keys that expire and queues. All clients use the same few leases, locks, keys and jobs,
 * so that their commands affect each other.
 */

import type { LogIndex } from "../../../../src/core/types.ts";
import type { StoreCommand } from "../../../../src/store/protocol/commands.ts";
import type { JobEnd, WorkerId } from "../../../../src/store/jobs/protocol/jobs.ts";
import {
  PRIORITIES,
  type JobOperation,
} from "../../../../src/store/jobs/protocol/job-operations.ts";
import type { Expectation, KeyOperation } from "../../../../src/store/keys/protocol/keys.ts";
import type { TransactionOperation } from "../../../../src/store/keys/protocol/transactions.ts";
import { toStored } from "../../../../src/store/protocol/values.ts";
import { EARLIEST_MS } from "../../engine/wall-clock.ts";
import type { Rng } from "../../util/random.ts";

/** First character of the keys that only these commands use. */
const PREFIX = "~";

/** Maximum TTL in milliseconds of the leases and keys that these commands create, and maximum delay of a job. */
export const MAX_TTL_MS = 3000;

/** Maximum time in milliseconds until a job runs again that has failed: the back-off before the last attempt, with the default settings. */
const MAX_BACKOFF_MS = 8000;

/** Time in milliseconds until all has expired that a command has created. A job fails when the lease of its worker ends. */
export const LAST_EXPIRY_MS: number = MAX_TTL_MS + MAX_BACKOFF_MS;

/** Few values, so that conditions often hold. */
const VALUES = [0, 1, toStored({ list: [null, "ü"], bytes: Uint8Array.of(2) })];

const TOPIC = "t";

/** The cron expressions of random schedules, with the time between two occurrences in milliseconds. */
export const PERIODS: ReadonlyMap<string, number> = new Map([
  ["* * * * *", 60_000],
  ["*/20 * * * *", 1_200_000],
  ["0 * * * *", 3_600_000],
]);

/** An appointment that is never due, in milliseconds since 1970. */
const IN_CENTURIES = 20_000_000_000_000;

const KINDS = [
  "keys",
  "transaction",
  "lease",
  "lease",
  "lock",
  "lock",
  "job",
  "job",
  "job",
] as const;

const OPERATIONS = [
  "get",
  "put",
  "put",
  "delete",
  "compare-and-set",
  "increment",
  "expire",
] as const;

const JOB_COMMANDS = [
  "add",
  "add",
  "add one",
  "add one",
  "work",
  "work",
  "work",
  "finish",
  "finish",
  "finish",
  "finish",
  "finish",
  "record",
  "leave",
  "redrive",
  "reschedule",
  "delete-job",
  "delete-dead-letters",
  "empty or remove",
  "subscribe",
  "pause-queue",
  "configure-queue",
  "schedule",
  "schedule",
] as const;

/** Returns whether only random commands use this key. */
export function isForRandomCommands(key: string): boolean {
  return key.startsWith(PREFIX);
}

/** Draws a command. `leases` are the ids of the latest leases, and `workers` the latest workers. */
export function randomCommand(
  rng: Rng,
  leases: readonly LogIndex[],
  workers: readonly WorkerId[],
): StoreCommand {
  const lease = leases.length === 0 ? 1 : rng.pick(leases);
  const id = { name: rng.pick(["a", "a", "b"]), lease, request: rng.between(1, 20) };
  switch (rng.pick(KINDS)) {
    case "job":
      return randomJobCommand(rng, lease, workers);
    case "keys":
      return randomOperation(rng, lease);
    case "transaction":
      return {
        type: "transaction",
        when: listOf(rng, 2, () => ({ key: randomKey(rng), expected: randomExpectation(rng) })),
        then: listOf(rng, 4, () => randomItem(rng, lease)),
        else: listOf(rng, 2, () => randomItem(rng, lease)),
      };
    case "lease": {
      const ttlMs = rng.pick([2000, MAX_TTL_MS]);
      const holder = { host: "simulated", process: 1 };
      if (rng.chance(300_000)) return { type: "grant-lease", ttlMs, ...holder };
      if (rng.chance(100_000)) return { type: "end-lease", lease };
      return { type: "renew-lease", lease, lowestRequest: rng.between(1, 6) };
    }
    case "lock": {
      if (rng.chance(400_000)) return { type: "release", ...id };
      const mode = rng.pick(["read", "write"] as const);
      const permits = mode === "read" && rng.chance(600_000) ? rng.between(1, 2) : undefined;
      return { type: "acquire", ...id, mode, permits, wait: rng.chance(800_000) };
    }
  }
}

/** A schedule that no random command changes. A wall clock that jumps by up to an hour passes its occurrences again and again. */
export const HOURLY_SCHEDULE: StoreCommand = {
  type: "set-schedule",
  name: "hourly",
  cron: "0 * * * *",
  timeZone: "UTC",
  queue: "hourly",
  data: "0",
  overlap: "allow",
  catchUpMs: 3_600_000,
};

/** Draws the write of a key that expires, and that nothing overwrites. */
export function oneTimeCode(rng: Rng, id: number): StoreCommand {
  const ttlMs = rng.pick([50, 500, MAX_TTL_MS]);
  return { type: "put", key: `${PREFIX}code${id}`, value: 1, ttlMs };
}

/** Other keys can get a longer lifetime without a new write, from `expire` or `keepTtl`. */
export function isOneTimeCode(command: StoreCommand): command is StoreCommand<"put"> {
  return command.type === "put" && command.key.startsWith(`${PREFIX}code`);
}

function randomOperation(rng: Rng, lease: LogIndex): KeyOperation {
  const key = randomKey(rng);
  const value = rng.pick(VALUES);
  const previous = rng.chance(500_000) ? true : undefined;
  const expiry = rng.pick([
    {},
    { ttlMs: rng.pick([1, 100, MAX_TTL_MS]) },
    { lease: { id: lease } },
    { keepTtl: true, ttlMs: rng.pick([undefined, MAX_TTL_MS]) },
  ]);
  switch (rng.pick(OPERATIONS)) {
    case "expire":
      return { type: "expire", key, ttlMs: rng.pick([1, 100, MAX_TTL_MS]) };
    case "get":
      return { type: "get", key };
    case "put":
      return { type: "put", key, value, previous, ...expiry };
    case "delete":
      return { type: "delete", key, previous };
    case "compare-and-set": {
      const expected = randomExpectation(rng);
      return { type: "compare-and-set", key, expected, value, previous, ...expiry };
    }
    case "increment":
      return { type: "increment", key, by: 1, ttlMs: "ttlMs" in expiry ? expiry.ttlMs : undefined };
  }
}

function randomJobCommand(rng: Rng, lease: LogIndex, workers: readonly WorkerId[]): StoreCommand {
  // Random requests for locks do not use this number.
  const own = { lease, request: 21 };
  const worker = workers.length === 0 ? own : rng.pick(workers);
  const queue = randomQueue(rng);
  switch (rng.pick(JOB_COMMANDS)) {
    case "add":
      return {
        type: "transaction",
        when: [],
        then: listOf(rng, 4, () => randomJob(rng)),
        else: [],
      };
    case "add one":
      return randomJob(rng);
    case "work":
      return { type: "work", ...own, queue, concurrency: rng.pick([0, 1, 3, 3]) };
    case "finish": {
      const first = rng.pick([1, 1, 4, 7]);
      const ends = listOf(rng, 4, (at) => randomEnd(rng, lease, first + at));
      return { type: "finish", ...worker, ends };
    }
    case "record": {
      const claim = rng.between(1, 4);
      const type = rng.pick(["record", "record", "report", "report-stacks"] as const);
      if (type !== "record") return { type, ...worker, reports: [{ claim, report: "1" }] };
      return {
        type: "finish",
        ...worker,
        ends: [0, 1, 2].map((after) => randomRecord(rng, lease, claim, after)),
      };
    }
    case "leave":
      return { type: "leave", ...worker };
    case "redrive":
      return { type: "redrive", queue, id: rng.chance(500_000) ? undefined : randomId(rng) };
    case "reschedule":
      return { type: "reschedule", queue, id: randomId(rng), delayMs: rng.pick([0, 500]) };
    case "delete-job":
      return { type: rng.pick(["delete-job", "cancel-job"] as const), queue, id: randomId(rng) };
    case "delete-dead-letters":
      return {
        type: "delete-dead-letters",
        queue,
        withProgress: rng.chance(500_000),
        after: rng.below(4),
        until: rng.chance(500_000) ? undefined : rng.below(20),
      };
    case "empty or remove":
      if (rng.chance(500_000)) return { type: "remove-queue", queue };
      return { type: "empty-queue", queue, withBegun: rng.chance(500_000) };
    case "subscribe":
      return { type: "subscribe", topic: TOPIC, queue, isSubscribed: rng.chance(700_000) };
    case "pause-queue":
      return { type: "pause-queue", queue, isPaused: rng.chance(200_000) };
    case "configure-queue": {
      const maxRunning = rng.pick([1, 3, 100]);
      const rate = { max: rng.pick([2, 5]), perMs: rng.pick([300, 1_000]) };
      const rateLimit = rng.pick([undefined, null, rate]);
      const limits = { maxRunning, rateLimit, timeoutMs: undefined };
      const keep = { keepJobs: rng.pick([0, 2, null]), keepMs: rng.pick([1, 15_000, null]) };
      const retries = { maxAttempts: rng.between(1, 3), baseMs: rng.pick([10, 200]), maxMs: 300 };
      const all = { queue, ...retries, ...limits, ...keep };
      if (rng.chance(500_000)) return { type: "configure-queue", ...all };
      return { type: "configure-queue", ...all, maxDeadLetters: rng.pick([1, 2, null]) };
    }
    case "schedule":
      return randomScheduleCommand(rng);
  }
}

function randomScheduleCommand(rng: Rng): StoreCommand {
  // Each schedule has its own queue, so that its previous job is always found.
  const queue = randomQueue(rng);
  const name = `schedule of ${queue}`;
  if (rng.chance(200_000)) return { type: "delete-schedule", name };
  const cron = rng.pick([...PERIODS.keys()]);
  const overlap = rng.pick(["skip", "allow"] as const);
  const catchUpMs = rng.pick([0, 3_600_000]);
  const job = { queue, data: "0" };
  const times = cron === "*/20 * * * *" && overlap === "skip" ? { everyMs: 90_000 } : { cron };
  return { type: "set-schedule", name, ...times, timeZone: "UTC", ...job, overlap, catchUpMs };
}

function randomEnd(rng: Rng, lease: LogIndex, claim: number): JobEnd {
  const type = rng.pick([
    "done",
    "done",
    "failed",
    "failed",
    "dead",
    "undone",
    "returned",
    "postponed",
    "suspended",
    "parked",
  ] as const);
  switch (type) {
    case "done":
      return { claim, type, operations: listOf(rng, 3, () => randomItem(rng, lease)) };
    case "failed":
      return { claim, type, reason: "r" };
    case "dead":
      return { claim, type, reason: "r", isFinal: rng.chance(500_000) };
    case "parked":
      return {
        claim,
        type,
        reason: "r",
        isMismatch: rng.chance(500_000),
        isInvalidRow: claim % 2 === 1,
      };
    case "postponed":
      return { claim, type, delayMs: rng.pick([0, 300]), trace: traceWith(`${claim}`) };
    case "suspended":
      return {
        claim,
        type,
        seen: rng.below(5),
        until: rng.pick([undefined, 0]),
        at: rng.pick([undefined, undefined, 1]),
        reason: rng.pick([undefined, "r"]),
      };
    case "undone":
    case "returned":
      return { claim, type };
  }
}

function randomRecord(rng: Rng, lease: LogIndex, claim: number, after: number): JobEnd {
  // The largest records exceed the limits of a journal if these are small.
  const entries = listOf(rng, rng.pick([2, 2, 2, 60]), () => ({
    kind: rng.pick(["step", "step", "receive"] as const),
    name: rng.pick(["s", "t"]),
    type: rng.pick(["started", "retried", "done"] as const),
    value: rng.pick([undefined, "1", "1".repeat(300)]),
  }));
  return {
    type: "record",
    claim,
    after,
    entries,
    isProgress: rng.chance(500_000),
    operations: listOf(rng, 2, () => randomItem(rng, lease)),
  };
}

function randomItem(rng: Rng, lease: LogIndex): TransactionOperation {
  return rng.chance(250_000) ? randomJob(rng) : randomOperation(rng, lease);
}

function traceWith(state: string): string {
  return `00-${"a".repeat(32)}-${"b".repeat(16)}-01 0 s=${encodeURIComponent(state).slice(0, 99)}`;
}

function randomJob(rng: Rng): JobOperation {
  const [id, data, nonce] = [randomId(rng), String(rng.below(3)), randomId(rng)];
  // Repeated jobs often have another context.
  const job = { id, data, nonce, ...(nonce !== id && { trace: traceWith(nonce) }) };
  if (rng.chance(150_000)) return { type: "publish", topic: TOPIC, ...job };
  if (rng.chance(200_000)) {
    const options = { id: rng.pick([undefined, "x", "y"]), ifExists: rng.chance(700_000) };
    return {
      type: "send",
      queue: randomQueue(rng),
      job: job.id,
      name: "s",
      data: job.data,
      ...options,
      ...(job.trace && { trace: job.trace }),
    };
  }
  const key = rng.chance(300_000) ? undefined : rng.pick(["k", "l"]);
  // At rest, all appointments that can become due have passed, because the wall clock jumps every second.
  const at = rng.pick([EARLIEST_MS + rng.below(1_800_000), IN_CENTURIES]);
  const timing = rng.pick([{}, {}, { delayMs: rng.pick([0, 500, MAX_TTL_MS]) }, { at }]);
  return {
    type: "enqueue",
    queue: randomQueue(rng),
    ...job,
    ...(key !== undefined && rng.chance(300_000) && { replace: true, nonce: undefined }),
    key,
    priority: rng.pick(PRIORITIES),
    group: rng.pick([undefined, "g", "h"]),
    ...timing,
    limits: rng.pick([undefined, undefined, { maxAttempts: 1 }, { maxAttempts: 2, baseMs: 400 }]),
  };
}

function randomQueue(rng: Rng): string {
  return rng.pick(["a", "a", "b"]);
}

function randomId(rng: Rng): string {
  return String(rng.below(8));
}

function randomKey(rng: Rng): string {
  return `${PREFIX}${rng.below(4)}`;
}

function randomExpectation(rng: Rng): Expectation {
  return rng.chance(500_000) ? { type: "absent" } : { type: "value", value: rng.pick(VALUES) };
}

function listOf<Item>(rng: Rng, max: number, draw: (at: number) => Item): readonly Item[] {
  return Array.from({ length: rng.between(0, max) }, (_, at) => draw(at));
}
