/**
 * A disk with the files of a log. It has the faults that the contract of `LogFolder` allows, and no others. The log engine is
 * the one that ships.
 *
 * A crash keeps any of the sectors that were being written, and can undo changes of names that were not synced. In half of the
 * crashes the page cache survives, as if only the process was killed. The next process can then read data that is not on the
 * disk yet.
 */

import type { Damage } from "../engine/trace.ts";
import { RaftError } from "../../../src/raft/errors.ts";
import type { LogFile, LogFolder } from "../../../src/raft/storage/log/folder.ts";
import type { Device, DiskFailure, WriteKind } from "./device.ts";
import type { MayDamage, SimDisk } from "./disk.ts";
import { DurableLog, isSegment } from "./durable-log.ts";
import type { DurableChange, DurableState } from "./durable-state.ts";
import type { Rng } from "../util/random.ts";
import type { DamageKind, DamagedRecords } from "../schedule/action.ts";
import type { Actor } from "../engine/scheduler.ts";
import { Files, type Content, type Effect } from "./files.ts";
import { GUARD, LogDamage } from "./log-damage.ts";

/** A write to an existing part of a file. */
const WRITE: WriteKind = { sync: true, needsRoom: false, isGuard: false };
/** A change of a name, which becomes durable later. */
const RENAME: WriteKind = { ...WRITE, sync: false };

export class LogDisk implements SimDisk {
  readonly device: Device;
  readonly #files: Files;
  readonly #log = new DurableLog();
  readonly #damage: LogDamage;
  #owner: Actor | undefined;
  /** Number of later reads of entries or chunks that will return a wrong bit. */
  #rot = 0;
  /** Whether a record is being written. */
  #isWriting = false;

