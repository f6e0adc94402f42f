/**
 * Measures the space on the disk, and finds out how much of it new data may take. Two limits apply:
 *
 * - **The reserve** stays free. The log, deletes and the compactions of a database need it.
 * - **The quota** is almost half of the disk, because a member that receives a snapshot has the state twice for a while.
 *
 * Another program can take the reserve. So a part of it is a file of zeros, the ballast, which is removed when the disk is almost full.
 */

import { systemClock, type Timer } from "../../interfaces/clock.ts";
import type { DiskUsage } from "../../interfaces/storage.ts";
import { diskChannel } from "../../util/diagnostics-channels.ts";
import { UNFINISHED, type DiskGauge, type LogFolder } from "./folder.ts";

const MIB = 1024 * 1024;
const BALLAST = "log/ballast";

/** Upper limit of the default reserve in bytes. On a small disk, the default reserve is a third of the disk. */
const MAX_RESERVE_BYTES = 256 * MIB;
const MIN_SEGMENT_BYTES = MIB / 4;

/** Time between two measurements in milliseconds: usually, and when little room is left. */
const INTERVAL_MS = 1000;
const NEAR_INTERVAL_MS = 200;
/** Maximum time in milliseconds between measurements of the folder size. It is long because a database can have thousands of files. */
const COUNT_INTERVAL_MS = 10_000;

/** The settings for disk space. `FileStorageOptions` describes each of them. */
export interface SpaceSettings {
  readonly segmentBytes: number;
  readonly reserveBytes?: number | undefined;
  readonly quotaBytes?: number | undefined;
}

/** Sizes in bytes of the files of snapshots. */
export interface SnapshotSizes {
  readonly current: number;
  /** Total size of the snapshots that are being written or will be dropped. */
  readonly others: number;
}

/** The open log, as far as the meter needs it. */
interface MeasuredLog {
  readonly sizes: () => SnapshotSizes;
  readonly onMeasured: () => void;
}

export class DiskMeter {
  /** The last measurement. `undefined` if none has succeeded. */
  usage: DiskUsage | undefined;
  /** The size for new segments. It shrinks with the space, because a log has at least three of them. */
  segmentBytes: number;
  #log: MeasuredLog = { sizes: () => ({ current: 0, others: 0 }), onMeasured: () => undefined };
  readonly #member: string;
  readonly #folder: LogFolder;
  readonly #gauge: DiskGauge;
  readonly #settings: SpaceSettings;
  /** The last measurement of the folder: its size with and without the log, the bytes exempt from the quota, the free space, and when to measure again. */
  #counted = { usedBytes: 0, stateBytes: 0, passingBytes: 0, freeBytes: 0, expiresAt: 0 };
  /** Size of the ballast, or 0 if there is none. */
  #ballastBytes = 0;
  /** Number of bytes that may be written before the next measurement. */
  #untilNext = Infinity;
  #running: Promise<void> | undefined;
  #timer: Timer | undefined;
  #isClosed = false;

  /** Creates a meter for `folder`. `member` is the name that appears in the published events. */
  constructor(member: string, folder: LogFolder, gauge: DiskGauge, settings: SpaceSettings) {
    this.#member = member;
    this.#folder = folder;
    this.#gauge = gauge;
    this.#settings = settings;
    this.segmentBytes = settings.segmentBytes;
  }

  /** Measures once, and removes the ballast if the start needs its space. */
  async open(): Promise<void> {
    this.#ballastBytes = await this.#gauge.sizeOf(BALLAST);
    await this.#measure().catch(() => undefined);
  }

  /** Measures regularly from now on. */
  async start(log: MeasuredLog): Promise<void> {
    this.#log = log;
    this.#counted.expiresAt = 0;
    await this.#measure().catch(() => undefined);
    this.#run();
  }

