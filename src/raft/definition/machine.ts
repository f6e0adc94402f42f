/**
 * Applies the log to the state of a definition. Besides commands, the log has the decisions of `coordinator.ts`.
 *
 * **The log has `initial` and the names of the commands.** A member that replays its log would otherwise take them from its code, so an
 * edit would change the past.
 *
 * **The log confirms exceptions.** If members stopped at an exception, one bad command could stop the cluster. If they ignored it, they could
 * lose a command that a caller has seen succeed. So the state machine goes on, but is *in doubt*: its node hides the state until an entry
 * confirms the same exceptions.
 */

import { crc32 } from "node:zlib";
import { isPromise } from "node:util/types";
import type { LogIndex, NodeId, Term } from "../core/types.ts";
import { isError, isRaftError, RaftError, rejection, Unserializable } from "../errors.ts";
import type { MachineHost } from "../interfaces/extension.ts";
import type { AppliedCommand } from "../interfaces/state-machine.ts";
import type { StateRecord } from "../interfaces/verification.ts";
import { Notifier, Wait } from "../interfaces/waiting.ts";
import { atLimit, BOUNDS, type Bounds } from "../util/bounds.ts";
import { isObject, putField, sizeOf } from "../util/check-options.ts";
import { privateText } from "../util/logging.ts";
import { isRefusal } from "../util/refusal.ts";
import { commandFrom, describeThrown, errorLine, lineOf, MARK, resultLine } from "./commands.ts";
import { assertFits, fieldsOf, upgraded, versionOf, versionsOf } from "./definition.ts";
import type { AnyDefinition, CommandInfo, Outline, Version } from "./definition.ts";
import { HeldState, inSlices, mix } from "./held-state.ts";
import { copyOf, fromText, kindOf, MAX_DIGITS } from "./values.ts";
import { Watermark } from "./watermark.ts";

/**
 * Sums up the commands that have thrown since the last confirmation. `first` is 0 if there are none. It leaves out their messages, which
 * differ between runtimes.
 */
export type Exceptions = readonly [first: number, count: number, hash: number];

/** An entry that the leader writes by itself. */
export type Decision =
  | { type: "begin"; version: number; initial: object; names: string[]; hasPeers: boolean }
  | { type: "upgrade"; version: number; initial: object; names: string[] }
  /** This leader has no doubt, and begins to take commands. */
  | { type: "lead"; id: NodeId }
  /** Confirms these exceptions. It is ignored if `changedAt` is no longer `after`. */
  | { type: "exceptions"; after: LogIndex; exceptions: Exceptions; isAccepted: boolean };

/** All that a snapshot has besides the state. */
interface Header extends Outline {
  changedAt: LogIndex;
  /** The difference between the number of a command and its log index. */
  indexOffset: number;
  /** The last leader that has taken commands. Only a leader answers the caller of a command. */
  leader: { readonly id: NodeId; readonly term: Term };
  exceptions: Exceptions;
}

/** The facts about a doubt that only this member knows. */
interface Cause {
  /** Says what is wrong. It does not change while further commands throw. */
  problem: string;
  /** Whether an earlier process of this member has shown clients the effect of a command that now fails. */
  wasShown?: boolean;
  /** The term in which this member, as the leader, accepted the first failed command. Only set if it has certainly never answered that command. */
  tookIn?: Term | undefined;
  /** Whether the log has confirmed other exceptions. */
  isOverruled?: boolean;
  /** Whether a failed `upgrade` could not be undone. */
  isLost?: boolean;
}

const NO_EXCEPTIONS: Exceptions = [0, 0, 0];
const NOT_JSON = "the command is not a name with JSON: use jsonCommand";

/** The limits of a batch. The name of its sender needs a few bytes, too. */
const BATCH = { commands: BOUNDS.batchedCalls, bytes: BOUNDS.writeBatchBytes + 64 };

/** Number of characters from which a result causes a warning. */
const LARGE_RESULT = 100_000;

