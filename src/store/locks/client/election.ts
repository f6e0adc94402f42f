/** Elects one client among several. The leader holds a lock, and writes its value to a key with the same name. */

import { hostname } from "node:os";
import { ruleOf } from "../../../raft/codec/rules.ts";
import type { LogIndex } from "../../../core/types.ts";
import {
  abortSignal,
  anyFunction,
  checkOptions,
  throwIfInvalid,
} from "../../../raft/util/check-options.ts";
import { nameAfter, toStored, valueToJson } from "../../protocol/values.ts";
import type { PlainValue, StoredValue } from "../../protocol/values.ts";
import { Events } from "../../watch/client/events.ts";
import { LeasedKey, type ClientLeases } from "../../leases/client/leases.ts";
import type { LockHandle, LockOfClient, LockRequests } from "./locks.ts";
import type { WatchEvent, WatchOptions } from "../../watch/client/watch.ts";
import { Scope } from "../../../raft/util/scope.ts";

/** Options for `election`. */
export interface ElectionOptions {
  /** The value that `watch` returns while this client leads, for example its address. Default: the name of the host. */
  readonly value?: PlainValue | undefined;
}

/** Options for `run` and `watch`. */
export interface ElectionCallOptions {
  /** Ends the call, without an error. */
  readonly signal?: AbortSignal | undefined;
}

/** The leadership of this client. */
export interface Leader {
  /** The fencing token, which is higher than the tokens of all earlier leaders. Use it like `HeldLock.token`. */
  readonly token: LogIndex;
  /** Aborts when the leadership is lost, or when the `signal` of `run` aborts. */
  readonly signal: AbortSignal;
}

/** The signature of `Client.watch`. */
type Watch = (options: WatchOptions) => AsyncIterable<WatchEvent>;

const PREFIX = "_election/";

const valueRule = ruleOf(toStored);

/** An election, in which several clients are candidates and one of them leads. */
export class Election {
  readonly #requests: LockRequests;
  readonly #leases: ClientLeases;
  readonly #watch: Watch;
  readonly #lock: LockOfClient;
  readonly #value: StoredValue;

  /**
   * Use `Client.election` instead. Throws `RAFT_INVALID_OPTION`.
   *
   * @hidden
   */
  constructor(
    requests: LockRequests,
    leases: ClientLeases,
    watch: Watch,
    name: string,
    options: ElectionOptions,
  ) {
    throwIfInvalid(nameAfter(PREFIX)("the name of an election", name));
    checkOptions(options, { value: valueRule });
    this.#requests = requests;
    this.#leases = leases;
    this.#watch = watch;
    this.#lock = { name: `${PREFIX}${name}`, mode: "write", permits: undefined };
    this.#value = toStored(options.value === undefined ? hostname() : options.value);
  }

  /**
   * Waits until this client is elected, and calls a function. The client stays leader until the function ends. Then `run` resolves, or
   * rejects with the function's error.
   *
   * If the leadership is lost, the signal of the function aborts, and its result or error is ignored. After the function has ended, the
   * client is a candidate again. So the function can be called several times, but never while an earlier call is running.
   *
   * If `signal` aborts or the client is closed, `run` resolves once the function has ended. A candidate keeps waiting while the cluster is
   * unavailable. Rejects like a read if all members refuse the client or no member has ever answered. Rejects with `RAFT_STOPPED` if the
   * client is already closed.
   */
  async run(call: (leader: Leader) => unknown, options: ElectionCallOptions = {}): Promise<void> {
    throwIfInvalid(anyFunction("the first argument", call));
    checkOptions(options, { signal: abortSignal });
    this.#leases.closing.throwIfAborted();
    await this.#leases.repeat(options.signal, async (scope) => {
      const { signal } = scope;
      const lock = await this.#leases.attempt(
        this.#requests.request(this.#lock, true, { signal }),
        scope,
      );
      return lock !== undefined && this.#lead(lock, call, signal);
    });
  }

  /**
   * Delivers the value of the current leader, and then the value of each new leader. The value is `undefined` while there is no leader.
   * After a fault, the same leader can appear twice in a row. Ends and fails like `Client.watch`.
   */
  watch(options: ElectionCallOptions = {}): AsyncIterableIterator<PlainValue | undefined> {
    checkOptions(options, { signal: abortSignal });
    return new Events(this.#leases.closing, options.signal, (signal) =>
      valuesIn(this.#watch({ key: this.#lock.name, signal })),
    );
  }

  /**
   * Calls the function as leader. Returns false if the leadership ended first. Otherwise returns true, or rejects with the function's
   * error.
   */
  async #lead(
    lock: LockHandle,
    call: (leader: Leader) => unknown,
    ending: AbortSignal,
  ): Promise<boolean> {
    const term = new Scope(this.#leases.settings.clock, lock.signal, ending);
    const isOver = (): boolean => lock.lease.isLost() || term.hasEnded;
    const leader = {
      get token(): LogIndex {
        return lock.token;
      },
      signal: term.signal,
    };
    const key = new LeasedKey(lock.lease, this.#lock.name);
    try {
      await key.set(this.#value, term.signal);
      if (!isOver()) await call(leader);
      return !isOver();
    } catch (error) {
      if (isOver()) return false;
      throw error;
    } finally {
      term.dispose();
      await Promise.all([key.delete(), lock.release()]);
    }
  }
}

/** Delivers the value of a key whenever it was set or deleted. */
async function* valuesIn(
  events: AsyncIterable<WatchEvent>,
): AsyncGenerator<PlainValue | undefined, undefined> {
  /** Identifies the write that was delivered last. It includes the value, because a new cluster can use the same log index again. */
  let last: string | undefined;
  for await (const { type, changes } of events) {
    const change = changes.at(-1);
    // Only other keys have changed.
    if (type === "changes" && change === undefined) continue;
    const write =
      change?.type === "put" ? `${change.index} ${valueToJson(change.value)}` : "no key";
    if (write !== last) yield change?.value;
    last = write;
  }
}
