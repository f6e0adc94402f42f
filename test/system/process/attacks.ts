/** Commands and sequences of requests that need much memory. */

import { encodeCommand, type StoreCommand } from "../../../src/store/protocol/commands.ts";
import type { TransactionOperation } from "../../../src/store/keys/protocol/transactions.ts";
import { flatList, nestedArrays, putOf, withField } from "../../store/support/odd-commands.ts";
import { forEach, long, MIB, proposal, times, type Clients } from "./small-heap.ts";

export function transaction(then: readonly TransactionOperation[]): StoreCommand<"transaction"> {
  return { type: "transaction", when: [], then, else: [] };
}

/** Leaves room in the value for a few appends. */
export function largePut(key: string, character: string): StoreCommand<"put"> {
  return { type: "put", key, value: character.repeat(MIB - 10) };
}

/** Opens sessions, and sends `count` commands in each. They end with the last number of the window, and their results are never confirmed. */
export async function fullWindows(
  clients: Clients,
  sessions: number,
  count: number,
): Promise<void> {
  await clients.kv.put("window", "w".repeat(40));
  const payload = encodeCommand({ type: "get", key: "window" });
  const fill = async (): Promise<void> => {
    const rude = await clients.connect();
    const ids: number[] = [];
    const opens = times(sessions / 10, () => proposal({ type: "open", sessionKey: 1n }));
    await rude.ask(opens, (response) => response.type === "done" && ids.push(response.index));
    const session = { type: "command", sessionKey: 1n, lowestOutstanding: 1, payload } as const;
    const commandsOf = (sessionId: number) =>
      times(count, (n) => proposal({ ...session, sessionId, sequence: 1024 - n }));
    while (ids.length > 0) await rude.ask(ids.splice(0, 1024 / count).flatMap(commandsOf));
  };
  await forEach(10, fill, 10);
}

/** Each of these values needs 2 MiB in the heap. */
const LARGE_KEYS = times(150, (n) => `large/${n}`);

function appendToAll(value: string): TransactionOperation[] {
  return LARGE_KEYS.map((key) => ({ type: "append", key, value }));
}

export function largeValues(): readonly StoreCommand[] {
  return LARGE_KEYS.map((key, n) => ({ type: "put", key, value: long(n, MIB - 10) }));
}

/** Returns commands with which a member without limits would run out of memory or stack after `largeValues`. */
export function harmfulCommands(): readonly Uint8Array[] {
  const failure = { type: "increment", key: "large/0", by: 1 } as const;
  return [
    encodeCommand(transaction(appendToAll("+"))),
    encodeCommand(transaction([...appendToAll("-"), failure])),
    putOf(withField(nestedArrays(20_000))),
    putOf(withField(flatList(8_000_000))),
  ];
}
