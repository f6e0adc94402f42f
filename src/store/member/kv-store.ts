/** Combines the key-value store and its client server into the options that a `RaftNode` needs. */

import { arrayOf } from "../../raft/codec/rules.ts";
import { rejection, type RaftError } from "../../raft/errors.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import type { LeaderTask } from "../../raft/interfaces/state-machine.ts";
import type { Tables } from "../../raft/interfaces/tables.ts";
import type { Hooks } from "../../raft/interfaces/hooks/hooks.ts";
import { serverRules, withHooks } from "../../raft/server/with-clients.ts";
import type {
  StateMachineWithClients,
  OwnServer,
  ServerParts,
  ServerOptions,
} from "../../raft/server/with-clients.ts";
import { memoryTables } from "../../tables/memory.ts";
import {
  anyFunction,
  checkOptions,
  duplicatesIn,
  integer,
  throwIfInvalid,
} from "../../raft/util/check-options.ts";
import { spreadGroup } from "../../raft/util/spread-groups.ts";
import { STORE_MIGRATIONS } from "../../migrations/store/records.ts";
import { STORE_BOUNDS, type StoreBounds } from "../protocol/bounds.ts";
import { StoreMachine, type StoreQuery } from "./state-machine.ts";
import { callsIn, canWait, encodeCommand, FORMAT_VERSION, resultAt } from "../protocol/commands.ts";
import type { StoreResult } from "../protocol/commands.ts";
import { AGAIN } from "../modules/protocol/module-calls.ts";
import { moduleRule, type Module } from "../modules/protocol/define-module.ts";
import { unpackQuery } from "../protocol/queries.ts";
import { TOUCHES_TOO_MUCH } from "../keys/protocol/transactions.ts";
import { Broadcasts, notLeading } from "../watch/member/broadcasts.ts";
import { storeRights } from "./command-roles.ts";
import { CallCounts } from "../modules/member/call-counts.ts";
import { CommandRunner } from "../modules/member/command-runner.ts";
import { IndexSteps } from "../releases/member/index-steps.ts";
import type { CheckQuery, Runner } from "../modules/member/context.ts";
import { queryFor, QueryRunner } from "../modules/member/query-runner.ts";
import { runWithTimeLimit, TimeLimit, type RunCommands } from "../modules/member/time-limit.ts";
import { MirrorSource } from "../modules/member/mirror-source.ts";
import { describeFormat } from "./raise-format-version.ts";
import { OwnRelease } from "../releases/member/own-release.ts";
import { Rollout } from "../releases/member/rollout.ts";
import { MigrationSteps } from "../releases/member/migration-steps.ts";
import { prepareEmptyContext } from "../modules/protocol/empty-context.ts";

/** Options for `kvStore`. */
export interface StoreOptions extends ServerOptions {
  /**
   * The storage for the data: in memory by default, or on disk with `levelTables(folder)` from `quorate/raft`. Members of one cluster can
   * use different kinds of tables.
   */
  readonly tables?: Tables | undefined;
  /** The modules (from `defineModule`) that this member can run. Members can have different modules, for example during a deployment. */
  readonly modules?: readonly Module[] | undefined;
  /**
   * Time in milliseconds after which a command or a query of a module is interrupted, up to 60,000. Default 200. The member does nothing else
   * in this time, so keep it below half of `electionTimeoutMs`. A command that takes more than 100 ms can cause an election, unless you
   * raise `leaderGraceMs`.
   */
  readonly commandTimeoutMs?: number | undefined;
  /**
   * Bytes of memory in which this member keeps the latest changes of keys, from 1 MiB to 1 GiB. Default 8 MiB. Each change needs the size
   * of its key and value plus 15 bytes. A watch or a cache that needs an older change reloads the full state. A further eighth holds only
   * keys, which show that a watch has missed nothing.
   */
  readonly watchHistoryBytes?: number | undefined;
  /**
   * Runs the commands and queries of one turn under a time limit. The default uses the `timeout` of `node:vm`. Tests use this option to
   * replace the real clock.
   *
   * @internal
   */
  readonly runCommands?: RunCommands | undefined;
  /** Lets a test run each query twice. @internal */
  readonly checkQuery?: CheckQuery | undefined;
}

const rules = {
  ...serverRules,
  modules: arrayOf(moduleRule),
  commandTimeoutMs: integer(1, 60_000),
  watchHistoryBytes: integer(2 ** 20, 2 ** 30),
  runCommands: anyFunction,
  checkQuery: anyFunction,
};

/** The options `stateMachine`, `onClient` and `whileLeading` of `RaftNode.start`. Use the store through a client, not through the node. */
export interface StoreParts extends StateMachineWithClients<unknown, never> {
  readonly whileLeading: LeaderTask;
}

/**
 * Creates an empty store for one node. Throws `RAFT_INVALID_OPTION`.
 *
 * ```ts
 * const node = await RaftNode.start({ ...options, ...kvStore() });
 * ```
 */
export function kvStore(options: StoreOptions = {}): StoreParts {
  void prepareEmptyContext();
  return storeOfBuild(FORMAT_VERSION, options);
}

