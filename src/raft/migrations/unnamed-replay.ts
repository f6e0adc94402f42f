/**
 * Replays the entries that the preview's `replicate` has written, under the preview's rules and with its results.
 *
 * The bytes of an entry do not tell who wrote it, so the header does. It has the field `unnamed` from the preview's first entry or snapshot on.
 * Each current leader logs a decision `lead` before it takes commands, and the first one removes the field. Until then, the names of the
 * commands come from the code, because the log has none.
 */

import { isPromise } from "node:util/types";
import { RaftError } from "../errors.ts";
import type { Logger } from "../interfaces/logger.ts";
import type { AppliedCommand } from "../interfaces/state-machine.ts";
import { isObject } from "../util/check-options.ts";
import { isRefusal } from "../util/refusal.ts";
import { APPLY, commandIn, lacksApply, linesIn, NO_EXCEPTIONS } from "./unnamed-formats.ts";
import { textOf, UNNAMED_SNAPSHOT, withFirstLine } from "./unnamed-formats.ts";
import type { Decision, Exceptions, Unnamed } from "./unnamed-formats.ts";

interface Outline {
  version: number;
  fields: readonly string[];
  names: readonly string[];
}

interface Header extends Outline {
  changedAt: number;
  indexOffset: number;
  unnamed?: Unnamed;
}

type Info = Readonly<Record<"index" | "term" | "time" | "version", number>>;

interface Version {
  readonly name: string;
  readonly initial: object;
  readonly commands: ReadonlyMap<
    string,
    { run(state: object, input: unknown, info: Info): unknown }
  >;
  readonly upgrade?: ((state: never, info: Info) => unknown) | undefined;
}

/** The part of the current state machine that the replay uses. */
export interface CurrentMachine {
  readonly versions: ReadonlyMap<number, Version>;
  readonly header: Header;
  readonly state: {
    value: object;
    readonly busy: Promise<void> | undefined;
    readonly host: { readonly logger: Logger } | undefined;
    snapshot(header: unknown): AsyncIterable<Uint8Array>;
    restore(chunks: AsyncIterable<Uint8Array>, check: () => void): Promise<unknown>;
  };
  snapshotThrough: number;
  readonly onVersion: ((outline: Outline) => void) | undefined;
  /** Throws `RAFT_FORMAT_VERSION` if the code lacks the version. */
  assertFits(outline: Outline): void;
  apply(entries: readonly AppliedCommand[], results?: string[]): string[] | Promise<string[]>;
  restore(chunks: AsyncIterable<Uint8Array>): Promise<void>;
}

/** The encodings of values and results, which are the same in the preview. They belong to a higher layer. */
export interface Encodings {
  fromText(this: void, text: string, origin: "trusted" | "logged"): unknown;
  copyOf(this: void, name: string, value: unknown): unknown;
  kindOf(this: void, value: object): string;
  resultLine(this: void, result: unknown): string;
  describeThrown(this: void, error: unknown): string;
}

/** The format of a snapshot in 0.4.0, into which that of the preview is converted. */
const NAMED_SNAPSHOT = "state 3";

/** Maximum number of characters of the results in a batch. */
const MAX_BATCH_RESULTS = 2 ** 20;

/** Takes the calls of `apply` and `restore`, and passes on all that has the current format. */
export class UnnamedReplay {
  readonly #machine: CurrentMachine;
  readonly #encodings: Encodings;

  constructor(machine: CurrentMachine, encodings: Encodings) {
    this.#machine = machine;
    this.#encodings = encodings;
  }

  apply(entries: readonly AppliedCommand[]): string[] | Promise<string[]> {
    const { unnamed, version } = this.#machine.header;
    const isOld = unnamed !== undefined || (version === 0 && entries.some(isUnnamedBegin));
    return isOld ? this.#replay(entries) : this.#machine.apply(entries);
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    await this.#machine.restore(withFirstLine(chunks, (line) => this.#currentLine(line)));
    if (this.#machine.header.unnamed !== undefined) this.#fitFields(this.#definition.initial);
  }

  get #definition(): Version {
    return this.#known(this.#machine.header.version);
  }

