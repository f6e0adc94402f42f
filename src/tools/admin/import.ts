/**
 * Reads an export into a running cluster. Each batch is one transaction, which also stores the number of the batch's last line. The key for
 * this number contains a hash of the file, so a repeated import skips the lines that are already imported.
 */

import { isRaftError, messageOf, RaftError, rejection } from "../../raft/errors.ts";
import { firstIndexAfter } from "../../raft/cluster/first-snapshot.ts";
import { anything, checkOptions, integer, throwIfInvalid } from "../../raft/util/check-options.ts";
import { format } from "../../raft/util/format.ts";
import { isObject } from "../../raft/util/objects.ts";
import { otherKindOf } from "../../raft/util/file-kinds.ts";
import { partialFailure } from "../../store/client/calls.ts";
import { partsOf, type Client } from "../../store/client/client.ts";
import {
  scheduleCommand,
  scheduleRules,
  setSchedule,
  storedScheduleRules,
} from "../../store/jobs/client/schedules.ts";
import type { ScheduleOptions } from "../../store/jobs/client/schedules.ts";
import type { CollectedWrites, TransactionClient } from "../../store/keys/client/transactions.ts";
import { encodeCommand } from "../../store/protocol/commands.ts";
import { MAX_KEY_TTL_MS, migrationRule } from "../../store/keys/protocol/keys.ts";
import { enqueueOperation, type JobOptions } from "../../store/jobs/protocol/job-arguments.ts";
import { MAX_TRANSACTION_ITEMS } from "../../store/keys/protocol/transactions.ts";
import {
  fromStored,
  keyFrom,
  MAX_VALUE_LENGTH,
  prefixIn,
  toStored,
  type StoredValue,
} from "../../store/protocol/values.ts";
import { jobIdRule } from "../../store/jobs/protocol/job-operations.ts";
import { swapsIn } from "./import-conflicts.ts";
import { badLine, dateOfField, EXPORT_FORMAT, hashOf, linesIn, OWN_KEYS } from "./lines.ts";
import type { Line } from "./lines.ts";
import { tablesIn, type Module } from "../../store/modules/protocol/define-module.ts";
import { inspectRow, lastMigrationOf, passedIfOld } from "../../store/modules/protocol/rows.ts";
import type { MigrationInfo } from "../../store/releases/protocol.ts";
import type { RowType } from "../../store/modules/protocol/rows.ts";

/** Options for `importFile`. */
export interface ImportOptions {
  /** Whether keys and schedules that exist are replaced. Default false. A job that exists is always kept, because it may have run. */
  readonly overwrite?: boolean | undefined;
  /** Whether dead letters are added as waiting jobs, except those that a later job has replaced. Default false. */
  readonly redrive?: boolean | undefined;
  /** The modules whose migrations the import runs on older rows. Without them, each row must have passed the same migrations as its table. */
  readonly modules?: readonly Module[] | undefined;
  /** Called after each batch with the number of the batch's last line and the total number of lines. */
  readonly onProgress?: ((line: number, lines: number) => void) | undefined;
}

/**
 * The number of lines per result. `kept`: the key, job or schedule already existed. `repeated`: an earlier import of this file has handled
 * the line. `deadLetters`: dead letters that were skipped.
 */
export type ImportCounts = Record<
  "keys" | "jobs" | "schedules" | "kept" | "expired" | "repeated" | "deadLetters",
  number
>;

/** Maximum number of items per batch. Each item can add a condition and an operation to the batch's transaction. */
const MAX_BATCH_ITEMS = 500;
const MAX_BATCH_BYTES = 512 * 1024;

/** The value in a line of this size is not too large, however it is encoded. At worst, `1e20` grows to 21 digits. */
const SMALL_LINE_BYTES = MAX_VALUE_LENGTH / 8;

/** Number of lines with failed rows that an error names. */
const NAMED_LINES = 100;

const ABSENT = { type: "absent" } as const;

const NO_EXPORT = `the first line of an export must be {"type":"header","format":${EXPORT_FORMAT}}`;

/** Thrown if a migration throws for a row, or returns an invalid row. */
class FailedRow extends Error {}

interface Row {
  readonly key: string;
  readonly value: StoredValue;
  readonly ttlMs: number | undefined;
  readonly migration: string;
}

