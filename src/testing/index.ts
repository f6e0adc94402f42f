/** Exports of `quorate/testing`: a cluster for the tests of your service, and conformance suites for your own storage, transport or state machine. */

export type { ConformanceCase } from "./conformance.ts";
export { durableStateConformance } from "./state-machine-conformance.ts";
export type { DurableStateFixture, StatePlace } from "./state-machine-conformance.ts";
export { stateMachineConformance } from "./state-machine-conformance.ts";
export type { StateMachineFixture } from "./state-machine-conformance.ts";
export { storageConformance } from "./storage-conformance.ts";
export type { StorageFixture } from "./storage-conformance.ts";
export { testCluster } from "./test-cluster.ts";
export type { TestCluster, TestClusterOptions, TestInstance } from "./test-cluster.ts";
export { transportConformance } from "./transport-conformance.ts";
export type { TransportFixture } from "./transport-conformance.ts";