export class Machine {
  readonly state: HeldState;
  readonly versions: ReadonlyMap<number, Version>;
  readonly newest: number;
  header: Header = {
    version: 0,
    fields: [],
    names: [],
    changedAt: 0,
    indexOffset: 0,
    leader: { id: "", term: 0 },
    exceptions: NO_EXCEPTIONS,
  };
  /** Counts the times that the state may have changed. */
  revision = 0;
  /** See `Supervised.snapshotThrough`. */
  snapshotThrough: LogIndex = 0;
  /** The exception of `upgrade` as a `privateText`, if it has thrown in this process. */
  failedUpgrade: string | undefined;
  /** Receives each result that is too large for its batch, and the key that replaces it. */
  keep: ((sender: string, key: string, result: string) => void) | undefined;
  /** Gets each version that becomes active, or arrives in a snapshot. */
  onVersion: ((outline: Outline) => void) | undefined;
  watermark: Watermark | undefined;
  readonly bounds: Bounds;
  readonly #changes = new Notifier();
  /** The exceptions so far. The header gets them at the end of an entry. */
  #exceptions = NO_EXCEPTIONS;
  #cause: Cause | undefined;
  /** The shallow copy of the root that reads get. Each change drops it, because memoizing selectors notice a change only by a new root. */
  #view: object | undefined;
  #hasWarned = false;

  /** Takes a definition that satisfies `definitionRules`. Throws `RAFT_INVALID_OPTION`. */
  constructor(definition: AnyDefinition, bounds: Bounds = BOUNDS) {
    this.bounds = bounds;
    this.versions = new Map([...versionsOf(definition)].map(([at, each]) => [at, versionOf(each)]));
    this.newest = definition.version ?? 1;
    this.state = new HeldState(copyOf("initial", definition.initial));
  }

  start(host: MachineHost): void {
    this.state.host = host;
    this.watermark = new Watermark(host);
  }

  get version(): number {
    return this.header.version || this.newest;
  }

  /** The active definition. */
  get definition(): Version {
    return this.versions.get(this.version) as Version;
  }

  /** Set while the state machine is in doubt. */
  get cause(): Readonly<Cause> | undefined {
    return this.header.exceptions[0] === 0 ? undefined : this.#cause;
  }

