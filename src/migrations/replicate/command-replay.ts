/**
 * Applies the entries of 0.4.0, which has logged commands instead of patches. Each member runs them on its real state, and the changes before
 * an exception stay. That goes on until all members have this build, and `conversion.ts` ends it.
 *
 * An exception here can mean that this code differs from the code that has acknowledged the command. So 0.4.0 has confirmed each exception by
 * a later entry. Until that comes, the state is hidden. If it cannot come, the member stops: only 0.4.0 has the means to settle that.
 */

import { crc32 } from "node:zlib";
import type { LogIndex, NodeId, Term } from "../../core/types.ts";
import {
  commandFrom,
  describeThrown,
  errorLine,
  MARK,
} from "../../replicate/definition/commands.ts";
import { NOT_JSON, resultLine } from "../../replicate/definition/commands.ts";
import { fieldsOf, upgraded, type CommandInfo } from "../../replicate/definition/definition.ts";
import { bufferOf } from "../../replicate/definition/entries.ts";
import { mix } from "../../replicate/definition/hasher.ts";
import type { Header, Machine } from "../../replicate/definition/machine.ts";
import { observed, readable } from "../../replicate/definition/commands.ts";
import { copyOf, fromText, kindOf } from "../../raft/codec/values.ts";
import { RaftError } from "../../raft/errors.ts";
import type { AppliedCommand } from "../../raft/interfaces/state-machine.ts";
import { putField } from "../../raft/util/objects.ts";
import { privateText } from "../../raft/util/logging.ts";
import { isRefusal } from "../../raft/util/refusal.ts";
import type { OldState } from "./old-state.ts";
import type { Watermark } from "./watermark.ts";

/** Sums up the commands that have thrown since the last confirmation. `first` is 0 if there are none. */
export type Exceptions = readonly [first: number, count: number, hash: number];

export const NO_EXCEPTIONS: Exceptions = [0, 0, 0];

/** An entry that a leader has written by itself. It is `=` and JSON. */
export type Decision =
  | { type: "begin" | "upgrade"; version: number; initial: object; names: string[] }
  /** This leader begins to take commands. */
  | { type: "lead"; id: NodeId }
  /** Confirms these exceptions. It is ignored if `changedAt` is no longer `after`. */
  | { type: "exceptions"; after: LogIndex; exceptions: Exceptions; isAccepted: boolean };

export interface OldHeader extends Header {
  /** The last leader that has taken commands. Only a leader answers the caller of a command. */
  leader: { readonly id: NodeId; readonly term: Term };
  exceptions: Exceptions;
}

/** The first exception since the last confirmation. */
interface Failure {
  readonly problem: string;
  /** Whether an earlier process has shown the effect of its entry, or `undefined` if that is unknown. */
  readonly wasShown: boolean | undefined;
  /** The term in which this member, as the leader, took the command. Only set if it has certainly never answered with a success. */
  readonly tookIn: Term | undefined;
}

/** Returns the error that stops a member whose old entries cannot be applied as they were. */
export function needsFormerBuild(problem: string): RaftError {
  return new RaftError(
    "RAFT_FORMAT_VERSION",
    `the log has commands of quorate 0.4.0 that cannot be applied as they were: ${problem}. Start the members with quorate 0.4.0 and the commands that they had, follow the advice of "quorate status", close them, and upgrade again`,
  );
}

export class CommandReplay {
  failure: Failure | undefined;
  watermark: Watermark | undefined;
  readonly #machine: Machine;
  readonly #state: OldState;

  constructor(machine: Machine, state: OldState) {
    this.#machine = machine;
    this.#state = state;
  }

  get header(): OldHeader {
    return this.#machine.header as OldHeader;
  }

  /** Returns the result of an entry. Rejects with `RAFT_FORMAT_VERSION`. */
  async apply(entry: AppliedCommand): Promise<string> {
    const text = bufferOf(entry.payload).toString();
    let result = "";
    if (text.startsWith("="))
      await this.#decide(fromText(text.slice(1), "trusted") as Decision, entry);
    else {
      const [sender = "", ...lines] = text.split(MARK.parsed);
      const results = lines.map((line, position) => {
        if (position > 0) this.header.indexOffset += 1;
        return line && this.#command(line, entry);
      });
      this.header.changedAt = entry.index;
      const first = this.#infoOf(entry).index - results.length + 1;
      const keyOf = (position: number) => `${first + position} ${crc32(results[position] ?? "")}`;
      result = this.#machine.joinResults(sender, results, keyOf);
    }
    const { failure, watermark } = this;
    if (failure === undefined) watermark?.onShown(entry);
    // 0.4.0 has raised its watermark only while no exception was open. So no confirmation follows.
    else if (failure.wasShown === true && entry.index >= (watermark?.index ?? 0))
      throw needsFormerBuild(`${failure.problem}, which has succeeded`);
    return result;
  }

