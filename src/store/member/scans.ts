/** Lets queries that read many records take turns, because each of them can need several megabytes while it waits for the disk. */

import type { Clock, Timer } from "../../raft/interfaces/clock.ts";
import { Wait } from "../../raft/interfaces/waiting.ts";
import { Line } from "../../raft/util/load-shedding.ts";
import { isPromise } from "../../raft/util/promises.ts";
import { atLimit } from "../../raft/util/bounds.ts";

/**
 * Interval in milliseconds at which a timer wakes waiting queries. The timer is needed because a query that is cancelled after being woken
 * does not wake the next query.
 */
const RECHECK_MS = 50;

export class Scans {
  readonly #clock: Clock;
  readonly #max: number;
  #running = 0;
  /** The queries that wait, each with the function that starts it. */
  readonly #waiting = new Line<readonly [Wait, () => unknown]>();
  #timer: Timer | undefined;

  constructor(clock: Clock, max: number) {
    this.#max = max;
    this.#clock = clock;
  }

  /** Calls `scan` now, or when it has its turn and no `apply` is running. */
  run<Answer>(scan: () => Answer): Answer | Wait {
    return this.#waiting.size === 0 ? this.#start(scan) : this.#wait(scan);
  }

  #start<Answer>(scan: () => Answer): Answer | Wait {
    if (atLimit("scans", this.#running === this.#max)) return this.#wait(scan);
    const answer = scan();
    const end = (): void => {
      this.#running -= 1;
      this.#wake(1);
    };
    this.#running += 1;
    if (isPromise(answer)) answer.then(end, end);
    else end();
    return answer;
  }

  #wait(scan: () => unknown): Wait {
    const wait = new Wait(() => {
      this.#waiting.delete(waiter);
      this.#wake(0);
    });
    const waiter = [wait, () => this.#start(scan)] as const;
    this.#waiting.add(waiter, undefined);
    wait.lineUp = (sender) => this.#waiting.delete(waiter) && this.#waiting.add(waiter, sender);
    this.#wake(0);
    return wait;
  }

  /** Wakes up to `count` queries, and keeps the timer running while other queries are waiting. */
  #wake(count: number): void {
    for (let rest = count; rest > 0; rest -= 1) {
      const [waiter] = this.#waiting;
      if (waiter === undefined) break;
      this.#waiting.serve(waiter);
      waiter[0].wake(waiter[1]);
    }
    if (this.#waiting.size === 0) {
      this.#timer?.cancel();
      this.#timer = undefined;
    } else
      this.#timer ??= this.#clock.setTimer(RECHECK_MS, () => {
        this.#timer = undefined;
        this.#wake(this.#max - this.#running);
      });
  }
}