  /** The state for a read. A root without fields is not copied, because it can be a large collection. */
  get view(): object {
    const { value } = this.state;
    return (this.#view ??= this.header.fields.length > 0 ? { ...value } : value);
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
    try {
      if (command?.parse !== undefined) output = command.parse(`the input of ${name}`, input);
    } catch (cause) {
      if (isRaftError(cause, "RAFT_INVALID_COMMAND")) throw cause;
      throw rejection("RAFT_INVALID_COMMAND", describeThrown(cause), { cause });
    }
    const line = lineOf(name, command && output, command !== undefined);
    if (command === undefined) throw rejection("RAFT_VERSION_MISMATCH", this.#lacks(name));
    return MARK.parsed + line;
  }

  /** Implements `Extension.prepareCommand`. Throws like `parse`. */
  prepare(payload: Uint8Array): Uint8Array {
    if (isParsed(payload)) return checkParsed(payload);
    const text = textOf(payload);
    const command = text.startsWith(MARK.raw) ? commandFrom(text.slice(1), "new") : undefined;
    if (command === undefined) throw rejection("RAFT_INVALID_COMMAND", NOT_JSON);
    return Buffer.from(this.parse(command.name, command.input));
  }

  /** Appends one encoded result for each entry to `results`, and returns them. */
  apply(entries: readonly AppliedCommand[], results: string[] = []): string[] | Promise<string[]> {
    const { state } = this;
    if (state.busy !== undefined) return state.busy.then(() => this.apply(entries, results));
    while (results.length < entries.length) {
      const result = this.#applyEntry(entries[results.length] as AppliedCommand);
      if (typeof result !== "string")
        return result.then((late) => (results.push(late), this.apply(entries, results)));
      results.push(result);
    }
    const last = entries.at(-1);
    if (last !== undefined && this.cause === undefined) this.watermark?.raise(last);
    this.#onChanged();
    this.#changes.notify("");
    state.onApplied(entries.length);
    return results;
  }

  /** Returns a copy of the answer. */
  query(asked: unknown): unknown {
    const answer = this.answerTo(asked);
    return answer instanceof Wait ? answer : copyOf("answer", answer);
  }

  /** Runs a function on the state, or else the definition's `query`. The answer can be a part of the state. */
  answerTo(asked: unknown): unknown {
    const { state, version, definition } = this;
    if (typeof asked === "function") return observed(asked(this.view, { version }));
    return definition.query ? observed(definition.query(this.view, asked)) : state.value;
  }

  /** Returns a `Wait` for the next `revision`. */
  nextChange(): Wait {
    return this.#changes.wait("");
  }

  records(): AsyncIterable<readonly StateRecord[]> {
    return this.state.records([["state-machine/version", `${this.version}`]]);
  }

  snapshot(): AsyncIterable<Uint8Array> {
    return this.state.snapshot({ ...this.header });
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    this.header = await this.state.restore(chunks, (header: Header) => this.assertFits(header));
    // A member in doubt makes no snapshot.
    this.#exceptions = NO_EXCEPTIONS;
    this.#cause = this.failedUpgrade = undefined;
    this.#onChanged();
    this.onVersion?.(this.header);
  }

  /** Throws `RAFT_FORMAT_VERSION` unless this code can run a version of the log. */
  assertFits(outline: Outline): void {
    if (outline.version > 0) assertFits(this.#known(outline.version), outline);
  }

  #onChanged(): void {
    this.revision += 1;
    this.#view = undefined;
  }

  #applyEntry(entry: AppliedCommand): string | Promise<string> {
    const text = textOf(entry.payload);
    if (text.startsWith(MARK.decision))
      return (
        this.#decide(fromText(text.slice(1), "trusted") as Decision, entry)?.then(() => "") ?? ""
      );
    if (text.startsWith(MARK.batch))
      return inSlices(this.#applyBatch(text.slice(1), entry), this.state.host?.clock);
    const result = this.#applyCommand(text.slice(1), entry);
    this.#endEntry(entry);
    return result;
  }

  *#applyBatch(text: string, entry: AppliedCommand): Generator<void, string> {
    const [sender = "", ...lines] = text.split(MARK.parsed);
    const results: string[] = [];
    let room = this.bounds.batchResultsLength;
    for (const line of lines) {
      if (results.length > 0) this.header.indexOffset += 1;
      // An empty line is a command whose caller has given up.
      let result = line && this.#applyCommand(line, entry);
      if (atLimit("batchResultsLength", result.length > room)) {
        // The key includes a checksum, because the caller's member may run other code than the leader, and compute another result.
        const key = `${MARK.kept}${this.#infoOf(entry).index} ${crc32(result)}`;
        this.keep?.(sender, key, result);
        result = key;
      } else room -= result.length;
      results.push(result);
      yield;
    }
    this.#endEntry(entry);
    return results.join("\n");
  }

  #applyCommand(line: string, entry: AppliedCommand): string {
    const command = commandFrom(line, "logged");
    if (command === undefined) return errorLine("RAFT_INVALID_COMMAND", "rejected", NOT_JSON);
    const { name, input } = command;
    // `assertFits` has made sure that the code has the names in the log.
    const run = this.definition.commands.get(name)?.run;
    if (run === undefined) return errorLine("RAFT_VERSION_MISMATCH", "rejected", this.#lacks(name));
    const info = this.#infoOf(entry);
    const { index } = info;
    let result: string;
    try {
      result = resultLine(observed(run(this.state.value, input, info)));
    } catch (thrown) {
      const error = readable(thrown);
      if (!isRefusal(error))
        return errorLine("RAFT_APPLY_FAILED", "unknown", this.#onException(name, error, entry));
      result = resultLine(error);
    } finally {
      this.#thaw();
    }
    if (result.startsWith(MARK.refusal) && this.watermark?.admitsRefusal(entry, index) === false)
      this.#countFailure(`its code refuses command ${index} (${name}), which has succeeded`, entry);
    if (result.length > LARGE_RESULT && !this.#hasWarned) {
      this.#hasWarned = true;
      this.state.host?.logger.warn(
        `the command ${name} has returned ${sizeOf(result.length)}, which every member must encode. If no caller needs that, return nothing, as in (state, row) => void state.rows.set(row.id, row)`,
      );
    }
    return result;
  }

  #infoOf({ index, term, time }: AppliedCommand): CommandInfo {
    return { index: index + this.header.indexOffset, term, time, version: this.version };
  }

  #endEntry({ index }: AppliedCommand): void {
    this.header.changedAt = index;
    this.header.exceptions = this.#exceptions;
  }

