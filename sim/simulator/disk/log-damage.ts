/**
 * Permanent damage to the files of a log. Damage to the log itself happens when it is next opened: a record has a wrong bit, is
 * missing although later ones exist, or has changed places with the next one, or a whole segment or its header is lost. From
 * then on, the log cannot be opened. The last record is never damaged, because a node could not tell that from a write that a
 * crash has torn.
 *
 * Damage to the current snapshot or the guard happens at once. It lasts until the snapshot is replaced, or the guard is saved
 * again. A missing guard stays missing. If a crash interrupts a save of a damaged guard, the next process may or may not find
 * an intact slot.
 */

import type { Damage } from "../engine/trace.ts";
import type { DamageKind, DamagedRecords } from "../schedule/action.ts";
import { MAX_CHUNK_BYTES } from "../../../src/raft/interfaces/storage.ts";
import { bodyIn } from "../../../src/raft/codec/blocks.ts";
import type { SnapshotMark } from "../../../src/raft/storage/log/format.ts";
import type { MayDamage } from "./disk.ts";
import { DurableLog, type DurableRecord } from "./durable-log.ts";
import type { Content, Files } from "./files.ts";
import type { Rng } from "../util/random.ts";

/** Distance between two chunks in the file of a snapshot. */
const CHUNK_HEADER_BYTES = 8;
const CHUNK_DISTANCE = MAX_CHUNK_BYTES + CHUNK_HEADER_BYTES;
/** A header is longer than this, and has no zeros that are never read before it. */
const HEADER_LENGTH = 20;

/** Maximum number of zeros after a record. */
const MAX_PADDING = 7;

export const GUARD = "guard";
/** Positions of the slots in the guard. One intact slot is enough. */
const GUARD_SLOTS = [0, 4096];
const SNAPSHOT = "log/snapshot-";

interface Plan {
  readonly how: DamageKind | "lost-batch";
  readonly records: DamagedRecords;
  readonly rng: Rng;
  readonly mayDamage: MayDamage;
}

/** A part of a file that is damaged. */
interface Place {
  readonly content: Content;
  readonly position: number;
  readonly length: number;
}

export class LogDamage {
  readonly #files: Files;
  readonly #log: DurableLog;
  #plan: Plan | undefined;
  #isLogDamaged = false;
  /** Whether the guard was missing, or had no intact slot, when a process last opened the disk. */
  #isGuardLost = false;
  readonly #places = new Map<string, Place>();

  constructor(files: Files, log: DurableLog) {
    this.#files = files;
    this.#log = log;
  }

