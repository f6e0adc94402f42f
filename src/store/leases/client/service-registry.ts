/** The registry of services. Each instance has the key `_service/NAME/ADDRESS`, whose value is its load. */

import { rejection } from "../../../raft/errors.ts";
import { isReachable } from "../../../raft/util/address.ts";
import {
  anyFunction,
  checkOptions,
  must,
  throwIfInvalid,
} from "../../../raft/util/check-options.ts";
import { format } from "../../../raft/util/format.ts";
import type { Rule, Rules } from "../../../raft/util/check-options.ts";
import { nameAfter, type PlainValue } from "../../protocol/values.ts";
import { LeasedKey, type ClientLease, type ClientLeases, type LeaseUse } from "./leases.ts";
import type { Scope } from "../../../raft/util/scope.ts";

/** Options for `register`. */
export interface RegisterOptions {
  /** The address of this instance as `host:port`. */
  readonly address: string;
  /**
   * Returns the current load, for example the number of running requests. It must be a number of at least 0. The client calls this
   * function every 5 seconds. If a later call throws an error or returns an invalid number, the last valid load remains.
   * Default: the load is always 0.
   */
  readonly load?: (() => number) | undefined;
}

/** The registration of an instance. It lasts until it is released or the client is closed. */
export interface Registration extends AsyncDisposable {
  /** Removes the instance from the registry. Can be called more than once, and never rejects. */
  release(): Promise<void>;
}

/** Time in milliseconds between two reports of the load. */
const REPORT_MS = 5000;

const addressRule: Rule = must(
  "host:port or [ipv6]:port with a port from 1 to 65535",
  (value) => typeof value === "string" && isAddress(value),
);

const rules: Rules<keyof RegisterOptions> = { address: addressRule, load: anyFunction };

/** Registers an instance of a service. Rejects like a write, or with the error that `load` throws. */
export async function register(
  leases: ClientLeases,
  service: string,
  options: RegisterOptions,
): Promise<Registration> {
  checkOptions(options, rules, ["address"]);
  const { address, load = () => 0 } = options;
  const key = `${prefixOf(service, address)}${address}`;
  const { timeoutMs } = leases.settings;
  const registration = new OwnRegistration(leases, key, load);
  using limit = leases.scopeOf({ timeoutMs }, `did not register ${address}`);
  try {
    // The registration ignores errors and tries again. This call reports them to the caller.
    await leases.own(limit);
    await limit.race(registration.registered);
    return registration;
  } catch (error) {
    void registration.release();
    throw error;
  }
}

class OwnRegistration implements Registration {
  /** Resolves when the instance has been registered once. */
  readonly registered: Promise<void>;
  readonly #leases: ClientLeases;
  readonly #key: string;
  readonly #load: () => number;
  /** The last valid load. */
  #lastLoad: number;
  /**
   * The instance's key under up to two lost leases, followed by its key under the current lease. A lost lease may still exist on the
   * members, because cluster time stands still without a leader. Ending its last use would end the lease and delete the key, so the use is
   * held until a new lease owns the key (consul#3030).
   */
  readonly #held: { readonly key: LeasedKey; readonly use: LeaseUse }[] = [];
  readonly #ending = new AbortController();
  readonly #ended: Promise<void>;
  #onRegistered: () => void = () => undefined;