  /** Counts and logs an exception of a command, or else of `upgrade`. Returns its message. */
  #onException(name: string | undefined, error: unknown, entry: AppliedCommand): string {
    const message = describeThrown(error);
    const isFirst = this.#cause === undefined;
    const place = `command ${this.#infoOf(entry).index} (${name ?? "upgrade"}) ${privateText("RAFT_APPLY_FAILED", message)}`;
    this.#countFailure(`its code throws at ${place}`, entry);
    if (!isFirst) return message;
    const remedy = Object.isExtensible(this.state.value)
      ? "To refuse a command, throw a Refusal"
      : "It has frozen the state: give a reducer a copy, as in reducer({ ...state }, action)";
    const bug =
      name === undefined ? "upgrade has a bug" : `the command ${name} has a bug. ${remedy}`;
    const trace = describeThrown((isError(error) && error.stack) || error);
    this.state.host?.logger.error(`${bug}. It has thrown ${trace}`);
    return message;
  }

  #countFailure(problem: string, entry: AppliedCommand): void {
    const [first, count, hash] = this.#exceptions;
    const { index } = this.#infoOf(entry);
    // The hash includes the time, so that an `acceptFailure` value does not match in another cluster.
    this.#exceptions = [first || index, count + 1, mix(mix(hash, index), entry.time) >>> 0];
    const wasShown = this.watermark?.wasShown(entry);
    const { id, term } = this.header.leader;
    const isOwn = wasShown === false && id === this.state.host?.id;
    this.#cause ??= { problem, tookIn: isOwn ? term : undefined };
    this.#cause.wasShown ||= wasShown === true;
  }

  /** Replaces a frozen root by a copy. Libraries such as immer freeze the state that they get, and no later command could change it. */
  #thaw(): void {
    const { value } = this.state;
    if (Object.isExtensible(value)) return;
    if (Array.isArray(value)) this.state.value = value.slice();
    else if (kindOf(value) === "Object") this.state.value = { ...value };
  }

  #decide(decision: Decision, entry: AppliedCommand): Promise<void> | undefined {
    const { header } = this;
    if (decision.type === "upgrade") return this.#upgrade(decision, entry);
    if (decision.type === "lead") header.leader = { id: decision.id, term: entry.term };
    else if (decision.type === "exceptions") {
      if (decision.after === header.changedAt) this.#confirm(decision, entry);
    } else if (header.version === 0) {
      this.#enter(decision, decision.initial);
      // Ask for a snapshot. Members that join later then receive the state, instead of replaying old commands with their newer code.
      if (decision.hasPeers) this.snapshotThrough = entry.index;
    }
    return undefined;
  }

  #confirm(
    { exceptions, isAccepted }: Decision & { type: "exceptions" },
    entry: AppliedCommand,
  ): void {
    const [[first, count, hash], cause] = [this.#exceptions, this.#cause];
    if (this.#exceptions.join() === exceptions.join() && cause?.isLost !== true)
      [this.#exceptions, this.#cause] = [NO_EXCEPTIONS, undefined];
    else {
      const problem = `command ${exceptions[0]} has failed in the cluster, but this code has applied it. Such a fix needs a new version`;
      const wasShown = cause?.wasShown === true && !isAccepted;
      this.#cause = { problem, ...cause, wasShown, tookIn: undefined, isOverruled: true };
      this.#exceptions = [first || exceptions[0], count, mix(hash, exceptions[2]) >>> 0];
    }
    // This advances `changedAt`, so the old reports expire. Otherwise a leader that stays in doubt would confirm them again, and overrule all members.
    this.#endEntry(entry);
    // Ask for a snapshot. Once the bug is fixed, a replay would no longer throw, and would contradict this confirmation.
    this.snapshotThrough = entry.index;
  }

  async #upgrade(decision: Decision & { type: "upgrade" }, entry: AppliedCommand): Promise<void> {
    const { version, initial } = decision;
    if (version !== this.version + 1) return this.#endEntry(entry);
    const { upgrade } = this.#known(version);
    const { state } = this;
    const before = upgrade === undefined ? [] : await this.#copy();
    let next: object | undefined;
    try {
      const returned = upgrade?.(state.value as never, { ...this.#infoOf(entry), version });
      next = upgraded(state.value, this.header.fields, observed(returned), initial);
    } catch (error) {
      const message = this.#onException(undefined, readable(error), entry);
      this.failedUpgrade = privateText("RAFT_APPLY_FAILED", message);
      if (before === undefined) {
        const problem = `upgrade has thrown ${this.failedUpgrade}, and its changes cannot be undone, because ${privateText("RAFT_UNSUPPORTED", `${state.unserializable}`)}. Correct upgrade, change nothing else, and restart this member`;
        this.#cause = { problem, isLost: true };
      } else if (upgrade !== undefined) await state.restore(streamOf(before), () => undefined);
    }
    if (next !== undefined) {
      this.#enter(decision, next);
      this.snapshotThrough = entry.index;
      state.host?.logger.info(`version ${version} is active`);
    }
    this.#endEntry(entry);
  }

  /** Returns a snapshot of the state, or `undefined` if the state has a value that cannot be stored. */
  async #copy(): Promise<Uint8Array[] | undefined> {
    try {
      return await Array.fromAsync(this.state.snapshot({}));
    } catch (error) {
      if (error instanceof Unserializable) return undefined;
      throw error;
    }
  }

  #enter({ version, initial, names }: Extract<Decision, { version: number }>, state: object): void {
    const outline = { version, fields: fieldsOf(initial), names };
    this.assertFits(outline);
    this.state.value = state;
    this.#thaw();
    const { value } = this.state;
    for (const name of outline.fields)
      if (!Object.hasOwn(value, name))
        putField(value, name, copyOf(name, Reflect.get(initial, name)), 0);
    Object.assign(this.header, outline);
    this.onVersion?.(outline);
  }

  /** Returns the definition of a version. Throws `RAFT_FORMAT_VERSION`, which stops the node. */
  #known(version: number): Version {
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

  #lacks(name: string): string {
    return `version ${this.version} is active, and has no command ${JSON.stringify(name.slice(0, 128))}`;
  }
}

