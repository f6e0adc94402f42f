/** A client that works on a queue, and one that watches a key. Each job changes the key, and each change adds the next job. */

import { setTimeout as sleep } from "node:timers/promises";
import type { Client } from "../../src/index.ts";

const NAME = "busy";

/** Time between a change and the next job. */
const PAUSE_MS = 50;

/** Maximum time for a job and its change. A job whose worker has lost its lease runs again earlier. */
const PATIENCE_MS = 60_000;

export class BusyClients {
  readonly #clients: readonly Client[];
  #changes = 0;
  #failure: unknown;

  constructor(connect: () => Client) {
    const [worker, watcher] = [connect(), connect()];
    this.#clients = [worker, watcher];
    const working = worker.queue<number>(NAME).work((job, tx) => tx.put(NAME, job.data));
    Promise.all([working, this.#watch(watcher)]).catch((error: unknown) => (this.#failure = error));
  }

  /** Resolves at the next change of the key. Rejects if the clients have stopped working. */
  async untilWorking(): Promise<void> {
    const before = this.#changes;
    const deadline = performance.now() + PATIENCE_MS;
    while (this.#changes === before) {
      if (this.#failure !== undefined) throw this.#failure;
      if (performance.now() > deadline) throw new Error(`no job has run for ${PATIENCE_MS} ms`);
      await sleep(10);
    }
  }

  async close(): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.close()));
  }

  async #watch(client: Client): Promise<void> {
    const queue = client.queue<number>(NAME);
    for await (const _ of client.watch({ key: NAME })) {
      this.#changes += 1;
      await sleep(PAUSE_MS);
      await queue.enqueue(this.#changes);
    }
  }
}
