/** The files of a recording, and the code that both the recorder and the tests need. */

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { MemberConnection } from "../../src/raft/client/member-connection.ts";
import { decode } from "../../src/raft/codec/msgpack.ts";
import { systemClock } from "../../src/raft/interfaces/clock.ts";
import type { Clock } from "../../src/raft/interfaces/clock.ts";
import type { AppliedCommand, StateMachine } from "../../src/raft/interfaces/state-machine.ts";
import type { ClientLink } from "../../src/raft/interfaces/transport.ts";
import { decodeCommand, FORMAT_VERSION, STORE_NAME } from "../../src/store/protocol/commands.ts";
import type { StoreCommand } from "../../src/store/protocol/commands.ts";
import { defineModule, table } from "../../src/store/modules/protocol/define-module.ts";
import { unpackQuery } from "../../src/store/protocol/queries.ts";
import { kvStore } from "../../src/store/member/kv-store.ts";
import { decodeSessionCommand } from "../../src/raft/codec/sessions.ts";
import { decodeSnapshot } from "../../src/tables/records.ts";
import { ManualTimers } from "../support/manual-clock.ts";

/** This folder has a subfolder for each recorded version. */
export const ROOT = fileURLToPath(new URL(".", import.meta.url));

/** The folder with the data of commit bbb12643, the build before 0.4.0. Later builds read its data, but do not talk to it. */
export const PREVIEW = "preview";

/** The data folders of a recording: that of a member, and the result of restoring its backup, which has a snapshot file. */
export const FOLDERS = ["member", "restored"] as const;
export const BACKUP = "quorate.backup";

export const MEMBER = { clusterName: "quorate", id: "n1", address: "n1:1" };
export const IDENTITY = {
  ...MEMBER,
  name: MEMBER.id,
  stateMachine: STORE_NAME,
  newStorageId: "0".repeat(32),
};
export const SEGMENT_BYTES = 64 * 1024;

/** It only protects the recorded token. */
export const SECRET = "the-secret-of-the-recorded-formats";

/** The wall time at which each recording begins. */
export const RECORDED_AT = Date.UTC(2030, 0, 15);

export const seats = defineModule("seats", {
  tables: { owners: table<string>() },
  commands: {
    reserve({ owners }, seat: string, user: string) {
      if (owners.has(seat)) throw new Error("taken");
      owners.set(seat, user);
    },
  },
  queries: {
    owner: ({ owners }, seat: string) => owners.get(seat),
    price() {
      throw Object.assign(new Error("sold out"), { code: "SOLD_OUT" });
    },
  },
});

/** The content of the file `recording.json`. All bytes are hexadecimal digits, and all values are results of `plain`. */
export interface Recording {
  readonly token: string;
  /** The first frame of a connection, by its first field. */
  readonly handshakes: readonly { readonly kind: string; readonly bytes: string }[];
  readonly messages: readonly {
    readonly format: string;
    readonly kind: string;
    readonly bytes: string;
    readonly value: object;
  }[];
  /** All commands that the member has applied, with their results. */
  readonly history: readonly (Omit<AppliedCommand, "payload"> & {
    readonly bytes: string;
    readonly result: object;
  })[];
  /** Queries after the last command, with their answers. */
  readonly queries: readonly {
    readonly kind: string;
    readonly bytes: string;
    readonly answer: object;
  }[];
  /** Queries of a module, which only a running member answers. */
  readonly calls: Recording["queries"];
  /** The texts that other systems have seen, and that must stay the same. */
  readonly ids: { readonly twoPhase: string; readonly idempotencyKey: string };
}

export function recordedVersions(): readonly string[] {
  return readdirSync(ROOT).filter((name) => /^\d/.test(name));
}

export function recordingOf(version: string): Recording {
  return JSON.parse(readFileSync(join(ROOT, version, "recording.json"), "utf8")) as Recording;
}

export const hexOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");
export const bytesOf = (hex: string): Uint8Array => Buffer.from(hex, "hex");

/** Returns the command of the store in an entry of a history, or `undefined` if the entry opens or closes a session. */
export function commandOf({ bytes }: { readonly bytes: string }): StoreCommand | undefined {
  const entry = decodeSessionCommand(bytesOf(bytes));
  return entry && "payload" in entry ? decodeCommand(entry.payload, FORMAT_VERSION) : undefined;
}

/** Converts a value to JSON data. Leaves out fields that are `undefined`, and the cached encoding of a log entry. */
export function plain(value: unknown): object {
  const text = JSON.stringify(value, function (this: Record<string, unknown>, name, each) {
    const original = this[name];
    if (name === "encoded" && "kind" in this) return undefined;
    if (original instanceof Uint8Array) return { hex: hexOf(original) };
    if (original instanceof Error) return { ...(each as object), message: original.message };
    return typeof each === "bigint" ? String(each) : each;
  });
  return JSON.parse(text) as object;
}

/** Returns the real clock with another wall time, so that the date of a test does not matter. */
export function clockAt(wallTime: number): Clock {
  const offset = wallTime - Date.now();
  return {
    now: () => systemClock.now(),
    wallTime: () => Date.now() + offset,
    setTimer: (delayMs, callback) => systemClock.setTimer(delayMs, callback),
    defer: (callback) => systemClock.defer(callback),
    soon: (callback) => systemClock.soon(callback),
  };
}

/** Returns the bytes of each record of a snapshot by its path, which begins with the name of its table. */
export async function recordsIn(
  chunks: AsyncIterable<Uint8Array>,
): Promise<Record<string, string>> {
  const records: Record<string, string> = {};
  for await (const block of decodeSnapshot(chunks))
    for (const [path, value] of block) records[path] = hexOf(value);
  return records;
}

/** Sends a query to a running member, and returns the answer as it has arrived. */
export async function askMember(address: string, link: ClientLink, bytes: string): Promise<object> {
  const connection = await MemberConnection.open(address, {
    link,
    clock: systemClock,
    timeoutMs: 30_000,
  });
  try {
    const { value } = await connection.request({ type: "read", query: bytesOf(bytes) });
    // The counts of calls differ in each process, so only their types are compared.
    for (const count of (value as { counts?: Record<string, unknown>[] }).counts ?? [])
      for (const name of ["calls", "errors", "conflicts", "ms"]) count[name] = typeof count[name];
    return plain(value);
  } finally {
    connection.close();
  }
}

/** A store in memory whose clock stands still. It gets commands and queries as bytes. */
export class Replay {
  readonly #store = kvStore({ clock: new ManualTimers() });
  readonly machine = this.#store.stateMachine as StateMachine;
  #last = { index: 0, term: 0, time: 0 };

  async apply({ bytes, ...moment }: Omit<Recording["history"][0], "result">): Promise<object> {
    const { index, term, time } = moment;
    this.#last = { index, term, time };
    const [result] = await this.machine.apply([{ index, term, time, payload: bytesOf(bytes) }]);
    return plain(result);
  }

  /** Cannot answer the query of a module: use `askMember` for it. */
  async ask(bytes: string): Promise<object> {
    const query = unpackQuery(decode(bytesOf(bytes)));
    // Only a leader answers the query of a worker.
    this.#store.whileLeading({ ...this.#last, formatVersion: undefined });
    return plain(await this.machine.query?.(query, this.#last.index));
  }
}
