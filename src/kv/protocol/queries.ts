/** All queries that members answer. A query is sent as it is, with the names of its fields. */

import { rejection } from "../../errors.ts";
import { variants } from "../../codec/rules.ts";
import type { Variant } from "../../codec/rules.ts";
import { changeQueries } from "./changes.ts";
import type { ChangesAnswer } from "./changes.ts";
import { jobQueries } from "./jobs.ts";
import type { AnswerOfJobs } from "./jobs.ts";
import { keyQueries } from "./keys.ts";
import { leaseQueries } from "./leases.ts";
import type { AnswerOfLeases } from "./leases.ts";
import { lockQueries } from "./locks.ts";
import type { AnswerOfLocks } from "./locks.ts";
import { machineQueries } from "./machine-calls.ts";
import type { CallAnswer } from "./machine-calls.ts";
import type { KvAnswer } from "./results.ts";

export const queries = {
  ...keyQueries,
  ...leaseQueries,
  ...lockQueries,
  ...jobQueries,
  ...changeQueries,
  ...machineQueries,
};
const queryRule = variants(queries);

/** A query, including those that only clients use. */
export type MachineQuery = Variant<typeof queries>;

/** An answer. It has the `type` of its query. */
export type MachineAnswer =
  KvAnswer | AnswerOfLeases | AnswerOfLocks | AnswerOfJobs | ChangesAnswer | CallAnswer;

/** The answer to a query of this type. */
export type AnswerTo<Query extends MachineQuery> = Extract<MachineAnswer, Pick<Query, "type">>;

/** Checks the query of a client. Throws `RAFT_INVALID_COMMAND`. */
export function machineQueryFrom(value: unknown): MachineQuery {
  const [problem] = queryRule("the query", value);
  if (problem !== undefined) throw rejection("RAFT_INVALID_COMMAND", problem);
  return value as MachineQuery;
}