  /** Throws if the load is invalid. */
  constructor(leases: ClientLeases, key: string, load: () => number) {
    this.#leases = leases;
    this.#key = key;
    this.#load = load;
    this.#lastLoad = checkedLoad(load);
    this.registered = new Promise((resolve) => (this.#onRegistered = resolve));
    this.#ended = leases
      .repeat(this.#ending.signal, (scope) => this.#run(scope))
      .then(() => leases.calls.tracing.detach(() => this.#remove()));
  }

  release(): Promise<void> {
    this.#ending.abort();
    return this.#ended;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release();
  }

  /** Registers the instance again whenever the lease is lost. Returns false after an error. */
  async #run(scope: Scope): Promise<boolean> {
    try {
      while (!scope.hasEnded) await this.#keep(await this.#leases.own(scope), scope.signal);
      return true;
    } catch {
      return false;
    }
  }

  /** Keeps the instance registered until the lease is lost or the registration ends. */
  async #keep(lease: ClientLease, ending: AbortSignal): Promise<void> {
    const key = new LeasedKey(lease, this.#key);
    const use = lease.use();
    if (this.#held.push({ key, use }) > 3) this.#held.splice(1, 1)[0]?.use.end();
    const term = use.scope.endWith(ending);
    let reported: number | undefined;
    while (!term.hasEnded) {
      // Another process with the same address may have replaced the key, and deleted it when it stopped.
      const isDue = this.#lastLoad !== reported || (await key.isMissing(term.signal));
      if (isDue) await key.set(this.#lastLoad, term.signal);
      reported = this.#lastLoad;
      if (lease.isLost()) return;
      for (const former of this.#held.splice(0, this.#held.length - 1)) former.use.end();
      this.#onRegistered();
      await term.sleep(REPORT_MS);
      this.#measure();
    }
  }

  async #remove(): Promise<void> {
    for (const { key, use } of this.#held.splice(0)) {
      await key.delete();
      use.end();
    }
  }

  #measure(): void {
    try {
      this.#lastLoad = checkedLoad(this.#load);
    } catch {
      // The instance can still work, so it stays registered.
    }
  }
}

function checkedLoad(load: () => number): number {
  const value = load();
  if (isLoad(value)) return value;
  const text = `load must return a number of at least 0, not ${format(value)}`;
  throw rejection("RAFT_INVALID_OPTION", text);
}

/** An instance of a service. */
export interface ServiceInstance {
  /** The address of the instance as `host:port`. */
  readonly address: string;
  /** The load that the instance has reported last. */
  readonly load: number;
}

/** Options for `pick`. */
export interface PickOptions {
  /** An instance that must not be returned, for example because it has not answered. */
  readonly except?: ServiceInstance | undefined;
}

/** The keys of a service, as a cache follows them. */
type Instances = ReadonlyMap<string, PlainValue> & { close(): void };

const PREFIX = "_service/";

/** Returns the beginning of the keys of a service. Throws `RAFT_INVALID_OPTION` if a key with this address would be too long. */
export function prefixOf(service: string, address: string = ""): string {
  throwIfInvalid(nameAfter(`${PREFIX}/${address}`)("the name of a service", service));
  return `${PREFIX}${service}/`;
}

/** A view of a service's instances that stays up to date. `Client.service` creates it. */
export class Service implements Disposable {
  readonly #cache: Instances;
  readonly #prefix: string;
  readonly #random: () => number;

  /**
   * Use `Client.service` instead.
   *
   * @hidden
   */
  constructor(cache: Instances, prefix: string, random: () => number) {
    this.#cache = cache;
    this.#prefix = prefix;
    this.#random = random;
  }

  /** The current instances by address. Registry keys with an invalid address or load are ignored. */
  get instances(): ReadonlyMap<string, ServiceInstance> {
    const instances = new Map<string, ServiceInstance>();
    for (const [key, load] of this.#cache) {
      const address = key.slice(this.#prefix.length);
      // The keys of a service whose name continues with a slash have the same beginning.
      if (isAddress(address) && isLoad(load)) instances.set(address, { address, load });
    }
    return instances;
  }

  /**
   * Returns the less loaded of two random instances, or `undefined` if the service has no instance. The random choice keeps clients from
   * all picking the same instance between two load reports.
   */
  pick({ except }: PickOptions = {}): ServiceInstance | undefined {
    const instances = [...this.instances.values()].filter(
      ({ address }) => address !== except?.address,
    );
    const [first] = instances.splice(Math.floor(this.#random() * instances.length), 1);
    const second = instances[Math.floor(this.#random() * instances.length)];
    return first !== undefined && second !== undefined && second.load < first.load ? second : first;
  }

  /** Stops following the registry. Can be called more than once. */
  close(): void {
    this.#cache.close();
  }

  /** Calls `close`, for `using`. */
  [Symbol.dispose](): void {
    this.close();
  }
}

function isLoad(value: unknown): value is number {
  return Number.isFinite(value) && Number(value) >= 0;
}

function isAddress(text: string): boolean {
  return !text.includes("/") && isReachable(text);
}
