/** Keeps calls in order, as a connection to Redis does. Reads do not wait for each other, and neither do calls for different keys. */

import type { CallOptions } from "../../raft/client/options.ts";
import type { Clock } from "../../raft/interfaces/clock.ts";

/** The calls in flight for one key. The promises resolve when all writes, or all calls, have ended. */
interface Line {
  readonly writes: Promise<unknown> | undefined;
  readonly all: Promise<unknown>;
}

export class Order {
  readonly #settings: { readonly clock: Clock; readonly timeoutMs: number };
  readonly #lines = new Map<string, Line>();
  /** The end of the last call of `runAlone`, while that call is in flight. */
  #alone: Promise<unknown> | undefined;

  constructor(settings: { readonly clock: Clock; readonly timeoutMs: number }) {
    this.#settings = settings;
  }

  /** Runs `call` after the earlier calls for `key`. The wait counts toward its time limit, so a line cannot grow forever. */
  run<Result>(
    key: string,
    kind: "read" | "write",
    call: (limit?: CallOptions) => Promise<Result>,
  ): Promise<Result> {
    const { clock, timeoutMs } = this.#settings;
    const [line, deadline] = [this.#lines.get(key), clock.now() + timeoutMs];
    const before = (kind === "write" ? line?.all : line?.writes) ?? this.#alone;
    const rest = () => ({ timeoutMs: Math.max(1, Math.ceil(deadline - clock.now())) });
    const result = before?.then(() => call(rest())) ?? call();
    const end = endOf(result);
    const next = { writes: kind === "write" ? end : before, all: line?.all.then(() => end) ?? end };
    this.#lines.set(key, next);
    void next.all.then(() => this.#lines.get(key) === next && this.#lines.delete(key));
    return result;
  }

  /** Runs `call` after all earlier calls, and before all later ones. */
  async runAlone(call: () => Promise<unknown>): Promise<void> {
    const result = this.idle().then(call);
    const end = (this.#alone = endOf(result));
    this.#lines.clear();
    await result.finally(() => this.#alone === end && (this.#alone = undefined));
  }

  /** Resolves when all earlier calls have ended. */
  idle(): Promise<unknown> {
    return Promise.all([this.#alone, ...[...this.#lines.values()].map(({ all }) => all)]);
  }
}

function endOf(call: Promise<unknown>): Promise<unknown> {
  return call.catch(() => undefined);
}
