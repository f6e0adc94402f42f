/** `quorate/sim`: tests your service, or your own state machine, in a simulated cluster with faults, and checks every step. */

export type { Digest } from "./state-machine/digest.ts";
export type {
  StoreEnd,
  SimulatedHandler,
  SimulatedProcess,
  SimulateStoreOptions,
  StoreSeen,
  TablesSeen,
} from "./service/options.ts";
export type { SimulateDefinitionOptions } from "./definition.ts";
export { SimulationError } from "./failure.ts";
export type {
  MachineSeen,
  RunEnd,
  SeededRandom,
  SimulatedClient,
  SimulateOptions,
  SimulationSummary,
} from "./options.ts";
export { simulate } from "./simulate.ts";
export type { FaultProfile } from "../simulator/schedule/schedule.ts";
