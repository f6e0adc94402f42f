/** Outside clients that reserve seats in the Fastify example, and the checks of what they were told. */

import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { onTestFinished, vi } from "vitest";
import { LONG_TIMEOUT_MS } from "../../tools/cli/support.ts";
import { ask } from "../../support/example.ts";

const BUYERS = 9;
const PAUSE_MS = 40;

/** A request for a seat. Each has a user of its own. */
interface Purchase {
  readonly seat: string;
  readonly user: string;
  /** The HTTP status, or the text of an error. */
  readonly result: number | string;
}

export class Buyers {
  /** The ports to which a load balancer would send requests now. */
  ports: readonly number[];
  readonly #purchases: Purchase[] = [];
  readonly #inFlight = new Set<Promise<unknown>>();
  readonly #loops: Promise<unknown>;
  #count = 0;
  #isStopped = false;

  constructor(ports: readonly number[]) {
    this.ports = ports;
    this.#loops = Promise.all(Array.from({ length: BUYERS }, () => this.#buy()));
    onTestFinished(() => this.#stop());
  }

  /** The results of the requests that got neither a seat nor the answer that it is taken. */
  get failures(): readonly (number | string)[] {
    return this.#purchases.map(({ result }) => result).filter((it) => it !== 200 && it !== 409);
  }

  /** Resolves when 20 more seats were reserved. */
  async progress(): Promise<void> {
    const reserved = (): number => this.#purchases.filter(({ result }) => result === 200).length;
    const goal = reserved() + 20;
    await vi.waitFor(
      () => assert(reserved() >= goal, "the buyers get no seats"),
      2 * LONG_TIMEOUT_MS,
    );
  }

  /** Resolves when the requests that are in flight now have ended. */
  async drain(): Promise<void> {
    await Promise.all(this.#inFlight);
  }

  /** Stops buying, and compares all answers with the owners of the seats. Returns the holds. */
  async check(): Promise<readonly Readonly<Record<string, unknown>>[]> {
    await this.#stop();
    const holds = new Map<string, Readonly<Record<string, unknown>>>();
    for (const seat of new Set(this.#purchases.map((purchase) => purchase.seat))) {
      const { status, body } = await ask(this.ports[0] ?? 0, `/seats/${seat}`);
      assert(status === 200 || status === 404, `cannot read ${seat}: ${JSON.stringify(body)}`);
      if (status === 200) holds.set(seat, body);
    }
    const wrong = this.#purchases.filter(({ seat, user, result }) => {
      const owner = holds.get(seat)?.["user"];
      // The reservation is lost, or the seat was given to two users.
      if (result === 200) return owner !== user;
      // A reservation that has run twice finds its own hold.
      return result === 409 && (owner === undefined || owner === user);
    });
    assert.deepEqual(wrong, []);
    return [...holds.values()];
  }

  async #stop(): Promise<void> {
    this.#isStopped = true;
    await this.#loops;
  }

  async #buy(): Promise<void> {
    while (!this.#isStopped) {
      const number = (this.#count += 1);
      // Two users want each seat, at different instances.
      const [seat, user] = [`S${Math.floor(number / 2)}`, `user ${number}`];
      const port = this.ports[number % this.ports.length] ?? 0;
      const request = ask(port, `/seats/${seat}`, { user }).then(
        ({ status = 0, body }) => (status < 500 ? status : `${status} ${JSON.stringify(body)}`),
        String,
      );
      this.#inFlight.add(request);
      this.#purchases.push({ seat, user, result: await request });
      this.#inFlight.delete(request);
      await delay(PAUSE_MS);
    }
  }
}
