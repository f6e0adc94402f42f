/** Keeps each limit of `src` either shrunk and counted in the simulator, or listed here with the reason. */

import { readdirSync, readFileSync } from "node:fs";
import { basename } from "node:path";
import { expect, test } from "vitest";
import { generate } from "../../../sim/simulator/profiles/generate.ts";
import { runProfile } from "../../../sim/simulator/profiles/run.ts";
import {
  COUNTED_LIMITS,
  limitsOf,
  restoreLimits,
  USUAL_LIMITS,
} from "../../../sim/simulator/schedule/limits.ts";
import { canBeSimulated } from "../../../sim/tools/coverage/scope.ts";
import { defaultRaftOptions } from "../../../src/core/options.ts";
import { defaultNodeLimits } from "../../../src/raft/node/options.ts";

/** Finds a constant that limits a number or a size. Durations are left to the drills, and a part shrinks with its bound. */
const LIMIT =
  /^(?:export )?const (?:MAX_|(?=(?:TARGET|PAGE|PART|BLOCK|SMALL|LARGE|KEPT|\w+_BATCH)_))(\w+)(?<!_MS|_PART)\b/gm;

/**
 * The limits that a load can reach, but that no seed shrinks, as `file:NAME,NAME` without `MAX_`. A new limit belongs in a `bounds.ts`
 * instead.
 */
const NOT_SHRUNK = {
  "needs full sockets or the sizes of real files, which are not simulated": `
    disk-space:MARKS,FLOOR_BYTES,SMALL_APPEND_BYTES outbox:BUFFERED_BYTES relay:BUFFERED_BYTES`,
  "leads to the same code as a limit that is shrunk": `
    dead-letters:PART_LENGTH finished:PAGE_BYTES journals:PART_BYTES reads:WAITING server:WAITING_OF_ALL,WAITING_IF_FULL watch:PAGE_KEYS
    waiting-polls:STEPS migration-steps:STEP_ROWS`,
  "changes results in a way that the model of the store does not describe": `
    changes:INDEX_BYTES,ANSWER_BYTES jobs:KEPT_JOBS,KEPT_BYTES views:LENGTH`,
  "only cuts a list into pieces, in the same way whatever the faults are": `
    event-loop:DEFERRED held-state:SORTED key-value:READ_KEYS load-shedding:REFUSALS log-state:SHARED_BYTES records:BLOCK_BYTES responses:TARGET_FRAME_BYTES,ITEMS_PER_FRAME`,
  "needs rows of many shapes, which the simulated tables do not have": `
    samples:SAMPLES,FIELDS`,
  "only forgets what can be learned or computed again": `
    cron:OFFSETS endpoints:HINT_FAILURES peer-addresses:ANNOUNCED plain-data:KEPT_LABELS rate-limit:REMEMBERED releases:WANTED`,
  "needs far more writes, workers, queues, failures, members or elections than a run has": `
    kept-indexes:UNTRIED capacity:STEP_GROUPS wake-ups:STEP_COST
    worker-liveness:WORKERS cron:KEPT_DEAD_LETTERS discovery:ADDRESSES healing:REPORTS responses:ADDRESSES,MARKS`,
};

/** The other constants that `LIMIT` finds. They need no shrinking. */
const OTHERS = {
  "only refuses a single input or answer that is too large, whatever the faults are": `
    address:HOST_LENGTH channels:MESSAGE_LENGTH,MESSAGES commands:BATCH_BYTES,ORIGIN own-release:RELEASE_LENGTH encoded-result:RESULT_BYTES
    bootstrap:LISTED_MEMBERS,HEARD,NAME_LENGTH,ID_LENGTH,ADDRESS_LENGTH job-operations:DATA_BYTES,COPIES jobs:CONCURRENCY,REPORT_LENGTH
    indexes:INDEXES,FIELDS,FIELD_LENGTH journals:SIGNAL_NAMES unhandled-rejections:SEARCHED
    log-entries:ID_LENGTH,ADDRESS_LENGTH module-calls:ARGUMENTS messages:TEXT_LENGTH,LISTED_MEMBERS
    msgpack-reader:DEPTH,DATA_DEPTH,VALUES plain-data:DEPTH recorded-effects:BYTES requests:QUERY_BYTES schedules:TIME
    contents:HOLES,ENTRIES runner:PATCH_BYTES sizes:TEXT_BYTES,PART_BYTES,SMALL_BYTES
    responses:CLIENT_FRAME_BYTES,COMMAND_BYTES transactions:TRANSACTION_ITEMS,TOUCHED_LENGTH,ANSWER_BYTES definition:VALUE_BYTES values:DEPTH,DIGITS,KEY_LENGTH,VALUE_LENGTH`,
  "only shortens a report or a log": `
    attempt:CAUSES authorization:DETAILS check:FINDINGS checksum:TABLES,LABEL_LENGTH,DIFFERENCES error-fields:ERROR_LENGTH events:PAST
    jobs:REASON_LENGTH,STACK_LENGTH,FAILURES journals:ERROR_TEXT runner:LARGE_RESULT recent-failures:LENGTH coordinator:FAILURES responses:REFUSAL_LENGTH logging:REPETITIONS,LINES,SUBJECTS
    rules:PROBLEM_LENGTH schemas:ISSUES,NAMED_ISSUES,TEXT_LENGTH verification:PARTS warnings:QUEUES,CONCERNS,LOSSES`,
  "is small already": `
    blocks:BLOCK_HEADER_BYTES bytes:COPIED_CHARACTERS checks:RESTARTS segments:SPARES command-queue:SMALL_PER_LARGE connection:TIMEOUT_FACTOR repair:PAUSE endpoints:BRIEF_MOVES,SLOWNESS
    healing:LAG health:BROKEN_TRANSFERS large-results:SMALL_BYTES locks:ATTEMPTS module-calls:REPEATED_LENGTH
    memory:PAGE_RECORDS records:BLOCK_RECORDS requests:PART_BYTES retries-and-rates:FAILURES
    role:BACKOFF segments:PAGE_BYTES session:DOUBLINGS incoming:REQUESTS_OF_REPAIR next-leader:ATTEMPTS poison-jobs:SHARED_LOSSES text:SHORT
    fetched-rows:OBJECTS ticks:GROWTH outgoing:ATTEMPTS,TIMEOUT_FACTOR,KEPT_SIZES views:KEPT_KEY_LENGTH write-and-sync:LAG`,
  "only chooses the path of a single large value": `
    shared-memory:OWN_LENGTH connection:LARGE_BYTES durable-table:LARGE_BYTES keys:LEASED_LENGTH,PLAIN_LENGTH msgpack:SHARED_BYTES
    held-state:SMALL_VALUES in-process-reads:ARGUMENTS_LENGTH recorded-effects:LARGE_LENGTH,GUESSED_LENGTH
    write-and-sync:BUFFER_BYTES diff:BLOCK_BYTES,DEPTH watches:KEPT_LENGTH`,
  "is the default or the highest value of a bound or an option": `
    changes:TARGET_ANSWER_BYTES job-operations:WAITING jobs:ATTENDANCE,DEAD_LETTERS
    journals:RESULT_BYTES,ENTRIES keys:RANGE_LIMIT session-storage:WINDOW sessions:BATCHED_CALLS storage:CHUNK_BYTES`,
};

