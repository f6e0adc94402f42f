/**
 * The trivial state machine as a user's own database would run it: its sessions are in the metadata of its durable state, and it asks for a
 * flush before each snapshot.
 */

import type { Clock } from "../../../src/raft/interfaces/clock.ts";
import type { AppliedCommand, StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import { encodeSessionCommand } from "../../../src/raft/codec/sessions.ts";
import { withSessions } from "../../../src/raft/server/sessions.ts";
import { loadWhenOpen } from "../../../src/tables/load-when-open.ts";
import { splitSnapshots } from "../../../src/tables/records.ts";
import { readingFlushedState } from "../cluster/flushed-machine.ts";
import { wrapped } from "../cluster/wrapped-machine.ts";
import type { Limits, Schedule } from "../schedule/schedule.ts";
import { Rng } from "../util/random.ts";

type Machine = StateMachine<number, undefined, number>;

/** Whether the members of a run use `metadataMachine`. */
export function usesMetadata({ seed, stateOnDisk }: Schedule): boolean {
  return stateOnDisk !== undefined && new Rng(seed, "notes").chance(500_000);
}

/**
 * Adds sessions to a durable `checksumMachine`. The calls of this simulation have no clients, so each command runs in a session that the
 * command before it has opened, and whose id is the checksum. If the sessions and the state are from different moments, the command is
 * refused and has a wrong result (`same-state`). Other broken promises of the node become uncaught exceptions (`no-uncaught-error`).
 */
export function metadataMachine(checksums: Machine, clock: Clock, limits: Limits): Machine {
  const fail = (text: string): void =>
    clock.soon(() => {
      throw new Error(text);
    });
  const options = { sessionTimeoutMs: Number.MAX_SAFE_INTEGER };
  const flushed = readingFlushedState(forSessions(checksums, fail), fail);
  const machine = withSessions(flushed, options, undefined, limits);
  const sessionId = (): number => 1 + (checksums.query(undefined) as number);
  const applyOne = (entry: AppliedCommand): number => {
    const run = (command: Parameters<typeof encodeSessionCommand>[0], index = entry.index) => {
      const results = machine.apply([{ ...entry, index, payload: encodeSessionCommand(command) }]);
      return (results as readonly { readonly result?: number }[])[0]?.result;
    };
    const session = { sessionKey: 1n, sessionId: sessionId() };
    const call = (sequence: number, payload: Uint8Array) =>
      run({ type: "command", ...session, sequence, lowestOutstanding: 1, payload });
    const open = (): void => {
      run({ type: "open", sessionKey: 1n }, (session.sessionId = sessionId()));
      call(1, Uint8Array.of(0));
    };
    if (session.sessionId === 1) open();
    if (call(1, entry.payload) !== session.sessionId - 1) fail("a session has lost a result");
    const result = call(2, entry.payload);
    run({ type: "close", ...session });
    open();
    return result ?? -1;
  };
  return {
    ...wrapped(checksums),
    durable: machine.durable,
    apply: (commands) => commands.map(applyOne),
    records: machine.records?.bind(machine),
    snapshot: () => machine.snapshot(),
    restore: (chunks) => machine.restore(chunks),
  };
}

/** Returns the tables in a snapshot of `metadataMachine`, which follow its sessions. A state that was read from a disk has only the tables. */
export async function withoutSessions(
  chunks: AsyncIterable<Uint8Array>,
): Promise<readonly Uint8Array[]> {
  const { first, rest } = splitSnapshots(chunks);
  const [sessions, tables]: [Uint8Array[], Uint8Array[]] = [[], []];
  for await (const chunk of first) sessions.push(Uint8Array.from(chunk));
  for await (const chunk of rest) tables.push(Uint8Array.from(chunk));
  return tables.some(({ length }) => length > 0) ? tables : sessions;
}

/** Lets the first command of each session change nothing, and calls `fail` if a closed session is in the metadata. */
function forSessions(machine: Machine, fail: (text: string) => void): Machine {
  const { durable } = machine;
  if (durable === undefined) throw new Error("the state must be on disk");
  const checkMetadata = async (): Promise<void> => {
    const open = [...(await durable.readMetadata())].filter(([key]) => key.includes("/session/"));
    if (open.length > 1) fail("the metadata has a session that was closed");
  };
  return {
    ...wrapped(machine),
    apply(commands) {
      const isFirst = commands[0]?.payload.length === 1;
      return isFirst ? [machine.query(undefined) as number] : machine.apply(commands);
    },
    durable: loadWhenOpen(durable, checkMetadata),
  };
}
