/** Keeps the waiting calls of several senders apart, so that those who send much cannot crowd out the others. */

/** Beyond a limit, this part of it is left for senders that use little. */
const RESERVE = 1 / 4;

/** A queue in which the senders take turns. The calls of each sender keep their order. */
export class Line<Call> {
  readonly #senders = new Map<Call, unknown>();
  /** The calls of each sender. The senders are in the order of their turns. */
  readonly #calls = new Map<unknown, Set<Call>>();

  get size(): number {
    return this.#senders.size;
  }

  /** The calls in the order of their arrival. The caller can delete them meanwhile. */
  get all(): Iterable<Call> {
    return this.#senders.keys();
  }

  /** Adds a call that is not in the line. A new sender gets the last turn. */
  add(call: Call, sender: unknown): void {
    this.#senders.set(call, sender);
    this.#calls.set(sender, (this.#calls.get(sender) ?? new Set<Call>()).add(call));
  }

  /** Removes a call. Its sender keeps the turn. Returns whether the call was in the line. */
  delete(call: Call): boolean {
    const sender = this.#senders.get(call);
    if (!this.#senders.delete(call)) return false;
    const calls = this.#calls.get(sender);
    if (calls?.delete(call) === true && calls.size === 0) this.#calls.delete(sender);
    return true;
  }

  /** Like `delete`, for a call that has its turn. Its sender gets the last turn. */
  serve(call: Call): boolean {
    const sender = this.#senders.get(call);
    if (!this.delete(call)) return false;
    const calls = this.#calls.get(sender);
    if (calls !== undefined && this.#calls.delete(sender)) this.#calls.set(sender, calls);
    return true;
  }

  /** Returns the calls in the order of their turns. The line must not change meanwhile. */
  *[Symbol.iterator](): Generator<Call, void> {
    const turns: Iterator<Call>[] = [];
    for (const calls of this.#calls.values()) {
      const rest = calls.values();
      turns.push(rest);
      yield rest.next().value as Call;
    }
    // The loop comes back to a sender that it has added again.
    for (const rest of turns) {
      const next = rest.next();
      if (next.done === true) continue;
      turns.push(rest);
      yield next.value;
    }
  }
}

/** Counts how much of a shared limit each sender uses. */
export class Shares {
  total = 0;
  readonly #used = new Map<unknown, number>();

  of(sender: unknown): number {
    return this.#used.get(sender) ?? 0;
  }

  /** A negative `amount` gives back what the sender has used. */
  add(sender: unknown, amount: number): void {
    const used = this.of(sender) + amount;
    this.total += amount;
    if (used === 0) this.#used.delete(sender);
    else this.#used.set(sender, used);
  }

  /** Returns whether the sender may add nothing more. */
  isFullFor(sender: unknown, limit: number): boolean {
    if (this.total < limit) return false;
    const reserve = RESERVE * limit;
    return this.total >= limit + reserve || this.of(sender) * this.#used.size >= reserve;
  }
}
