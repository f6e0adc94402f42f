/**
 * Computes and compares checksums of states. Members of different versions compare them, so the computation must never change.
 *
 * A checksum is a list of parts, each with the sum of the hashes of its records. The hash of a path decides whether a part begins there. So a
 * record that is missing or additional changes only its own part, and the parts that differ show where the states do.
 */

import { privateText } from "../../util/logging.ts";
import { crc32 } from "node:zlib";
import { compareText, sortedByKey } from "../../codec/text.ts";
import { MAX_PARTS } from "../../codec/verification.ts";
import type {
  Checksum,
  ChecksumPart,
  Difference,
  StateRecord,
} from "../../interfaces/verification.ts";
import type { LogIndex } from "../../../core/types.ts";
import { messageOf } from "../../errors.ts";
import type { Clock } from "../../interfaces/clock.ts";
import type { ChecksumReport, ChecksumRequest } from "../../interfaces/transport.ts";
import { pause } from "../../util/scope.ts";
import type { Host, PartSettings } from "../part.ts";
import { restAfter } from "../../util/rest.ts";

type Part = { -readonly [Name in keyof ChecksumPart]: ChecksumPart[Name] };

/** The level of the first part of a table. It is higher than that of any hash. */
const TABLE_LEVEL = 33;
const MAX_TABLES = MAX_PARTS / 2;

/** Sums stay exact below this number. */
const MODULUS = 2 ** 52;

const MAX_LABEL_LENGTH = 200;
const MAX_DIFFERENCES = 20;

export class ChecksumBuilder {
  records = 0;
  #level = 0;
  #parts: Part[] = [];
  /** The name of the last table, with its slash. */
  #prefix: string | undefined;
  #tables = 0;

