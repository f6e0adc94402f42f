/**
 * Keeps the disks of the cluster from filling up. Each member tells the leader how much space it has. While a voter has none, the
 * leader refuses new data, and accepts only the commands that the state machine names (see `StateMachine.whenDiskIsFull`).
 *
 * The leader decides before a command enters the log. So disks have no influence on `apply`, and all members keep the same state.
 */

import { nameOf } from "../../core/bootstrap.ts";
import { isVoter } from "../../core/membership.ts";
import { configurationOf, type RaftState } from "../../core/state.ts";
import type { LogIndex, NodeId } from "../../core/types.ts";
import { isRaftError, messageOf, rejection, type RaftError } from "../errors.ts";
import type { Run } from "../interfaces/hooks/runner.ts";
import { whenDiskIsFull } from "../interfaces/state-machine.ts";
import type { DiskUsage, SpaceLevel } from "../interfaces/storage.ts";
import type { SpaceReport } from "../interfaces/transport.ts";
import { ENTRY_HEADER_BYTES } from "../codec/log-entries.ts";
import { sizeOf } from "../util/format.ts";
import { warningEvery } from "../util/logging.ts";
import type { Handlers, Host, Part, PartSettings } from "./part.ts";

const KIB = 1024;

/** Maximum time between two reports in milliseconds. */
const REPORT_MS = 1000;
/** Time for which a report stays valid. After that, the member has probably stopped, and the others continue without it. */
const REPORT_LIFE_MS = 5 * REPORT_MS;
/** Time without progress after which the leader stops waiting for a member that is behind in applying entries. */
const STALLED_MS = 2 * REPORT_MS;

/** Bytes of commands between two marks. A mark records the log index, and the leader keeps at most `MAX_MARKS` marks. */
const MARK_BYTES = 64 * KIB;
const MAX_MARKS = 1024;

/** Appends below this size are stored even if the disk is almost full, because they probably delete something. */
const SMALL_APPEND_BYTES = 64 * KIB;
/** Upper limit of the space that large writes must leave free. Below this limit, they leave an eighth of the reserve free. */
const MAX_FLOOR_BYTES = 8 * KIB * KIB;

/** Minimum time between two calls of `DurableState.reclaim` in milliseconds: usually, and when space is low. */
const RECLAIM_MS = 10_000;
const URGENT_RECLAIM_MS = 1000;

/** Time for which a member refuses snapshots after one did not fit on its disk. A later snapshot may fit if data was deleted. */
const SNAPSHOT_PAUSE_MS = 10_000;

/** Minimum time between two warnings about the same thing. */
const WARNING_MS = 60_000;

/** Advice for a full disk. It mentions the quota, because data can reach its quota even on a disk with much free space. */
const ADVICE = "delete data, enlarge the disk, or raise the quota (--quota-mib, quotaBytes)";

/** The last report of a member. */
interface Known extends SpaceReport {
  readonly receivedAt: number;
  /** When the member has last applied entries, or had none to apply. */
  readonly advancedAt: number;
}