  /** Name of the damaged or missing part that a process must have noticed when it opened the disk, if there is one. */
  get foundAtOpen(): string | undefined {
    // A start saves the guard, so it is too late to look at the guard now.
    if (this.#isGuardLost) return GUARD;
    const others = [...this.#log.state.damaged.values()].filter(({ key }) => key !== GUARD);
    // Other damage to a snapshot is noticed when it is read.
    return others.find(({ key, how }) => how === "gone" || !key.startsWith(SNAPSHOT))?.key;
  }

  /** Whether the log itself is damaged. Then its records still count as written. */
  get isLogDamaged(): boolean {
    return this.#isLogDamaged;
  }

  get isFileMissing(): boolean {
    return [...this.#log.state.damaged.values()].some(({ how }) => how === "gone");
  }

  /** Plans damage to the log. */
  plan(plan: Plan): void {
    this.#plan = plan;
  }

  heal(): void {
    this.#plan = undefined;
  }

  /** Returns whether a read of this part of a file encounters damage. */
  isIn(content: Content, position: number, length: number): boolean {
    return [...this.#places].some(
      ([key, place]) =>
        place.content === content &&
        place.position < position + length &&
        position < place.position + place.length &&
        (key !== GUARD || !this.#isGuardReadable()),
    );
  }

  /** Whether a process finds an intact slot in the guard. */
  #isGuardReadable(): boolean {
    const bytes = this.#files.shown.get(GUARD)?.cache;
    return (
      bytes !== undefined && GUARD_SLOTS.some((at) => bodyIn(bytes.subarray(at)) !== undefined)
    );
  }

  /** Must be called after each write to a file. */
  onWritten(content: Content): void {
    // A new record repairs one of the slots.
    if (this.#places.get(GUARD)?.content === content) this.#repair(GUARD);
  }

  /** Must be called after the durable state has changed. Damage to a former snapshot does not matter. */
  onDurable(): void {
    const { damaged, snapshot } = this.#log.state;
    const current = nameOf(snapshot);
    for (const key of damaged.keys())
      if (key.startsWith(SNAPSHOT) && key !== current) this.#repair(key);
  }

  /** Damages the guard. */
  spoilGuard({ how, rng, mayDamage }: Plan): readonly Damage[] | undefined {
    const content = this.#files.shown.get(GUARD);
    // Without a record, a node could not notice that the guard is missing.
    if (content === undefined || this.#log.number === 0 || content.isBeingWritten) return undefined;
    const damage: Damage = { key: GUARD, how: how === "gone" ? "gone" : "rot", entries: "all" };
    if (this.#log.state.damaged.has(GUARD) || !mayDamage([damage])) return undefined;
    if (damage.how === "gone") this.#removeFile(GUARD);
    else for (const slot of GUARD_SLOTS) flip(content, slot * 8 + rng.below(HEADER_LENGTH * 8));
    return this.#record(damage, { content, position: 0, length: content.cache.length });
  }

  /** Damages a chunk of the current snapshot, exchanges two chunks, or removes the file. */
  spoilSnapshot({ how, rng, mayDamage }: Plan): readonly Damage[] | undefined {
    const { snapshot, damaged } = this.#log.state;
    const name = nameOf(snapshot);
    const content = this.#files.shown.get(name);
    if (snapshot === undefined || content === undefined || damaged.has(name)) return undefined;
    if (how === "exchanged" && snapshot.chunks < 2) return undefined;
    const kind = how === "exchanged" || how === "gone" ? how : "rot";
    const damage: Damage = { key: name, how: kind, entries: "all" };
    if (!mayDamage([damage])) return undefined;
    const chunk = rng.below(how === "exchanged" ? snapshot.chunks - 1 : snapshot.chunks);
    const position = chunk * CHUNK_DISTANCE;
    if (kind === "gone") this.#removeFile(name);
    else if (kind === "exchanged") exchangeChunks(content, position);
    else flip(content, position * 8 + rng.below(CHUNK_HEADER_BYTES * 8));
    const length = kind === "exchanged" ? 2 * CHUNK_DISTANCE : CHUNK_DISTANCE;
    return this.#record(damage, { content, position, length });
  }

  /** Must be called before a process opens the disk. Carries out the planned damage to the log. */
  onOpen(): void {
    this.#strike();
    this.#isGuardLost = this.#log.state.damaged.has(GUARD) && !this.#isGuardReadable();
  }

  #strike(): void {
    const planned = this.#plan;
    this.#plan = undefined;
    if (planned === undefined || this.#isLogDamaged) return;
    const { shown } = this.#files;
    // The next process does not read a removed segment, even if the removal is not durable yet.
    const records = this.#log
      .records()
      .filter(({ segment }) => shown.get(segment.name) === segment.content);
    const { how, rng, mayDamage } = planned;
    const at = rng.below(Math.max(1, records.length - 1));
    const record = records[at];
    const next = records[at + 1];
    if (record === undefined || next === undefined) return;
    const isExchanged = how === "exchanged" && next.segment === record.segment;
    const key = `record ${record.number} of the log`;
    const damage: Damage = {
      key,
      how: how === "exchanged" && !isExchanged ? "rot" : how,
      entries: "all",
    };
    if (!mayDamage([damage])) return;
    this.#isLogDamaged = true;
    if (how === "gone" && this.#isNeeded(record.segment.name))
      this.#removeFile(record.segment.name);
    else this.#spoil(planned, damage, record, next);
    const { content } = record.segment;
    this.#record(damage, { content, position: 0, length: content.cache.length });
  }

  /** Whether entries are lost without this segment. Otherwise, a node need not notice that it is missing. */
  #isNeeded(name: string): boolean {
    const { shown } = this.#files;
    const log = new DurableLog();
    log.readAll(shown);
    const others = [...shown].filter(([other]) => other !== name);
    return log.readAll(new Map(others)).lostFrom !== undefined;
  }

  #spoil({ records, rng }: Plan, damage: Damage, record: DurableRecord, next: DurableRecord): void {
    const { content } = record.segment;
    const { position } = record;
    // The last bytes can be zeros that are never read.
    const length = record.next - MAX_PADDING - position;
    if (damage.how === "exchanged") exchange(content, position, next.position, next.next);
    else if (damage.how !== "rot") zero(content, position, record.next);
    else if (records === "state") flip(content, rng.below(HEADER_LENGTH * 8));
    else flip(content, position * 8 + rng.below(length * 8));
  }

  #removeFile(name: string): void {
    this.#files.remove(name).finish();
    this.#files.sync().finish();
  }

  #record(damage: Damage, place: Place): readonly Damage[] {
    this.#log.state.damaged.set(damage.key, damage);
    this.#places.set(damage.key, place);
    return [damage];
  }

  #repair(key: string): void {
    if (this.#log.state.damaged.get(key)?.how === "gone" && key === GUARD) return;
    this.#log.state.damaged.delete(key);
    this.#places.delete(key);
  }
}

function nameOf(snapshot: SnapshotMark | undefined): string {
  return `${SNAPSHOT}${snapshot?.number ?? 0}`;
}

function flip({ disk, cache }: Content, bit: number): void {
  const at = Math.floor(bit / 8);
  for (const bytes of [disk, cache]) bytes[at] = (bytes[at] ?? 0) ^ (1 << (bit % 8));
}

function zero({ disk, cache }: Content, from: number, to: number): void {
  for (const bytes of [disk, cache]) bytes.fill(0, from, to);
}

/** Exchanges the bytes from `first` to `second` with those from `second` to `end`. */
function exchange({ disk, cache }: Content, first: number, second: number, end: number): void {
  for (const bytes of [disk, cache]) {
    const both = [bytes.subarray(second, end), bytes.subarray(first, second)];
    bytes.set(Buffer.concat(both), first);
  }
}

/** Exchanges two chunks, so that each is intact, but in the place of the other one. */
function exchangeChunks(content: Content, first: number): void {
  for (const version of ["disk", "cache"] as const) {
    const bytes = content[version];
    const [second, third] = [first + CHUNK_DISTANCE, first + 2 * CHUNK_DISTANCE];
    // The last chunk can be shorter.
    const padding = Buffer.alloc(Math.max(0, third - bytes.length));
    const chunks = [bytes.subarray(second, third), padding, bytes.subarray(first, second)];
    content[version] = Buffer.concat([bytes.subarray(0, first), ...chunks, bytes.subarray(third)]);
  }
}
