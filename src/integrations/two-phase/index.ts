/** Transactions that change several databases together or not at all. */

export { twoPhase } from "./coordinator.ts";
export { listTwoPhase } from "./records.ts";
export type { TwoPhase, TwoPhaseResult, TwoPhaseTransaction } from "./coordinator.ts";
export type { TwoPhaseInfo } from "./records.ts";
export type { RecoverOptions } from "./abandoned-transactions.ts";
export type { TwoPhaseParticipant, TwoPhaseParticipants } from "./participant.ts";
export { postgresParticipant } from "./postgres.ts";
export type { PostgresConnection, PostgresPool } from "./postgres.ts";