/** A line that is valid. */
interface Item {
  /** The prefix of the table of a key, and the last migration that its value has passed, if the line says so. */
  readonly shape?: readonly [prefix: string, migration: string | undefined];
  readonly number: number;
  readonly kind: "keys" | "jobs" | "deadLetters";
  /** `ids` collects the keys in the batch, or the queues and ids of its jobs, because a file can have one twice. */
  readonly exists: (db: Client, tx: TransactionClient, ids: Set<string>) => Promise<boolean>;
  /** Adds the item to the transaction. Returns false and adds nothing if the item has expired or is no data. */
  readonly add: (tx: TransactionClient) => boolean;
  /** Only for a key: returns the fields of its write, or `undefined` if it has expired or is no data. */
  readonly row?: () => Row | undefined;
}

/**
 * Checks the whole file, and then imports it. Rejects with `RAFT_INVALID_COMMAND` and changes nothing if a line is invalid, if the file is
 * incomplete, or if an index would refuse a row. Rejects likewise with `RAFT_VERSION_MISMATCH` if a row has other migrations than its table.
 *
 * Later failures reject like a write, and you can call `importFile`
 * again to resume. The `outcome` is `"unknown"` if a part was imported. The export of another cluster also raises the fencing tokens, which
 * needs the operator role.
 */
export async function importFile(
  db: Client,
  path: string,
  { overwrite = false, redrive = false, modules = [], onProgress }: ImportOptions = {},
): Promise<ImportCounts> {
  await checkKind(path);
  // This comes first, because it has a time limit if the cluster does not answer.
  const schedules = new Set((await db.listSchedules()).map(({ name }) => name));
  const { header, lines } = await checkFile(path, modules, await db.listMigrations());
  const counts = {
    keys: 0,
    jobs: 0,
    schedules: 0,
    kept: 0,
    expired: 0,
    repeated: 0,
    deadLetters: 0,
  };
  const job = {
    db,
    modules,
    overwrite,
    counts,
    name: `_import/${await hashOf(path)}`,
    expectsNew: true,
  };
  const swaps = await swapsIn(db, keysToWrite(job, path), overwrite);
  if (swaps.size > MAX_TRANSACTION_ITEMS) throw tooManySwaps();
  await raiseTokens(db, header);
  if (swaps.size > 0) await writeTogether(job, path, swaps);
  try {
    let [batch, bytes] = [[] as Item[], 0];
    for await (const line of linesIn(path)) {
      if (line.type === "skipped") continue;
      const item = itemOf(line, modules);
      const isFull = batch.length === MAX_BATCH_ITEMS || bytes > MAX_BATCH_BYTES;
      if (batch.length > 0 && (isFull || item?.kind !== batch[0]?.kind)) {
        await write(job, batch);
        [batch, bytes] = [[], 0];
        onProgress?.(line.number - 1, lines);
      }
      if (line.type === "schedule") {
        const [name, options] = scheduleIn(line);
        const isKept = !overwrite && schedules.has(name);
        if (!isKept) await setSchedule(partsOf(db).leases.calls, name, options, rulesFor(header));
        schedules.add(name);
        counts[isKept ? "kept" : "schedules"] += 1;
      } else if (item?.kind === "deadLetters" && (!redrive || line.fields["isSuperseded"] === true))
        counts.deadLetters += 1;
      else if (item !== undefined) {
        batch.push(item);
        bytes += line.bytes.length;
      } else if (line.type === "end") return counts;
    }
    throw new RaftError(
      "RAFT_STORAGE_FAILED",
      `${path} is a pipe, or has changed during the import`,
    );
  } catch (cause) {
    if (swaps.size + counts.keys + counts.jobs + counts.schedules === 0) throw cause;
    throw partialFailure("a part of the file was imported", cause);
  }
}

/** Throws if the file does not begin like an export. The first flaw in its first line would hide that it is another kind of file. */
async function checkKind(path: string): Promise<void> {
  const kind = await otherKindOf(path, "export");
  if (kind !== undefined) throw rejection("RAFT_INVALID_COMMAND", kind);
  try {
    for await (const _ of linesIn(path)) return;
  } catch (error) {
    if (!isRaftError(error, "RAFT_INVALID_COMMAND")) throw error;
    throw rejection("RAFT_INVALID_COMMAND", `${NO_EXPORT}, but ${error.message}`);
  }
}

/** The schedules of a cluster are imported as they were stored, even those that a client refuses as misleading. */
function rulesFor(header: Line["fields"]): typeof scheduleRules {
  return header["clusterUid"] === undefined ? scheduleRules : storedScheduleRules;
}

