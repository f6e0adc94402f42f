/**
 * Replays the entries that the preview's `replicate` has written, under the preview's rules and with its results.
 *
 * The bytes of an entry do not tell who wrote it, so the header does. It has the field `unnamed` from the preview's first entry or snapshot on.
 * Each later leader logs a decision `lead` before it takes commands, and the first one removes the field. Until then, the names of the
 * commands come from the code, because the log has none.
 */

import { describeThrown } from "../../replicate/definition/commands.ts";
import type { CommandInfo, Outline, Version } from "../../replicate/definition/definition.ts";
import { fieldsOf } from "../../replicate/definition/definition.ts";
import { bufferOf } from "../../replicate/definition/entries.ts";
import type { Header, Machine } from "../../replicate/definition/machine.ts";
import { observed, readable } from "../../replicate/definition/commands.ts";
import { copyOf, fromText, kindOf } from "../../raft/codec/values.ts";
import { RaftError } from "../../raft/errors.ts";
import type { AppliedCommand } from "../../raft/interfaces/state-machine.ts";
import { privateText } from "../../raft/util/logging.ts";
import { isObject } from "../../raft/util/objects.ts";
import { isRefusal } from "../../raft/util/refusal.ts";
import { oldResultLine } from "./command-replay.ts";
import { OLD_FORMAT } from "./old-snapshots.ts";
import type { OldState } from "./old-state.ts";
import { APPLY, commandIn, lacksApply, linesIn, NO_EXCEPTIONS } from "./unnamed-formats.ts";
import { UNNAMED_SNAPSHOT } from "./unnamed-formats.ts";
import type { Decision, Exceptions, Unnamed } from "./unnamed-formats.ts";

type UnnamedHeader = Header & { unnamed?: Unnamed };

/** Maximum number of characters of the results in a batch. */
const MAX_BATCH_RESULTS = 2 ** 20;

export class UnnamedReplay {
  readonly #machine: Machine;
  readonly #state: OldState;
  /** The message of the first exception since the last confirmation. */
  #thrown = "";

  constructor(machine: Machine, state: OldState) {
    this.#machine = machine;
    this.#state = state;
  }

  /** Resolves with the result of an entry, or with `undefined` if a later build has written it. */
  async apply(entry: AppliedCommand): Promise<string | undefined> {
    const { unnamed, version } = this.#header;
    const text = bufferOf(entry.payload).toString();
    if (unnamed === undefined && !(version === 0 && isUnnamedBegin(text))) return undefined;
    if (text.startsWith('={"type":"lead"')) {
      this.#end(entry);
      return undefined;
    }
    if (!text.startsWith("=")) return this.#applyCommands(text, entry);
    await this.#decide(text.slice(1), entry);
    return "";
  }

  onRestored(): void {
    if (this.#header.unnamed !== undefined) this.#fitFields(this.#definition.initial);
  }

  /** Whether `apply` has thrown, and no entry has confirmed that yet. */
  get isUnconfirmed(): boolean {
    return (this.#header.unnamed?.exceptions[0] ?? 0) > 0;
  }

  /** Call it at the end of the log. Throws `RAFT_FORMAT_VERSION` if a command has thrown that may have been acknowledged. */
  checkEnd(): void {
    if (!this.isUnconfirmed) return;
    const [, first] = this.#unnamed.exceptions;
    throw new RaftError(
      "RAFT_FORMAT_VERSION",
      `this code throws at command ${first} ${privateText("RAFT_APPLY_FAILED", this.#thrown)}, which may have been acknowledged: pass your former function unchanged as commands: { apply }. If the command has always thrown, catch that in your function when info.index is ${first}. If the other members already run, replace this one instead`,
    );
  }

  get #header(): UnnamedHeader {
    return this.#machine.header;
  }

  get #definition(): Version {
    return this.#machine.known(this.#machine.header.version);
  }