  #command(line: string, entry: AppliedCommand): string {
    const machine = this.#machine;
    const command = commandFrom(line, "logged");
    if (command === undefined) return errorLine("RAFT_INVALID_COMMAND", "rejected", NOT_JSON);
    const { name, input } = command;
    const run = machine.definition.commands.get(name)?.run;
    if (run === undefined)
      return errorLine("RAFT_VERSION_MISMATCH", "rejected", machine.lacks(name));
    const info = this.#infoOf(entry);
    const { index } = info;
    let returned: unknown;
    try {
      returned = observed(run(machine.state.value, input, info));
    } catch (thrown) {
      returned = readable(thrown);
      if (!isRefusal(returned))
        return errorLine("RAFT_APPLY_FAILED", "unknown", this.#onException(name, returned, entry));
    } finally {
      this.#state.thawRoot();
    }
    const result = oldResultLine(returned);
    const [refuses, before] = [
      result.startsWith(MARK.refusal),
      this.watermark?.outcomeOf(entry, index),
    ];
    if (refuses && before === "success")
      throw needsFormerBuild(`this code refuses command ${index} (${name}), which has succeeded`);
    if (!refuses && before === "refusal")
      throw needsFormerBuild(`this code accepts command ${index} (${name}), which was refused`);
    return result;
  }

  #infoOf({ index, term, time }: AppliedCommand): CommandInfo {
    return { index: index + this.header.indexOffset, term, time, version: this.#machine.version };
  }

  /** Counts an exception, and returns its message. */
  #onException(name: string, error: unknown, entry: AppliedCommand): string {
    const { header } = this;
    const [{ index }, message] = [this.#infoOf(entry), describeThrown(error)];
    const [first, count, hash] = header.exceptions;
    header.exceptions = [first || index, count + 1, mix(mix(hash, index), entry.time) >>> 0];
    const wasShown = this.watermark?.wasShown(entry);
    const isOwn = wasShown === false && header.leader.id === this.#machine.state.host?.id;
    const problem = `this code throws at command ${index} (${name}) ${privateText("RAFT_APPLY_FAILED", message)}`;
    this.failure ??= { problem, wasShown, tookIn: isOwn ? header.leader.term : undefined };
    this.#machine.failures.add(
      name,
      errorLine("RAFT_APPLY_FAILED", "unknown", message),
      entry.time,
    );
    return message;
  }

  async #decide(decision: Decision, entry: AppliedCommand): Promise<void> {
    const { header } = this;
    if (decision.type === "lead") header.leader = { id: decision.id, term: entry.term };
    else if (decision.type === "exceptions") {
      if (decision.after !== header.changedAt) return;
      const [first] = decision.exceptions;
      if (decision.exceptions.join() !== header.exceptions.join())
        throw needsFormerBuild(
          this.failure?.problem ?? `this code applies command ${first}, which has failed`,
        );
      [header.exceptions, header.changedAt, this.failure] = [NO_EXCEPTIONS, entry.index, undefined];
    } else if (decision.type === "upgrade") {
      if (decision.version === header.version + 1) await this.#upgrade(decision, entry);
      header.changedAt = entry.index;
    } else if (header.version === 0) this.#enter(decision, decision.initial);
  }

  async #upgrade(decision: Extract<Decision, { version: number }>, entry: AppliedCommand) {
    const machine = this.#machine;
    const { version, initial } = decision;
    const { upgrade } = machine.known(version);
    // 0.4.0 has let an `upgrade` convert a value that cannot be stored. Only its undo needs the copy.
    const saved = upgrade && (await this.#state.saved().catch(() => undefined));
    let next: object;
    try {
      const returned = upgrade?.(machine.state.value as never, { ...this.#infoOf(entry), version });
      next = upgraded(machine.state.value, this.header.fields, observed(returned), initial);
    } catch (error) {
      this.#onException("upgrade", readable(error), entry);
      if (upgrade !== undefined && saved === undefined)
        throw needsFormerBuild(`${this.failure?.problem}`);
      return saved && (await this.#state.load(saved));
    }
    this.#enter(decision, next);
    machine.snapshotThrough = entry.index;
  }

  #enter({ version, initial, names }: Extract<Decision, { version: number }>, value: object): void {
    const machine = this.#machine;
    const outline = { version, fields: fieldsOf(initial), names };
    machine.assertFits(outline);
    machine.state.value = value;
    this.#state.thawRoot();
    const { value: state } = machine.state;
    for (const name of kindOf(state) === "Object" ? outline.fields : [])
      if (!Object.hasOwn(state, name))
        putField(state, name, copyOf(name, Reflect.get(initial, name)), 0);
    Object.assign(this.header, outline);
    machine.onVersion?.(outline);
  }
}

/** Like `resultLine`, but never throws: the command has had its effect. */
export function oldResultLine(result: unknown): string {
  try {
    return resultLine(result);
  } catch (error) {
    const text = `the command was applied, but ${describeThrown(error)}`;
    return errorLine("RAFT_APPLY_FAILED", "unknown", text);
  }
}