  /** Adds a record to the checksum. Throws if the state has too many tables. Until `finish`, the parts hold paths instead of keys. */
  add([path, value]: StateRecord): void {
    const ofPath = crc32(path);
    const isInTable =
      this.#prefix !== undefined &&
      path.startsWith(this.#prefix) &&
      (this.#prefix !== "" || !path.includes("/"));
    const level = isInTable ? Math.clz32(mixed(ofPath)) : this.#beginTable(path);
    let part = this.#parts.at(-1);
    if (part === undefined || level >= this.#level) {
      const table = this.#prefix ?? "";
      part = { table, first: path, last: path, level, sum: 0, records: 0, isDamaged: false };
      this.#parts.push(part);
    }
    part.last = path;
    part.sum = sumOf(part.sum, mixed(value === undefined ? ~ofPath : crc32(value, ofPath)));
    part.records += 1;
    part.isDamaged ||= value === undefined;
    this.records += 1;
    while (this.#parts.length > MAX_PARTS) this.#parts = coarsened(this.#parts, (this.#level += 1));
  }

  finish(): Checksum {
    const parts = this.#parts.map((part) => ({
      ...part,
      table: labelOf(part.table.slice(0, -1)),
      first: labelOf(part.first.slice(part.table.length)),
      last: labelOf(part.last.slice(part.table.length)),
    }));
    return { level: this.#level, parts };
  }

  /** Starts the table that contains `path`, and returns the level of its first part. Paths without a slash belong to the unnamed table. */
  #beginTable(path: string): number {
    const prefix = path.slice(0, path.indexOf("/") + 1);
    this.#prefix = prefix;
    if ((this.#tables += 1) <= MAX_TABLES) return TABLE_LEVEL;
    throw new RangeError(`the records must be in order, and have at most ${MAX_TABLES} tables`);
  }
}

/** Returns the overall checksum and the number of records. Equal states have the same checksum, whatever the order of their records. */
export function totalOf({ parts }: Checksum): {
  readonly checksum: string;
  readonly records: number;
} {
  const sum = parts.reduce((total, part) => sumOf(total, part.sum), 0);
  const records = parts.reduce((total, part) => total + part.records, 0);
  return { checksum: sum.toString(16).padStart(13, "0"), records };
}

/** Returns the ranges in which a state is damaged, or differs from another one. */
export function differencesOf(own: Checksum, other: Checksum): readonly Difference[] {
  const level = Math.max(own.level, other.level);
  const [ours, theirs] = [coarsened(own.parts, level), coarsened(other.parts, level)];
  const parts = [
    ...ours.filter((part) => part.isDamaged),
    ...only(ours, theirs),
    ...only(theirs, ours),
  ];
  parts.sort((a, b) => compareText(a.table, b.table) || compareText(a.first, b.first));
  const ranges: Pick<Part, keyof Difference>[] = [];
  for (const { table, first, last } of parts) {
    const before = ranges.findLast((range) => range.table === table);
    // Half of the ranges are kept for further tables.
    if (before === undefined || (first > before.last && 2 * ranges.length < MAX_DIFFERENCES))
      ranges.push({ table, first, last });
    else if (last > before.last) before.last = last;
  }
  return ranges.slice(0, MAX_DIFFERENCES);
}

function only(parts: readonly Part[], others: readonly Part[]): readonly Part[] {
  const known = new Set(others.map(({ sum, records }) => `${sum}/${records}`));
  return parts.filter(({ sum, records }) => !known.has(`${sum}/${records}`));
}

/** Merges each part whose level is below `level` into the preceding part. */
function coarsened(parts: readonly ChecksumPart[], level: number): Part[] {
  const joined: Part[] = [];
  for (const part of parts) {
    const before = joined.at(-1);
    if (before === undefined || part.level >= level) {
      joined.push({ ...part });
      continue;
    }
    before.last = part.last;
    before.sum = sumOf(before.sum, part.sum);
    before.records += part.records;
    before.isDamaged ||= part.isDamaged;
  }
  return joined;
}

function sumOf(left: number, right: number): number {
  return left + right < MODULUS ? left + right : left + right - MODULUS;
}

/** The last step of MurmurHash3. A CRC is linear, so a sum of CRCs would often stay the same if two keys exchange their values. */
function mixed(hash: number): number {
  const first = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  const second = Math.imul(first ^ (first >>> 13), 0xc2b2ae35);
  return (second ^ (second >>> 16)) >>> 0;
}

function labelOf(text: string): string {
  return text.slice(0, MAX_LABEL_LENGTH).toWellFormed();
}

/** Time in milliseconds after which the computation lets the event loop handle other events. */
const TURN_MS = 4;

/** While commands are being applied, the computation rests after each turn. It rests less if a caller waits. */
const REST = {
  usual: { factor: 9, maxMs: 90 * TURN_MS },
  awaited: { factor: 2, maxMs: 20 * TURN_MS },
};

/** The reason that a member reports if it had already applied later commands when the request arrived. It is a part of the format. */
export const MISSED = "it had passed the log index of the check";

/** A member's part in one check: it waits for the log index, captures its state there, and computes the checksum while later commands are applied. */
export class Reading {
  readonly request: ChecksumRequest;
  /** When the leader last asked for this checksum, as a time of `CheckHost.awakeMs`. */
  askedAt = 0;
  /** Whether a caller of `verify` was waiting at that time. */
  isAwaited = false;
  /** The checksum, or the reason why there is none. `undefined` until the computation has ended. */
  result: Pick<ChecksumReport, "checksum" | "problem"> | undefined;
  readonly #builder = new ChecksumBuilder();
  readonly #clock: Clock;
  readonly #stateIndex: () => LogIndex;
  readonly #ending = new AbortController();
  #hasBegun = false;

  constructor(request: ChecksumRequest, clock: Clock, stateIndex: () => LogIndex) {
    this.request = request;
    this.#clock = clock;
    this.#stateIndex = stateIndex;
  }

  /** The log index at which `apply` must pause, until the state is captured. */
  get awaitedIndex(): LogIndex | undefined {
    return this.#hasBegun || this.result !== undefined ? undefined : this.request.index;
  }

  /** A counter that increases while this member makes progress on the check. */
  get progress(): number {
    return Math.min(this.#stateIndex(), this.request.index) + this.#builder.records;
  }

  /** Stops the computation and records `problem` as its result, unless it already has a result. */
  giveUp(problem: string): void {
    this.result ??= { checksum: undefined, problem };
    this.#ending.abort();
  }

  /** Captures the state and computes its checksum. The state machine must be idle. Resolves when `result` is set, and never rejects. */
  async begin({ stateMachine }: PartSettings, { applier }: Host): Promise<void> {
    this.#hasBegun = true;
    try {
      await applier.capture(() => this.#compute(stateMachine.records?.()));
    } catch (error) {
      this.giveUp(
        `it cannot read its state: ${privateText("RAFT_APPLY_FAILED", messageOf(error).slice(0, 150))}`,
      );
    }
  }

  async #compute(
    records: Iterable<StateRecord> | AsyncIterable<readonly StateRecord[]> | undefined,
  ): Promise<void> {
    if (records === undefined) return this.giveUp("its state machine has no method records");
    if (Symbol.asyncIterator in records) await this.#read(records);
    else for (const record of sortedByKey(records)) this.#builder.add(record);
    this.result ??= { checksum: this.#builder.finish(), problem: undefined };
  }

  async #read(pages: AsyncIterable<readonly StateRecord[]>): Promise<void> {
    const clock = this.#clock;
    let [since, index] = [clock.now(), this.#stateIndex()];
    for await (const page of pages) {
      if (this.result !== undefined) return;
      for (const record of page) this.#builder.add(record);
      const workedMs = clock.now() - since;
      if (workedMs < TURN_MS) continue;
      const isBusy = this.#stateIndex() > index;
      index = this.#stateIndex();
      const rest = this.isAwaited ? REST.awaited : REST.usual;
      if (isBusy) await pause(clock, restAfter(workedMs, rest), this.#ending.signal);
      else await new Promise<void>((resolve) => clock.defer(resolve));
      since = clock.now();
    }
  }
}
