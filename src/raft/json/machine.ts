/**
 * Applies the log to the state of a definition. Besides commands, the log has the decisions of `coordinator.ts`.
 *
 * **The log has `initial`.** A member that replays its log would otherwise begin with the `initial` in its code, so an edit would change the
 * past. A field that is added later is *provisional* until a leader logs it: this member uses it, but does not compare it.
 *
 * **The log confirms exceptions.** To stop at an exception would let one odd command stop the cluster. To go on is wrong if another member has
 * not thrown. So the machine goes on, but is *in doubt*: its node hides the state until an entry confirms the same exceptions.
 */

import { isPromise } from "node:util/types";
import type { LogIndex } from "../core/types.ts";
import { isError, messageOf, RaftError, rejection } from "../errors.ts";
import type { AppliedCommand } from "../interfaces/state-machine.ts";
import type { StateRecord } from "../interfaces/verification.ts";
import { Notifier, Wait } from "../interfaces/waiting.ts";
import { isObject } from "../util/check-options.ts";
import {
  assertAccepted,
  commandFrom,
  describeThrown,
  errorLine,
  isRefusal,
  MARK,
  resultLine,
  versionsOf,
} from "./definition.ts";
import type { AnyDefinition, CommandInfo } from "./definition.ts";
import { HeldState, inSlices } from "./held-state.ts";
import { copyOf, fromText, kindOf, toText } from "./values.ts";

/** Sums up the commands that have thrown since the last confirmation. It leaves out their messages, which differ between runtimes. */
export type Exceptions = readonly [count: number, firstIndex: number, hashOfIndexes: number];

/** An entry that the leader writes by itself. One with `after` has no effect unless that is the index of the last change. */
export type Decision =
  | { type: "begin"; version: number; initial: object; hasPeers: boolean }
  | { type: "upgrade"; version: number; initial: object }
  | { type: "fields"; after: LogIndex; names: string[]; values: [string, unknown][] }
  | { type: "exceptions"; after: LogIndex; exceptions: Exceptions };

/** All that a snapshot has besides the state. */
interface Header {
  /** The version in force, or 0 before the first decision. */
  version: number;
  changedAt: LogIndex;
  /** The difference between the number of a command and its log index. */
  indexOffset: number;
  /** The fields of `initial` that are in the log. */
  logged: string[];
  provisional: string[];
  exceptions: Exceptions;
}

const NO_EXCEPTIONS: Exceptions = [0, 0, 0];
const NOT_JSON = "the command is not JSON: use jsonCommand";

/** Maximum size in bytes of the values in a decision. It must fit into one log entry. */
export const MAX_VALUE_BYTES = 8_000_000;

/** Maximum number of characters of the results in a batch. As UTF-8, they fit into a response. */
const MAX_BATCH_RESULTS = 2 ** 20;

export class Machine {
  readonly state: HeldState;
  readonly versions: ReadonlyMap<number, AnyDefinition>;
  readonly newest: number;
  header: Header = {
    version: 0,
    changedAt: 0,
    indexOffset: 0,
    logged: [],
    provisional: [],
    exceptions: NO_EXCEPTIONS,
  };
  /** Counts the times that the state may have changed. */
  revision = 0;
  /** See `Supervised.snapshotThrough`. */
  snapshotThrough: LogIndex = 0;
  /** Says why the state is wrong, if the log has confirmed other exceptions than those of this member. */
  mismatch: string | undefined;
  /** The message of the exception of `upgrade`, if it has thrown in this process. */
  failedUpgrade: string | undefined;
  /** Gets the results for which their batch has no room. */
  keep: ((sender: string, index: number, result: string) => void) | undefined;
  readonly #changes = new Notifier();
  /** The exceptions so far. The header gets them at the end of an entry. */
  #exceptions = NO_EXCEPTIONS;
  #firstMessage = "on the member that has sent the state";

  /** Takes a definition that satisfies `definitionRules`. Throws `RAFT_INVALID_OPTION`. */
  constructor(definition: AnyDefinition) {
    this.versions = new Map(
      [...versionsOf(definition)].map(([at, each]) => [at, { ...each, initial: initialOf(each) }]),
    );
    this.newest = definition.version ?? 1;
    this.state = new HeldState(copyOf("initial", definition.initial));
  }

