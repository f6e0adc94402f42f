/** The result of a simulation run, and the functions that are called during the run. */

import type { Counts } from "../engine/recorder.ts";
import type { ClientOperation, Packet, TraceEvent, Violation } from "../engine/trace.ts";
import type { Schedule } from "../schedule/schedule.ts";
import type { SimProcess } from "./process.ts";

export interface SimulationHooks {
  /** Receives all events of the run. Events are only created if this is set. */
  readonly onEvent?: ((event: TraceEvent) => void) | undefined;
  /** Called after each event. */
  readonly onStep?: ((processes: readonly SimProcess[], nowUs: number) => void) | undefined;
  /** For tests of determinism: may change the bytes of a message in flight. */
  readonly tamper?: ((packet: Packet) => void) | undefined;
  /** For tests of determinism: calls `begin` outside of any promise callback. See `Scheduler`. */
  readonly enter?: ((begin: () => void) => void) | undefined;
}

export interface Outcome<Operation extends ClientOperation = ClientOperation> {
  readonly schedule: Schedule;
  /** Hash of all events, as 16 hexadecimal digits. */
  readonly hash: string;
  /** The first violation, or `undefined` if there was none. */
  readonly violation: Violation | undefined;
  readonly events: number;
  readonly simulatedMs: number;
  readonly counts: Counts;
  readonly history: readonly Operation[];
}