  /** Counts written bytes, and measures early after many of them, because a fast disk can fill up between two regular measurements. */
  onWritten(bytes: number): void {
    this.#untilNext -= bytes;
    if (this.#untilNext <= 0) this.#run();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    await this.#running;
  }

  #run(): void {
    if (this.#running !== undefined || this.#isClosed) return;
    this.#timer?.cancel();
    this.#running = this.#measure()
      .then(() => this.#addBallast())
      // For example, a folder was removed in the meantime. The next measurement counts.
      .catch(() => undefined)
      .then(() => {
        this.#running = undefined;
        if (this.#isClosed) return;
        const delayMs = this.#untilNext <= 0 ? 0 : this.isNear ? NEAR_INTERVAL_MS : INTERVAL_MS;
        this.#timer = systemClock.setTimer(delayMs, () => this.#run());
      });
  }

  /** Whether little room is left. */
  get isNear(): boolean {
    return this.usage !== undefined && this.usage.availableBytes < 4 * this.usage.reserveBytes;
  }

  async #measure(): Promise<void> {
    const { freeBytes, totalBytes } = await this.#gauge.space();
    // Count the folder again if the free space has jumped. A count from the middle of a compaction would make it look full for too long.
    const hasChanged = Math.abs(freeBytes - this.#counted.freeBytes) > this.#stepBytes;
    const isDue = this.#untilNext <= 0 || systemClock.now() >= this.#counted.expiresAt;
    if (hasChanged || isDue) await this.#count(freeBytes);
    const capacity = Math.min(totalBytes, 2 * (this.#settings.quotaBytes ?? Infinity));
    const { reserveBytes = Math.floor(Math.min(MAX_RESERVE_BYTES, capacity / 3)) } = this.#settings;
    const { quotaBytes = (totalBytes - 0.75 * reserveBytes) / 2 } = this.#settings;
    if (freeBytes < reserveBytes / 4 && this.#ballastBytes > 0) {
      await this.#folder.remove(BALLAST);
      this.#ballastBytes = 0;
      this.#counted.expiresAt = 0;
      return await this.#measure();
    }
    const { usedBytes, passingBytes } = this.#counted;
    const { current, others } = this.#log.sizes();
    // The next snapshot is written before the current one is removed.
    const neededBytes = Math.max(reserveBytes, current + reserveBytes / 2);
    const aboveReserve = freeBytes + this.#ballastBytes + others - neededBytes;
    const availableBytes = Math.floor(
      Math.min(aboveReserve, quotaBytes - usedBytes + passingBytes),
    );
    this.usage = { usedBytes, freeBytes, reserveBytes, availableBytes };
    this.#log.onMeasured();
    this.#untilNext = Math.min(this.#untilNext, this.#stepBytes);
    // A power of two, so that the size seldom changes, and files can be reused.
    const fitting = 2 ** Math.floor(Math.log2(Math.min(freeBytes, capacity) / 32));
    this.segmentBytes = Math.min(this.#settings.segmentBytes, Math.max(MIN_SEGMENT_BYTES, fitting));
    if (diskChannel.hasSubscribers) diskChannel.publish({ member: this.#member, ...this.usage });
  }

  /** Number of bytes that may be written between two measurements. */
  get #stepBytes(): number {
    if (this.usage === undefined) return Infinity;
    const { availableBytes, reserveBytes, freeBytes } = this.usage;
    return Math.max(availableBytes / 16, Math.min(reserveBytes, freeBytes) / 64);
  }

  async #count(freeBytes: number): Promise<void> {
    this.#untilNext = this.#stepBytes;
    const startedAt = systemClock.now();
    const before = this.#log.sizes().others;
    const usedBytes = await this.#gauge.usedBytes();
    const stateBytes = usedBytes - (await this.#gauge.sizeOf("log"));
    const passingBytes = this.#ballastBytes + Math.max(before, this.#log.sizes().others);
    const now = systemClock.now();
    const ageMs = Math.min(COUNT_INTERVAL_MS, this.isNear ? 20 * (now - startedAt) : Infinity);
    this.#counted = { usedBytes, stateBytes, passingBytes, freeBytes, expiresAt: now + ageMs };
  }

  async #addBallast(): Promise<void> {
    if (this.usage === undefined || this.#isClosed) return;
    const { freeBytes, reserveBytes } = this.usage;
    if (freeBytes < reserveBytes) return;
    const { segmentBytes } = this.#settings;
    // A large database needs more ballast: at its start, it must write its large write buffer to a file.
    const segments = this.#counted.stateBytes > 2 * segmentBytes ? 4 : 1;
    const size = Math.floor(Math.min(segments * segmentBytes, reserveBytes / 4));
    if (size <= this.#ballastBytes) return;
    const unfinished = `${BALLAST}${UNFINISHED}`;
    try {
      await this.#folder.create(unfinished, size);
      await this.#folder.rename(unfinished, BALLAST);
      this.#ballastBytes = size;
    } finally {
      await this.#folder.remove(unfinished);
    }
  }
}
