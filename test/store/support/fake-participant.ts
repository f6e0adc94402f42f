/** A participant for two-phase commit in memory, whose calls a test can delay or fail. */

import type { TwoPhaseParticipant } from "../../../src/integrations/two-phase/index.ts";

type Method = "prepare" | "commit" | "abort" | "prepared";

/** Its connection is the list of rows that a change adds. */
export class FakeParticipant implements TwoPhaseParticipant<string[]> {
  /** The committed rows. */
  readonly rows: string[] = [];
  /** The rows of each prepared change. */
  readonly changes = new Map<string, string[]>();
  readonly calls: Method[] = [];
  /** Each of these runs before a call takes effect. */
  before: Partial<Record<Method, () => unknown>> = {};

  async prepare(id: string, work: (rows: string[]) => Promise<unknown>): Promise<void> {
    const rows: string[] = [];
    await this.#enter("prepare");
    await work(rows);
    this.changes.set(id, rows);
  }

  async commit(id: string): Promise<void> {
    await this.#enter("commit");
    this.rows.push(...(this.changes.get(id) ?? []));
    this.changes.delete(id);
  }

  async abort(id: string): Promise<void> {
    await this.#enter("abort");
    this.changes.delete(id);
  }

  async prepared(): Promise<string[]> {
    await this.#enter("prepared");
    return [...this.changes.keys()];
  }

  async #enter(method: Method): Promise<void> {
    this.calls.push(method);
    await this.before[method]?.();
  }
}

export const refuse = (): Promise<never> => Promise.reject(new Error("connection refused"));
export const hang = (): Promise<never> => new Promise(() => undefined);

/** Holds calls until it is opened. */
export class Gate {
  isReached = false;
  open: () => void = () => undefined;
  readonly #opened = new Promise<void>((resolve) => (this.open = resolve));

  readonly wait = (): Promise<void> => {
    this.isReached = true;
    return this.#opened;
  };
}