  constructor(device: Device) {
    this.device = device;
    this.#files = new Files(
      () => device.rng.fraction(),
      (message) => {
        throw new Error(`the log violates the contract of LogFolder: ${message}`);
      },
    );
    this.#damage = new LogDamage(this.#files, this.#log);
  }

  get durable(): DurableState {
    return this.#log.state;
  }

  get foundAtOpen(): string | undefined {
    return this.#damage.foundAtOpen;
  }

  rotNext(): void {
    this.#rot += 1;
  }

  damage(
    how: DamageKind,
    records: DamagedRecords,
    rng: Rng,
    mayDamage: MayDamage,
  ): readonly Damage[] | undefined {
    const plan = { how, records, rng, mayDamage };
    if (records === "guard") return this.#damage.spoilGuard(plan);
    if (records === "snapshot") return this.#damage.spoilSnapshot(plan);
    this.#damage.plan(plan);
    return [];
  }

  loseBatch(rng: Rng, mayDamage: MayDamage): void {
    this.#damage.plan({ how: "lost-batch", records: "log", rng, mayDamage });
  }

  heal(): void {
    this.device.heal();
    this.#damage.heal();
    this.#rot = 0;
  }

  crash(): number {
    const before = this.#log.number;
    const how = this.device.rng.chance(500_000) ? "power" : "kill";
    this.#files.crash(how);
    this.#readAll();
    const isLost = this.#isWriting && this.#log.number === before;
    this.#isWriting = false;
    this.#owner = undefined;
    return isLost ? 1 : 0;
  }

  openFor(actor: Actor): LogFolder {
    this.#damage.onOpen();
    const { device } = this;
    const files = this.#files;
    return {
      open: () =>
        device.read(actor, () => {
          if (this.#owner !== undefined)
            throw new RaftError("RAFT_DATA_IN_USE", "the log is in use");
          this.#owner = actor;
        }),
      list: () =>
        device.read(actor, () => {
          if (this.#damage.isFileMissing) device.hooks.onFault("damage");
          return [...files.shown.keys()];
        }),
      create: (name, size) =>
        this.#change(actor, { ...WRITE, needsRoom: true }, () => files.create(name, size)),
      openFile: (name) => device.read(actor, () => this.#fileFor(actor, files.contentOf(name))),
      rename: (from, to) => this.#change(actor, RENAME, () => files.rename(from, to)),
      remove: (name) => this.#change(actor, RENAME, () => files.remove(name)),
      sync: () =>
        this.#change(
          actor,
          WRITE,
          () => files.sync(),
          () => this.#onNames(),
        ),
      close: async () => {
        if (this.#owner === actor) this.#owner = undefined;
      },
    };
  }

  #fileFor(actor: Actor, content: Content): LogFile {
    const name = this.#files.nameOf(content);
    let isOpen = true;
    const mustBeOpen = (): void => {
      if (!isOpen) throw new Error(`EBADF: ${name} is closed`);
    };
    return {
      size: content.cache.length,
      write: (bytes, position) => {
        const needsRoom = position + bytes.length > content.cache.length;
        return this.#change(
          actor,
          { ...WRITE, needsRoom, isGuard: this.#files.nameOf(content) === GUARD },
          () => {
            mustBeOpen();
            this.#isWriting ||= isSegment(this.#files.nameOf(content));
            return this.#files.write(content, bytes, position);
          },
          (failure) => this.#onWritten(content, position, failure),
        );
      },
      read: (position, length) =>
        this.device.read(actor, () => {
          mustBeOpen();
          if (this.#damage.isIn(content, position, length)) this.device.hooks.onFault("damage");
          return this.#rotten(name, position, copyOf(content.cache, position, length));
        }),
      close: async () => {
        isOpen = false;
      },
    };
  }

  /** Returns what a read returns: with one wrong bit if it reads entries or a chunk, and a fault is pending. */
  #rotten(name: string, position: number, bytes: Buffer): Buffer {
    // A start reads whole segments. There, a wrong bit in the last record would look like a write that a crash has torn.
    const isStart = name === GUARD || (isSegment(name) && position === 0);
    if (this.#rot === 0 || isStart || bytes.length === 0) return bytes;
    // The first read of a process only needs the time of the last entry, and would use up most faults.
    if (this.device.rng.chance(500_000)) return bytes;
    this.#rot -= 1;
    this.device.hooks.onFault("rot");
    const at = this.device.rng.below(bytes.length);
    bytes[at] = (bytes[at] ?? 0) ^ (1 << this.device.rng.below(8));
    return bytes;
  }

  async #change(
    actor: Actor,
    kind: WriteKind,
    begin: () => Effect,
    onEnd: (failure: DiskFailure | undefined) => void = () => undefined,
  ): Promise<void> {
    if (!actor.isAlive) return await new Promise(() => undefined);
    const effect = begin();
    await this.device.write(actor, kind, (failure) => {
      if (failure === undefined || failure.batch === "kept") effect.finish();
      else effect.breakOff(failure.batch === "dropped" ? "dropped" : "torn");
      onEnd(failure);
    });
  }

  #onWritten(content: Content, position: number, failure: DiskFailure | undefined): void {
    if (isSegment(this.#files.nameOf(content))) this.#isWriting = false;
    if (failure !== undefined) return this.#readAll();
    this.#damage.onWritten(content);
    this.#notify(this.#log.onWritten(content, position));
  }

  #onNames(): void {
    const { onReached } = this.device.hooks;
    const before = new Set(this.#log.segments.map(({ content }) => content));
    if (!this.#damage.isLogDamaged) this.#notify(this.#log.onNames(this.#files.durable));
    const now = new Set(this.#log.segments.map(({ content }) => content));
    const given = [...before].filter((content) => !now.has(content)).length;
    if (given > 0) onReached("segmentsGivenUp", given);
    if (now.size + given > before.size) onReached("segmentsMade", now.size + given - before.size);
  }

  #readAll(): void {
    // Damaged records still count as written, and nothing changes any more, because the log cannot be opened.
    if (!this.#damage.isLogDamaged) this.#notify(this.#log.readAll(this.#files.durable));
  }

  #notify(change: DurableChange | undefined): void {
    if (change === undefined) return;
    this.device.hooks.onDurable(change);
    this.#damage.onDurable();
  }
}

function copyOf(file: Buffer, position: number, length: number): Buffer {
  return Buffer.from(file.subarray(position, position + length));
}