/** Whether a payload has commands that a member has parsed. */
export function isParsed([first]: Uint8Array): boolean {
  return first === MARK.parsed.charCodeAt(0) || first === MARK.batch.charCodeAt(0);
}

/** Returns a parsed payload. Throws if it exceeds a limit that the calls of `replicate` keep. */
function checkParsed(payload: Uint8Array): Uint8Array {
  const isBatch = payload[0] === MARK.batch.charCodeAt(0);
  if (isBatch && (payload.length > BATCH.bytes || writesIn(payload) > BATCH.commands))
    throw new RangeError(`a batch has at most ${BATCH.commands} commands and ${BATCH.bytes} bytes`);
  const text = payload.length > MAX_DIGITS ? textOf(payload) : "";
  // `commandFrom` throws for a `bigint` with too many digits. Its tag can also be written with \u escapes.
  if (/\$bigint|\\u00[2-7]/.test(text))
    for (const line of isBatch ? text.split(MARK.parsed) : [text]) commandFrom(line, "new");
  return payload;
}

/** Implements `Extension.writesIn`. */
export function writesIn(payload: Uint8Array): number {
  if (payload[0] !== MARK.batch.charCodeAt(0)) return 1;
  let count = 0;
  const mark = MARK.parsed.charCodeAt(0);
  // For short commands, a call of `indexOf` for each would take longer.
  for (let at = 0; at < payload.length; at += 1) if (payload[at] === mark) count += 1;
  return count || 1;
}

/** Returns the result of a user's function. If it is a promise, marks it as handled: an unhandled rejection would end the process at each replay. */
function observed(value: unknown): unknown {
  if (isObject(value) && isPromise(value)) value.catch(() => undefined);
  return value;
}

/** Replaces a thrown value that throws when it is read, such as a revoked draft of immer. That second exception would stop every member. */
function readable(error: unknown): unknown {
  try {
    for (const part of [error, isRefusal(error), isError(error) && error.stack])
      describeThrown(part);
    return error;
  } catch {
    return "a value that cannot be read";
  }
}

function textOf({ buffer, byteOffset, length }: Uint8Array): string {
  return Buffer.from(buffer, byteOffset, length).toString();
}

async function* streamOf(chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* chunks;
}