/** Returns the fields of the header, and the number of the last line. `begun` are the migrations of the cluster. */
async function checkFile(
  path: string,
  modules: readonly Module[],
  begun: readonly MigrationInfo[],
) {
  const newest = new Map(begun.map(({ module, table, name }) => [`${module}/${table}/`, name]));
  let mismatch: Error | undefined;
  const failed = { count: 0, lines: [] as number[], first: "" };
  let [header, last] = [undefined as Line | undefined, undefined as Line | undefined];
  for await (const line of linesIn(path)) {
    header ??= line;
    try {
      if (last?.type === "end") throw new TypeError("the export has ended before it");
      if (line === header) checkHeader(line);
      else if (line.type === "schedule")
        encodeCommand(scheduleCommand(...scheduleIn(line), rulesFor(header.fields)));
      else if (line.type !== "end" && line.type !== "skipped") {
        const item = itemOf(line, modules);
        if (item === undefined)
          throw new TypeError(
            `type must be key, job, dead-letter or schedule, not ${format(line.type)}`,
          );
        mismatch ??= mismatchOf(item, newest);
      }
    } catch (error) {
      if (!(error instanceof FailedRow)) throw badLine(line.number, messageOf(error));
      failed.first ||= error.message;
      failed.count += 1;
      if (failed.count <= NAMED_LINES) failed.lines.push(line.number);
    }
    last = line;
  }
  if (failed.count > 0) {
    const rest = failed.count > NAMED_LINES ? ` and ${failed.count - NAMED_LINES} more` : "";
    const text = `the rows in these lines cannot be migrated: ${failed.lines.join(", ")}${rest}`;
    const advice = "correct the migration, or correct or remove these lines in a copy of the file";
    throw rejection("RAFT_INVALID_COMMAND", `${text}. For example, ${failed.first}: ${advice}`);
  }
  if (last?.type !== "end")
    throw rejection(
      "RAFT_INVALID_COMMAND",
      'the file is incomplete: its last line must have the type "end"',
    );
  if (mismatch !== undefined) throw mismatch;
  return { header: header?.fields ?? {}, lines: last.number };
}

/** Returns the error for a row whose last migration is not the `newest` one of its table. */
function mismatchOf(
  { number, shape }: Item,
  newest: ReadonlyMap<string, string>,
): Error | undefined {
  const [prefix = "", migration] = shape ?? [];
  const wanted = newest.get(prefix) ?? "";
  if ((migration ?? "") === wanted) return undefined;
  if (migration === undefined) return badLine(number, unlabelled(prefix, wanted));
  const text = `line ${number}: the last migration of the row is ${migration || "none"}, but that of ${prefix} is ${wanted || "none"}`;
  return rejection(
    "RAFT_VERSION_MISMATCH",
    `${text}: deploy the newest modules, and pass them to the import with --modules`,
  );
}

function checkHeader({ type, fields }: Line): void {
  if (type !== "header") throw new TypeError(NO_EXPORT);
  if (fields["format"] !== EXPORT_FORMAT)
    throw new TypeError(`format must be ${EXPORT_FORMAT}, not ${format(fields["format"])}`);
  const { index = 0, lastToken = index } = fields;
  throwIfInvalid(integer(0, 7e15)("lastToken, or else index,", lastToken));
}

/** Makes the fencing tokens higher than those of the file's cluster, also those from after the export, in the same way as a restore. */
async function raiseTokens(db: Client, header: Line["fields"]): Promise<void> {
  const { clusterUid, index, lastToken = index } = header;
  if (lastToken === undefined || clusterUid === (await db.status()).clusterUid) return;
  const { leases, calls } = partsOf(db);
  const { clock, random } = calls.settings;
  const above = firstIndexAfter(Number(lastToken), clock.wallTime(), random);
  await leases.calls.call({ type: "raise-tokens", above }, undefined);
}

