/** Turns the backup of a store into JSON Lines, which any program can read. `docs/guides/backups.md` describes them. */

import { randomUUID } from "node:crypto";
import { openSync, closeSync, readSync, unlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { rejection, storageFailure } from "../../raft/errors.ts";
import type { Backup } from "../../raft/interfaces/state-machine.ts";
import { chunksIn, describeBackup, readBackup } from "../../raft/storage/backup-file.ts";
import { PRIVATE_FILE } from "../../raft/util/folders.ts";
import { STORE_NAME } from "../../store/protocol/commands.ts";
import type { JobContent } from "../../store/jobs/protocol/jobs.ts";
import { dataIn, textOf, valueFromJson } from "../../store/protocol/plain-data.ts";
import {
  fromStored,
  isStoredText,
  valueToJson,
  type StoredValue,
} from "../../store/protocol/values.ts";
import type { Letter } from "../../store/jobs/state/dead-letters.ts";
import { isReplaced, keyOfJob, type Job } from "../../store/jobs/state/records.ts";
import type { Schedule } from "../../store/jobs/state/schedules.ts";
import type { KeyExpiry } from "../../store/keys/state/keys.ts";
import type { LinkedList } from "../../store/state/linked-records.ts";
import { plainCodec, versionedValueCodec } from "../../store/state/record-codecs.ts";
import { overviewOf, recordsOf } from "../../store/state/snapshot-records.ts";
import type { Overview } from "../../store/state/snapshot-records.ts";
import { EXPORT_FORMAT, OWN_KEYS, type ExportCounts } from "./lines.ts";
import { lastPassed } from "../../store/modules/protocol/rows.ts";
import type { ReleaseRecord } from "../../store/releases/protocol.ts";

/** Options for `exportBackup`. */
export interface ExportOptions {
  /** Only keys with this prefix are exported. Default: all keys. */
  readonly prefix?: string | undefined;
  /** Whether jobs, dead letters and schedules are exported. Default: `true` without a `prefix`, otherwise `false`. */
  readonly jobs?: boolean | undefined;
  /** Whether started workflows are left out, with their children and the jobs that wait for their keys. By default, the export rejects. */
  readonly skipWorkflows?: boolean | undefined;
  /** Called with the name of each job that `skipWorkflows` leaves out, and the reason. */
  readonly onSkipped?: ((text: string) => void) | undefined;
}

/** The description of a backup. */
export interface BackupSummary extends Omit<Backup, "chunks"> {
  /** The number of records of each kind, or `undefined` if this is not a backup of the key-value store, or if it has `logBytes`. */
  readonly content:
    Readonly<Record<"keys" | "jobs" | "deadLetters" | "schedules", number>> | undefined;
  /** The time of the last log entry in milliseconds since 1970. Only the store has it, and only if the clocks of its members agreed. */
  readonly lastWriteAt?: number | undefined;
}

/** Verifies all checksums of a backup. For the key-value store, also verifies the order of the records. Rejects like `readBackup`. */
export async function checkBackup(path: string): Promise<BackupSummary> {
  const { chunks, ...description } = await readBackup(path);
  if (description.stateMachine !== STORE_NAME || description.logBytes)
    return { ...description, content: undefined };
  const { counts, origin } = await overviewOf(() => chunks);
  const [keys = 0, jobs = 0, deadLetters = 0, schedules = 0] = [
    counts.get("keys"),
    counts.get("jobs"),
    counts.get("dead-letters"),
    counts.get("schedules"),
  ];
  const lastWriteAt = origin === undefined ? undefined : origin + description.time;
  return { ...description, content: { keys, jobs, deadLetters, schedules }, lastWriteAt };
}

/**
 * Yields the export of a store's backup line by line, without line breaks, and returns the counts. Memory use does not depend on the number
 * of keys, but grows by a few hundred bytes per job. Rejects like `readBackup`, with `RAFT_WRONG_CLUSTER`, and before the first line
 * with `RAFT_INVALID_COMMAND` if workflows have started.
 */
export async function* exportBackup(
  path: string,
  { prefix = "", jobs = prefix === "", skipWorkflows, onSkipped }: ExportOptions = {},
): AsyncGenerator<string, ExportCounts> {
  const { stateMachine, clusterUid, index, createdAt, time, logBytes } = await describeBackup(path);
  if (stateMachine !== STORE_NAME) {
    const text = `only the key-value store can be exported, but the backup belongs to ${JSON.stringify(stateMachine)}`;
    throw rejection("RAFT_WRONG_CLUSTER", text);
  }
  if (logBytes)
    throw rejection("RAFT_UNSUPPORTED", 'this backup has a log, so use "quorate export --backup"');
  const snapshot = (): AsyncIterable<Uint8Array> => chunksIn(path);
  // This verifies the whole file before the first line.
  const {
    origin = createdAt - time,
    tokenFloor,
    counts: sizes,
    releases,
  }: Overview = await overviewOf(snapshot);
  // To find a table, the file is read up to its place. That is wasted if it is empty.
  const records: Records = async function* (table) {
    if (sizes.has(table)) yield* recordsOf(snapshot, table);
  };
  const workflows = jobs ? await workflowsIn(records) : [];
  if (workflows[0] !== undefined && !skipWorkflows) {
    const text = `an export cannot carry the steps and signals of started workflows. The store has ${workflows.length}, such as ${workflows[0].name}`;
    const advice = "Let them end, use a backup, or leave them out with --skip-workflows";
    throw rejection("RAFT_INVALID_COMMAND", `${text}. ${advice}`);
  }
  const counts = { keys: 0, jobs: 0, deadLetters: 0, schedules: 0, leasedKeys: 0 };
  const source = { records, origin, counts, skip: await skipping(records, workflows, onSkipped) };
  const header = { format: EXPORT_FORMAT, index, createdAt: dateOf(createdAt), prefix };
  const lastToken = Math.max(index, tokenFloor);
  yield JSON.stringify({ type: "header", ...header, clusterUid, lastToken });
  yield* keysIn(source, prefix, releases);
  if (jobs) {
    yield* inOrder(jobsIn(source));
    yield* deadLettersIn(source);
    yield* schedulesIn(source);
  }
  const all = { ...counts, workflows: workflows.length, locks: sizes.get("locks") ?? 0 };
  yield JSON.stringify({ type: "end", ...all });
  return all;
}

/** Yields the encoded records of a table, in the order of their keys. */
type Records = (table: string) => ReturnType<typeof recordsOf>;

interface Source {
  readonly records: Records;
  /** The wall time minus the cluster time. */
  readonly origin: number;
  readonly counts: Record<Exclude<keyof ExportCounts, "locks" | "workflows">, number>;
  readonly skip: Awaited<ReturnType<typeof skipping>>;
}

/** A job or a dead letter that has steps or signals. */
interface Workflow {
  readonly name: string;
  readonly journal: number;
}

async function workflowsIn(records: Records): Promise<readonly Workflow[]> {
  const all: Workflow[] = [];
  for (const table of ["jobs", "dead-letters"])
    for await (const [record, bytes] of records(table)) {
      const { id, journal } = decoded<Job>(bytes);
      if (journal) all.push({ name: nameOf(queueIn(record), id), journal: journal.id });
    }
  return all;
}

/**
 * Returns a function that gives the first fields of the "skipped" line for a job that must not be imported, or else `undefined`. Besides started
 * workflows, these are their children, which the parent starts again, and later jobs with the same key, which would overtake them.
 */
async function skipping(
  records: Records,
  workflows: readonly Workflow[],
  onSkipped: ExportOptions["onSkipped"],
) {
  const parents = new Map(workflows.map(({ journal, name }) => [journal, name]));
  const reasonOf = (job: Job | Letter) => {
    const owner = job.parent && parents.get(job.parent.journal);
    return owner ? `is a child of ${owner}` : job.journal && `is ${kindOf(job)}`;
  };
  /** The first skipped job in the line of each key. The holder has the place -1. */
  const firsts = new Map<string, { readonly place: number; readonly name: string }>();
  if (workflows.length > 0) {
    const places = await placesInLines(records);
    for await (const [record, bytes] of records("jobs")) {
      const job = decoded<Job>(bytes);
      const line = keyOfJob(job.queue, job.key ?? "");
      const place = job.holdsKey ? -1 : (places.get(record) ?? Infinity);
      if (reasonOf(job) && place < (firsts.get(line)?.place ?? Infinity))
        firsts.set(line, { place, name: nameOf(job.queue, job.id) });
    }
  }
  return (queue: string, job: Job | Letter, place = -1) => {
    const { id, key = "" } = job;
    const first = firsts.get(keyOfJob(queue, key));
    const reason =
      reasonOf(job) ?? (first && first.place < place && `waits for the key of ${first.name}`);
    if (!reason) return undefined;
    onSkipped?.(`${nameOf(queue, id)}, which ${reason}`);
    return { type: "skipped", queue, id, reason };
  };
}

/** Describes a workflow, so that the operator knows whether to add it again. */
function kindOf(job: Job | Letter): string {
  if ("withdrawal" in job && job.withdrawal) return `a ${job.withdrawal} workflow`;
  if (job.journal?.isCancelled) return "a cancelled workflow";
  if (job.isUndoing) return "a failed workflow with steps to undo";
  return "state" in job ? "a started workflow" : "a dead workflow";
}

function nameOf(queue: string, id: string): string {
  return `${JSON.stringify(id)} in ${JSON.stringify(queue)}`;
}

/** Reads the keys and their expiries side by side, because both tables have the same order. */
async function* keysIn(
  { records, origin, counts }: Source,
  prefix: string,
  { begun, active }: ReleaseRecord,
): AsyncGenerator<string> {
  const expiries = records("key-expiries");
  try {
    let next = await expiries.next();
    for await (const [key, bytes] of records("keys")) {
      if (!key.startsWith(prefix) && key > prefix) return;
      if (!key.startsWith(prefix) || OWN_KEYS.test(key)) continue;
      while (next.done !== true && next.value[0] < key) next = await expiries.next();
      const hasExpiry = next.done !== true && next.value[0] === key;
      const { lease, deadline, end } = hasExpiry ? decoded<KeyExpiry>(next.value[1]) : NO_EXPIRY;
      counts[lease === undefined ? "keys" : "leasedKeys"] += 1;
      if (lease !== undefined) continue;
      const expiresAt = deadline === undefined ? undefined : dateOf(end ?? origin + deadline);
      const { value, modifiedIndex } = versionedValueCodec.decode(bytes);
      const ofTable = begun.filter((each) => key.startsWith(each.prefix));
      const isRow =
        ofTable.length > 0 || active?.tables.some((each) => key.startsWith(each.prefix));
      const migration = isRow ? (lastPassed(ofTable, modifiedIndex) ?? "") : undefined;
      yield lineOf({ type: "key", key, expiresAt, migration }, "value", jsonOf(value));
    }
  } finally {
    await expiries.return(undefined);
  }
}

/** Returns a stored text as it is, if it fits into a line and an import reads the same data from it. Earlier builds have stored any text. */
function jsonOf(value: StoredValue): string {
  // An escape could hide the name of the field for bytes.
  if (isStoredText(value) && !/[\n\r]|\\u/.test(value.json)) {
    try {
      valueFromJson(value.json);
      return value.json;
    } catch (error) {
      if (!(error instanceof SyntaxError)) throw error;
    }
  }
  return valueToJson(fromStored(value));
}

const NO_EXPIRY: KeyExpiry = { lease: undefined, deadline: undefined };

/** A line, and the numbers by which it is sorted. */
type Ranked = readonly [line: string, part: number, order: number];

/** The sections into which exported jobs are sorted. An import adds them in this order, which restores the order of the jobs per key. */
const [DUE, BLOCKED, LATER] = [0, 1, 2];

async function* jobsIn({ records, origin, counts, skip }: Source): AsyncGenerator<Ranked> {
  const places = await placesInLines(records);
  for await (const [key, bytes] of records("jobs")) {
    const job = decoded<Job>(bytes);
    if (job.journal === undefined && job.withdrawal !== undefined) continue;
    const { queue, id, state, holdsKey, time, order } = job;
    const isLater = state === "delayed" && !holdsKey;
    const at = isLater ? dateOf(job.at ?? origin + time) : undefined;
    const place = places.get(key);
    const skipped = skip(queue, job, place);
    const line = jobLine(skipped ?? { type: "job", queue, id, at }, job);
    if (!skipped) counts.jobs += 1;
    yield place === undefined ? [line, isLater ? LATER : DUE, order] : [line, BLOCKED, place];
  }
}

/** Numbers the jobs that wait for a key. The order comes from their linked list, because many jobs can have the same timestamp. */
async function placesInLines(records: Records): Promise<ReadonlyMap<string, number>> {
  const links = new Map<string, string | undefined>();
  for await (const [key, bytes] of records("jobs")) {
    const { state, next } = decoded<Job>(bytes);
    if (state === "blocked") links.set(key, next);
  }
  const places = new Map<string, number>();
  for await (const [, bytes] of records("job-keys")) {
    let name = decoded<LinkedList>(bytes).first;
    for (; name !== undefined && !places.has(name); name = links.get(name))
      places.set(name, places.size);
  }
  return places;
}

async function* deadLettersIn({ records, counts, skip }: Source): AsyncGenerator<string> {
  const newest = new Map<string, string>();
  for await (const [key, id] of records("replaceable-jobs")) newest.set(key, decoded(id));
  for await (const [key, bytes] of records("dead-letters")) {
    const letter = decoded<Letter & JobContent>(bytes);
    const { id, reason: error, attempt: attempts } = letter;
    const queue = queueIn(key);
    const skipped = skip(queue, letter);
    if (!skipped) counts.deadLetters += 1;
    const isSuperseded = isReplaced(newest, queue, letter) || undefined;
    const head = { type: "dead-letter", queue, id, error, attempts, isSuperseded };
    yield jobLine(skipped ?? head, letter);
  }
}

async function* schedulesIn({ records, counts }: Source): AsyncGenerator<string> {
  for await (const [name, bytes] of records("schedules")) {
    const { cron, everyMs, timeZone, queue, overlap, catchUpMs, data } = decoded<Schedule>(bytes);
    const times = everyMs === undefined ? { cron, timeZone } : { everyMs };
    counts.schedules += 1;
    yield lineOf(
      { type: "schedule", name, queue, ...times, overlap, catchUpMs },
      "data",
      cleaned(data),
    );
  }
}

/** Sorts lines, and buffers them in a temporary file to save memory. */
async function* inOrder(all: AsyncIterable<Ranked>): AsyncGenerator<string> {
  let file: number | undefined;
  try {
    const places: Record<"part" | "order" | "start" | "length", number>[] = [];
    let end = 0;
    for await (const [line, part, order] of all) {
      const bytes = Buffer.from(line);
      try {
        writeFileSync((file ??= namelessFile()), bytes);
      } catch (error) {
        const advice = "set TMPDIR (TEMP on Windows) to a folder with room";
        throw storageFailure(error, `cannot write a temporary file, so ${advice}`);
      }
      places.push({ part, order, start: end, length: bytes.length });
      end += bytes.length;
    }
    places.sort((left, right) => left.part - right.part || left.order - right.order);
    for (const { start, length } of places) {
      const bytes = Buffer.allocUnsafe(length);
      yield bytes.toString("utf8", 0, readSync(file as number, bytes, 0, length, start));
    }
  } finally {
    if (file !== undefined) closeSync(file);
  }
}

/** Opens a temporary file that disappears however the process ends. */
function namelessFile(): number {
  const path = join(tmpdir(), `quorate-export-${randomUUID()}`);
  const file = openSync(path, "wx+", PRIVATE_FILE);
  unlinkSync(path);
  return file;
}

function jobLine(head: object, job: JobContent): string {
  const { data, key, priority, group, limits = {}, nonce = "" } = job;
  const { maxAttempts, baseMs, maxMs, timeoutMs: attemptTimeoutMs } = limits;
  const backoff = (baseMs ?? maxMs) === undefined ? undefined : { baseMs, maxMs };
  const options = { key, group, priority, maxAttempts, backoff, attemptTimeoutMs, nonce };
  return lineOf({ ...head, ...options }, "data", cleaned(data));
}

/** Parses and re-encodes the data of a job. Members store any text as data, so raw data could inject extra lines into the export. */
function cleaned(data: string): string {
  return textOf("data", dataIn(data), { isSorted: false, maxLength: Infinity }) ?? "";
}

/** Adds a field whose value is JSON text already. */
function lineOf(fields: object, name: string, text: string): string {
  return `${JSON.stringify(fields).slice(0, -1)},"${name}":${text}}`;
}

function queueIn(key: string): string {
  return key.slice(0, key.indexOf("\0"));
}

// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- The table decides the type.
function decoded<Value>(bytes: Uint8Array): Value {
  return plainCodec<Value>().decode(bytes);
}

/** Formats a time as an ISO date. Caps it at the maximum `Date`, because members accept later times. */
function dateOf(time: number): string {
  return new Date(Math.min(time, 8.64e15)).toISOString();
}
