/**
 * Applies the log to the state of a definition, and answers reads. It runs no command: the log has their results and their patches, which
 * `runner.ts` has made on the leader. So the state depends on the log alone, and not on the code of this member.
 */

import { assert } from "../../core/assert.ts";
import type { LogIndex } from "../../core/types.ts";
import { isRaftError, RaftError, rejection, type RaftErrorCode } from "../../raft/errors.ts";
import type { AppliedCommand } from "../../raft/interfaces/state-machine.ts";
import type { StateRecord } from "../../raft/interfaces/verification.ts";
import { Notifier, Wait, Waits } from "../../raft/interfaces/waiting.ts";
import { atLimit, BOUNDS, type Bounds } from "../../raft/util/bounds.ts";
import { isObject } from "../../raft/util/objects.ts";
import { isRefusal } from "../../raft/util/refusal.ts";
import { Activity } from "./activity.ts";
import { commandFrom, describeThrown, errorLine, lineOf, MARK, NOT_JSON } from "./commands.ts";
import { observed, readable } from "./commands.ts";
import { assertFits, versionOf, versionsOf } from "./definition.ts";
import type { AnyDefinition, Outline, Version } from "./definition.ts";
import type { Patch } from "../draft/patch.ts";
import { Views } from "../draft/views.ts";
import { bufferOf, decodeStart, graceFor, hasMark, lengthOf, linesOf, partOf } from "./entries.ts";
import { HeldState } from "./held-state.ts";
import { RecentFailures } from "./recent-failures.ts";
import { formatOf } from "./snapshot-lines.ts";
import { limitText, sizeOfValue } from "../../raft/codec/sizes.ts";
import { copyOf, MAX_DIGITS } from "../../raft/codec/values.ts";

/** All that a snapshot has besides the state and the parts. */
export interface Header extends Outline {
  /** Log index of the last entry that may have changed the state. */
  changedAt: LogIndex;
  /** The difference between the number of a command and its log index. */
  indexOffset: number;
  /** Time of the last backup, in milliseconds since 1970. */
  backupAt?: number;
}

const SNAPSHOT_FORMAT = "state 4";

/** The limits of a batch. The name of its sender needs a few bytes, too. */
const BATCH = { commands: BOUNDS.batchedCalls, bytes: BOUNDS.writeBatchBytes + 64 };

/** More views than this are released if no read has used them for so many milliseconds. */
const IDLE_VIEWS = { count: 10_000, ms: 5000 };

export class Machine {
  readonly state: HeldState;
  readonly versions: ReadonlyMap<number, Version>;
  readonly newest: number;
  header: Header = { version: 0, fields: [], names: [], changedAt: 0, indexOffset: 0 };
  /** Counts the times that the state may have changed. */
  revision = 0;
  /** See `Supervised.snapshotThrough`. */
  snapshotThrough: LogIndex = 0;
  /** Receives each result that is too large for its batch, and the key that replaces it. */
  keep: ((sender: string, key: string, result: string) => void) | undefined;
  /** Gets each version that becomes active, or arrives in a snapshot. */
  onVersion: ((outline: Outline) => void) | undefined;
  /** Whether this is the definition that has written the log. Without it, the state can only be restored and shown. */
  hasCode = true;
  readonly activity: Activity;
  /** The failures in the log, so that a failover loses none. They are in cluster time, so that an old one stays old when it is applied again. */
  readonly failures = new RecentFailures();
  /** The failures that only this member sees, by its own clock: those of a schema, of `query` and of `whileLeading`. */
  readonly ownFailures = new RecentFailures();
  readonly bounds: Bounds;
  views: Pick<Views, "read" | "forget" | "size"> = new Views();
  readonly #changes = new Notifier();
  readonly #waits = new Waits();
  /** When the views were last used. `undefined` if that was in this turn. */
  #viewedAt: number | undefined;
  /** The parts of a run whose last entry has not come yet. */
  #parts: Uint8Array[] = [];

  /** Takes a definition that satisfies `definitionRules`. Throws `RAFT_INVALID_OPTION`. */
  constructor(definition: AnyDefinition, bounds: Bounds = BOUNDS) {
    this.bounds = bounds;
    this.versions = new Map([...versionsOf(definition)].map(([at, each]) => [at, versionOf(each)]));
    this.newest = definition.version ?? 1;
    this.state = new HeldState(copyOf("initial", definition.initial));
    this.activity = new Activity(definition.name, [...this.versions.values()], this.state);
  }