const SRC = new URL("../../../src/", import.meta.url);
const textOf = (path: string): string => readFileSync(new URL(path, SRC), "utf8");
const paths = readdirSync(SRC, { recursive: true, encoding: "utf8" })
  .map((path) => path.replaceAll("\\", "/"))
  .filter((path) => path.endsWith(".ts") && canBeSimulated(path));

test("each constant limit of the simulated code is listed with a reason", () => {
  const found = paths.flatMap((path) =>
    Array.from(textOf(path).matchAll(LIMIT), ([, name]) => `${basename(path, ".ts")}:${name}`),
  );

  const listed = [
    ...Object.values({ ...NOT_SHRUNK, ...OTHERS })
      .join(" ")
      .matchAll(/(\S+):(\S+)/g),
  ].flatMap(([, file, names = ""]) => names.split(",").map((name) => `${file}:${name}`));

  expect(found.toSorted()).toEqual(listed.toSorted());
});

test("each limit that a batch must reach is counted, and no other", () => {
  const code = [...paths, "../sim/simulator/schedule/limits.ts"].map(textOf).join("");

  const counted = code.match(/(?<=atLimit\(\s*"|const limit = lane .* ")\w+/g);

  expect(new Set(counted)).toEqual(new Set(COUNTED_LIMITS));
});

test("some seeds shrink each bound and each option of a node that is a limit", () => {
  const options = Object.keys({ ...defaultRaftOptions, ...defaultNodeLimits }).filter(
    // `maxCommandBytes` only refuses a single input.
    (name) => name.startsWith("max") && name !== "maxCommandBytes",
  );

  const shrunk = Array.from({ length: 60 }, (_, seed) =>
    generate(seed, { durationMs: 1000 }),
  ).flatMap(({ raft, inbox, snapshot, limits }) =>
    Object.keys({ ...raft, ...inbox, ...snapshot, ...limits }),
  );

  expect(options.filter((name) => !COUNTED_LIMITS.includes(name))).toEqual([]);
  expect(COUNTED_LIMITS.filter((name) => !shrunk.includes(name))).toEqual([]);
});

test("a run counts only the limits that it has reached itself", async () => {
  const calm = { ...generate(1, { profile: "calm", nodes: 1, durationMs: 1500 }), liveness: false };

  const small = await runProfile({ ...calm, limits: { unsavedNumbers: 1 } });
  const usual = await runProfile(calm);

  expect(small.counts.limits).toHaveProperty("unsavedNumbers");
  expect(usual.counts.limits).not.toHaveProperty("unsavedNumbers");
});

test("the liveness phase restores the limits that make calls fail, but none on which results depend", () => {
  const lasting = { journalEntries: 8, keptResultBytes: 1, chunkBytes: 200 };
  const limits = limitsOf({ limits: { ...lasting, maxPending: 6, conflicts: 0, unreadBytes: 50 } });

  restoreLimits(limits);

  expect(limits).toEqual({ ...USUAL_LIMITS, ...lasting });
});

test.each([{ maxPending: 1 }, { sessionTimeoutMs: 1 }])(
  "running members and clients get their usual limits back after %j, and need no excuse",
  async (limits) => {
    const calm = generate(1, {
      profile: "calm",
      nodes: 3,
      durationMs: 500,
      operationsPerSecond: 0,
    });

    const { violation, counts } = await runProfile({ ...calm, limits });

    expect(violation).toBeUndefined();
    expect(counts.excuses).toEqual({});
  },
);
