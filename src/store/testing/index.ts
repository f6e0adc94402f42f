/** Exports of `quorate/testing`: a cluster for the tests of your service, and conformance suites for your own storage, transport or state machine. */

export type { ConformanceCase } from "../../raft/conformance/cases.ts";
export {
  durableStateConformance,
  stateMachineConformance,
} from "../../raft/conformance/state-machine.ts";
export type {
  DurableStateFixture,
  StateMachineFixture,
  StatePlace,
} from "../../raft/conformance/state-machine.ts";
export { storageConformance } from "../../raft/conformance/storage.ts";
export type { StorageFixture } from "../../raft/conformance/storage.ts";
export { testCluster } from "./test-cluster.ts";
export type { TestCluster, TestClusterOptions, TestInstance } from "./test-cluster.ts";
export { transportConformance } from "../../raft/conformance/transport.ts";
export type { TransportFixture } from "../../raft/conformance/transport.ts";
