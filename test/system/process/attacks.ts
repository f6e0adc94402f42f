/** Commands and sequences of requests that need much memory. */

import { encodeCommand, STORE_NAME } from "../../../src/store/protocol/commands.ts";
import type { KvCommand } from "../../../src/store/protocol/commands.ts";
import type { TransactionOperation } from "../../../src/store/protocol/transactions.ts";
import { RaftNode } from "../../../src/raft/node/node.ts";
import { encodeSessionCommand } from "../../../src/raft/protocol/sessions.ts";
import { fileStorage } from "../../../src/raft/storage/file-storage.ts";
import { TcpTransport } from "../../../src/raft/transport/tcp.ts";
import { flatList, nestedArrays, putOf, withField } from "../../store/support/odd-commands.ts";
import { forEach, long, MIB, proposal, times } from "./small-heap.ts";
import type { Clients, SmallMember } from "./small-heap.ts";

export function transaction(then: readonly TransactionOperation[]): KvCommand<"transaction"> {
  return { type: "transaction", when: [], then, else: [] };
}

/** Leaves room in the value for a few appends. */
export function largePut(key: string, character: string): KvCommand<"put"> {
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

export function largeValues(): readonly KvCommand[] {
  return LARGE_KEYS.map((key, n) => ({ type: "put", key, value: long(n, MIB - 10) }));
}

/** Returns commands that version 0.2.0 has accepted after `largeValues`, and with which it runs out of memory or its members differ. */
export function harmfulCommands(): readonly Uint8Array[] {
  const failure = { type: "increment", key: "large/0", by: 1 } as const;
  return [
    encodeCommand(transaction(appendToAll("+"))),
    encodeCommand(transaction([...appendToAll("-"), failure])),
    putOf(withField(nestedArrays(20_000))),
    putOf(withField(flatList(8_000_000))),
  ];
}

/** Returns the keys that lack the effects of `harmfulCommands`. */
export async function wrongKeys({ kv }: Clients): Promise<readonly string[]> {
  const wrong = (await kv.get("k")).value === 1 ? [] : ["k"];
  for (const [n, key] of LARGE_KEYS.entries())
    if ((await kv.get(key)).value !== `${long(n, MIB - 10)}+`) wrong.push(key);
  return wrong;
}

/** Gives the only member of a cluster a log of format version 1 with the harmful commands, and no state. */
export async function writeHarmfulLog({ folder, address }: SmallMember): Promise<void> {
  const node = await RaftNode.start({
    id: "n1",
    members: [{ id: "n1", address }],
    storage: fileStorage(folder),
    transport: new TcpTransport(),
    snapshot: { everyBytes: 1024 * MIB },
    stateMachine: {
      name: STORE_NAME,
      apply: (commands) => commands.map(() => undefined),
      query: () => undefined,
      async *snapshot() {},
      restore: () => Promise.resolve(),
    },
  });
  await node.waitForLeader();
  for (const payload of [...largeValues().map(encodeCommand), ...harmfulCommands()])
    await node.propose(encodeSessionCommand({ type: "plain", payload }));
  await node.stop();
}
