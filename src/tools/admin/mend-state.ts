/**
 * Builds one state from temporary copies of several damaged states. The newest state is the base, and the others (donors) fill its gaps.
 *
 * Only states at the same log index can exchange records. So the oldest state applies the log up to the index of the next one, the two fill
 * each other's gaps, and both go on to the third. A state is left out if the commands on its way read a damaged record, or read in a gap.
 */

import { storedCommit } from "../../core/state.ts";
import type { LogIndex, StoredState } from "../../core/types.ts";
import type { StateMachine } from "../../raft/interfaces/state-machine.ts";
import type { Storage } from "../../raft/interfaces/storage.ts";
import { entriesAfter } from "../../raft/node/backup-log.ts";
import { Database, isIntact, STAGED } from "../../tables/database.ts";
import { LevelTableStore, readListeners } from "../../tables/leveldb/level.ts";
import { decodeKey, type TableChange } from "../../tables/records.ts";
import { emptyStage } from "../../tables/stage.ts";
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

/** The keys from `start` up to `end`, without `end`. */
type Range = Readonly<Record<"start" | "end", string>>;

/** A salvaged state. The keys of `gaps` are paths, without the prefix of the generation. */
interface Source {
  readonly copy: RescuedCopy;
  readonly path: string;
  readonly database: Database;
  gaps: readonly Range[];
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
    const newestFirst = sources.toSorted((left, right) => indexOf(right) - indexOf(left));
    const [base] = newestFirst;
    if (base === undefined) return undefined;
    let group: Source[] = [];
    for (const next of newestFirst.toReversed()) {
      const older = group;
      group = [next];
      for (const each of older) if (await advance(each, indexOf(next), base, all)) group.push(each);
      for (const target of group)
        for (const donor of group) if (donor !== target) await fillGaps(target, donor);
    }
    return { copy: base.copy, lost: await mend(base, group.slice(1)) };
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
  const ranges = paths
    .filter(({ first, last }) => first !== "~" && last !== "" && isOfState(first))
    .map(({ first, last }) => ({ start: first, end: `${last}\0` }));
  return { copy, path, database, gaps: ranges };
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

/** Applies the log up to `index`, which `base` has reached. Returns whether the state is there. */
async function advance(source: Source, index: LogIndex, base: Source, all: readonly RescuedCopy[]) {
  const { copy, database, gaps } = source;
  // The log of a donor is used only up to its commit index, because later entries may never have been committed.
  const endOf = (each: RescuedCopy) => (each === base.copy ? index : storedCommit(each.state));
  if (indexOf(source) === index) return true;
  await database.store.close();
  // A command that reads in a gap can miss a record or get an old one, so all that it writes is in doubt.
  let hasReadGap = false;
  const { prefix } = database;
  readListeners.set(source.path, (start, end) => {
    if (!start.startsWith(prefix) || start >= prefix + STAGED) return;
    hasReadGap ||= gaps.some((gap) => overlaps(within(prefix, gap), { start, end }));
  });
  let machine: StateMachine | undefined;
  try {
    machine = copy.create() as StateMachine;
    for (let at = (await machine.durable?.open(copy.storageId)) ?? 0; at < index;) {
      const next = at + 1;
      const ends = all.map((each) => (each.state.compacted.index < next ? endOf(each) : 0));
      const end = Math.min(index, Math.max(...ends));
      const log = all[ends.findIndex((each) => each >= end)];
      if (log === undefined || end < next || machine.durable?.damage?.()) return false;
      for await (const entries of entriesAfter(log.storage, at, end)) {
        await machine.apply(entries.filter((entry) => entry.kind === "command"));
        if (hasReadGap) return false;
      }
      await machine.durable?.flush((at = end), []);
    }
  } catch {
    return false;
  } finally {
    readListeners.delete(source.path);
    await machine?.durable?.close();
  }
  await database.store.open({ isNew: false });
  return !hasReadGap && (await database.readMeta());
}

/** Replaces each part of the gaps of `target` in which `donor` has no gap. Both must be at the same log index. */
async function fillGaps(target: Source, donor: Source): Promise<void> {
  const { store, prefix } = target.database;
  const whole = without(target.gaps, donor.gaps);
  for (const range of whole) {
    // Even intact records in a gap may be outdated, so none is kept, even if the donor's record is damaged.
    await store.clear(within(prefix, range));
    for await (const page of pagesOf(donor.database, range)) {
      const changes = page.map(([path, record]): TableChange => [prefix + path, record]);
      await store.batch(changes, { sync: false });
    }
  }
  target.gaps = without(target.gaps, whole);
}

/** Replaces the damaged records of `base`, and deletes those that no donor has. Returns the losses, including the remaining gaps. */
async function mend({ database, gaps }: Source, donors: readonly Source[]): Promise<string[]> {
  const { store, prefix } = database;
  const lost = gaps.map(({ start, end }) => {
    const [first, last] = [start, end].map((path) => nameOf(path.replace(/\0$/, "")));
    return `what was unreadable between ${first} and ${last}: records there may be missing or old`;
  });
  for await (const page of pagesOf(database, { start: "", end: "~~~" }))
    for (const [path, record] of page) {
      if (isRight(prefix + path, record)) continue;
      // If the donors lack this key, the key itself is damaged, and the real one is missing.
      const intact = donors
        .filter(
          (donor) => !donor.gaps.some((gap) => overlaps(gap, { start: path, end: `${path}\0` })),
        )
        .map((donor) => donor.database.store.get(donor.database.prefix + path))
        .find((each) => each !== undefined && isRight(prefix + path, each));
      await store.batch([[prefix + path, intact]], { sync: false });
      if (intact === undefined && isOfState(path))
        lost.push(`the record ${nameOf(path)}: it is damaged, and lost`);
    }
  return lost;
}

async function* pagesOf({ store, prefix }: Database, range: Range) {
  for await (const page of store.pages({ ...within(prefix, range), reverse: false }))
    yield page.map(([key, record]) => [key.slice(prefix.length), record] as const);
}

function within(prefix: string, { start, end }: Range): Range {
  return { start: prefix + start, end: prefix + end };
}

/** Returns the parts of `ranges` that lie outside of all `others`. */
function without(ranges: readonly Range[], others: readonly Range[]): readonly Range[] {
  const cut = (range: Range, other: Range): readonly Range[] => {
    if (!overlaps(range, other)) return [range];
    const parts = [
      { start: range.start, end: other.start },
      { start: other.end, end: range.end },
    ];
    return parts.filter(({ start, end }) => isBefore(start, end));
  };
  return others.reduce((left, other) => left.flatMap((range) => cut(range, other)), ranges);
}

function overlaps(one: Range, other: Range): boolean {
  return isBefore(one.start, other.end) && isBefore(other.start, one.end);
}

/** Compares like LevelDB, by bytes. */
function isBefore(one: string, other: string): boolean {
  return Buffer.compare(Buffer.from(one), Buffer.from(other)) < 0;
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
