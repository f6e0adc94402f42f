/** The base of all wrappers of a state machine. */

import { whenDiskIsFull } from "../../../src/raft/interfaces/state-machine.ts";
import type { StateRecord } from "../../../src/raft/interfaces/verification.ts";
import { MISREAD_TABLE } from "../safety/messages.ts";
import type { ExtendedMachine } from "../../../src/raft/interfaces/hooks/hooks.ts";

/** Returns a state machine that passes everything on to `machine`. A wrapper replaces some of its properties. */
export function wrapped<Result, Query, Answer>(
  machine: ExtendedMachine<Result, Query, Answer>,
): Required<ExtendedMachine<Result, Query, Answer>> {
  const { name, formatVersion, durable, raftHooks } = machine;
  return {
    name,
    formatVersion,
    durable,
    // A wrapper may read or change the chunks, so they cannot be files.
    raftHooks: { ...raftHooks, files: undefined },
    apply: (commands, maxBytes) => machine.apply(commands, maxBytes),
    checkCommand: (payload) => machine.checkCommand?.(payload),
    query: (...asked) => machine.query(...asked),
    whenDiskIsFull: (payload) => whenDiskIsFull(machine, payload),
    records: machine.records?.bind(machine),
    snapshot: () => machine.snapshot(),
    restore: (chunks) => machine.restore(chunks),
  };
}

/** Adds a record to each check of the state while `isWrong` returns true. The member goes into quarantine, although its state is right. */
export function misreading<Result, Query, Answer>(
  machine: ExtendedMachine<Result, Query, Answer>,
  isWrong: () => boolean,
): ExtendedMachine<Result, Query, Answer> {
  const records = machine.records?.bind(machine);
  return {
    ...wrapped(machine),
    records: records && (() => (isWrong() ? withMisread(records()) : records())),
  };
}

async function* withMisread(
  records: Iterable<StateRecord> | AsyncIterable<readonly StateRecord[]>,
): AsyncGenerator<readonly StateRecord[]> {
  if (Symbol.asyncIterator in records) yield* records;
  yield [[`${MISREAD_TABLE}/record`, "wrong"]];
}