/** Converts a line to an `Item`, or returns `undefined` if the line is not a key, a job or a dead letter. Throws if the line is invalid. */
function itemOf(line: Line, modules: readonly Module[]): Item | undefined {
  const { number, type, fields } = line;
  if (type === "key") {
    checkOptions(fields, {
      key: anything,
      value: anything,
      expiresAt: anything,
      migration: (name, given) => (given === "" ? [] : migrationRule(name, given)),
    });
    const { key, stored, migration } = rowIn(line, modules);
    const end = dateOfField("expiresAt", fields["expiresAt"])?.getTime();
    const row = (): Row | undefined => {
      const ttlMs = end === undefined ? undefined : Math.min(end - Date.now(), MAX_KEY_TTL_MS);
      if ((ttlMs !== undefined && ttlMs <= 0) || OWN_KEYS.test(key)) return undefined;
      return { key, value: stored(), ttlMs, migration: migration ?? "" };
    };
    const add = (tx: Pick<CollectedWrites, "put">): boolean => {
      const found = row();
      if (found) tx.put(key, fromStored(found.value), { ttlMs: found.ttlMs }, found.migration);
      return found !== undefined;
    };
    return {
      number,
      kind: "keys",
      shape: [prefixIn(key), migration],
      row,
      add,
      async exists(_, tx, ids) {
        if (ids.has(key)) return true;
        if (row() !== undefined) ids.add(key);
        return (await tx.get(key)) !== undefined;
      },
    };
  }
  if (type !== "job" && type !== "dead-letter") return undefined;
  const { error: _, attempts: __, isSuperseded: ___, ...job } = fields;
  const { queue: name, data, at, nonce, ...others } = job;
  const [queue, options] = [name as string, { ...others, at: dateOfField("at", at) } as JobOptions];
  const operation = enqueueOperation(queue, data, options, { next: () => "id" });
  if (nonce !== undefined && nonce !== "") throwIfInvalid(jobIdRule("nonce", nonce));
  // Without an id, the line is a new job.
  const kept = options.id === undefined ? undefined : (nonce as string | undefined);
  encodeCommand(operation);
  return {
    number,
    kind: type === "job" ? "jobs" : "deadLetters",
    add: (tx) =>
      (tx as Pick<CollectedWrites, "enqueue">).enqueue(queue, data, options, kept) !== "",
    async exists(db, _tx, ids) {
      if (options.id === undefined) return false;
      if (ids.has(`${queue}\0${options.id}`)) return true;
      ids.add(`${queue}\0${options.id}`);
      return (await db.queue(queue).get(options.id)) !== undefined;
    },
  };
}

/** Returns the row in a line, after the migrations that the `modules` have for it. Throws if it is invalid. */
function rowIn({ fields, bytes }: Line, modules: readonly Module[]) {
  const key = keyFrom(fields["key"]);
  const [prefix, last] = [prefixIn(key), fields["migration"] as string | undefined];
  const table: RowType = modules.flatMap(tablesIn).find((each) => each.prefix === prefix) ?? {
    prefix,
  };
  const newest = lastMigrationOf(table);
  if (newest && last === undefined) throw new TypeError(unlabelled(prefix, newest));
  const [name, value] = [key.slice(prefix.length), fields["value"]];
  let text: StoredValue | undefined;
  const stored = (): StoredValue => (text ??= toStored(value));
  // A parsed object can only be invalid by its size, so the check of the file need not encode a small one.
  if (!isObject(value) || bytes.length > SMALL_LINE_BYTES) stored();
  const passed = passedIfOld(table, name, last);
  const found = passed === undefined ? undefined : inspectRow(table, name, stored(), passed);
  if (found?.problem !== undefined) throw new FailedRow(`${format(key)} ${found.problem}`);
  return {
    key,
    stored: () => found?.migrated ?? stored(),
    migration: newest || last,
  };
}

function unlabelled(prefix: string, last: string): string {
  const advice = `add "migration":"${last}" to rows of the present shape, or "migration":"" to rows from before the first migration`;
  return `${prefix} has migrations, so each row must name the last one that it has passed: ${advice}`;
}

function scheduleIn({ fields: { name, ...options } }: Line): [string, ScheduleOptions] {
  return [name as string, options as unknown as ScheduleOptions];
}

interface Import {
  readonly modules: readonly Module[];
  readonly db: Client;
  readonly overwrite: boolean;
  readonly counts: ImportCounts;
  /** The prefix of the keys that store the progress of this import. */
  readonly name: string;
  /** Whether all keys of the last batch were new. */
  expectsNew: boolean;
}

/** Returns the key with the number of the last line of this kind that was handled. */
function progressKey({ name, overwrite }: Import, kind: Item["kind"]): string {
  // `overwrite` has its own progress for keys. So a second import with it replaces the keys that the first has kept, but adds no job again.
  return `${name}/${kind === "keys" && overwrite ? "overwritten" : kind}`;
}

/** Yields the lines of the keys that are neither expired nor imported. */
async function* keysToWrite(job: Import, path: string): AsyncGenerator<Line> {
  const { value: done = 0 } = await job.db.get(progressKey(job, "keys"));
  for await (const line of linesIn(path)) {
    const end = dateOfField("expiresAt", line.fields["expiresAt"])?.getTime() ?? Infinity;
    if (line.type === "key" && line.number > Number(done) && end > Date.now()) {
      const { key, stored } = rowIn(line, job.modules);
      yield { ...line, fields: { key, value: fromStored(stored()) } };
    }
  }
}

