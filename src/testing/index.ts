/** Exports of `quorate/testing`: conformance suites for your own storage, transport or state machine. */

export type { ConformanceCase } from "./conformance.ts";
export { durableStateConformance } from "./state-machine-conformance.ts";
export type { DurableStateFixture, StatePlace } from "./state-machine-conformance.ts";
export { stateMachineConformance } from "./state-machine-conformance.ts";
export type { StateMachineFixture } from "./state-machine-conformance.ts";
export { storageConformance } from "./storage-conformance.ts";
export type { StorageFixture } from "./storage-conformance.ts";
export { transportConformance } from "./transport-conformance.ts";
export type { TransportHarness } from "./transport-conformance.ts";
