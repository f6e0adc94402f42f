/** Compares a snapshot with the model of the store. Reads the records as they are, without the code that uses them. */

import { arrayFrom, decode, encode } from "../../../../src/raft/codec/msgpack.ts";
import { compareText } from "../../../../src/raft/codec/text.ts";
import type { LogIndex } from "../../../../src/core/types.ts";
import type { StateTable } from "../../../../src/raft/interfaces/tables.ts";
import { Format } from "../../../../src/store/state/format.ts";
import type { Index } from "../../../../src/store/modules/state/indexes.ts";
import { pageCodec, type FinishedJob } from "../../../../src/store/jobs/state/finished.ts";
import { partCodec } from "../../../../src/store/jobs/state/journals.ts";
import { JobRecords } from "../../../../src/store/jobs/state/records.ts";
import type { UsedId } from "../../../../src/store/jobs/state/used-ids.ts";
import { Releases } from "../../../../src/store/releases/state/releases.ts";
import { plainCodec, versionedValueCodec } from "../../../../src/store/state/record-codecs.ts";
import { UndoableTables } from "../../../../src/store/state/undoable-tables.ts";
import type { StoreResult } from "../../../../src/store/protocol/commands.ts";
import { savedSessionsIn, SessionTable } from "../../../../src/raft/server/session-storage.ts";
import { memoryTables } from "../../../../src/tables/memory.ts";
import { deepEqual } from "../../util/deep-equal.ts";
import { jobRecordsOf } from "./job-records.ts";
import type { Model } from "./model.ts";
import { listingOf } from "./naive-indexes.ts";
import type { StoreModel } from "./store-model.ts";
import { inTurn } from "../../util/in-turn.ts";

/** Tables whose content follows from that of the others, or is not in the model. */
const DERIVED = [
  "budget",
  "delay-heads",
  "delayed-jobs",
  "delayed-keys",
  "dead-letter-ids",
  "finished-ends",
  "finished-heads",
  "finished-lists",
  "journal-ids",
  "job-appointments",
  "job-delays",
  "key-deadlines",
  "key-groups",
  "key-expiry-totals",
  "lease-lists",
  "lease-references",
  "lease-deadlines",
  "left-keys",
  "left-locks",
  "left-workers",
  "lost-processes",
  "parking-marks",
  "queue-events",
  "queue-listeners",
  "queue-wake-ups",
  "locks",
  "removed-queues",
  "session-marks",
  "signal-order",
  "used-id-ends",
  "used-id-order",
  "wall-time",
  "wall-time-history",
];
const topicCodec = {
  encode: ({ queues }: { readonly queues: readonly unknown[] }) => encode(queues),
  decode: (bytes: Uint8Array) => ({ queues: arrayFrom(decode(bytes)) }),
};
const anyCodec = { encode: (bytes: Uint8Array) => bytes, decode: (bytes: Uint8Array) => bytes };

/** Returns a description of the first difference between a snapshot and the model, or `undefined`. */
export async function differenceFrom(
  model: Model,
  chunks: readonly Uint8Array[],
): Promise<string | undefined> {
  const tables = memoryTables();
  const saved = savedSessionsIn<StoreResult>(tables);
  const format = new Format(tables, Infinity);
  const releases = new Releases(tables);
  const { queues, jobs, workers, pause } = new JobRecords(
    new UndoableTables(tables, () => Promise.resolve()),
  );
  const found = {
    keys: tables.table("keys", versionedValueCodec),
    expiries: tables.table("key-expiries", plainCodec<object>()),
    leases: tables.table("leases", plainCodec<object>()),
    requests: tables.table("lock-requests", plainCodec<object>()),
    entries: memoryTables().table("entries", versionedValueCodec),
    queues,
    jobs,
    workers,
    journals: memoryTables().table("journals", plainCodec<object>()),
    signalIds: tables.table("signal-ids", anyCodec),
    letters: tables.table("dead-letters", plainCodec<object>()),
    finished: memoryTables().table("finished", plainCodec<object>()),
    usedIds: memoryTables().table("used", plainCodec<object>()),
    pause,
    topics: tables.table("topics", topicCodec),
    schedules: tables.table("schedules", plainCodec<object>()),
  };
  for (const name of DERIVED) tables.table(name, anyCodec);
  const floors = tables.table("token-floor", plainCodec<number>());
  const usedIds = tables.table("used-ids", plainCodec<UsedId>());
  const idLists = tables.table("used-id-lists", plainCodec<{ validFrom: number }>());
  const pages = tables.table("finished-jobs", pageCodec);
  const parts = tables.table("journals", partCodec);
  const indexes = tables.table("indexes", plainCodec<readonly [number, readonly Index[]]>());
  const entries = tables.table("index-entries", versionedValueCodec);
  await tables.restore(inTurn(chunks));
  await copyJobs(pages, found.finished);
  await copyEntries(parts, found.journals);
  for await (const [key, used] of usedIds.range())
    if (used.position >= (idLists.get(key.slice(0, key.indexOf("\0")))?.validFrom ?? 0))
      found.usedIds.set(key, used);
  format.load();
  if (format.version !== model.store.formatVersion)
    return `has format version ${format.version}, expected ${model.store.formatVersion}`;
  releases.load();
  if (!deepEqual(releases.record.active, model.store.releases.at(-1)?.release))
    return "differs from the log in the active release";

  if ((floors.get("floor") ?? 0) !== model.store.locks.tokenFloor)
    return "differs from the log in the floor of the fencing tokens";
  const { all } = model.store.indexes;
  const defined = indexes.get("all")?.[1] ?? [];
  if (!deepEqual(defined.map(listingOf), model.store.indexes.listing))
    return "differs from the log in the definitions of indexes";
  for await (const [key, entry] of entries.range())
    if (!all.some(({ id, state }) => state === "dropping" && key.startsWith(id)))
      found.entries.set(key, entry);

  await dropOverdueWorkers(queues, model.store.jobs.budget.overdueLeases);
  const expected = expectedRecordsOf(model);
  for (const name of Object.keys(expected) as (keyof typeof expected)[]) {
    const key = await differingKey(found[name], expected[name]);
    if (key !== undefined)
      return `differs from the log in the record ${JSON.stringify(key)} of the ${name}`;
  }
  return sessionDifference(model, await SessionTable.load(saved, model.limits));
}