  get version(): number {
    return this.header.version || this.newest;
  }

  /** The definition in force. */
  get definition(): AnyDefinition {
    return this.versions.get(this.version) as AnyDefinition;
  }

  /** See `Supervised.doubt`. */
  get doubt(): string | undefined {
    const [count, first] = this.header.exceptions;
    if (this.mismatch !== undefined || count === 0) return this.mismatch;
    return `its code has thrown at command ${first} (${this.#firstMessage}), and the other members have not confirmed that. If one of them could apply the command, restart this member with the same code`;
  }

  /** The fields of `initial` that the log lacks. */
  unlogged: readonly string[] = [];

  /** Throws unless `payload` has only commands that their version accepts. */
  checkCommand(payload: Uint8Array): void {
    const text = textOf(payload);
    const isBatch = text.startsWith(MARK.batch);
    // The sender has checked a batch, and `apply` survives invalid lines.
    if (isBatch && this.versions.size === 1 && this.definition.check === undefined) return;
    for (const line of isBatch ? text.split("\n").slice(1).filter(Boolean) : [text]) {
      const command = commandFrom(line);
      if (command === undefined) throw new TypeError(NOT_JSON);
      this.check(command.value, command.version);
    }
  }

  /** Throws `RAFT_INVALID_COMMAND` unless `version` accepts the command, or `RAFT_OTHER_RELEASE` if this code lacks that version. */
  check(command: unknown, version: number): void {
    const definition = this.versions.get(version);
    if (definition === undefined) throw rejection("RAFT_OTHER_RELEASE", this.#notInForce(version));
    assertAccepted(definition, command);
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
    this.revision += 1;
    this.#changes.notify("");
    state.onApplied(entries.length);
    return results;
  }

  /** Runs a function on the state, or else the definition's `query`. Returns a copy of the answer. */
  query(asked: unknown): unknown {
    const { state, version, definition } = this;
    let answer: unknown = state.value;
    if (typeof asked === "function") answer = asked(state.view, { version });
    else if (definition.query !== undefined) answer = definition.query(state.view, asked);
    return answer instanceof Wait ? answer : copyOf("answer", observed(answer));
  }

  /** Returns a `Wait` for the next `revision`. */
  nextChange(): Wait {
    return this.#changes.wait("");
  }

  records(): AsyncIterable<readonly StateRecord[]> {
    const own: StateRecord = ["machine/version", `${this.version}`];
    return this.state.records(new Set(this.header.provisional), [own]);
  }

  snapshot(): AsyncIterable<Uint8Array> {
    return this.state.snapshot({ ...this.header });
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    this.header = await this.state.restore(chunks, ({ version }: Header) => {
      if (version > 0) this.#known(version);
    });
    this.#exceptions = this.header.exceptions;
    this.mismatch = this.failedUpgrade = undefined;
    this.revision += 1;
    this.#fitFields(this.definition.initial);
  }

  #applyEntry(entry: AppliedCommand): string | Promise<string> {
    const text = textOf(entry.payload);
    if (text.startsWith(MARK.decision))
      return this.#decide(fromText(text.slice(1), true) as Decision, entry)?.then(() => "") ?? "";
    if (text.startsWith(MARK.batch))
      return inSlices(this.#applyBatch(text.slice(1), entry), this.state.host?.clock);
    const result = this.#applyCommand(text, entry);
    this.#endEntry(entry);
    return result;
  }

  *#applyBatch(text: string, entry: AppliedCommand): Generator<void, string> {
    const [sender = "", ...lines] = text.split("\n");
    const results: string[] = [];
    let room = MAX_BATCH_RESULTS;
    for (const line of lines) {
      if (results.length > 0) this.header.indexOffset += 1;
      // The caller of an empty line has given up.
      let result = line && this.#applyCommand(line, entry);
      if (result.length > room) {
        const { index } = this.#infoOf(entry);
        this.keep?.(sender, index, result);
        result = `${MARK.kept}${index}`;
      } else room -= result.length;
      results.push(result);
      yield;
    }
    this.#endEntry(entry);
    return results.join("\n");
  }

