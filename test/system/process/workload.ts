/**
 * Clients that write all the time. They record the outcome of each write, so that the state of the members can
 * be checked.
 */

import { setTimeout as delay } from "node:timers/promises";
import type { LogIndex } from "../../../src/core/types.ts";
import { isRaftError, RaftError } from "../../../src/raft/errors.ts";
import { Client } from "../../../src/store/client/client.ts";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import { TcpClientLink } from "../../../src/raft/transport/tcp-client.ts";
import { Ledger, tokenText, type WriteOutcome } from "./ledger.ts";

/**
 * Number of appends after which a writer continues with the next list. This limits the size of responses, which contain
 * the whole list.
 */
const APPENDS_PER_LIST = 20;

const PAGE = 1000;

export interface WorkloadOptions {
  readonly endpoints: readonly string[];
  readonly writersPerClient: number;
  /** Seed for the keys and values of all writers. */
  readonly seed: number;
  /** Maximum duration of a write with all its attempts, for each client. */
  readonly deadlinesMs: readonly number[];
  /** Time in milliseconds between two writes of a writer. Default 0: it writes as fast as possible. */
  readonly restMs?: number;
  /** Earlier clients of the same cluster. Their writes are checked, too. */
  readonly former?: Workload | undefined;
}

export class Workload {
  readonly ledger: Ledger;
  readonly #options: WorkloadOptions;
  readonly #clients: readonly Client[];
  readonly #writers: Promise<void>[] = [];
  /** Number of writers of all earlier clients, so that each writer has keys of its own. */
  readonly #formerWriters: number;
  #stopping = false;
  #highestIndex: LogIndex = 0;
  /** Time in milliseconds between two writes of a writer. A test can change it. */
  restMs: number;
  /** Longest time between two acknowledged writes of all clients. A test can set it to 0. */
  longestPauseMs = 0;
  #acknowledgedAt = Infinity;

  constructor(options: WorkloadOptions) {
    this.#options = options;
    const { former, restMs = 0 } = options;
    this.restMs = restMs;
    this.ledger = former?.ledger ?? new Ledger();
    this.#formerWriters = former === undefined ? 0 : former.#formerWriters + former.#writers.length;
    this.#clients = options.deadlinesMs.map((timeoutMs) => connect(options.endpoints, timeoutMs));
  }

  /** Starts the writers. */
  start(): void {
    const { writersPerClient } = this.#options;
    for (const [at, client] of this.#clients.entries()) {
      for (let writer = 0; writer < writersPerClient; writer += 1) {
        const number = this.#formerWriters + at * writersPerClient + writer;
        this.#writers.push(this.#write(client, number));
      }
    }
  }

  /** Waits for the running writes. Rejects if a writer got an error that is not a `RaftError`. */
  async stop(): Promise<void> {
    this.#stopping = true;
    await Promise.all(this.#writers);
    await Promise.all(this.#clients.map((client) => client.close()));
  }

  /**
   * Resolves when `total` writes have been acknowledged. Rejects with `RAFT_TIMEOUT`, or with the unexpected error of a
   * writer.
   */
  async untilAcknowledged(total: number, timeoutMs: number): Promise<void> {
    const failed = Promise.all(this.#writers);
    const deadline = systemClock.now() + timeoutMs;
    while (this.ledger.count("acknowledged") < total) {
      await Promise.race([delay(5), failed]);
      if (systemClock.now() > deadline) {
        throw new RaftError(
          "RAFT_TIMEOUT",
          `${this.ledger.count("acknowledged")} of ${total} writes were acknowledged within ${timeoutMs} ms`,
        );
      }
    }
  }

  /**
   * Returns all keys and values that the member at `endpoint` has after it has applied every acknowledged write.
   * Rejects with `RAFT_TIMEOUT` if that takes too long. Call it after `stop`.
   */
  async stateAt(endpoint: string, timeoutMs: number): Promise<ReadonlyMap<string, string>> {
    const client = connect([endpoint], timeoutMs);
    try {
      await this.#untilApplied(client, this.#highestIndex, timeoutMs);
      return await readAll(client);
    } finally {
      await client.close();
    }
  }

  async #untilApplied(client: Client, index: LogIndex, timeoutMs: number): Promise<void> {
    const deadline = systemClock.now() + timeoutMs;
    for (;;) {
      const { id, lastApplied } = await client.status();
      if (lastApplied >= index) return;
      if (systemClock.now() > deadline) {
        const text = `${id} has applied the log up to ${lastApplied} within ${timeoutMs} ms, expected ${index}`;
        throw new RaftError("RAFT_TIMEOUT", text);
      }
      await delay(10);
    }
  }

  async #write(client: Client, writer: number): Promise<void> {
    const { seed } = this.#options;
    const next = generator(seed + writer);
    for (let number = 1; !this.#stopping; number += 1) {
      if (next() % 4 > 0) {
        const key = `${writer}/put/${number}`;
        const value = `value ${next()}`;
        const outcome = await this.#outcomeOf(client.put(key, value));
        this.ledger.put(key, value, outcome);
      } else {
        const key = `${writer}/list/${Math.floor(number / APPENDS_PER_LIST)}`;
        const outcome = await this.#outcomeOf(client.append(key, tokenText(number)));
        this.ledger.append(key, number, outcome);
      }
      if (this.restMs > 0) await delay(this.restMs);
    }
  }

  async #outcomeOf(write: Promise<{ readonly index: LogIndex }>): Promise<WriteOutcome> {
    try {
      const { index } = await write;
      this.#highestIndex = Math.max(this.#highestIndex, index);
      const now = systemClock.now();
      this.longestPauseMs = Math.max(this.longestPauseMs, now - this.#acknowledgedAt);
      this.#acknowledgedAt = now;
      return "acknowledged";
    } catch (error) {
      if (!isRaftError(error)) throw error;
      return error.outcome ?? "unknown";
    }
  }
}

export function connect(endpoints: readonly string[], timeoutMs: number): Client {
  return Client.connect({
    endpoints,
    link: new TcpClientLink({ clock: systemClock }),
    timeoutMs,
    // Short, so that the measured gap is that of the cluster and not that of the clients' retries.
    retryMaxMs: 50,
  });
}

async function readAll(client: Client): Promise<ReadonlyMap<string, string>> {
  const state = new Map<string, string>();
  for (let start = ""; ;) {
    const options = { consistency: "local" } as const;
    const { entries, more } = await client.range({ start, limit: PAGE }, options);
    for (const { key, value } of entries)
      state.set(key, typeof value === "string" ? value : JSON.stringify(value));
    const last = entries.at(-1);
    if (!more || last === undefined) return state;
    start = `${last.key}\0`;
  }
}

/** Creates a generator of pseudorandom integers below 2^31, which are the same for the same seed. */
function generator(seed: number): () => number {
  let state = BigInt(seed) * 2654435761n;
  return () => {
    state = BigInt.asUintN(64, state * 6364136223846793005n + 1442695040888963407n);
    return Number(state >> 33n);
  };
}
