/** The calls of a client for leases and locks. The locks, elections and leases of a `KvClient` use them. */

import type { Calls } from "../../client/calls.ts";
import type { CallOptions, ReadCallOptions } from "../../client/options.ts";
import type { LogIndex } from "../../core/types.ts";
import type {
  AcquireCommand,
  LockList,
  LockQuery,
  RequestId,
  RequestState,
} from "../protocol/locks.ts";
import { ask, poll, proposeCommand } from "./calls.ts";
import type { NewLease } from "./leases.ts";

/** All methods reject with the same errors as those of a `KvClient`. */
export class CoordinationCalls {
  readonly #calls: Calls;

  constructor(calls: Calls) {
    this.#calls = calls;
  }

  /** Changes if the cluster is replaced or rolled back. */
  get timeline(): string {
    return this.#calls.timeline;
  }

  /** Whether any member has ever answered. */
  get hasAnswered(): boolean {
    return this.#calls.hasAnswered;
  }

  /** Creates a lease. Returns its id. */
  grant(lease: NewLease, options?: CallOptions): Promise<LogIndex> {
    const wallTime = Math.max(0, Math.floor(this.#calls.settings.clock.wallTime()));
    const command = { type: "grant-lease", ...lease, wallTime } as const;
    return proposeCommand(this.#calls, command, options, (_, index) => index);
  }

  /** Renews a lease. Returns false if the lease has ended. */
  renew(lease: LogIndex, lowestRequest: number, options?: CallOptions): Promise<boolean> {
    const command = { type: "renew-lease", lease, lowestRequest } as const;
    return proposeCommand(this.#calls, command, options, ({ status }) => status !== "lost");
  }

  /** Ends a lease and releases everything that belongs to it. */
  end(lease: LogIndex, options?: CallOptions): Promise<void> {
    return proposeCommand(this.#calls, { type: "end-lease", lease }, options, () => undefined);
  }

  /** Requests a lock. Returns the state of the request. */
  acquire(request: Omit<AcquireCommand, "type">, options?: CallOptions): Promise<RequestState> {
    const command = { type: "acquire", ...request } as const;
    return proposeCommand(this.#calls, command, options, ({ state }) => state);
  }

  /** Releases a lock, or makes sure that a request has no effect any more, even if it arrives later. */
  release({ name, lease, request }: RequestId, options?: CallOptions): Promise<void> {
    return proposeCommand(
      this.#calls,
      { type: "release", name, lease, request },
      options,
      () => undefined,
    );
  }

  /**
   * Returns the state of a request as soon as it does not wait for its lock any more. Waits for a leader without a
   * time limit by default. Rejects with `RAFT_LOST` if the timeline changes.
   */
  async waitFor(
    { name, lease, request }: RequestId,
    options: CallOptions = {},
  ): Promise<RequestState> {
    const query = { type: "request", name, lease, request } as const;
    return (await poll(this.#calls, query, options, this.timeline)).answer.state;
  }

  /** Returns holders and waiting requests. */
  async list(query: LockQuery, options?: ReadCallOptions): Promise<LockList> {
    const { time, entries } = (await ask(this.#calls, { type: "locks", ...query }, options)).answer;
    return { time, entries };
  }
}
