/** The base of all wrappers of a state machine. */

import type { StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import { whenDiskIsFull } from "../../../src/raft/interfaces/state-machine.ts";
import type { StateRecord } from "../../../src/raft/interfaces/verification.ts";
import { MISREAD_TABLE } from "../safety/messages.ts";

/** Returns a state machine that passes everything on to `machine`. A wrapper replaces some of its properties. */
export function wrapped<Result, Query, Answer>(
  machine: StateMachine<Result, Query, Answer>,
): Required<StateMachine<Result, Query, Answer>> {
  const { name, formatVersion, announcer, supervised, durable, stopsEarly } = machine;
  return {
    name,
    formatVersion,
    announcer,
    supervised,
    durable,
    stopsEarly,
    apply: (commands, maxBytes) => machine.apply(commands, maxBytes),
    encodeCommand: (command, ...rest) => machine.encodeCommand?.(command, ...rest) ?? command,
    writesIn: (payload) => machine.writesIn?.(payload) ?? 1,
    checkCommand: (payload) => machine.checkCommand?.(payload),
    query: (...asked) => machine.query(...asked),
    stamper: machine.stamper?.bind(machine),
    whenDiskIsFull: (payload) => whenDiskIsFull(machine, payload),
    records: machine.records?.bind(machine),
    // A wrapper may read or change the chunks.
    files: undefined,
    snapshot: () => machine.snapshot(),
    restore: (chunks) => machine.restore(chunks),
    onBackupApplied: () => machine.onBackupApplied?.(),
  };
}

/** Adds a record to each check of the state while `isWrong` returns true. The member goes into quarantine, although its state is right. */
export function misreading<Result, Query, Answer>(
  machine: StateMachine<Result, Query, Answer>,
  isWrong: () => boolean,
): StateMachine<Result, Query, Answer> {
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