  get #unnamed(): Unnamed {
    return (this.#machine.header.unnamed ??= {
      logged: [],
      provisional: [],
      exceptions: NO_EXCEPTIONS,
    });
  }

  #currentLine(line: string): string {
    const isOld = line.startsWith(`["${UNNAMED_SNAPSHOT}",`);
    if (!isOld && !(line.startsWith(`["${NAMED_SNAPSHOT}",`) && line.includes('"unnamed":{')))
      return line;
    const [, header] = JSON.parse(line) as [string, Header & Unnamed];
    const { version, changedAt, indexOffset, logged, provisional, exceptions } = header;
    const unnamed = header.unnamed ?? { logged, provisional, exceptions };
    const outline = version > 0 ? { ...this.#outline(version, unnamed), unnamed } : undefined;
    const current = {
      ...(outline ?? { version, fields: [], names: [] }),
      changedAt,
      indexOffset,
      leader: { id: "", term: 0 },
      exceptions: NO_EXCEPTIONS,
    };
    return JSON.stringify([NAMED_SNAPSHOT, current]);
  }

  async #replay(entries: readonly AppliedCommand[]): Promise<string[]> {
    const machine = this.#machine;
    const results: string[] = [];
    for (const entry of entries) {
      while (machine.state.busy !== undefined) await machine.state.busy;
      const text = textOf(entry.payload);
      if (text.startsWith('={"type":"lead"')) {
        this.#end(entry);
        break;
      }
      if (text.startsWith("=")) await this.#decide(text.slice(1), entry);
      results.push(text.startsWith("=") ? "" : this.#applyCommands(text, entry));
    }
    // It goes on after the entries that have a result, and tells reads that the state has changed.
    return await machine.apply(entries, results);
  }

  #end({ index }: AppliedCommand): void {
    const machine = this.#machine;
    const [count, first] = this.#unnamed.exceptions;
    if (count > 0)
      machine.state.host?.logger.warn(
        `the command apply has thrown at command ${first}, and the former build has stopped before it confirmed that. The changes before the exception stay`,
      );
    delete machine.header.unnamed;
    // Ask for a snapshot, so that no later code has to run these commands.
    machine.snapshotThrough = index;
    machine.onVersion?.(machine.header);
  }

  #applyCommands(text: string, entry: AppliedCommand): string {
    const { header } = this.#machine;
    const isBatch = text.startsWith("*");
    let room = isBatch ? MAX_BATCH_RESULTS : Infinity;
    const results = linesIn(text).map((line, at) => {
      if (at > 0) header.indexOffset += 1;
      const result = isBatch && line === "" ? "" : this.#applyCommand(line, entry);
      if (result.length > room) return `>${this.#infoOf(entry).index}`;
      room -= result.length;
      return result;
    });
    header.changedAt = entry.index;
    return results.join("\n");
  }

  #applyCommand(line: string, entry: AppliedCommand): string {
    const { fromText, resultLine } = this.#encodings;
    const { header, state } = this.#machine;
    const { version, json } = commandIn(line);
    let command: unknown;
    try {
      command = fromText(json, "logged");
    } catch (error) {
      if (!(error instanceof SyntaxError)) throw error;
      const text = "the command is not JSON: use jsonCommand";
      return errorLine("RAFT_INVALID_COMMAND", "rejected", text);
    }
    if (version !== header.version) {
      const text = `the command is for version ${version}, but version ${header.version} is in force`;
      return errorLine("RAFT_OTHER_RELEASE", "rejected", text);
    }
    const { name, commands } = this.#definition;
    const apply = commands.get(APPLY);
    if (apply === undefined) throw lacksApply(name, version);
    try {
      return resultLine(observed(apply.run(state.value, command, this.#infoOf(entry))));
    } catch (thrown) {
      const error = this.#readable(thrown);
      if (isRefusal(error)) return resultLine(error);
      this.#countException(entry);
      return errorLine("RAFT_APPLY_FAILED", "unknown", this.#encodings.describeThrown(error));
    } finally {
      this.#thaw();
    }
  }

  async #decide(text: string, entry: AppliedCommand): Promise<void> {
    const { header, state } = this.#machine;
    const unnamed = this.#unnamed;
    const decision = this.#encodings.fromText(text, "trusted") as Decision;
    if ("after" in decision && decision.after !== header.changedAt) return;
    if (decision.type === "fields") {
      for (const [name, value] of decision.values)
        if (!unnamed.logged.includes(name)) setField(state.value, name, value);
      unnamed.logged = [...new Set([...unnamed.logged, ...decision.names])];
      unnamed.provisional = unnamed.provisional.filter((name) => !decision.names.includes(name));
    } else if (decision.type === "exceptions") this.#confirm(decision.exceptions);
    else if (decision.type === "upgrade") await this.#upgrade(decision, entry);
    else if (header.version === 0) this.#enter(decision, decision.initial);
    if (decision.type === "exceptions" || decision.type === "upgrade")
      header.changedAt = entry.index;
    this.#fitFields(this.#definition.initial);
  }

  #confirm(confirmed: Exceptions): void {
    const own = this.#unnamed.exceptions;
    this.#unnamed.exceptions = NO_EXCEPTIONS;
    if (own.join() === confirmed.join()) return;
    throw new RaftError(
      "RAFT_FORMAT_VERSION",
      `this code throws at other commands than the code that has written the log, from command ${Math.min(own[1] || Infinity, confirmed[1])} on: pass your former function unchanged as commands: { apply }`,
    );
  }

  async #upgrade(next: { version: number; initial: object }, entry: AppliedCommand): Promise<void> {
    const { header, state } = this.#machine;
    const { version, initial } = next;
    if (version !== header.version + 1) return;
    const { upgrade } = this.#known(version);
    const { kindOf } = this.#encodings;
    this.#fitFields({});
    const before = upgrade === undefined ? undefined : await Array.fromAsync(state.snapshot({}));
    try {
      const returned = upgrade?.(state.value as never, { ...this.#infoOf(entry), version });
      const value = observed(returned) === undefined ? state.value : returned;
      const isWhole =
        isObject(value) &&
        kindOf(value) === kindOf(initial) &&
        (value === state.value ||
          this.#fieldsOf(initial).every((name) => Object.hasOwn(value, name)));
      if (!isWhole) throw new TypeError("upgrade must return the whole new state");
      this.#enter(next, value);
    } catch {
      this.#countException(entry);
      if (before !== undefined) await state.restore(streamOf(before), () => undefined);
    }
  }

  #enter({ version, initial }: { version: number; initial: object }, value: object): void {
    this.#known(version);
    this.#machine.state.value = value;
    this.#thaw();
    this.#machine.header.version = version;
    Object.assign(this.#unnamed, { logged: this.#fieldsOf(initial), provisional: [] });
    this.#addMissing(initial, this.#unnamed.logged);
  }

  /** Makes the provisional fields those of `initial`, and brings the outline up to date. */
  #fitFields(initial: object): void {
    const { header, state } = this.#machine;
    const unnamed = this.#unnamed;
    Object.assign(header, this.#outline(header.version, unnamed));
    if (this.#encodings.kindOf(state.value) !== "Object") return;
    const kept = unnamed.provisional.filter((name) => Object.hasOwn(initial, name));
    for (const name of unnamed.provisional)
      if (!kept.includes(name)) Reflect.deleteProperty(state.value, name);
    const unlogged = this.#fieldsOf(initial).filter((name) => !unnamed.logged.includes(name));
    unnamed.provisional = [...new Set([...kept, ...this.#addMissing(initial, unlogged)])];
  }

  #addMissing(initial: object, names: readonly string[]): string[] {
    const { value } = this.#machine.state;
    const missing = names.filter((name) => !Object.hasOwn(value, name));
    for (const name of missing)
      setField(value, name, this.#encodings.copyOf(name, Reflect.get(initial, name)));
    return missing;
  }

  #outline(version: number, { logged }: Unnamed): Outline {
    const { initial, commands } = this.#known(version);
    const fields = [...new Set([...logged, ...this.#fieldsOf(initial)])];
    return { version, fields, names: [...commands.keys()] };
  }

  /** Returns the definition of a version. Throws `RAFT_FORMAT_VERSION`. */
  #known(version: number): Version {
    const machine = this.#machine;
    if (!machine.versions.has(version)) machine.assertFits({ version, fields: [], names: [] });
    return machine.versions.get(version) as Version;
  }

  #fieldsOf(state: object): string[] {
    return this.#encodings.kindOf(state) === "Object" ? Object.keys(state) : [];
  }

  #infoOf({ index, term, time }: AppliedCommand): Info {
    const { indexOffset, version } = this.#machine.header;
    return { index: index + indexOffset, term, time, version };
  }

  #countException(entry: AppliedCommand): void {
    const [count, first, hash] = this.#unnamed.exceptions;
    const { index } = this.#infoOf(entry);
    const mixed = Math.imul(hash ^ index, 0x9e3779b1) >>> 0;
    this.#unnamed.exceptions = [count + 1, first || index, mixed];
  }

  /** Replaces a frozen root by a copy. */
  #thaw(): void {
    const { state } = this.#machine;
    if (Object.isExtensible(state.value)) return;
    if (Array.isArray(state.value)) state.value = state.value.slice();
    else if (this.#encodings.kindOf(state.value) === "Object") state.value = { ...state.value };
  }

  /** Replaces a thrown value that throws when it is read. */
  #readable(error: unknown): unknown {
    try {
      for (const part of [error, isRefusal(error)]) this.#encodings.describeThrown(part);
      return error;
    } catch {
      return "a value that cannot be read";
    }
  }
}

function isUnnamedBegin({ payload }: AppliedCommand): boolean {
  const text = textOf(payload);
  return text.startsWith('={"type":"begin"') && !("names" in (JSON.parse(text.slice(1)) as object));
}

/** Members compare the results in their sessions, so the codes and the texts are those of the preview. */
function errorLine(code: string, outcome: string, message: string): string {
  return `?${JSON.stringify([code, outcome, message])}`;
}

/** Sets a field, also one that is named `__proto__`. It becomes the last one. */
function setField(state: object, name: string, value: unknown): void {
  Reflect.deleteProperty(state, name);
  const own = { value, writable: true, enumerable: true, configurable: true };
  Object.defineProperty(state, name, own);
}

/** Marks a promise as handled, because its rejection would end the process. */
function observed(value: unknown): unknown {
  if (isObject(value) && isPromise(value)) value.catch(() => undefined);
  return value;
}

async function* streamOf(chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* chunks;
}
