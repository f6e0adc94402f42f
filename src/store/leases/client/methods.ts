/** The methods of `Client` for leases and services. */

import type { CallOptions } from "../../../raft/client/options.ts";
import type { LogIndex } from "../../../core/types.ts";
import { withOptions } from "../../../raft/util/check-options.ts";
import type { LeaseInfo } from "../protocol.ts";
import { loadCache, type Cache } from "../../watch/client/cache.ts";
import type { GrantLeaseOptions, Lease } from "./leases.ts";
import { listLeases, type ListOptions } from "../../client/lists.ts";
import {
  Service,
  prefixOf,
  register,
  type Registration,
  type RegisterOptions,
} from "./service-registry.ts";
import { PARTS, type Parts } from "../../client/parts.ts";

export abstract class LeaseMethods {
  /** @internal */
  abstract readonly [PARTS]: Parts;

  /**
   * Creates a lease, which the client renews until it is released. Pass the lease to `put` or `compareAndSet` to have the key deleted when
   * the lease ends. Rejects like a write.
   */
  grantLease(options: GrantLeaseOptions = {}): Promise<Lease> {
    return this[PARTS].leases.grant(options);
  }

  /**
   * Registers this process as an instance of a service. If the lease is lost, for example because the process was blocked, the client
   * registers the instance again. Resolves when the instance is registered. Rejects like a write.
   */
  register(service: string, options: RegisterOptions): Promise<Registration> {
    return register(this[PARTS].leases, service, options);
  }

  /** Resolves with a view of a service's instances, which stays up to date like a `cache`. Rejects like a read. */
  async service(name: string, options?: CallOptions): Promise<Service> {
    const prefix = prefixOf(name);
    const { calls, leases } = this[PARTS];
    const cache: Cache = await loadCache(
      calls,
      leases.settings.logger,
      withOptions(options, { prefix }),
    );
    return new Service(cache, prefix, calls.settings.random);
  }

  /**
   * Returns all leases, oldest first. This includes leases from `grantLease` and the leases that clients use for their locks and workers.
   * If `limit` is reached, the omitted leases are not necessarily the newest. Rejects like a read.
   */
  listLeases(options: ListOptions = {}): Promise<readonly LeaseInfo[]> {
    return listLeases(this[PARTS].store, options);
  }

  /**
   * Ends the lease with this id, which you can get from `listLeases` or `listLocks`. The lease's keys are deleted, and its owner loses all
   * locks, elections, registrations and jobs that belong to the lease. The owner notices this only at its next renewal, after up to a third
   * of the TTL. Until then, only fencing tokens protect the resources that the owner uses. Has no effect if the lease has already ended.
   * Rejects like a write, and with `RAFT_FORBIDDEN` if this client has the application role.
   */
  async revokeLease(id: LogIndex, options?: CallOptions): Promise<void> {
    await this[PARTS].store.call({ type: "revoke-lease", lease: id }, options);
  }
}
