/**
 * Builds one state from temporary copies of several damaged states. The newest state is the base, and the others (donors) fill its gaps. A donor
 * first applies the log up to the base's index, so that its records are current. It is left out if it meets damage meanwhile.
 */

import { storedCommit } from "../../raft/core/state.ts";
import type { LogIndex, StoredState } from "../../raft/core/types.ts";
import type { StateMachine } from "../../raft/interfaces/state-machine.ts";
import type { Storage } from "../../raft/interfaces/storage.ts";
import { entriesAfter } from "../../raft/node/backup-log.ts";
import { Database, isIntact } from "../../raft/tables/database.ts";
import { LevelTableStore } from "../../raft/tables/level.ts";
import { decodeKey, type TableChange } from "../../raft/tables/records.ts";
import { emptyStage } from "../../raft/tables/stage.ts";
import { covers, salvage, type KeyGap } from "./salvage.ts";

/** A stopped member. */
export interface RescuedCopy {
  readonly storageId: string;
  readonly storage: Storage;
  readonly state: StoredState;
  /** Creates a state machine on the copy of its folder. The copy is made only once, and is then a value of `paths`. */
  readonly create: () => StateMachine | undefined;
  readonly paths: ReadonlyMap<string, string>;
}

/** A salvaged state. The keys of `gaps` are paths, without the prefix of the generation. */
interface Source {
  readonly copy: RescuedCopy;
  readonly database: Database;
  readonly gaps: readonly KeyGap[];
}

/**
 * `best` has the most recent log, and its copy exists. Resolves with the mended copy and a description of each loss, or with `undefined`
 * if the state of `best` is intact and has reached `minIndex`.
 */
export async function mendState(
  best: RescuedCopy,
  all: readonly RescuedCopy[],
  minIndex: LogIndex,
): Promise<{ readonly copy: RescuedCopy; readonly lost: readonly string[] } | undefined> {
  const [path, ...others] = best.paths.values();
  if (path === undefined || others.length > 0) return undefined;
  const sources: Source[] = [];
  try {
    for (const copy of new Set([best, ...all])) {
      copy.create();
      const [own = path] = copy.paths.values();
      const gaps = await salvage(own, copy !== best);
      if (gaps === undefined && copy !== best) continue;
      const source = await sourceOf(copy, own, gaps ?? []);
      if (source !== undefined) sources.push(source);
      if (gaps === undefined && (source ? indexOf(source) : 0) >= minIndex) return undefined;
    }
    const [base, ...rest] = sources.toSorted((left, right) => indexOf(right) - indexOf(left));
    if (base === undefined) return undefined;
    const donors: Source[] = [];
    for (const source of rest) if (await advance(source, base, all)) donors.push(source);
    return { copy: base.copy, lost: await mend(base, donors) };
  } finally {
    for (const { database } of sources) await database.store.close();
  }
}

/** Opens a copy, unless it has no complete state. */
async function sourceOf(copy: RescuedCopy, path: string, gaps: readonly KeyGap[]) {
  const database = new Database(new LevelTableStore(path));
  const opening = database.store.open({ isNew: false }).then(() => readMeta(database, gaps));
  if (!(await opening.catch(() => false)) || database.meta.storageId !== copy.storageId)
    return await database.store.close().then(() => undefined);
  await emptyStage(database);
  const { prefix } = database;
  const pathOf = (key: string): string =>
    key.startsWith(prefix) ? key.slice(prefix.length) : key < prefix ? "" : "~";
  const paths = gaps.map(({ first, last }) => ({ first: pathOf(first), last: pathOf(last) }));
  return { copy, database, gaps: paths.filter(({ first, last }) => first !== "~" && last !== "") };
}

/** A gap can bring back old `meta` records. If it may hide the newest one, the index of the state is unknown. */
async function readMeta(database: Database, gaps: readonly KeyGap[]): Promise<boolean> {
  const keys = (await database.recordsIn("meta")).map(([key]) => key);
  const newest = keys.pop() ?? "";
  if (gaps.some(({ last }) => last > newest)) return false;
  const old = keys.filter((key) => gaps.some((gap) => covers(gap, key)));
  const deletions = old.map((key): TableChange => [key, undefined]);
  await database.store.batch(deletions, { sync: false });
  return await database.readMeta();
}

