import { onAbort, type Scope } from "./scope.ts";

/** Limits the number of tasks that run at the same time. The others wait in the order of their arrival. */
export class Permits {
  #free: number;
  readonly #waiting = new Set<() => void>();
  #turns = this.#waiting.values();

  constructor(count: number) {
    this.#free = count;
  }

  async run<Value>(scope: Scope, task: () => Promise<Value>): Promise<Value> {
    scope.signal.throwIfAborted();
    if (this.#free > 0) this.#free -= 1;
    else {
      await new Promise<void>((resolve, reject) => {
        this.#waiting.add(resolve);
        onAbort(
          scope.signal,
          () => this.#waiting.delete(resolve) && reject(scope.signal.reason as Error),
        );
      });
    }
    try {
      return await task();
    } finally {
      // An iterator that has ended stays so. A new one would scan all the deleted entries.
      const next = this.#turns.next().value ?? (this.#turns = this.#waiting.values()).next().value;
      if (next === undefined) this.#free += 1;
      else {
        this.#waiting.delete(next);
        next();
      }
    }
  }
}
