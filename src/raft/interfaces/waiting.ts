/** Queries that wait for a change of the state. Waiting queries are not replicated, so the result of a command must not depend on them. */

/** Resumes a waiting query. If `answer` is given, the node answers with its result. Otherwise the node calls `query` again. */
type Wake = (answer: (() => unknown) | undefined) => void;

/**
 * The value that a query returns if it has no answer yet. The query then waits until the state machine wakes it or the caller gives up.
 * Meanwhile it does not count against the limit for reads. Most state machines get a `Wait` from a `Notifier`. Each `Wait` belongs to a
 * single query.
 */
export class Wait {
  /** Set if the query waits for its turn, and not for a change. An overload can then refuse it. The node passes the query's sender. @internal */
  lineUp: ((sender: unknown) => void) | undefined;
  readonly #onCancel: () => void;
  #listener: Wake | undefined;
  /** Holds the argument of `wake` if `wake` was called before `listen`. */
  #early: { readonly answer: (() => unknown) | undefined } | undefined;
  #isOver = false;

  /**
   * Creates a wait. `onCancel` is called if the query ends before `wake`, because the caller gave up or disconnected, or the node stopped.
   */
  constructor(onCancel: () => void) {
    this.#onCancel = onCancel;
  }

  /**
   * Makes the node call `query` again, as soon as no `apply` is running. If you pass `answer`, the node calls that function instead, so
   * that many queries can share one answer. Only the first call has an effect.
   */
  wake(answer?: () => unknown): void {
    if (this.#isOver) return;
    this.#isOver = true;
    if (this.#listener === undefined) this.#early = { answer };
    else this.#listener(answer);
  }

  /**
   * For the node: sets the function that `wake` calls.
   *
   * @internal
   */
  listen(listener: Wake): void {
    this.#listener = listener;
    if (this.#early !== undefined) listener(this.#early.answer);
  }

  /** Ends the wait. Call it if `query` does not return this object after all. Has no effect after `wake`. */
  cancel(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#onCancel();
  }
}

/**
 * Returns a `Wait` that makes the node repeat the query as soon as no `apply` is running.
 *
 * @internal
 */
export function repeated(): Wait {
  const wait = new Wait(() => undefined);
  wait.wake();
  return wait;
}

/**
 * Lets the queries of a state machine wait for changes. A subject is any text that names a change.
 *
 * ```ts
 * apply(commands) { ...; this.notifier.notify(`inbox/${user}`); ... }
 * query(user) { return this.inboxes.get(user) ?? this.notifier.wait(`inbox/${user}`); }
 * ```
 *
 * After `restore`, the node repeats all queries that wait, so `restore` need not notify any subject.
 */
export class Notifier {
  readonly #waits = new Map<string, Set<Wait>>();

  /** Returns a `Wait` for `query` to return. The node repeats the query when `subject` is notified, and the query may then wait again. */
  wait(subject: string): Wait {
    const waits = this.#waits.getOrInsertComputed(subject, () => new Set());
    const wait = new Wait(() => {
      waits.delete(wait);
      if (waits.size === 0) this.#waits.delete(subject);
    });
    waits.add(wait);
    return wait;
  }

  /** Wakes the queries that wait for `subject`. The node runs them again after the current `apply`. */
  notify(subject: string): void {
    const waits = this.#waits.size === 0 ? undefined : this.#waits.get(subject);
    if (waits === undefined) return;
    this.#waits.delete(subject);
    for (const wait of waits) wait.wake();
  }

  /** Returns the number of queries that wait for `subject` on this member. It drops as soon as a caller gives up or disconnects. */
  count(subject: string): number {
    return this.#waits.get(subject)?.size ?? 0;
  }
}