export class Space implements Part {
  readonly moment = "after sending";
  readonly messages: Handlers<SpaceReport> = { SpaceReport: (report) => this.#onReport(report) };
  /** The space level of this member's disk. */
  level: SpaceLevel = "ok";
  /** On the leader, the lowest applied index among the voters that are not stalled. `Infinity` on other members. */
  slowestIndex: LogIndex = Infinity;
  readonly #settings: PartSettings;
  readonly #node: Host;
  #usage: DiskUsage | undefined;
  /** The reports that this leader has, including its own. */
  readonly #known = new Map<NodeId, Known>();
  #reported = { at: -Infinity, to: "", lastApplied: 0, level: "ok" as SpaceLevel };
  /** The voter with the least space, if it has no room for new data. */
  #fullest: { readonly name: string; readonly level: SpaceLevel } | undefined;
  /** Total bytes of accepted commands. Above `#limitBytes`, the leader refuses most commands until the members have caught up. */
  #acceptedBytes = 0;
  #limitBytes = Infinity;
  /** Log indexes with the value of `#acceptedBytes`, in ascending order. */
  #marks: { readonly index: LogIndex; readonly bytes: number }[] = [];
  #reclaimAt = 0;
  /** Until when this member refuses snapshots. */
  #refusesUntil = -Infinity;
  readonly #warn: (text: string, subject: string) => void;

  constructor(settings: PartSettings, node: Host) {
    this.#node = node;
    this.#settings = settings;
    this.#warn = warningEvery(WARNING_MS, settings);
  }

  /** Size limit in bytes for the commands since the last snapshot. The same limit applies to the older commands that the log keeps. */
  get logBytes(): number {
    if (this.#usage === undefined) return Infinity;
    const { availableBytes, reserveBytes, freeBytes } = this.#usage;
    return Math.max(MARK_BYTES, availableBytes / 8, Math.min(reserveBytes, freeBytes) / 32);
  }

  /** Whether the storage measures its disk. */
  get isMeasured(): boolean {
    return this.#usage !== undefined;
  }

  /** Returns the level of a member's disk, if this leader knows it. */
  levelOf(id: NodeId): SpaceLevel | undefined {
    return this.#known.get(id)?.level;
  }

  /** Returns whether `bytes` more bytes can be written while a minimum stays free. If not, logs a warning that `what` does not fit. */
  hasRoomFor(bytes: number, what: string): boolean {
    const usage = this.#settings.storage.diskUsage;
    if (usage === undefined) return true;
    const { freeBytes, reserveBytes } = usage;
    if (freeBytes - bytes >= Math.min(MAX_FLOOR_BYTES, reserveBytes / 8)) return true;
    this.#warn(
      `${what} does not fit on the disk, which has ${sizeOf(freeBytes)} free: delete data or enlarge the disk`,
      what,
    );
    return false;
  }

  /** Stages a chunk of `what`, and resolves with whether it has fitted. Another program can fill the disk between two measurements. */
  async stage(id: string, chunk: number, bytes: Uint8Array, what: string): Promise<boolean> {
    if (!this.hasRoomFor(bytes.length, what)) return false;
    try {
      await this.#settings.storage.stageChunk(id, chunk, bytes);
      return true;
    } catch (error) {
      if (!isRaftError(error, "RAFT_NO_SPACE")) throw error;
      this.#warn(`${what} does not fit on the disk: delete data or enlarge the disk`, what);
      return false;
    }
  }

  /** Like `stage`, for the snapshot of another member. */
  async receive(id: string, chunk: number, bytes: Uint8Array): Promise<boolean> {
    const fits = await this.stage(id, chunk, bytes, "the snapshot of another member");
    if (!fits) this.#refusesUntil = this.#settings.clock.now() + SNAPSHOT_PAUSE_MS;
    return fits;
  }

  /** Returns whether a member has asked this leader to send no snapshot now. */
  refusesSnapshots(id: NodeId): boolean {
    return this.#known.get(id)?.refusesSnapshots === true;
  }

  /** Returns whether this member has room to continue receiving a snapshot. `bytes` is the size received so far. */
  canReceive(bytes: number): boolean {
    const { clock, stateMachine, storage } = this.#settings;
    if (clock.now() < this.#refusesUntil) return false;
    // A durable state needs room for a second copy of the chunks, but it can give up its present data for that.
    const { durable } = stateMachine;
    const ownBytes = Math.max(0, (storage.diskUsage?.usedBytes ?? 0) - bytes);
    const freedBytes = durable?.discard === undefined ? 0 : ownBytes;
    const copyBytes = durable === undefined ? 0 : Math.max(0, bytes - freedBytes);
    if (this.hasRoomFor(copyBytes, "the snapshot of another member")) return true;
    this.#refusesUntil = clock.now() + SNAPSHOT_PAUSE_MS;
    return false;
  }

  /**
   * Returns whether this member can store the entries of a leader. They need three times their size: once in the log, twice in a database.
   */
  canAppend(entries: readonly object[]): boolean {
    if (this.level !== "exhausted") return true;
    let bytes = 0;
    for (const entry of entries)
      if ("payload" in entry && entry.payload instanceof Uint8Array) bytes += entry.payload.length;
    return bytes < SMALL_APPEND_BYTES || this.hasRoomFor(3 * bytes, "the log of the leader");
  }

  /** Returns an error if this leader must refuse the command for lack of space. Otherwise adds its size to the accepted bytes. */
  refusalOf(command: Uint8Array): RaftError | undefined {
    // `Proposals` refuses other types.
    if (!(command instanceof Uint8Array)) return undefined;
    const isCrowded = this.#acceptedBytes > this.#limitBytes;
    const refusal = isCrowded || this.#fullest ? this.#judge(command, isCrowded) : undefined;
    if (refusal === undefined) this.#acceptedBytes += ENTRY_HEADER_BYTES + command.length;
    return refusal;
  }

  /**
   * Like `refusalOf`, for the entries of a command that the leader has run. It counts their size instead of that of the command. A run that
   * does not make the state smaller needs room, and only a small one may use the reserve.
   */
  refusalOfRun(
    bytes: number,
    commandBytes: number,
    run: Pick<Run, "shrinks">,
  ): RaftError | undefined {
    const { storage, name } = this.#settings;
    const isTooLarge = bytes > KIB && bytes > (storage.diskUsage?.availableBytes ?? Infinity);
    const fullest = this.#fullest ?? (isTooLarge ? { name, level: "full" } : undefined);
    const needsRoom = fullest !== undefined && (bytes > KIB || fullest.level === "exhausted");
    if (
      needsRoom &&
      !(
        run.shrinks() &&
        (bytes < SMALL_APPEND_BYTES || this.hasRoomFor(bytes, "the patch of a command"))
      )
    )
      return noSpaceOn(fullest.name);
    this.#acceptedBytes += Math.max(0, bytes - commandBytes);
    return undefined;
  }

  #onReport(report: SpaceReport): void {
    const { state } = this.#node;
    if (state.leadership?.progress.has(report.from) === true) this.#record(report, state);
  }

  /** Updates and reports the disk level. Skips both while a snapshot is received, because that fills the disk only briefly. */
  onTurn(): void {
    const { state, snapshots } = this.#node;
    const isReceiving = snapshots.incoming.takesSpace;
    const usage = this.#settings.storage.diskUsage;
    if (usage !== undefined) {
      const refusesSnapshots = state.now < this.#refusesUntil;
      if (!isReceiving && !refusesSnapshots) this.#setLevel(usage);
      this.#usage = usage;
      if (!isReceiving) this.#report(state, usage, refusesSnapshots);
      this.#reclaim(state.now, usage);
    }
    if (this.#known.size === 0) return;
    if (state.leadership === undefined) return this.#onStepDown();
    if (this.#acceptedBytes - (this.#marks.at(-1)?.bytes ?? -Infinity) < MARK_BYTES) {
      // Reports expire even if no other one arrives.
      if (usage === undefined || isReceiving) this.#decide(state);
      return;
    }
    this.#marks.push({ index: state.log.lastIndex, bytes: this.#acceptedBytes });
    if (this.#marks.length > MAX_MARKS) this.#marks.shift();
  }

  #judge(command: Uint8Array, isCrowded: boolean): RaftError | undefined {
    let advice: ReturnType<typeof whenDiskIsFull>;
    try {
      advice = whenDiskIsFull(this.#settings.stateMachine, command);
    } catch (cause) {
      return rejection("RAFT_INVALID_COMMAND", messageOf(cause), { cause });
    }
    const fullest = this.#fullest;
    const isRefused =
      advice === "refuse" || (advice === "use-reserve" && fullest?.level === "exhausted");
    if (fullest !== undefined && isRefused) return noSpaceOn(fullest.name);
    if (!isCrowded || (advice === "accept" && command.length <= KIB)) return undefined;
    const text = "disk space is low, and the members must first store the earlier commands";
    return rejection("RAFT_OVERLOADED", text);
  }

  #setLevel(usage: DiskUsage): void {
    const former = this.level;
    const level = levelOf(usage, former);
    this.level = level;
    if (level === former) return;
    const { logger } = this.#settings;
    const { usedBytes, freeBytes, availableBytes } = usage;
    const sizes = `the data takes ${sizeOf(usedBytes)}, and ${sizeOf(freeBytes)} are free`;
    if (isFull(level) && !isFull(former))
      logger.error(`the disk has no room for new data: ${sizes}; ${ADVICE}`);
    else if (isFull(former) && !isFull(level))
      logger.info(`the disk has room for new data again: ${sizes}`);
    else if (level === "low")
      this.#warn(
        `disk space is low: ${sizes}; there is room for ${sizeOf(availableBytes)} more`,
        level,
      );
  }

  #report(
    state: Readonly<RaftState>,
    { availableBytes, reserveBytes, freeBytes }: DiskUsage,
    refusesSnapshots: boolean,
  ): void {
    const { leader: to, lastApplied, now, currentTerm: term } = state;
    if (to === undefined) return;
    const { raft, transport } = this.#settings;
    const level = refusesSnapshots ? "full" : this.level;
    const last = this.#reported;
    // If space is low, the leader needs frequent reports of the applied index to limit new commands.
    const isUrgent = lastApplied !== last.lastApplied && availableBytes < 16 * reserveBytes;
    const isDue = now - last.at >= (isUrgent ? raft.heartbeatIntervalMs : REPORT_MS);
    if (!isDue && to === last.to && level === last.level) return;
    this.#reported = { at: now, to, lastApplied, level };
    // A command takes up to three times its size for a while.
    const spareBytes = Math.max(availableBytes, Math.min(reserveBytes, freeBytes) / 4);
    const windowBytes = Math.floor(Math.max(2 * MARK_BYTES, spareBytes / 3));
    const header = { type: "SpaceReport", from: raft.id, to, term } as const;
    const report = { ...header, level, windowBytes, lastApplied, refusesSnapshots };
    if (to === raft.id) this.#record(report, state);
    else transport.send(report);
  }

