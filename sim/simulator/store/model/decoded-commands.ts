/** The decoded commands of the golden log. Each is decoded once for all checks. */

import type { LogIndex } from "../../../../src/core/types.ts";
import {
  decodeCommand,
  FORMAT_VERSION,
  senderOf,
  stampOf,
} from "../../../../src/store/protocol/commands.ts";
import type { StoreCommand, Sender } from "../../../../src/store/protocol/commands.ts";
import type { Caller } from "../../../../src/raft/interfaces/transport.ts";
import { decodeSessionCommand, type SessionCommand } from "../../../../src/raft/codec/sessions.ts";
import type { GoldenLog } from "../../safety/ghost.ts";
import { MODULE } from "../features/tables/program.ts";

/** The roles of hostile clients. The keys of their sessions are 1, 2 and 3. All other clients have random keys, and the role of a member. */
export const HOSTILE_CALLERS: readonly Caller[] = [
  { role: "application", name: "mallory" },
  { role: "application", name: "mallorý" },
  { role: "operator", name: "mallory" },
];

export interface Reading {
  readonly sessionCommand: SessionCommand | undefined;
  /** The command of the state machine in it, if any. */
  readonly command: StoreCommand | undefined;
  readonly stamp?: ReturnType<typeof stampOf>;
  /** The name that the leader has put in front of the command. */
  readonly sender?: Sender | undefined;
  /** The true sender, if it is a hostile client. */
  readonly hostile?: Caller | undefined;
}

export function readingOf(payload: Uint8Array): Reading {
  const sessionCommand = decodeSessionCommand(payload);
  if (sessionCommand?.type !== "command" && sessionCommand?.type !== "plain")
    return { sessionCommand, command: undefined };
  const key = sessionCommand.type === "command" ? Number(sessionCommand.sessionKey) : 0;
  return {
    sessionCommand,
    command: decodeCommand(sessionCommand.payload, FORMAT_VERSION),
    stamp: stampOf(sessionCommand.payload),
    sender: senderOf(sessionCommand.payload),
    hostile: HOSTILE_CALLERS[key - 1],
  };
}

/** Returns the commands in a batch, or the command itself. */
export function partsOf(command: StoreCommand | undefined): readonly StoreCommand[] {
  if (command?.type === "batch") return command.puts;
  if (command?.type === "job-batch") return command.jobs.filter((job) => job !== undefined);
  return command === undefined ? [] : [command];
}

/** The keys of the library itself, and the rows of the drawn tables. Their values can repeat, and the rows have checks of their own. */
const REPEATING = new RegExp(`^(_|${MODULE}/)`);

/** The texts that a command writes to the other keys. Each text is written by only one operation. */
export function textsWrittenBy(command: StoreCommand | undefined): readonly string[] {
  return partsOf(command).flatMap((part) =>
    "value" in part && typeof part.value === "string" && !REPEATING.test(part.key)
      ? part.value
      : [],
  );
}

export class Readings {
  readonly #golden: GoldenLog;
  /** By index. */
  readonly #readings: (Reading | undefined)[] = [undefined];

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
    return entry?.kind === "command" ? readingOf(entry.payload) : undefined;
  }
}