  get #unnamed(): Unnamed {
    return (this.#header.unnamed ??= {
      logged: [],
      provisional: [],
      exceptions: NO_EXCEPTIONS,
    });
  }

  /** Converts the first line of a snapshot to the format of 0.4.0. */
  currentLine(line: string): string {
    const [format, header] = JSON.parse(line) as [string, UnnamedHeader & Unnamed];
    if (format !== UNNAMED_SNAPSHOT && !header.unnamed) return line;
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
    return JSON.stringify([OLD_FORMAT, current]);
  }

  #end({ index }: AppliedCommand): void {
    const machine = this.#machine;
    const [count, first] = this.#unnamed.exceptions;
    if (count > 0)
      machine.state.host?.logger.warn(
        `the command apply has thrown at command ${first}, and the former build has stopped before it confirmed that. The changes before the exception stay`,
      );
    delete this.#header.unnamed;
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
      return oldResultLine(observed(apply.run(state.value, command, this.#infoOf(entry))));
    } catch (thrown) {
      const error = readable(thrown);
      if (isRefusal(error)) return oldResultLine(error);
      this.#countException(entry, error);
      return errorLine("RAFT_APPLY_FAILED", "unknown", describeThrown(error));
    } finally {
      this.#state.thawRoot();
    }
  }

  async #decide(text: string, entry: AppliedCommand): Promise<void> {
    const { header, state } = this.#machine;
    const unnamed = this.#unnamed;
    const decision = fromText(text, "trusted") as Decision;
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
    const { upgrade } = this.#machine.known(version);
    this.#fitFields({});
    const before = upgrade === undefined ? undefined : await this.#state.saved();
    try {
      const returned = upgrade?.(state.value as never, { ...this.#infoOf(entry), version });
      const value = observed(returned) === undefined ? state.value : returned;
      const isWhole =
        isObject(value) &&
        kindOf(value) === kindOf(initial) &&
        (value === state.value || fieldsOf(initial).every((name) => Object.hasOwn(value, name)));
      if (!isWhole) throw new TypeError("upgrade must return the whole new state");
      this.#enter(next, value);
    } catch (error) {
      this.#countException(entry, readable(error));
      if (before !== undefined) await this.#state.load(before);
    }
  }

  #enter({ version, initial }: { version: number; initial: object }, value: object): void {
    this.#machine.known(version);
    this.#machine.state.value = value;
    this.#state.thawRoot();
    Object.assign(this.#header, { version });
    Object.assign(this.#unnamed, { logged: fieldsOf(initial), provisional: [] });
    this.#addMissing(initial, this.#unnamed.logged);
  }

  /** Makes the provisional fields those of `initial`, and brings the outline up to date. */
  #fitFields(initial: object): void {
    const { header, state } = this.#machine;
    const unnamed = this.#unnamed;
    Object.assign(header, this.#outline(header.version, unnamed));
    if (kindOf(state.value) !== "Object") return;
    const kept = unnamed.provisional.filter((name) => Object.hasOwn(initial, name));
    for (const name of unnamed.provisional)
      if (!kept.includes(name)) Reflect.deleteProperty(state.value, name);
    const unlogged = fieldsOf(initial).filter((name) => !unnamed.logged.includes(name));
    unnamed.provisional = [...new Set([...kept, ...this.#addMissing(initial, unlogged)])];
  }

  #addMissing(initial: object, names: readonly string[]): string[] {
    const { value } = this.#machine.state;
    const missing = names.filter((name) => !Object.hasOwn(value, name));
    for (const name of missing) setField(value, name, copyOf(name, Reflect.get(initial, name)));
    return missing;
  }

  #outline(version: number, { logged }: Unnamed): Outline {
    const { initial, commands } = this.#machine.known(version);
    const fields = [...new Set([...logged, ...fieldsOf(initial)])];
    return { version, fields, names: [...commands.keys()] };
  }

  #infoOf({ index, term, time }: AppliedCommand): CommandInfo {
    const { indexOffset, version } = this.#machine.header;
    return { index: index + indexOffset, term, time, version };
  }

  #countException(entry: AppliedCommand, error: unknown): void {
    const [count, first, hash] = this.#unnamed.exceptions;
    if (count === 0) this.#thrown = describeThrown(error);
    const { index } = this.#infoOf(entry);
    const mixed = Math.imul(hash ^ index, 0x9e3779b1) >>> 0;
    this.#unnamed.exceptions = [count + 1, first || index, mixed];
  }
}

function isUnnamedBegin(text: string): boolean {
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