/** Like `kvStore`, but with a given maximum format version and given limits. Tests use it to simulate other builds. */
export function storeOfBuild(
  formatVersion: number,
  options: StoreOptions = {},
  limits: StoreBounds = STORE_BOUNDS,
): StoreParts {
  checkOptions(options, rules);
  const {
    modules = [],
    commandTimeoutMs = 200,
    runCommands = runWithTimeLimit,
    checkQuery,
    watchHistoryBytes: historyBytes,
    ...server
  } = options;
  const { tables = memoryTables(), clock = systemClock } = server;
  tables.migrations = STORE_MIGRATIONS;
  const bounds = historyBytes === undefined ? limits : { ...limits, historyBytes };
  const byName = new Map(modules.map((each) => [each.name, each]));
  const names = [...new Set(modules)].map(({ name }) => name);
  throwIfInvalid(duplicatesIn("modules", names));
  const timeLimit = new TimeLimit(clock, commandTimeoutMs, runCommands);
  const machine = new StoreMachine(tables, { formatVersion, clock, bounds });
  const own = new OwnRelease([...byName.values()], machine.releases, clock);
  const rollout = new Rollout(own, machine);
  const indexes = new IndexSteps(rollout, machine, bounds.unusedIndexMs);
  const code = { modules: byName, clock, timeLimit, rollout, bounds, checkQuery };
  const migrations = new MigrationSteps(code, machine.releases, machine.indexes);
  machine.keptIndexes = own.keptIndexes;
  machine.rollout = rollout;
  let counts: CallCounts | undefined;
  const countsOf = (id: string): CallCounts => (counts ??= new CallCounts(id, byName.values()));
  const isHeld = (): boolean => own.waitingFor !== undefined;
  machine.mirror = new MirrorSource({ ...code, tables, commandTimeoutMs, isHeld, countsOf });
  const hooks: Hooks<StoreResult> = {
    admission: { encodeCommand: onlyOfLeaderTask, writesIn: callsIn },
    stamper: (term, origin) => machine.stamper(term, origin),
    applying: {
      onBackupApplied: () => machine.onBackupApplied(),
      onDispute: (index) => machine.reloads.onDispute(index),
    },
    inSessions: {
      applyEach: (next, maxBytes) => machine.applyEach(next, maxBytes),
      isProvisional: (result) => result === AGAIN,
      resultAt,
    },
    files: tables.files,
    announcer: own,
  };
  const parts: ServerParts<StoreQuery> = {
    bounds,
    canWait,
    serverOf: (host) => serverOf({ host, ...code }, machine, indexes, countsOf(host.status().id)),
  };
  const { stateMachine, onClient } = withHooks(machine, { ...server, tables }, hooks, parts);
  return spreadGroup<StoreParts>("kvStore", {
    stateMachine,
    onClient,
    whileLeading: (cluster) => {
      machine.onLeading(cluster.term);
      const command =
        rollout.commandDue(cluster) ??
        migrations.commandDue(cluster) ??
        indexes.commandDue(cluster, machine.commandDue(cluster));
      return command && encodeCommand(command);
    },
  });
}

/** Returns the parts that serve clients. They are created for the first client. */
function serverOf(
  runner: Runner,
  machine: StoreMachine,
  indexes: IndexSteps,
  counts: CallCounts,
): OwnServer<StoreQuery> {
  const { host, rollout, clock, bounds } = runner;
  machine.redirect = () => (host.isLeader ? undefined : notLeading(host));
  host.on("role", () => host.isLeader || rollout.onStepDown());
  const queries = new QueryRunner({ ...runner, logger: host.logger });
  const broadcasts = new Broadcasts(host, clock, bounds);
  const rewriters = [broadcasts, new CommandRunner(runner, counts)];
  return {
    rights: storeRights,
    remark() {
      const all = [describeFormat(machine.format, machine.formatVersion), rollout.describe()];
      const remarks = [...all, machine.pauseRemark, host.isLeader && indexes.describe()];
      return remarks.filter(Boolean).join("; ") || undefined;
    },
    errorIn,
    rewriters: [indexes.rewriter(host, rewriters), ...rewriters],
    overheadOf: overheadOfQuery,
    parseQuery(value, reader, timeout): StoreQuery {
      const query = unpackQuery(value);
      const needsLeader = query.type === "worker" || query.type === "broadcasts";
      if (needsLeader && !host.isLeader) throw notLeading(host);
      if (query.type === "broadcasts") return broadcasts.queryFor(query);
      if (query.type === "call-counts")
        return { type: "aside", answer: () => ({ ...query, counts: counts.all }) };
      if (query.type !== "call") return query;
      return queryFor(runner, queries, counts, { target: query, reader, timeout });
    },
  };
}

/** Refuses commands that the caller has encoded: `quorate/store/state-machine` does not export their format. */
function onlyOfLeaderTask(command: Uint8Array, isOfLeaderTask = false): Uint8Array {
  if (isOfLeaderTask) return command;
  throw new TypeError("the key-value store accepts only commands of a Client");
}

function overheadOfQuery(query: StoreQuery): number | undefined {
  return query.type === "visit" ? query.overhead : 0;
}

function errorIn(result: unknown): RaftError | undefined {
  const isExcessive = (result as StoreResult).status === "excessive";
  return isExcessive ? rejection("RAFT_TOO_LARGE", TOUCHES_TOO_MUCH) : undefined;
}
