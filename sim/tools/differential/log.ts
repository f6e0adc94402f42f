/** A log of odd commands that depends only on its seed. */

import type { LogIndex } from "../../../src/core/types.ts";
import type { AppliedCommand } from "../../../src/raft/interfaces/state-machine.ts";
import { attributed, encodeCommand, stamped } from "../../../src/store/protocol/commands.ts";
import type { StoreCommand } from "../../../src/store/protocol/commands.ts";
import type { TransactionOperation } from "../../../src/store/keys/protocol/transactions.ts";
import { MAX_VALUE_LENGTH } from "../../../src/store/protocol/values.ts";
import { encodeSessionCommand } from "../../../src/raft/codec/sessions.ts";
import { EARLIEST_MS } from "../../simulator/engine/wall-clock.ts";
import { oddCommand } from "../../simulator/store/features/hostile/odd-requests.ts";
import { randomCommand } from "../../simulator/store/clients/random-command.ts";
import { Rng } from "../../simulator/util/random.ts";

/** The options of the store. They are so low that sessions expire and are evicted. */
export const SESSION_LIMITS = { sessionTimeoutMs: 20_000, maxSessions: 6 };

const NAMES = ["a", "a", "a", "a", "b"];

/** Number of commands between two bursts of large ones. A shorter log has one near its end. */
const BURST_EVERY = 10_000;

export function* oddLog(seed: number, length: number): Generator<AppliedCommand> {
  const rng = new Rng(seed, "differential log");
  let sessions: { readonly sessionId: LogIndex; sequence: number }[] = [];
  let leases: readonly LogIndex[] = [1];
  let planned: StoreCommand[] = [];
  let [term, time, burstAt] = [1, 0, Math.min(BURST_EVERY, 0.8 * length)];
  const commandAt = (index: LogIndex): Uint8Array => {
    const lease = leases.at(-1) ?? 1;
    if (planned.length === 0 && (index >= burstAt || rng.chance(10_000))) {
      leases = [...leases.slice(-2), index];
      planned = [...beginning(rng, index), ...(index >= burstAt ? burst(rng, index) : [])];
      if (index >= burstAt) burstAt += BURST_EVERY;
    }
    const next = planned.shift();
    if (next !== undefined) return attributed(encodeCommand(next), "a");
    const workers = [{ lease, request: 21 }];
    const maxLength = rng.chance(2000) ? MAX_VALUE_LENGTH + 1 : 20_000;
    const bytes = rng.chance(300_000)
      ? encodeCommand(randomCommand(rng, leases, workers))
      : oddCommand({ rng, leases, workers, names: NAMES, maxLength });
    // A version that this build does not know would stop the member, as it should.
    if (Buffer.from(bytes.subarray(0, 50)).includes("format")) return commandAt(index);
    return rng.chance(500_000) ? attributed(bytes, rng.pick(NAMES), rng.chance(100_000)) : bytes;
  };
  const entryAt = (index: LogIndex): Uint8Array => {
    const sessionKey = 2n ** 63n;
    if (sessions.length === 0 || rng.chance(20_000)) {
      sessions = [
        ...sessions.slice(-SESSION_LIMITS.maxSessions),
        { sessionId: index, sequence: 1 },
      ];
      return encodeSessionCommand({ type: "open", sessionKey });
    }
    const session = rng.pick(sessions);
    if (rng.chance(2000)) return encodeSessionCommand({ type: "close", sessionKey, ...session });
    const command = commandAt(index);
    const origin = rng.pick([undefined, EARLIEST_MS + rng.below(5000)]);
    const payload = rng.chance(10_000) ? stamped(command, origin) : command;
    if (planned.length > 0 || rng.chance(200_000)) return plain(payload);
    // Some commands have the number of an earlier one, or one that is too high.
    const sequence = rng.chance(50_000)
      ? Math.max(1, session.sequence + rng.pick([0, -1, -5, 1030]))
      : (session.sequence += 1);
    const lowestOutstanding = Math.max(1, Math.min(sequence, session.sequence - rng.below(8)));
    const numbers = { sessionKey, ...session, sequence, lowestOutstanding };
    return encodeSessionCommand({ type: "command", ...numbers, payload });
  };
  for (let index = 1; index <= length; index += 1) {
    if (rng.chance(2000)) term += 1;
    time += rng.chance(500) ? rng.pick([30_000, 90_000_000]) : rng.below(20);
    yield { index, term, time, payload: entryAt(index) };
  }
}

function plain(payload: Uint8Array): Uint8Array {
  return encodeSessionCommand({ type: "plain", payload });
}

/** Returns commands that grant a lease, and give it a worker. */
function beginning(rng: Rng, lease: LogIndex): StoreCommand[] {
  return [
    { type: "grant-lease", ttlMs: 3000, host: "h", process: 1 },
    { type: "work", lease, request: 21, queue: rng.pick(["a", "b"]), concurrency: 10 },
    { type: "tick" },
  ];
}

/** Returns commands that touch more than a member keeps in memory, or than a transaction may. Their keys expire together. */
function burst(rng: Rng, lease: LogIndex): readonly StoreCommand[] {
  const all = (length: number, make: (key: string) => TransactionOperation): StoreCommand => {
    const operations = Array.from({ length }, (_, at) => make(`burst/${at}`));
    // This operation fails, so that the others are undone.
    const last = { type: "put", key: "a", value: 1, lease: { id: 2 ** 32 } } as const;
    const then = rng.chance(300_000) ? [...operations, last] : operations;
    return { type: "transaction", when: [], then, else: [] };
  };
  const large = new Uint8Array(MAX_VALUE_LENGTH - 1);
  return [
    all(1020, (key) => ({ type: "put", key, value: key, lease: { id: lease } })),
    all(1020, (queue) => ({ type: "enqueue", queue, id: "a", data: "1", delayMs: 100 })),
    ...Array.from({ length: 17 }, (_, at) => {
      return { type: "put", key: `burst/${at}`, value: large, ttlMs: 300 } as const;
    }),
    all(rng.pick([16, 17]), (key) => ({ type: "append", key, value: Uint8Array.of(1) })),
    { type: "tick" },
  ];
}
