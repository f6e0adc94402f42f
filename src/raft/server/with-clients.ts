/** Lets a state machine serve clients: adds client sessions to it, and answers client connections. */

import { clockMethods, systemClock, type Clock } from "../interfaces/clock.ts";
import type { StateMachine } from "../interfaces/state-machine.ts";
import type { Connection, ConnectionHandler } from "../interfaces/transport.ts";
import { checkAnswer, encodeImmutable, encodeResult } from "../protocol/encoded-result.ts";
import { isExactQuery } from "../codec/exact-query.ts";
import { packSessionResult, payloadIn, withLimits } from "../codec/sessions.ts";
import type { SessionLimits, SessionResult } from "../codec/sessions.ts";
import { BOUNDS, type Bounds } from "../util/bounds.ts";
import {
  anyFunction,
  checkOptions,
  hasMethods,
  stateMachineRule,
  throwIfInvalid,
  type Rules,
} from "../util/check-options.ts";
import { spreadGroup } from "../util/spread-groups.ts";
import { ServedConnection } from "./served-connection.ts";
import { ClientServer, type ClientHost, type ClientServerOptions } from "./server.ts";
import { sessionLimitsOf, sessionRules, withSessions, type SessionOptions } from "./sessions.ts";
import { Timeline } from "./timeline.ts";
import type { CommandRights } from "./authorization.ts";
import type { ExtendedMachine, Hooks } from "../interfaces/hooks/hooks.ts";
import type { Serving } from "../interfaces/hooks/serving.ts";
import { settledResult } from "../util/promises.ts";
import { isRaftError, messageOf, rejection } from "../errors.ts";

/** Options of every member that serves clients. */
export interface ServerOptions extends Omit<SessionOptions<unknown>, "keep"> {
  /** The clock that the server uses for its timers and to batch responses. Default: the system clock. */
  readonly clock?: Clock | undefined;
}

/** Options for `withClients`. */
export interface WithClientsOptions<Query = unknown> extends ServerOptions {
  /**
   * Checks the query of a client, and returns it for the state machine. It must be synchronous, and refuses a query by throwing. The client
   * receives a `RaftError` as it is, and any other error as `RAFT_QUERY_FAILED`. Default: the state machine gets every query.
   */
  readonly parseQuery?: ((value: unknown) => Query) | undefined;
}

export const serverRules: Rules<keyof ServerOptions> = {
  clock: hasMethods(...clockMethods),
  tables: hasMethods("table", "snapshot", "restore"),
  ...sessionRules,
};

const rules: Rules<keyof WithClientsOptions> = {
  ...serverRules,
  parseQuery: anyFunction,
};

/** The options `stateMachine` and `onClient` of `RaftNode.start`. */
export interface StateMachineWithClients<
  Result = unknown,
  Query = unknown,
  Answer = unknown,
  Command extends Uint8Array = Uint8Array,
> {
  /** Your state machine, wrapped with client sessions so that a retried command takes effect only once. */
  readonly stateMachine: StateMachine<Result, Query, Answer, Command>;
  /** Serves the connection of a client. */
  readonly onClient: (host: ClientHost<Query>, connection: Connection) => ConnectionHandler;
}

/**
 * Lets clients use a state machine: `RaftClient` sends it commands and queries, from any process.
 *
 * ```ts
 * const node = await RaftNode.start({ ...options, ...withClients(new Counter()) });
 * ```
 *
 * A member has only one state machine. `RaftNode.start` rejects if you spread a second state machine into its options.
 *
 * **Results and answers must be plain data** of at most 8 MiB and 500 levels: `undefined`, `null`, booleans, numbers, strings, `Uint8Array`,
 * and arrays and objects of these. Other values arrive changed (a `Map` becomes an object), or the call of the client rejects
 * with `RAFT_APPLY_FAILED` or `RAFT_QUERY_FAILED`. Queries are plain data, too. The state machine or `parseQuery` should check them, because a
 * client can send any query. The queries, results and answers of a `jsonState` keep all values that its state can have.
 *
 * `RaftNode.propose` and `RaftNode.read` work as usual. Their results and answers can be any data.
 *
 * If the state machine keeps its state on disk, the sessions are in the metadata of its `DurableState`, so they are flushed with the state.
 *
 * Throws `RAFT_INVALID_OPTION`.
 */
export function withClients<Result, Query, Answer, Command extends Uint8Array = Uint8Array>(
  stateMachine: StateMachine<Result, Query, Answer, Command>,
  options: WithClientsOptions<Query> = {},
): StateMachineWithClients<Result, Query, Answer, Command> {
  throwIfInvalid(stateMachineRule("stateMachine", stateMachine));
  checkOptions(options, rules);
  if (options.tables !== undefined && options.tables.durable !== stateMachine.durable) {
    const rule =
      "the sessions must be flushed together with the state, so they cannot be in another database";
    throwIfInvalid([
      `tables.durable is not the state machine's durable: ${rule}. Leave out tables, and flush stores them`,
    ]);
  }
  return withHooks(stateMachine, options, (stateMachine as ExtendedMachine<Result>).raftHooks);
}

