/** The client of the key-value store: a `RaftClient` with a method for each operation. */

import type { Readable } from "node:stream";
import { Calls } from "../../raft/client/calls.ts";
import { RaftClient } from "../../raft/client/client.ts";
import type { CallOptions, RaftClientOptions } from "../../raft/client/options.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import type { MemberChange, MembersChanged } from "../../raft/interfaces/members.ts";
import type { Verification } from "../../raft/interfaces/verification.ts";
import type { RemoteStatus } from "../../raft/protocol/status.ts";
import { messageOf } from "../../raft/errors.ts";
import { format } from "../../raft/util/format.ts";
import { hasMethods, throwIfInvalid } from "../../raft/util/check-options.ts";
import { escaping, neverFailing } from "../../raft/util/logging.ts";
import { STORE_NAME } from "../protocol/commands.ts";
import { leaseTtlRule } from "../leases/protocol.ts";
import { streamBackup } from "./backup.ts";
import { plainPuts, storeCalls } from "./calls.ts";
import { Broadcaster } from "../watch/client/broadcasts.ts";
import { Channels } from "../watch/client/channels.ts";
import { CronJobs } from "../jobs/client/cron.ts";
import { JobIds } from "../jobs/protocol/job-arguments.ts";
import { ClientLeases, DEFAULT_TTL_MS } from "../leases/client/leases.ts";
import { LockRequests } from "../locks/client/locks.ts";
import type { Shortcuts } from "../modules/client/modules.ts";
import { Turns } from "../keys/client/transaction-turns.ts";
import { PARTS, type Parts } from "./parts.ts";
import { KeyMethods } from "../keys/client/methods.ts";
import { LeaseMethods } from "../leases/client/methods.ts";
import { LockMethods } from "../locks/client/methods.ts";
import { WatchMethods } from "../watch/client/methods.ts";
import { ModuleMethods } from "../modules/client/methods.ts";
import { ReleaseMethods } from "../releases/client/methods.ts";
import { JobMethods } from "../jobs/client/methods.ts";

/** Options of a client of the store. */
export interface ClientOptions extends Omit<RaftClientOptions, "stateMachine"> {
  /**
   * TTL in milliseconds of this client's lease, from 2,000 up to 24 days. Default 15,000. The locks, elections and registrations
   * of the client belong to this lease. If the process dies, the lease ends after this time. The client also loses the lease if the cluster
   * is unavailable for about as long.
   */
  readonly leaseTtlMs?: number | undefined;
  /**
   * Receives warnings about background work that no caller would otherwise notice: a worker that reaches no member, a job that fails, a
   * cache that cannot follow the store, or a problem in the recovery of two-phase commit. Default: `console`.
   */
  readonly logger?: Logger | undefined;
}

const clientRules = { leaseTtlMs: leaseTtlRule, logger: hasMethods("info", "warn", "error") };

/** The client's internal parts, for the features that build on it: HTTP, two-phase commit and the dashboard. */
export interface ClientParts {
  readonly calls: Calls;
  readonly ids: JobIds;
  readonly leases: ClientLeases;
}

const allParts = new WeakMap<Client, ClientParts>();

/** Returns the internal parts of a client. Throws `RAFT_INVALID_OPTION` if `client` is not a `Client`. */
export function partsOf(client: Client): ClientParts {
  const parts = allParts.get(client);
  if (parts === undefined) throwIfInvalid(["the client must be a result of connect or embed"]);
  return parts as ClientParts;
}

/**
 * A client of the key-value store. `connect` and `embed` return one.
 *
 * ```ts
 * const db = connect(["10.0.0.1:7000", "10.0.0.2:7000"]);
 * await db.put("greeting", "hello");
 * const { value } = await db.get("greeting");
 * await db.close();
 * ```
 *
 * Calls that do not await each other run concurrently and can take effect in any order. They reject with the same errors as the calls of a
 * `RaftClient`, and with `RAFT_INVALID_COMMAND` if a key, a value or another argument is invalid. `RaftClient` also describes what happens
 * when the members change. If the members run a state machine other than the store, all calls reject with `RAFT_WRONG_CLUSTER`.
 */
// oxlint-disable-next-line typescript/no-unsafe-declaration-merging -- The end of this file adds the methods of the features.
export class Client implements AsyncDisposable {
  readonly #parts: Parts;
  readonly #client: RaftClient;

  /**
   * Creates a client. Applications call `connect` or `embed` instead. Throws `RAFT_INVALID_OPTION`.
   *
   * @internal
   */
  static connect(options: string | readonly string[] | ClientOptions): Client {
    const calls = new Calls(options, clientRules, STORE_NAME);
    const { leaseTtlMs = DEFAULT_TTL_MS, logger = console } = options as Partial<ClientOptions>;
    const settings = { ...calls.settings, leaseTtlMs, logger: escaping(neverFailing(logger)) };
    return new Client(calls, new ClientLeases(storeCalls(calls), settings));
  }

