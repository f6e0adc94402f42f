/** Crashes that happen when a node has done something for the nth time, such as a synced write. */

interface Plan {
  /** The number of times until the crash. */
  left: number;
  readonly downMs: number;
}

export class PlannedCrashes {
  readonly #plans = new Map<number, Plan>();

  /** Replaces an earlier plan for the same node. */
  plan(slot: number, left: number, downMs: number): void {
    this.#plans.set(slot, { left, downMs });
  }

  cancel(slot: number): void {
    this.#plans.delete(slot);
  }

  cancelAll(): void {
    this.#plans.clear();
  }

  /** Counts one time. If the node must crash now, returns how long it stays down, in milliseconds. */
  count(slot: number): number | undefined {
    const plan = this.#plans.get(slot);
    if (plan === undefined) return undefined;
    plan.left -= 1;
    return plan.left > 0 ? undefined : plan.downMs;
  }
}
