/** The instances of a service, and the choice between them. Each one has the key `_service/NAME/ADDRESS`, whose value is its load. */

import { addressFrom } from "../../util/address.ts";
import { must, throwIfInvalid } from "../../util/check-options.ts";
import type { Rule } from "../../util/check-options.ts";
import { nameAfter } from "../protocol/locks.ts";
import type { KvValue } from "../protocol/values.ts";

/** An instance of a service. */
export interface ServiceInstance {
  /** `host:port` */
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
type Cache = ReadonlyMap<string, KvValue> & { close(): void };

const PREFIX = "_service/";

export const addressRule: Rule = must(
  "host:port or [ipv6]:port with a port from 1 to 65535",
  (value) => typeof value === "string" && isAddress(value),
);

/** Returns the beginning of the keys of a service. Throws `RAFT_INVALID_OPTION` if a key with this address would be too long. */
export function prefixOf(service: string, address: string = ""): string {
  throwIfInvalid(nameAfter(`${PREFIX}/${address}`)("the name of a service", service));
  return `${PREFIX}${service}/`;
}

/** Follows the instances of a service. */
export class KvService implements Disposable {
  readonly #cache: Cache;
  readonly #prefix: string;
  readonly #random: () => number;

  /** Use `KvClient.service` instead. */
  constructor(cache: Cache, prefix: string, random: () => number) {
    this.#cache = cache;
    this.#prefix = prefix;
    this.#random = random;
  }

  /** The current instances by address. */
  get instances(): ReadonlyMap<string, ServiceInstance> {
    const instances = new Map<string, ServiceInstance>();
    for (const [key, value] of this.#cache) {
      const address = key.slice(this.#prefix.length);
      // The keys of a service whose name continues with a slash have the same beginning.
      if (isAddress(address)) instances.set(address, { address, load: Number(value) });
    }
    return instances;
  }

  /**
   * Returns the less loaded of two random instances, or `undefined` if there is none. If all clients picked the instance
   * with the lowest load, it would get all requests until it reports a higher load.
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

  [Symbol.dispose](): void {
    this.close();
  }
}

function isAddress(text: string): boolean {
  return !text.includes("/") && (addressFrom(text)?.port ?? 0) > 0;
}
