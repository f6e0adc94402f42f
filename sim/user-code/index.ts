/** `quorate/sim`: tests your service, or your own state machine, in a simulated cluster with faults, and checks every step. */

export type {
  StoreEnd,
  SimulatedHandler,
  SimulatedProcess,
  SimulateStoreOptions,
  StoreSeen,
  TablesSeen,
} from "./service/options.ts";
export type { DefinitionClient, SimulateDefinitionOptions } from "./definition.ts";
export { SimulationError } from "./failure.ts";
export type {
  Digest,
  HeldMessages,
  StateMachineSeen,
  RunEnd,
  ScenarioCluster,
  ScenarioMember,
  SeededRandom,
  SimulatedClient,
  SimulateOptions,
  SimulationSummary,
} from "./options.ts";
export { scenario } from "./scenario/scenario.ts";
export type { ScenarioOptions } from "./scenario/scenario.ts";
export { simulate } from "./simulate.ts";
export type { FaultProfile } from "../simulator/schedule/action.ts";