function indexOf({ database }: Source): LogIndex {
  return database.meta.index;
}

/** Applies the log up to the index of `base`. Returns whether the state is there. */
async function advance(source: Source, base: Source, all: readonly RescuedCopy[]) {
  const [{ copy, database }, index] = [source, indexOf(base)];
  // The log of a donor is used only up to its commit index, because later entries may never have been committed.
  const endOf = (each: RescuedCopy) => (each === base.copy ? index : storedCommit(each.state));
  if (indexOf(source) === index) return true;
  // A copy with gaps cannot apply commands: they would treat a missing record as deleted.
  if (source.gaps.length > 0) return false;
  await database.store.close();
  const machine = copy.create() as Required<StateMachine>;
  try {
    for (let at = (await machine.durable?.open(copy.storageId)) ?? 0; at < index;) {
      const next = at + 1;
      const ends = all.map((each) => (each.state.compacted.index < next ? endOf(each) : 0));
      const end = Math.min(index, Math.max(...ends));
      const log = all[ends.findIndex((each) => each >= end)];
      if (log === undefined || end < next || machine.durable?.damage?.()) return false;
      for await (const entries of entriesAfter(log.storage, at, end))
        await machine.apply(entries.filter((entry) => entry.kind === "command"));
      await machine.durable?.flush((at = end), []);
    }
  } catch {
    return false;
  } finally {
    await machine.durable?.close();
  }
  await database.store.open({ isNew: false });
  return await database.readMeta();
}

/** Replaces the damaged blocks and records of `base`, and deletes the records that no donor has. Returns the losses. */
async function mend({ database, gaps }: Source, donors: readonly Source[]): Promise<string[]> {
  const { store, prefix } = database;
  const lost: string[] = [];
  const write = (changes: readonly TableChange[]) => store.batch(changes, { sync: false });
  for (const gap of gaps.filter(({ first }) => isOfState(first))) {
    const overlaps = (other: KeyGap) => covers(gap, other.first) || covers(other, gap.first);
    const donor = donors.find((each) => !each.gaps.some(overlaps));
    if (donor === undefined) {
      const [first, last] = [gap.first, gap.last].map(nameOf);
      lost.push(
        `what was unreadable between ${first} and ${last}: records there may be missing or old`,
      );
      continue;
    }
    // Replace the whole range. Even intact records in a gap may be outdated, so none is kept, even if the donor's record is damaged.
    await store.clear({ start: prefix + gap.first, end: `${prefix}${gap.last}\0` });
    for await (const page of pagesOf(donor.database, gap))
      await write(page.map(([path, record]) => [prefix + path, record]));
  }
  for await (const page of pagesOf(database, { first: "", last: "~~~" }))
    for (const [path, record] of page) {
      if (isRight(prefix + path, record)) continue;
      // If the donors lack this key, the key itself is damaged, and the real one is missing.
      const intact = donors
        .filter((donor) => !donor.gaps.some((gap) => covers(gap, path)))
        .map((donor) => donor.database.store.get(donor.database.prefix + path))
        .find((each) => each !== undefined && isRight(prefix + path, each));
      await write([[prefix + path, intact]]);
      if (intact === undefined && isOfState(path))
        lost.push(`the record ${nameOf(path)}: it is damaged, and lost`);
    }
  return lost;
}

async function* pagesOf({ store, prefix }: Database, { first, last }: KeyGap) {
  const range = { start: prefix + first, end: `${prefix}${last}\0`, reverse: false };
  for await (const page of store.pages(range))
    yield page.map(([key, record]) => [key.slice(prefix.length), record] as const);
}

/** Metadata and kept memory are no part of the state. */
function isOfState(path: string): boolean {
  return !path.startsWith("~~");
}

function isRight(key: string, record: Uint8Array): boolean {
  return isIntact(Buffer.from(key), record);
}

function nameOf(path: string): string {
  return JSON.stringify(decodeKey(path));
}