  get version(): number {
    return this.header.version || this.newest;
  }

  /** See `MachineLoad.graceMs`. */
  get graceMs(): number {
    return Math.max(this.state.graceMs, graceFor(this.#parts));
  }

  /** The time of this member's clock in milliseconds. */
  get now(): number {
    return this.state.host?.clock.now() ?? 0;
  }

  /** The active definition. */
  get definition(): Version {
    return this.versions.get(this.version) as Version;
  }

  /**
   * Returns the payload of a call, with the output of its schema. Throws `RAFT_INVALID_COMMAND`, or `RAFT_VERSION_MISMATCH` if no version from
   * the present one on has this name. Only the log can tell whether a later version is active.
   */
  parse(name: string, input: unknown): string {
    let command = this.definition.commands.get(name);
    if (command === undefined)
      for (const [at, { commands }] of this.versions)
        if (at > this.header.version) command ??= commands.get(name);
    let output = input;
    // A schema copies its input, and makes an issue for each wrong part.
    if (command?.parse !== undefined && isObject(input)) sizeOfValue("input", input);
    try {
      if (command?.parse !== undefined) output = command.parse(`the input of ${name}`, input);
    } catch (cause) {
      const isInvalid = isRaftError(cause, "RAFT_INVALID_COMMAND");
      // Without issues, the schema has failed, and not the input.
      const isRefused = isInvalid && "issues" in cause;
      this.activity.onCall(name, isRefused ? MARK.refusal : MARK.error, 0);
      if (!isRefused) this.onFailure(name, "RAFT_INVALID_COMMAND", cause);
      if (isInvalid) throw cause;
      throw rejection("RAFT_INVALID_COMMAND", describeThrown(cause), { cause });
    }
    const line = lineOf(name, command && output, command !== undefined);
    if (command === undefined) throw rejection("RAFT_VERSION_MISMATCH", this.lacks(name));
    return MARK.parsed + line;
  }

  /** Implements `Admission.prepareCommand`. Throws like `parse`. */
  prepare(payload: Uint8Array): Uint8Array {
    if (isParsed(payload)) return checkParsed(payload);
    const text = bufferOf(payload).toString();
    limitText("input", text);
    const command = text.startsWith(MARK.raw) ? commandFrom(text.slice(1), "new") : undefined;
    if (command === undefined) throw rejection("RAFT_INVALID_COMMAND", NOT_JSON);
    return Buffer.from(this.parse(command.name, command.input));
  }

  /** Returns one encoded result for each entry. */
  apply(entries: readonly AppliedCommand[]): string[] {
    const results = entries.map((entry) => this.#applyEntry(entry));
    this.activity.publish(this.header.version, this.header.backupAt);
    return results;
  }

  /** Calls a function of the user with the state, which that function cannot change. */
  view<Value>(read: (state: object) => Value): Value {
    this.#viewedAt = undefined;
    return this.views.read(this.state.value, read);
  }

  /** Returns a copy of the answer. */
  query(asked: unknown): unknown {
    const answer = this.answerTo(asked);
    return answer instanceof Wait ? answer : copyOf("answer", answer);
  }

  /** Runs a function on the state, or else the definition's `query`. The answer can be a part of the state. */
  answerTo(asked: unknown): unknown {
    const { version, definition } = this;
    const { query } = definition;
    if (typeof asked === "function") {
      const answer = observed(this.view((state) => asked(state, { version })));
      // The library's own functions return waits, too, which no command may wake.
      if (answer instanceof Wait && (answer.notifier ?? this.#changes) !== this.#changes)
        this.#waits.add(answer);
      return answer;
    }
    if (query === undefined) return this.state.value;
    const count = this.activity.query;
    const startedAt = this.activity.isObserved ? this.now : undefined;
    try {
      const answer = observed(this.view((state) => query.call(definition, state, asked)));
      if (answer instanceof Wait) this.#waits.add(answer);
      return answer;
    } catch (thrown) {
      const error = readable(thrown);
      count[isRefusal(error) ? "refusals" : "errors"] += 1;
      if (!isRefusal(error)) this.onFailure(count.name, "RAFT_QUERY_FAILED", error);
      throw error;
    } finally {
      count.calls += 1;
      if (startedAt !== undefined) count.ms += this.now - startedAt;
    }
  }

  /** Adds an exception of the definition's code to `ownFailures`. */
  onFailure(name: string, code: RaftErrorCode, thrown: unknown): void {
    this.ownFailures.add(name, errorLine(code, "rejected", describeThrown(thrown)), this.now);
  }

  /** Returns a `Wait` for the next `revision`. */
  nextChange(): Wait {
    return this.#changes.wait("");
  }

  /** Repeats the queries that wait for `nextChange`. */
  wakeReads(): void {
    this.#changes.notify("");
  }

  /** Must be called after each change of the state. */
  onChanged(): void {
    this.revision += 1;
    this.views.forget();
    this.wakeReads();
    this.#waits.onChange();
  }

  onTurn(now: number): void {
    if (this.activity.isObserved && this.header.version > 0) this.state.measure(now);
    this.activity.publish(this.header.version, this.header.backupAt);
    this.#viewedAt ??= now;
    if (this.views.size > IDLE_VIEWS.count && now > this.#viewedAt + IDLE_VIEWS.ms)
      this.views.forget();
  }

  records(): AsyncIterable<readonly StateRecord[]> {
    return this.state.records([["state-machine/version", `${this.version}`]]);
  }

  async *snapshot(): AsyncGenerator<Uint8Array> {
    const root = [this.state.value, [...this.#parts]];
    yield* this.state.snapshot([SNAPSHOT_FORMAT, { ...this.header }], root);
  }

  /** Rejects with `RAFT_FORMAT_VERSION` or `RAFT_CORRUPT`, and then leaves the state as it is. */
  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    let { header } = this;
    const root = await this.state.read(chunks, (line) => {
      if (formatOf(line) !== SNAPSHOT_FORMAT)
        throw new RaftError(
          "RAFT_FORMAT_VERSION",
          "the snapshot has another format: start the version of quorate that wrote it",
        );
      this.assertFits((header = (JSON.parse(line) as [string, Header])[1]));
    });
    this.replace(header, ...(root as [object, Uint8Array[]]));
  }

  replace(header: Header, value: object, parts: Uint8Array[] = []): void {
    [this.header, this.state.value, this.#parts] = [header, value, parts];
    this.onChanged();
    this.onVersion?.(header);
  }

  /** Throws `RAFT_FORMAT_VERSION` unless this code can run a version of the log. */
  assertFits(outline: Outline): void {
    if (outline.version > 0 && this.hasCode) assertFits(this.known(outline.version), outline);
  }

  /** Returns the definition of a version. Throws `RAFT_FORMAT_VERSION`, which stops the node. */
  known(version: number): Version {
    const definition = this.versions.get(version);
    if (definition !== undefined) return definition;
    const advice =
      version > this.newest
        ? `A switch cannot be rolled back: start code with version ${version}, or restore a backup from before the switch`
        : `Pass the definition of version ${version} as previous of version ${version + 1}`;
    const known = [...this.versions.keys()].join(" and ");
    const text = `the data needs version ${version} of "${this.definition.name}", but this code has only version ${known}. ${advice}`;
    throw new RaftError("RAFT_FORMAT_VERSION", text);
  }

  lacks(name: string): string {
    return `version ${this.version} is active, and has no command ${JSON.stringify(name.slice(0, 128))}`;
  }

  /** Joins the results of a payload. If those of a batch exceed a response, its sender takes the large ones from its own member. */
  joinResults(
    sender: string,
    results: readonly string[],
    keyOf: (position: number) => string,
  ): string {
    if (sender === "") return results[0] ?? "";
    let room = this.bounds.batchResultsLength;
    if (lengthOf(results) <= room) return results.join("\n");
    const fitting = results.map((result, position) => {
      if (!atLimit("batchResultsLength", result.length > room)) {
        room -= result.length;
        return result;
      }
      const key = MARK.kept + keyOf(position);
      this.keep?.(sender.slice(MARK.batch.length), key, result);
      return key;
    });
    return fitting.join("\n");
  }

  #applyEntry(entry: AppliedCommand): string {
    const part = partOf(entry.payload);
    if (part === undefined) return this.#start(entry);
    // A leader can stop in the middle of a run. The next run drops its parts.
    if (part.position === 0 && this.#parts.length > 0) this.#parts = [];
    assert(part.position === this.#parts.length, "the parts of a run follow each other");
    if (part.isLast && part.position === 0) return this.#applyRun(part.bytes, entry);
    this.#parts.push(new Uint8Array(part.bytes));
    return part.isLast ? this.#applyRun(Buffer.concat(this.#parts.splice(0)), entry) : "";
  }

  #start({ payload }: AppliedCommand): string {
    const start = hasMark(payload, MARK.start) ? decodeStart(payload) : undefined;
    if (start?.outline === undefined)
      throw new RaftError(
        "RAFT_FORMAT_VERSION",
        "the log has another format: start the version of quorate that wrote it",
      );
    if (this.header.version > 0) return "";
    this.assertFits(start.outline);
    this.replace({ ...this.header, ...start.outline }, start.initial);
    return "";
  }

  #applyRun(run: Buffer, entry: AppliedCommand): string {
    const { header, state } = this;
    const lines = linesOf(run);
    const results: string[] = [];
    let next: Outline | undefined;
    for (let at = 1; at < lines.length; at += 1) {
      const line = lines[at] as string;
      const tab = line.indexOf("\t");
      if (tab !== 0) {
        const result = line.slice(tab + 1);
        results.push(result);
        if (result[0] === MARK.error && header.names.includes(line.slice(0, tab)))
          this.failures.add(line.slice(0, tab), result, entry.time);
        continue;
      }
      const item = JSON.parse(line) as Patch | Outline | string | number | null;
      if (typeof item === "string" || item === null) this.#waits.notify(item);
      else if (typeof item === "number") header.backupAt = item;
      else if ("version" in item) this.assertFits((next = item));
      else {
        const holder = { state: state.value };
        if (!state.patch(next === undefined ? state.value : holder, item, line.length))
          this.#onMisfit(entry);
        state.value = holder.state;
        this.onChanged();
      }
    }
    header.changedAt = entry.index;
    header.indexOffset += Math.max(0, results.length - 1);
    if (next !== undefined) {
      Object.assign(header, next);
      this.snapshotThrough = entry.index;
      this.onVersion?.(next);
      // The new version can have another `query`.
      this.#waits.notify(null);
      this.#waits.onChange();
      state.host?.logger.info(`version ${next.version} is active`);
    }
    return this.joinResults(lines[0] as string, results, (at) => `${entry.index} ${at}`);
  }

  /** The leader can be the one that is wrong. If its followers stopped here, no majority would be left to repair it. */
  #onMisfit({ index }: AppliedCommand): void {
    const { host } = this.state;
    host?.logger.error(
      `entry ${index} changes an object that this member lacks, so the members compare their states`,
    );
    host?.compare(index);
  }
}

/** Whether a payload has commands that a member has parsed. */
export function isParsed(payload: Uint8Array): boolean {
  return hasMark(payload, MARK.parsed) || hasMark(payload, MARK.batch);
}

/** Returns a parsed payload. Throws if it exceeds a limit that the calls of `replicate` keep. */
function checkParsed(payload: Uint8Array): Uint8Array {
  const isBatch = hasMark(payload, MARK.batch);
  const count = countOf(payload);
  if (isBatch && (payload.length > BATCH.bytes || count > BATCH.commands))
    throw new RangeError(`a batch has at most ${BATCH.commands} commands and ${BATCH.bytes} bytes`);
  if (!isBatch && count > 1) throw new RangeError(NOT_JSON);
  // `commandFrom` throws for a `bigint` with too many digits. Its tag can also be written with \u escapes.
  const bytes = payload.length > MAX_DIGITS ? bufferOf(payload) : undefined;
  const text = bytes?.includes("$bigint") || bytes?.includes("\\u00") ? bytes.toString() : "";
  if (/\$bigint|\\u00[2-7]/.test(text))
    for (const line of isBatch ? text.split(MARK.parsed) : [text]) commandFrom(line, "new");
  return payload;
}

/** Implements `Admission.writesIn`. */
export function writesIn(payload: Uint8Array): number {
  return hasMark(payload, MARK.batch) ? countOf(payload) || 1 : 1;
}

function countOf(payload: Uint8Array): number {
  const mark = MARK.parsed.charCodeAt(0);
  // The search of a `Buffer` is many times faster than that of a `Uint8Array`.
  const bytes = bufferOf(payload);
  let count = 0;
  for (let at = bytes.indexOf(mark); at >= 0; at = bytes.indexOf(mark, at + 1)) count += 1;
  return count;
}
