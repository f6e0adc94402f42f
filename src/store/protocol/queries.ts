/**
 * All queries that members answer. A query is sent as an object, including its field names. These names would be a large part of the cost
 * of reading one key, so that query also has a short form: only the key. The answer to the short form is a `PackedValue`.
 */

import type { LogIndex } from "../../core/types.ts";
import { rejection } from "../../raft/errors.ts";
import { arrayOf, pack, ruleOf, unpack, variants, type Variant } from "../../raft/codec/rules.ts";
import type { CallCount } from "./events.ts";
import { broadcastQueries, type BroadcastsAnswer } from "../watch/protocol/broadcasts.ts";
import { changeQueries, type ChangesAnswer } from "../watch/protocol/changes.ts";
import { indexQueries, type AnswerOfIndexes } from "../modules/protocol/indexes.ts";
import { queueRule } from "../jobs/protocol/job-operations.ts";
import { jobQueries, type AnswerOfJobs } from "../jobs/protocol/jobs.ts";
import { keyQueries } from "../keys/protocol/keys.ts";
import { leaseQueries, type AnswerOfLeases } from "../leases/protocol.ts";
import { lockQueries, type AnswerOfLocks } from "../locks/protocol.ts";
import { moduleQueries, type CallAnswer } from "../modules/protocol/module-calls.ts";
import {
  releaseQueries,
  type AnswerOfMigrations,
  type AnswerOfReleases,
} from "../releases/protocol.ts";
import type { KeyAnswer } from "./results.ts";
import { copyOf, keyFrom, type StoredValue } from "./values.ts";

/** Maximum number of queues that one query measures. */
export const QUEUES_PER_QUERY = 100;

export const queries = {
  ...keyQueries,
  ...leaseQueries,
  ...lockQueries,
  ...jobQueries,
  ...changeQueries,
  ...moduleQueries,
  ...releaseQueries,
  ...indexQueries,
  ...broadcastQueries,
  /** Measures all keys and indexes. Each of the `prefixes`, which have one or two segments, gets its own item. */
  "table-sizes": { prefixes: arrayOf(ruleOf(keyFrom), 5000) },
  "queue-sizes": { queues: arrayOf(queueRule, QUEUES_PER_QUERY) },
  /** Asks a member for the calls that it has run itself. */
  "call-counts": {},
};
const queryRule = variants(queries);

/** A query, including those that only clients use. */
export type MachineQuery = Variant<typeof queries>;

/** An answer. It has the `type` of its query. */
export type MachineAnswer =
  | KeyAnswer
  | AnswerOfLeases
  | AnswerOfLocks
  | AnswerOfJobs
  | AnswerOfIndexes
  | ChangesAnswer
  | CallAnswer
  | BroadcastsAnswer
  | AnswerOfMigrations
  | AnswerOfReleases
  | { readonly type: "table-sizes"; readonly sizes: readonly SizeInfo[] }
  | { readonly type: "queue-sizes"; readonly sizes: readonly SizeInfo[] }
  | { readonly type: "call-counts"; readonly counts: readonly CallCount[] };

/** The size of a table, an index, a queue, or of keys outside of modules. */
export interface SizeInfo {
  /** An undeclared table has rows, but the active release lacks it. */
  readonly kind: "table" | "undeclared table" | "index" | "queue" | "keys";
  /** Such as `shop.orders`, or `sessions/*` for keys. `*` stands for all other keys. */
  readonly name: string;
  /** Number of rows, entries, keys, or jobs in all states. */
  readonly rows: number;
  /** Size of the keys and values. A character counts as one byte. */
  readonly bytes: number;
  /** Whether the numbers come from samples. */
  readonly isEstimate: boolean;
}

/** The answer to a query of this type. */
export type AnswerTo<Query extends MachineQuery> = Extract<MachineAnswer, Pick<Query, "type">>;

/** The value of a key, the log index of its last change, the rest of its lifetime, and its last migration. Empty if the key does not exist. */
export type PackedValue = readonly [
  value?: StoredValue,
  index?: LogIndex,
  expiresInMs?: number | undefined,
  migration?: string,
];

/** A read of a key whose answer is a `PackedValue`. */
export interface PackedGet {
  readonly type: "get";
  readonly key: string;
  readonly isPacked: true;
}

/** A read of a key for the client in the member's process. Other clients cannot send it. */
export interface OwnGet {
  readonly type: "get";
  readonly key: string;
  readonly isOwn: true;
}

export type OwnGetAnswer = Extract<KeyAnswer, { readonly type: "get" }> & {
  /** See `OwnValue`. */
  readonly safeUntil: number;
};

/**
 * Checks a query that a client has sent. Leaves out unknown fields, which could fill the memory while the query waits. Throws
 * `RAFT_INVALID_COMMAND`.
 */
export function unpackQuery(packed: unknown): MachineQuery | PackedGet {
  if (typeof packed === "string")
    return machineQueryFrom({ type: "get", key: packed, isPacked: true });
  const query = unpack(queryRule, pack(queryRule, machineQueryFrom(packed))) as MachineQuery;
  if (query.type !== "call") return query;
  return { ...query, arguments: query.arguments.map((each) => each && copyOf(each)) };
}

/** Checks the query of a client. Throws `RAFT_INVALID_COMMAND`. */
export function machineQueryFrom(value: unknown): MachineQuery {
  const [problem] = queryRule("the query", value);
  if (problem !== undefined) throw rejection("RAFT_INVALID_COMMAND", problem);
  return value as MachineQuery;
}