  #record(report: SpaceReport, state: Readonly<RaftState>): void {
    const { from, lastApplied } = report;
    const receivedAt = this.#settings.clock.now();
    const former = this.#known.get(from);
    const isStuck = lastApplied === former?.lastApplied && lastApplied < state.commitIndex;
    const advancedAt = isStuck ? former.advancedAt : receivedAt;
    this.#known.set(from, { ...report, receivedAt, advancedAt });
    this.#decide(state);
  }

  /** Derives from the reports which commands this leader accepts. Learners do not count: the cluster does not depend on them. */
  #decide(state: Readonly<RaftState>): void {
    const now = this.#settings.clock.now();
    const former = this.#fullest;
    this.#fullest = undefined;
    this.#limitBytes = Infinity;
    this.slowestIndex = Infinity;
    for (const [id, { level, windowBytes, lastApplied, receivedAt, advancedAt }] of this.#known) {
      if (now - receivedAt > REPORT_LIFE_MS) this.#known.delete(id);
      if (!this.#known.has(id) || !isVoter(configurationOf(state), id)) continue;
      if (level === "exhausted" || (level === "full" && this.#fullest === undefined))
        this.#fullest = { name: nameOf(id), level };
      if (now - advancedAt > STALLED_MS) continue;
      const stored = this.#marks.findLast(({ index }) => index <= lastApplied) ?? this.#marks[0];
      const limitBytes = (stored?.bytes ?? this.#acceptedBytes) + windowBytes;
      this.#limitBytes = Math.min(this.#limitBytes, limitBytes);
      this.slowestIndex = Math.min(this.slowestIndex, lastApplied);
    }
    const { logger } = this.#settings;
    if (former === undefined && this.#fullest !== undefined)
      logger.warn(`refuses new data, because the disk of ${this.#fullest.name} has no room`);
    if (former !== undefined && this.#fullest === undefined) logger.info("accepts new data again");
  }

  #onStepDown(): void {
    this.#known.clear();
    this.#marks = [];
    this.#fullest = undefined;
    this.#limitBytes = Infinity;
    this.slowestIndex = Infinity;
  }

  /** Lets a durable state return the space of deleted data. `stop` does not wait for it, because closing the state ends it. */
  #reclaim(now: number, { freeBytes, reserveBytes }: DiskUsage): void {
    const { stateMachine, clock } = this.#settings;
    const intervalMs = this.level === "ok" ? RECLAIM_MS : URGENT_RECLAIM_MS;
    if (now < this.#reclaimAt + intervalMs || stateMachine.durable?.reclaim === undefined) return;
    this.#reclaimAt = Infinity;
    // A thorough run also rewrites live data, which needs free space for a while.
    const isThorough = isFull(this.level) && freeBytes > reserveBytes / 2;
    void stateMachine.durable
      .reclaim(isThorough ? "thorough" : this.level === "ok" ? "usual" : "urgent")
      .catch((error: unknown) => {
        this.#warn(`cannot return the space of deleted data: ${messageOf(error)}`, "reclaim");
      })
      .then(() => (this.#reclaimAt = clock.now()));
  }
}

export function isFull(level: SpaceLevel): boolean {
  return level === "full" || level === "exhausted";
}

/** Returns how full a disk is. A full disk counts as full until it has a margin of free space, because disk usage fluctuates. */
function levelOf(
  { availableBytes, reserveBytes, usedBytes }: DiskUsage,
  former: SpaceLevel,
): SpaceLevel {
  if (availableBytes < -0.75 * reserveBytes) return "exhausted";
  if (availableBytes <= (isFull(former) ? reserveBytes / 16 : 0)) return "full";
  return availableBytes < Math.max(usedBytes / 4, reserveBytes / 2) ? "low" : "ok";
}

function noSpaceOn(name: string): RaftError {
  return rejection("RAFT_NO_SPACE", `the disk of ${name} has no room for new data: ${ADVICE}`);
}