/** Writes the lines with these numbers in one transaction. The regular batches later write them again, and count them then. */
async function writeTogether({ db, modules }: Import, path: string, numbers: ReadonlySet<number>) {
  const items: Item[] = [];
  for await (const line of linesIn(path))
    if (numbers.has(line.number)) items.push(itemOf(line, modules) as Item);
  try {
    await db.transaction((tx) => items.map(({ add }) => add(tx)));
  } catch (error) {
    throw isRaftError(error, "RAFT_TOO_LARGE") ? tooManySwaps() : error;
  }
}

function tooManySwaps(): RaftError {
  const text = "the rows that have swapped unique values do not fit into one transaction";
  const advice =
    'Stop the writers, save the table with "quorate export --prefix", and empty it with "quorate kv delete --prefix". Then import this file, and after it the saved one without --overwrite';
  return rejection("RAFT_TOO_LARGE", `${text}, so nothing was imported. ${advice}`);
}

/**
 * Writes keys without reading them first, on the condition that all are new or may be replaced. Returns false if nothing was written. A
 * transaction that reads the keys then finds out why.
 */
async function writeUnread(job: Import, batch: readonly Item[]): Promise<boolean> {
  const { db, overwrite, counts } = job;
  const key = progressKey(job, "keys");
  const { value: done = 0, modifiedIndex } = await db.get(key);
  if (batch.some(({ number }) => number <= Number(done))) return false;
  const { leases, calls } = partsOf(db);
  const rows = batch.flatMap(({ row }) => row?.() ?? []);
  const operation = overwrite
    ? ({ type: "put" } as const)
    : ({ type: "compare-and-set", expected: ABSENT } as const);
  const expected =
    modifiedIndex === undefined ? ABSENT : ({ type: "index", modifiedIndex } as const);
  const progress = { type: "put", key, value: (batch.at(-1) as Item).number } as const;
  const then = [progress, ...rows.map((row) => ({ ...operation, ...row }))];
  try {
    const transaction = { type: "transaction", when: [{ key, expected }], then, else: [] } as const;
    const { result } = await leases.calls.call(transaction, undefined, undefined, calls.timeline);
    if (result.status !== "committed") return false;
  } catch (error) {
    // The second attempt would only wait as long again.
    const isFinal = isRaftError(error, "RAFT_TIMEOUT");
    if (isRaftError(error) && error.outcome === "rejected" && !isFinal) return false;
    throw error;
  }
  counts.keys += rows.length;
  counts.expired += batch.length - rows.length;
  return true;
}

/** Writes items of one kind. */
async function write(job: Import, batch: readonly Item[]): Promise<void> {
  const { db, overwrite, counts } = job;
  const { kind, number: last } = batch.at(-1) as Item;
  const replaces = kind === "keys" && overwrite;
  const progress = progressKey(job, kind);
  if (kind === "keys" && job.expectsNew && (await writeUnread(job, batch))) return;
  try {
    const fates = await db.transaction(async (tx) => {
      const done = Number((await tx.get(progress)) ?? 0);
      if (last > done) tx.put(progress, last);
      const ids = new Set<string>();
      const existing = await Promise.all(
        batch.map(
          async (item) => item.number > done && !replaces && (await item.exists(db, tx, ids)),
        ),
      );
      return batch.map(({ number, add }, at): keyof ImportCounts => {
        if (number <= done) return "repeated";
        if (existing[at] === true) return "kept";
        return add(tx) ? (kind === "keys" ? kind : "jobs") : "expired";
      });
    });
    for (const fate of fates) counts[fate] += 1;
    job.expectsNew = !fates.includes("kept") && !fates.includes("repeated");
  } catch (error) {
    // A queue remembers the id of a finished job for longer than the job, so `exists` can miss it.
    const isTaken = isRaftError(error, "RAFT_ID_IN_USE");
    if (isTaken && batch.length === 1) return void (counts.kept += 1);
    // Split the batch. The existing values count toward the size limit of a transaction, too.
    if (!(isTaken || isRaftError(error, "RAFT_TOO_LARGE")) || batch.length === 1) throw error;
    await write(job, batch.slice(0, batch.length >> 1));
    await write(job, batch.slice(batch.length >> 1));
  }
}
