/** Calls a state machine under test as a node would. */

import { sortedByKey } from "../codec/text.ts";
import type { ExtendedMachine } from "../interfaces/hooks/hooks.ts";
import type { LogIndex } from "../../core/types.ts";
import { messageOf } from "../errors.ts";
import type { AppliedCommand, MetadataChange, StateMachine } from "../interfaces/state-machine.ts";
import type { StateRecord } from "../interfaces/verification.ts";
import { Wait } from "../interfaces/waiting.ts";
import { stateMachineRule, throwIfInvalid } from "../util/check-options.ts";

export class Tested {
  readonly #machine: StateMachine;
  /** Log index of the last command, or of the opened state. */
  #index: LogIndex = 0;
  /** Whether the state was restored, and not flushed since. */
  #isRestored = false;

  constructor(machine: StateMachine) {
    throwIfInvalid(stateMachineRule("the state machine", machine));
    // Its `apply` takes the patches that a leader has made, and not the commands.
    if ((machine as ExtendedMachine).raftHooks?.runner !== undefined)
      throwIfInvalid(["this suite is for a class: test a definition with simulate or scenario"]);
    this.#machine = machine;
  }

  async open(storageId: string): Promise<LogIndex> {
    return (this.#index = (await this.#machine.durable?.open(storageId)) ?? 0);
  }

  async close(): Promise<void> {
    await this.#machine.durable?.close();
  }

  async flush(index: LogIndex, metadata: readonly MetadataChange[] = []): Promise<void> {
    [this.#index, this.#isRestored] = [index, false];
    await this.#machine.durable?.flush(index, metadata);
  }

  async metadata(): Promise<Readonly<Record<string, Uint8Array>>> {
    const metadata = [...((await this.#machine.durable?.readMetadata()) ?? [])];
    return Object.fromEntries(metadata.map(([key, bytes]) => [key, new Uint8Array(bytes)]));
  }

  async apply(commands: readonly AppliedCommand[]): Promise<readonly unknown[]> {
    if (this.#isRestored) await this.flush((commands[0]?.index ?? 1) - 1);
    this.#index = commands.at(-1)?.index ?? this.#index;
    try {
      return await this.#machine.apply(commands);
    } catch (cause) {
      const text = `apply has thrown, which would stop every member; return the error instead (${messageOf(cause)})`;
      throw new Error(text, { cause });
    }
  }

  /** Returns the answer. A query may also wait or throw. */
  async query(query: unknown): Promise<unknown> {
    try {
      const answer = await this.#machine.query(query);
      if (!(answer instanceof Wait)) return answer;
      answer.cancel();
      return "the query waits";
    } catch (error) {
      return `the query throws: ${messageOf(error)}`;
    }
  }

  async snapshot(): Promise<AsyncIterable<Uint8Array>> {
    await this.#flushToRead();
    return this.#machine.snapshot();
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    await this.#machine.restore(chunks);
    this.#isRestored = true;
  }

  /** Returns all records in the order of their paths. */
  async records(): Promise<readonly StateRecord[]> {
    await this.#flushToRead();
    const records = this.#machine.records?.() ?? [];
    const all: StateRecord[] = [];
    if (Symbol.asyncIterator in records) for await (const page of records) all.push(...page);
    else all.push(...records);
    return sortedByKey(structuredClone(all));
  }

  async #flushToRead(): Promise<void> {
    if (this.#machine.durable?.readsFlushedState === true && !this.#isRestored)
      await this.flush(this.#index);
  }
}
