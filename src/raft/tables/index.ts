/** Exports of `quorate/tables`: tables for the state of your own state machine. */

export { levelTables } from "./level.ts";
export { memoryTables } from "./memory.ts";
export type { KeyRange, StateTable, Tables, ValueCodec } from "../interfaces/tables.ts";
