/** Reports a definition's `whileLeading` that never comes to rest. */

import type { FinalCall } from "../../simulator/cluster/application.ts";

/**
 * `whileLeading` may work off a backlog with one command for each item. So it may return this many commands in a row, and some more for each
 * command of the workload.
 */
const IN_A_ROW = { always: 300, perCommand: 3 };

export class LeaderCommands {
  readonly #report: (text: string) => void;
  /** Number of its commands since it has last returned none, or the workload has last proposed one. */
  #inARow = 0;
  #ofWorkload = 0;
  #awaited: { outcome: "ok" | undefined } | undefined;

  constructor(report: (text: string) => void) {
    this.#report = report;
  }

  onProposal(): void {
    this.#ofWorkload += 1;
    this.#inARow = 0;
  }

  onRest(): void {
    this.#inARow = 0;
    if (this.#awaited !== undefined) this.#awaited.outcome = "ok";
  }

  onCommand(text: string): void {
    this.#inARow += 1;
    if (this.#inARow < IN_A_ROW.always + IN_A_ROW.perCommand * this.#ofWorkload) return;
    this.#report(
      `whileLeading never comes to rest: it has returned ${this.#inARow} commands in a row without a command of a client, last ${text}`,
    );
  }

  /** Returns a call that ends when `whileLeading` next returns no command. */
  untilRest(): FinalCall {
    const call = { client: 0, outcome: undefined, error: undefined, doubt: "whileLeading is busy" };
    return (this.#awaited = call);
  }
}