/**
 * The hook of a state machine that brings its own parts of the server. Its results and answers must be immutable plain data of at most
 * 8 MiB. So a result is encoded only by the member that sends it, not by every member.
 *
 * @internal
 */
export interface ServerParts<Query> {
  readonly bounds?: Bounds;
  /** Returns additional options for a node's client server. Called once per node, when its first client connects. */
  readonly serverOf?: (host: ClientHost<Query>) => OwnServer<Query>;
  /**
   * Returns whether a command of a client can wait for up to 20 ms, to be written together with others. It must not throw on any input. By
   * default, no command waits.
   */
  readonly canWait?: ((command: Uint8Array) => boolean) | undefined;
}

export type OwnServer<Query> = Pick<
  ClientServerOptions<Query>,
  "parseQuery" | "overheadOf" | "rewriters" | "rights" | "errorIn" | "remark"
>;

/** Like `withClients`, for options that were already checked. @internal */
export function withHooks<Result, Query, Answer, Command extends Uint8Array>(
  stateMachine: StateMachine<Result, Query, Answer, Command>,
  options: WithClientsOptions<Query>,
  hooks: Hooks<Result> = {},
  parts?: ServerParts<Query>,
): StateMachineWithClients<Result, Query, Answer, Command> {
  const { serverOf, canWait, bounds = BOUNDS } = parts ?? {};
  const { clock = systemClock, parseQuery: parse, ...sessions } = options;
  const parseQuery = (value: unknown): unknown => {
    try {
      return parse === undefined ? value : settledResult("parseQuery", parse(value));
    } catch (cause) {
      // Any other error would close the client's connection.
      throw isRaftError(cause)
        ? cause
        : rejection("RAFT_QUERY_FAILED", messageOf(cause), { cause });
    }
  };
  const encode = parts === undefined ? encodeResult : encodeImmutable;
  const { checkingAnswer, exactQueries, isPrepared, remark } = hooks.serving ?? {};
  const exact = exactQueries?.(stateMachine);
  const timeline = new Timeline();
  const limits = (): SessionLimits => sessionLimitsOf(sessions, bounds);
  const server = {
    clock,
    bounds,
    timeline,
    remark,
    takesExactQueries: exact !== undefined,
    parseQuery(value: unknown) {
      if (exact !== undefined && isExactQuery(value))
        return exact.queryFor(value[1], value[2], parseQuery) as Query;
      const query = parseQuery(value);
      return (
        checkingAnswer === undefined ? query : checkingAnswer(stateMachine, query, checkAnswer)
      ) as Query;
    },
    // The result in it was encoded when the session kept it.
    toPlain: packSessionResult,
    answerToPlain: encode,
    rights: onlyMembersSend(isPrepared),
    complete: (bytes: Uint8Array) => withLimits(bytes, limits),
    writesIn: (bytes: Uint8Array): number => machine.raftHooks?.admission?.writesIn?.(bytes) ?? 1,
    canWait:
      canWait &&
      ((bytes: Uint8Array) => {
        const command = payloadIn(bytes);
        return command !== undefined && canWait(command);
      }),
  };
  const keep = (result: Result): Result => encode(result) as Result;
  const machine = withSessions(stateMachine, { ...sessions, keep }, timeline, bounds, hooks);
  type Server = ClientServer<Query, SessionResult<unknown>, unknown>;
  const servers = new WeakMap<object, Server>();
  const serverFor = (host: ClientHost<Query>): Server => {
    return servers.getOrInsertComputed(
      host,
      () => new ClientServer(host, { ...server, ...serverOf?.(host) }),
    );
  };
  return spreadGroup<StateMachineWithClients<Result, Query, Answer, Command>>("withClients", {
    // `RaftNode.propose` resolves with results of the state machine. Only the client server receives a `SessionResult`.
    stateMachine: machine as StateMachine<Result, Query, Answer, Command>,
    onClient: (host, connection) => new ServedConnection(serverFor(host), connection),
  });
}

/** Keeps clients from getting around the schema of a command. */
function onlyMembersSend(isPrepared: Serving["isPrepared"]): CommandRights | undefined {
  const privilege = { role: "member", action: "send a command that is already parsed" } as const;
  return (
    isPrepared && {
      privilegeOf: (payload) => (isPrepared(payload) ? privilege : undefined),
      attributed: (payload) => payload,
      forcedIn: () => undefined,
      missingIn: () => undefined,
    }
  );
}
