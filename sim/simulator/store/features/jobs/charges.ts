/**
 * Charges are jobs whose `enqueue` is repeated like an HTTP request: while the job waits, runs, is a dead letter, or has finished. `one-idempotency-key`: one id,
 * one charge. The check only knows what a provider of payments would see, which charges once for each idempotency key.
 */

import type { JobHandler } from "../../../../../src/store/jobs/client/attempt.ts";
import { pause } from "../../../../../src/raft/util/scope.ts";
import { inModel, says, type Process } from "../../clients/process.ts";
import type { FeatureChecks } from "../feature.ts";
import { QUEUE, queueOf, type JobData } from "./queue.ts";

/** A service outside of the store. */
export class Provider implements FeatureChecks {
  /** The idempotency key of each order that was charged. */
  readonly #keys = new Map<string, string>();

  /** Each charge is checked at once, so nothing is left to check at rest. */
  checkRest(): void {}

  /** Returns a problem if this is a second charge for the order. */
  charge(id: string, idempotencyKey: string): string | undefined {
    const first = this.#keys.get(id) ?? idempotencyKey;
    this.#keys.set(id, first);
    return first === idempotencyKey ? undefined : `the order ${id} is charged twice`;
  }
}

export function isCharge(id: string): boolean {
  return id.startsWith("charge-");
}

/** Places one order several times, until `signal` aborts. Sometimes redrives it, as an operator does. Never rejects. */
export async function order(process: Process, signal: AbortSignal): Promise<void> {
  const { store, clock, rng } = process;
  const queue = queueOf(process);
  const id = `charge-${rng.below(2 ** 30)}`;
  const call = { signal, timeoutMs: 2000 };
  for (let turns = 6; turns > 0 && !signal.aborted; turns -= 1) {
    const data = rng.pick([
      { isPoison: false, key: id },
      { key: id, isPoison: false },
    ]);
    const job = { id, maxAttempts: rng.pick([1, 2]), priority: "high" } as const;
    const adding = rng.chance(700_000)
      ? queue.enqueue(data, { ...job, ...call })
      : store.transaction((tx) => tx.enqueue(QUEUE, data, job), call);
    await adding.catch(() => undefined);
    if (rng.chance(200_000)) await queue.redrive({ id, ...call }).catch(() => undefined);
    await pause(clock, rng.pick([0, 50, 300, 600]), signal);
  }
}

export function chargeHandler({ clock, rng, record }: Process): JobHandler<JobData> {
  return async ({ id, idempotencyKey, signal }) => {
    // A cluster that replaces this one can have lost the job, so each cluster has its own provider.
    // The provider must not remember the key from another cluster.
    const check = inModel("one-idempotency-key", ({ checksOf, isExcused }) =>
      isExcused() ? undefined : checksOf(Provider).charge(id, idempotencyKey),
    );
    record(says(`charges ${id}`, check));
    await pause(clock, rng.below(200), signal);
    if (rng.chance(400_000)) throw new Error("the answer of the provider is lost");
  };
}
