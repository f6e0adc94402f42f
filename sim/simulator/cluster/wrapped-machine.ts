/** The base of all wrappers of a state machine. */

import type { StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import { whenDiskIsFull } from "../../../src/raft/interfaces/state-machine.ts";

/** Returns a state machine that passes everything on to `machine`. A wrapper replaces some of its properties. */
export function wrapped<Result, Query, Answer>(
  machine: StateMachine<Result, Query, Answer>,
): StateMachine<Result, Query, Answer> {
  const { name, formatVersion, handshakeLabel, durable, stopsEarly } = machine;
  return {
    name,
    formatVersion,
    handshakeLabel,
    durable,
    stopsEarly,
    apply: (commands, maxBytes) => machine.apply(commands, maxBytes),
    checkCommand: (payload) => machine.checkCommand?.(payload),
    query: (...asked) => machine.query(...asked),
    stamper: machine.stamper?.bind(machine),
    whenDiskIsFull: (payload) => whenDiskIsFull(machine, payload),
    records: machine.records?.bind(machine),
    snapshot: () => machine.snapshot(),
    restore: (chunks) => machine.restore(chunks),
  };
}