  #applyCommand(line: string, entry: AppliedCommand): string {
    const command = commandFrom(line);
    if (command === undefined) return errorLine("RAFT_INVALID_COMMAND", "rejected", NOT_JSON);
    if (command.version !== this.version)
      return errorLine("RAFT_OTHER_RELEASE", "rejected", this.#notInForce(command.version));
    try {
      const result = this.definition.apply(this.state.value, command.value, this.#infoOf(entry));
      return resultLine(observed(result));
    } catch (thrown) {
      const error = readable(thrown);
      if (isRefusal(error)) return resultLine(error);
      return errorLine("RAFT_APPLY_FAILED", "unknown", this.#onException("apply", error, entry));
    } finally {
      this.#thaw();
    }
  }

  #infoOf({ index, term, time }: AppliedCommand): CommandInfo {
    return { index: index + this.header.indexOffset, term, time, version: this.version };
  }

  #endEntry({ index }: AppliedCommand): void {
    this.header.changedAt = index;
    this.header.exceptions = this.#exceptions;
  }

  /** Counts and logs an exception, and returns its message. */
  #onException(source: "apply" | "upgrade", error: unknown, entry: AppliedCommand): string {
    const [count, first, hash] = this.#exceptions;
    const { index } = this.#infoOf(entry);
    const message = describeThrown(error);
    this.#exceptions = [count + 1, first || index, Math.imul(hash ^ index, 0x9e3779b1) >>> 0];
    if (count > 0) return message;
    this.#firstMessage = message;
    const remedy = Object.isExtensible(this.state.value)
      ? "To refuse a command, throw a Refusal"
      : "It has frozen the state: give a reducer a copy, as in reducer({ ...state }, command)";
    const advice = source === "apply" ? `. ${remedy}` : "";
    const trace = describeThrown((isError(error) && error.stack) || error);
    this.state.host?.logger.error(`${source} has a bug${advice}. It has thrown ${trace}`);
    return message;
  }

  /** Libraries such as immer freeze the state that they get. No later command could change it. */
  #thaw(): void {
    const { value } = this.state;
    if (Object.isExtensible(value)) return;
    if (Array.isArray(value)) this.state.value = value.slice();
    else if (kindOf(value) === "Object") this.state.value = { ...value };
  }

  #decide(decision: Decision, entry: AppliedCommand): Promise<void> | undefined {
    const { header } = this;
    if ("after" in decision && decision.after !== header.changedAt) return undefined;
    if (decision.type === "upgrade") return this.#upgrade(decision, entry);
    if (decision.type === "exceptions") {
      this.mismatch ??= mismatchOf(header.exceptions, decision.exceptions);
      this.#exceptions = NO_EXCEPTIONS;
      // It counts as a change. A leader that stays in doubt would otherwise confirm the same reports again, and make all members wrong.
      this.#endEntry(entry);
      // A replay would fail after the bug is fixed.
      this.snapshotThrough = entry.index;
    } else if (decision.type === "fields") {
      const logged = new Set(header.logged);
      for (const [name, value] of decision.values)
        if (!logged.has(name)) setField(this.state.value, name, value);
      header.logged = [...new Set([...logged, ...decision.names])];
      header.provisional = header.provisional.filter((name) => !decision.names.includes(name));
    } else if (header.version === 0) {
      this.#known(decision.version);
      this.#enter(decision, decision.initial);
      // Later members then get the present state, and never replay the past with their newer code.
      if (decision.hasPeers) this.snapshotThrough = entry.index;
    }
    this.#fitFields(this.definition.initial);
    return undefined;
  }

  async #upgrade(decision: Decision & { type: "upgrade" }, entry: AppliedCommand): Promise<void> {
    const { version, initial } = decision;
    if (version !== this.version + 1) return this.#endEntry(entry);
    const { upgrade } = this.#known(version);
    const { state } = this;
    this.#fitFields({});
    const before: Uint8Array[] = [];
    if (upgrade !== undefined) for await (const chunk of state.snapshot({})) before.push(chunk);
    try {
      const returned = upgrade?.(state.value as never, { ...this.#infoOf(entry), version });
      this.#enter(decision, upgraded(state.value, observed(returned), initial));
      this.snapshotThrough = entry.index;
      state.host?.logger.info(`version ${version} is in force`);
    } catch (error) {
      this.failedUpgrade = this.#onException("upgrade", readable(error), entry);
      if (upgrade !== undefined) await state.restore(streamOf(before), () => undefined);
    }
    this.#fitFields(this.definition.initial);
    this.#endEntry(entry);
  }

  #enter({ version, initial }: { version: number; initial: object }, state: object): void {
    this.state.value = state;
    this.#thaw();
    Object.assign(this.header, { version, logged: fieldsOf(initial), provisional: [] });
    this.#addMissing(initial, this.header.logged);
  }

  /** Makes the provisional fields those of `initial`. So a rollback drops a field that was never logged. */
  #fitFields(initial: object): void {
    const { header } = this;
    if (header.version === 0 || kindOf(this.state.value) !== "Object") return;
    const logged = new Set(header.logged);
    this.unlogged = fieldsOf(initial).filter((name) => !logged.has(name));
    for (const name of header.provisional)
      if (!Object.hasOwn(initial, name)) Reflect.deleteProperty(this.state.value, name);
    const kept = header.provisional.filter((name) => Object.hasOwn(initial, name));
    header.provisional = [...new Set([...kept, ...this.#addMissing(initial, this.unlogged)])];
  }

  #addMissing(initial: object, names: readonly string[]): string[] {
    const { value } = this.state;
    const missing = names.filter((name) => !Object.hasOwn(value, name));
    for (const name of missing) setField(value, name, copyOf(name, Reflect.get(initial, name)));
    return missing;
  }

  /** Returns the definition of a version. Throws `RAFT_FORMAT_VERSION`, which stops the node. */
  #known(version: number): AnyDefinition {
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

  #notInForce(version: number): string {
    return `the command is for version ${version}, but version ${this.version} is in force`;
  }
}

