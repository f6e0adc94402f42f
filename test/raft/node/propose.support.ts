/** Records the outcomes of proposals. */

import type { RaftError } from "../../../src/raft/errors.ts";
import type { CompletionHandler } from "../../../src/raft/interfaces/results.ts";

/** Records the outcomes of each token. */
export class OutcomeRecorder implements CompletionHandler<number> {
  readonly outcomes = new Map<number, string[]>();
  readonly onOutcome: (token: number) => void;

  constructor(onOutcome: (token: number) => void = () => undefined) {
    this.onOutcome = onOutcome;
  }

  completed(token: number, index: number): void {
    this.#add(token, `applied ${index}`);
  }

  failed(token: number, error: RaftError): void {
    this.#add(token, `${error.outcome} ${error.code}`);
  }

  /** Returns the outcome of a token, which must have exactly one. */
  of(token: number): string {
    const outcomes = this.outcomes.get(token) ?? [];
    if (outcomes.length !== 1) throw new Error(`${token} has ${outcomes.length} outcomes`);
    return outcomes[0] ?? "";
  }

  #add(token: number, outcome: string): void {
    this.outcomes.set(token, [...(this.outcomes.get(token) ?? []), outcome]);
    this.onOutcome(token);
  }
}
