/** Lets a state machine serve clients: adds client sessions to it, and answers client connections. */

import { clockMethods, systemClock } from "../interfaces/clock.ts";
import type { Clock } from "../interfaces/clock.ts";
import { stateMachineMethods } from "../interfaces/state-machine.ts";
import type { StateMachine } from "../interfaces/state-machine.ts";
import type { Connection, ConnectionHandler } from "../interfaces/transport.ts";
import {
  checkOptions,
  hasMethods,
  integer,
  spreadGroup,
  throwIfInvalid,
} from "../util/check-options.ts";
import type { Rules } from "../util/check-options.ts";
import { encodeResult } from "../protocol/encoded-result.ts";
import { serveClient } from "./server.ts";
import type { ClientHost } from "./server.ts";
import { sessionResultToArray } from "../protocol/session-result.ts";
import type { SessionResult } from "../protocol/session-result.ts";
import type { ResultCodec } from "./session-table.ts";
import { sessionRules, withSessions } from "./sessions.ts";
import type { SessionOptions } from "./sessions.ts";
import { Timeline } from "./timeline.ts";

/** Options for `withClients`. The session options must be the same on every member; see `SessionOptions`. */
export interface WithClientsOptions extends Omit<SessionOptions<unknown>, "results"> {
  /** Used to send the responses of one turn together. Default: the system clock. */
  readonly clock?: Clock | undefined;
  /** Maximum number of unanswered requests per client connection. Default 1024. */
  readonly maxOutstanding?: number | undefined;
}

export const withClientsRules: Rules<keyof WithClientsOptions> = {
  clock: hasMethods(...clockMethods),
  maxOutstanding: integer(1),
  tables: hasMethods("table", "snapshot", "restore"),
  ...sessionRules,
};

/** The options `stateMachine` and `onClient` of `RaftNode.start`. */
export interface MachineWithClients<Result = unknown, Query = unknown, Answer = unknown> {
  readonly stateMachine: StateMachine<Result, Query, Answer>;
  readonly onClient: (host: ClientHost<Query>, connection: Connection) => ConnectionHandler;
}

/**
 * Lets clients use a state machine: `RaftClient` sends it commands and queries, from any process.
 *
 * ```ts
 * const node = await RaftNode.start({ ...options, ...withClients(new Counter()) });
 * ```
 *
 * A member has one state machine: `RaftNode.start` refuses options into which a second one was spread.
 *
 * **Results and answers must be plain data** of at most 8 MiB: `undefined`, `null`, booleans, numbers, strings, `Uint8Array`,
 * and arrays and objects of these. Other values arrive changed (a `Map` becomes an object), or the call of the client rejects
 * with `RAFT_APPLY_FAILED` or `RAFT_QUERY_FAILED`. Queries are plain data, too. The state machine should check them, because a
 * client can send any query.
 *
 * `RaftNode.propose` and `RaftNode.read` work as usual. Their results and answers can be any data.
 *
 * **A state machine that keeps its state on disk** needs the option `tables`, so that sessions are saved together with its state:
 *
 * ```ts
 * const tables = levelTables("data/n1/state");
 * const options = withClients(new Phonebook(tables), { tables });
 * ```
 *
 * Throws `RAFT_INVALID_OPTION`.
 */
export function withClients<Result, Query, Answer>(
  stateMachine: StateMachine<Result, Query, Answer>,
  options: WithClientsOptions = {},
): MachineWithClients<Result, Query, Answer> {
  throwIfInvalid(hasMethods(...stateMachineMethods)("stateMachine", stateMachine));
  checkOptions(options, withClientsRules);
  const served = serving(stateMachine, options, {
    // Only encoded results are kept, so only these are converted.
    results: {
      keep: (result) => encodeResult(result) as Result,
      toPlain: (result) => result,
      fromPlain: (value) => value as Result,
    },
    // The state machine checks the query.
    parseQuery: (value) => value as Query,
    answerToPlain: encodeResult,
  });
  return spreadGroup("withClients", served);
}

/** Converts what a state machine and its clients exchange to plain data, and back. */
interface ClientFormat<Result, Query, Answer> {
  readonly results: ResultCodec<Result>;
  /** Checks and converts the query of a client. If it throws a `RaftError`, the client receives that error. */
  readonly parseQuery: (value: unknown) => Query;
  readonly answerToPlain: (answer: Answer) => unknown;
  /** Returns whether an encoded session command can wait for a short time, to be written together with others. By default, none can. */
  readonly canWait?: (command: Uint8Array) => boolean;
}

/** Like `withClients`, but the state machine has a format of its own. The options must be valid. */
export function serving<Result, Query, Answer>(
  stateMachine: StateMachine<Result, Query, Answer>,
  { clock = systemClock, maxOutstanding, ...sessions }: WithClientsOptions,
  { results, parseQuery, answerToPlain, canWait }: ClientFormat<Result, Query, Answer>,
): MachineWithClients<Result, Query, Answer> {
  const resultToPlain = (result: Result): unknown => results.toPlain(result);
  const toPlain = (result: SessionResult<Result>): unknown =>
    sessionResultToArray(result, resultToPlain);
  const timeline = new Timeline();
  const formats = { parseQuery, toPlain, answerToPlain };
  const server = { ...formats, clock, canWait, maxOutstanding, timeline };
  const machine = withSessions(stateMachine, { ...sessions, results }, timeline);
  return {
    // `RaftNode.propose` resolves with results of the state machine. Only the client server receives a `SessionResult`.
    stateMachine: machine as StateMachine<Result, Query, Answer>,
    onClient: (host, connection) => serveClient(host, connection, server),
  };
}