function expectedRecordsOf({ store, lastIndex }: Model) {
  return {
    ...recordsOf(store, lastIndex),
    ...jobRecordsOf(store.jobs),
    pause: new Map(store.jobs.pause && [["all", store.jobs.pause]]),
    schedules: store.schedules.records,
    usedIds: new Map(
      store.jobs.usedIds.all
        .filter(({ freedBy }) => freedBy === undefined)
        .map(({ queue, id, state, topic }) => [`${queue}\0${id}`, { state, topic }]),
    ),
  };
}

/** A queue drops its overdue workers only when it looks for a free one. */
async function dropOverdueWorkers(
  queues: JobRecords["queues"],
  leases: readonly number[],
): Promise<void> {
  for await (const [name, { free }] of queues.range({}))
    queues.linked(name).free = free.filter((key) => !leases.includes(Number.parseInt(key, 10)));
}

async function copyEntries(
  parts: StateTable<ReturnType<typeof partCodec.decode>>,
  target: StateTable<object>,
): Promise<void> {
  for await (const [key, part] of parts.range()) {
    const [id, start = 0] = key.split("/").map(Number);
    for (const [at, entry] of part.entries.entries()) target.set(`${id}/${start + at}`, entry);
  }
}

/** Numbers the finished jobs in the order of their queues and their ends, because the model has no pages. */
async function copyJobs(
  pages: StateTable<FinishedJob[]>,
  target: StateTable<object>,
): Promise<void> {
  const all: (FinishedJob & { readonly queue: string })[] = [];
  for await (const [key, jobs] of pages.range())
    all.push(...jobs.map((job) => ({ ...job, queue: key.slice(0, key.indexOf("\0")) })));
  all.sort((left, right) => compareText(left.queue, right.queue) || left.position - right.position);
  for (const [at, { failures, ...job }] of all.entries()) {
    const reasons = failures?.map(({ reason }) => reason);
    target.set(String(at), {
      ...job,
      failed: reasons && { reasons, stack: failures?.at(-1)?.stack },
    });
  }
}

/** The records that a snapshot must contain, by key. Properties that the model does not have are left out. */
function recordsOf(store: StoreModel, index: LogIndex) {
  const { leases, requests } = store.locks;
  return {
    keys: new Map(
      store.keys.flatMap((key) => {
        const version = store.at(key, index);
        return version === undefined ? [] : [[key, version] as const];
      }),
    ),
    entries: new Map([...store.indexes.scanAll()].map(([key, value]) => [key, { value }])),
    expiries: new Map(
      [...store.ends].map(([key, end]) => [
        key,
        "time" in end ? { deadline: end.time + 1 } : { lease: end.lease },
      ]),
    ),
    leases: new Map(
      leases.map(({ id, ttlMs, renewedAt }) => [
        String(id),
        { ttlMs, deadline: renewedAt + ttlMs + 1 },
      ]),
    ),
    requests: new Map(
      requests.map((request) => [`${request.name}\0${request.lease}/${request.request}`, request]),
    ),
  };
}

/** Returns the first key at which a table differs from the expected records. */
async function differingKey(
  table: Pick<StateTable<object>, "get" | "range">,
  expected: ReadonlyMap<string, object>,
): Promise<string | undefined> {
  let found = 0;
  for await (const [key, record] of table.range({})) {
    const wanted = expected.get(key);
    if (wanted === undefined) return key;
    for (const [name, value] of Object.entries(wanted))
      if (!deepEqual(withoutLayout(Reflect.get(record, name)), value)) return key;
    found += 1;
  }
  if (found === expected.size) return undefined;
  return [...expected.keys()].find((key) => table.get(key) === undefined);
}

/** Removes what the head of a journal says about its parts, because the model has none. */
function withoutLayout(value: unknown): unknown {
  if (typeof value !== "object" || value === null || !("lastPart" in value)) return value;
  const { lastPart: _, ...head } = value;
  return head;
}

function sessionDifference(model: Model, table: SessionTable<StoreResult>): string | undefined {
  if (table.size !== model.sessions.size)
    return `has ${table.size} sessions, expected ${model.sessions.size}`;
  for (const [id, session] of model.sessions) {
    const found = table.get(id);
    const isSame =
      found?.key === session.key &&
      table.resultsOf(found).lowest === session.lowestOutstanding &&
      found.lastActive === session.lastActive &&
      deepEqual(
        [...table.resultsOf(found).entries()].map(([sequence, record]) => [
          sequence,
          table.answerOf(record),
        ]),
        model.answersOf(session),
      );
    if (!isSame) return `differs from the log in session ${id}`;
  }
  return undefined;
}