function initialOf({ initial }: AnyDefinition): object {
  try {
    const text = toText("initial", initial);
    if (Buffer.byteLength(text) <= MAX_VALUE_BYTES) return fromText(text, true) as object;
    throw new RangeError(`initial must have at most ${MAX_VALUE_BYTES} bytes as JSON`);
  } catch (cause) {
    throw rejection("RAFT_INVALID_OPTION", messageOf(cause), { cause });
  }
}

/** Returns the state after `upgrade`. Throws for a value that was returned by mistake, as by `(state) => (state.tags = {})`. */
export function upgraded(old: object, returned: unknown, initial: object): object {
  const state = returned === undefined ? old : returned;
  const rule = "upgrade must return the whole new state";
  if (!isObject(state) || kindOf(state) !== kindOf(initial))
    throw new TypeError(`${rule}, of the same type as initial`);
  const missing = fieldsOf(initial).find((name) => !Object.hasOwn(state, name));
  if (state === old || missing === undefined) return state;
  throw new TypeError(`${rule}, but the field ${missing} is missing`);
}

function mismatchOf(own: Exceptions, confirmed: Exceptions): string | undefined {
  if (own.join() === confirmed.join()) return undefined;
  const first = Math.min(own[1] || Infinity, confirmed[1]);
  const problem =
    own[1] === first
      ? `its code throws at other commands than the cluster has confirmed, from command ${first} on`
      : `command ${first} has failed in the cluster, but this code has applied it. Such a fix needs a new version`;
  return `${problem}. Restart this member with the code that ran then, alone or as previous of a new version. If another member answers clients, "quorate repair" also works`;
}

/** A state such as an array or a `Map` has no fields. */
function fieldsOf(state: object): string[] {
  return kindOf(state) === "Object" ? Object.keys(state) : [];
}

/** Sets a field, also one that is named `__proto__`. It becomes the last one, so that all members get the same order. */
function setField(state: object, name: string, value: unknown): void {
  Reflect.deleteProperty(state, name);
  const own = { value, writable: true, enumerable: true, configurable: true };
  Object.defineProperty(state, name, own);
}

/** Returns a value of a user's function. A promise is refused later, but its rejection would end the process, also after a restart. */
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
