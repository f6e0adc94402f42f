/** The decoded commands of the golden log. Each is decoded once for all checks. */

import type { LogIndex } from "../../src/core/types.ts";
import { decodeCommand, stampOf } from "../../src/kv/protocol/commands.ts";
import type { KvCommand } from "../../src/kv/protocol/commands.ts";
import { decodeSessionCommand } from "../../src/protocol/sessions.ts";
import type { SessionCommand } from "../../src/protocol/sessions.ts";
import type { GoldenLog } from "../safety/ghost.ts";

export interface Reading {
  readonly sessionCommand: SessionCommand | undefined;
  /** The command of the state machine in it, if any. */
  readonly command: KvCommand | undefined;
  readonly stamp?: ReturnType<typeof stampOf>;
}

/** `formatVersion`: the format version of the store before this command. */
export function readingOf(payload: Uint8Array, formatVersion: number): Reading {
  const sessionCommand = decodeSessionCommand(payload);
  const holdsOne = sessionCommand?.type === "command" || sessionCommand?.type === "plain";
  const command = holdsOne ? decodeCommand(sessionCommand.payload, formatVersion) : undefined;
  return { sessionCommand, command, stamp: holdsOne ? stampOf(sessionCommand.payload) : undefined };
}

/** Returns the commands in a pack, or the command itself. */
export function partsOf(command: KvCommand | undefined): readonly KvCommand[] {
  if (command?.type === "pack") return command.puts;
  if (command?.type === "job-pack") return command.jobs.filter((job) => job !== undefined);
  return command === undefined ? [] : [command];
}

/** The texts that a command writes. Each text is written by only one operation, except in the keys of the library itself. */
export function textsWrittenBy(command: KvCommand | undefined): readonly string[] {
  return partsOf(command).flatMap((part) =>
    "value" in part && typeof part.value === "string" && !part.key.startsWith("_")
      ? part.value
      : [],
  );
}

export class Readings {
  readonly #golden: GoldenLog;
  /** By index. */
  readonly #readings: (Reading | undefined)[] = [undefined];
  /** The format version of the store after the last reading. */
  #formatVersion = 1;

  constructor(golden: GoldenLog) {
    this.#golden = golden;
  }

  /** Returns `undefined` if no command is committed at `index`. */
  at(index: LogIndex): Reading | undefined {
    const last = Math.min(index, this.#golden.lastIndex);
    while (this.#readings.length <= last) this.#readings.push(this.#read(this.#readings.length));
    return this.#readings[index];
  }

  #read(index: LogIndex): Reading | undefined {
    const entry = this.#golden.at(index)?.entry;
    if (entry?.kind !== "command") return undefined;
    const reading = readingOf(entry.payload, this.#formatVersion);
    const { command } = reading;
    if (command?.type === "format" && command.version === this.#formatVersion + 1)
      this.#formatVersion += 1;
    return reading;
  }
}