  /** @internal */
  constructor(calls: Calls, leases: ClientLeases) {
    const [store, { settings }] = [leases.calls, calls];
    const ids = new JobIds(settings);
    const broadcaster = new Broadcaster(store, settings, () => this.#parts.own?.confirmation());
    this.#client = new RaftClient(calls);
    this.#parts = {
      calls,
      store,
      putPlain: plainPuts(calls),
      ids,
      leases,
      locks: new LockRequests(leases),
      turns: new Turns(settings.clock),
      cronJobs: new CronJobs(leases, ids),
      channels: new Channels(calls, broadcaster, this, store),
      own: undefined,
    };
    allParts.set(this, { calls, ids, leases });
  }

  /**
   * This is no field, because `console.log` would then show the client's secrets.
   *
   * @internal
   */
  get [PARTS](): Parts {
    return this.#parts;
  }

  /**
   * Lets reads use the member in this process.
   *
   * @internal
   */
  readThrough(own: Shortcuts): void {
    this.#parts.own = own;
  }

  /** Returns the status of the connected node, which is not necessarily the leader. */
  status(options?: CallOptions): Promise<RemoteStatus> {
    return this.#client.status(options);
  }

  /** Waits until the cluster has a leader that answers, and returns the status of that leader. */
  waitForLeader(options?: CallOptions): Promise<RemoteStatus> {
    return this.#client.waitForLeader(options);
  }

  /** Adds and removes members; see `RaftClient.changeMembers`. */
  changeMembers(change: MemberChange, options?: CallOptions): Promise<MembersChanged> {
    return this.#client.changeMembers(change, options);
  }

  /** Cancels the membership change in progress; see `RaftClient.cancelMemberChange`. */
  cancelMemberChange(options?: CallOptions): Promise<MembersChanged> {
    return this.#client.cancelMemberChange(options);
  }

  /** Transfers the leadership to the voter `target`, or to the most up-to-date one; see `RaftClient.transferLeadership`. */
  transferLeadership(target?: string, options?: CallOptions): Promise<void> {
    return this.#client.transferLeadership(target, options);
  }

  /** Compares the states of all members; see `RaftClient.verify`. */
  verify(options?: CallOptions): Promise<Verification> {
    return this.#client.verify(options);
  }

  /**
   * Passes a backup to `save` as a stream of bytes, and resolves with the result of `save`. The backup has every write that was acknowledged
   * before the call, in the format of `quorate backup`. The client needs the operator role or the secret.
   *
   * ```ts
   * await db.backup((stream) => pipeline(stream, createWriteStream(path)));
   * ```
   *
   * The backup counts for the metric and the alert only if `save` has read the stream to its end and has resolved. Otherwise the call rejects
   * with the error of `save`, or with `RAFT_ABORTED`. The stream fails if the member stops, or if `save` reads nothing for a minute. The call
   * also rejects like a read, and with `RAFT_OVERLOADED` if all members are making a backup.
   */
  async backup<Value>(save: (stream: Readable) => Value | Promise<Value>): Promise<Value> {
    if (typeof save !== "function")
      throwIfInvalid([`save must be a function, got ${format(save)}`]);
    const { clock, logger = console } = this.#parts.leases.settings;
    const leader = await this.waitForLeader();
    const createdAt = Math.floor(clock.wallTime());
    const value = await streamBackup(this.#parts.calls, leader, createdAt, save);
    await this.put("_backup", createdAt).catch((error: unknown) => {
      logger.warn(`the metrics do not show this backup: ${messageOf(error)}`);
    });
    return value;
  }

  /**
   * Ends all leases, locks, elections, registrations and workers of this client, then closes all connections. The jobs of its workers run
   * elsewhere. Unfinished calls reject with `RAFT_STOPPED`. Can be called more than once.
   */
  async close(): Promise<void> {
    await this.#parts.leases.close();
    await this.#client.close();
  }

  /** Calls `close`, for `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

// Each feature declares its methods in its own folder. They are copied, because a class can extend only one other.
// oxlint-disable-next-line typescript/no-unsafe-declaration-merging -- The loop below adds these methods.
export interface Client
  extends
    KeyMethods,
    LeaseMethods,
    LockMethods,
    WatchMethods,
    ModuleMethods,
    ReleaseMethods,
    JobMethods {}

for (const { prototype } of [
  KeyMethods,
  LeaseMethods,
  LockMethods,
  WatchMethods,
  ModuleMethods,
  ReleaseMethods,
  JobMethods,
]) {
  const { constructor: _, ...methods } = Object.getOwnPropertyDescriptors(prototype);
  Object.defineProperties(Client.prototype, methods);
}
