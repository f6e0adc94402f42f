/** A server that plays the external services of an order service, and records all calls. */

import type { RequestListener } from "node:http";
import { setTimeout as delay } from "node:timers/promises";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";

/** One service for each effect of an order. Each has a queue with the same name. */
export const SERVICES = ["mail", "invoice", "stock"] as const;

export type Service = (typeof SERVICES)[number];

/**
 * A call that does not succeed as usual: its process kills itself, which all further calls for this order repeat; its process blocks its event
 * loop; or the service does not answer.
 */
export type Mishap = "kill" | "block" | "hang";

export interface ServiceCall {
  readonly service: Service;
  readonly order: number;
  /** The idempotency key. */
  readonly key: string;
  /** Number of the attempt of the job. */
  readonly attempt: number;
  /** When the call arrived, in milliseconds. */
  readonly time: number;
  /** Number of calls to this service that were in progress, including this one. */
  readonly running: number;
  /** Whether the service was down. */
  readonly hasFailed: boolean;
  readonly mishap: Mishap | undefined;
}

export class ExternalServices {
  readonly calls: ServiceCall[] = [];
  /** Whether all services refuse all calls. */
  isDown = false;
  readonly #callMs: number;
  readonly #running = { mail: 0, invoice: 0, stock: 0 };
  readonly #mishaps = new Map<string, Mishap>();

  /** A successful call takes `callMs` milliseconds. */
  constructor(callMs: number) {
    this.#callMs = callMs;
  }

  /** Decides what happens to the next successful call for an order. */
  plan(service: Service, order: number, mishap: Mishap): void {
    this.#mishaps.set(`${service} ${order}`, mishap);
  }

  callsFor(service: Service, order: number): readonly ServiceCall[] {
    return this.calls.filter((call) => call.service === service && call.order === order);
  }

  readonly listener: RequestListener = async ({ url = "" }, response) => {
    const { pathname, searchParams } = new URL(url, "http://server");
    const service = pathname.slice(1) as Service;
    const order = Number(searchParams.get("order"));
    const mishap = this.isDown ? undefined : this.#mishaps.get(`${service} ${order}`);
    if (mishap !== undefined && mishap !== "kill") this.#mishaps.delete(`${service} ${order}`);
    this.#running[service] += 1;
    response.once("close", () => (this.#running[service] -= 1));
    this.calls.push({
      service,
      order,
      key: searchParams.get("key") ?? "",
      attempt: Number(searchParams.get("attempt")),
      time: systemClock.now(),
      running: this.#running[service],
      hasFailed: this.isDown,
      mishap,
    });
    if (this.isDown) return response.writeHead(503).end();
    if (mishap === "hang") return;
    await delay(this.#callMs);
    response.end(mishap);
  };
}
