/** Queries that wait for a change of the state. Waiting queries are not replicated, so the result of a command must not depend on them. */

/** Resumes a waiting query. If `answer` is given, the node answers with its result. Otherwise the node calls `query` again. */
type Wake = (answer: (() => unknown) | undefined) => void;

/** A notified subject. A program in JavaScript can also pass other values, which the log cannot name. They become `null`. @internal */
export type Subject = string | null;

/** Collects the notified subjects while the leader runs a command of a definition. */
let recorded: Subject[] | undefined;

/**
 * The value that a query returns if it has no answer yet. The query then waits until the state machine wakes it or the caller gives up.
 * Meanwhile it does not count against the limit for reads. Most state machines get a `Wait` from a `Notifier`. Each `Wait` belongs to a
 * single query.
 */
export class Wait {
  /** Set if the query waits for its turn, and not for a change. An overload can then refuse it. The node passes the query's sender. @internal */
  lineUp: ((sender: unknown) => void) | undefined;
  /** The notifier that has made this wait. @internal */
  notifier: Notifier | undefined;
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
    if (this.#isOver || recorded !== undefined) return;
    this.#isOver = true;
    if (this.#listener === undefined) this.#early = { answer };
    else this.#listener(answer);
  }

  /** @internal */
  get isOver(): boolean {
    return this.#isOver;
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
    wait.notifier = this;
    waits.add(wait);
    return wait;
  }

  /**
   * Wakes the queries that wait for `subject`. The node runs them again after the current `apply`. In a command of a definition, it wakes them
   * on every member when that command takes effect.
   */
  notify(subject: string): void {
    if (recorded !== undefined)
      return void recorded.push(typeof subject === "string" ? subject : null);
    const waits = this.#waits.size === 0 ? undefined : this.#waits.get(subject);
    if (waits === undefined) return;
    this.#waits.delete(subject);
    for (const wait of waits) wait.wake();
  }

  /** Returns the number of queries that wait for `subject` on this member. It drops as soon as a caller gives up or disconnects. */
  count(subject: string): number {
    return this.#waits.get(subject)?.size ?? 0;
  }

  /** The subjects for which a query waits. @internal */
  get subjects(): ReadonlyMap<string, unknown> {
    return this.#waits;
  }
}

/** Runs a command whose changes are not committed yet. It wakes no query, and the subjects that it notifies are added to `subjects`. @internal */
export function recordNotifications<Result>(subjects: Subject[], run: () => Result): Result {
  recorded = subjects;
  try {
    return run();
  } finally {
    recorded = undefined;
  }
}

/** The waiting queries of a state machine whose commands do not run on this member. @internal */
export class Waits {
  /** The notifier of each wait, or the wait itself if it has none. */
  readonly #notifiers = new Set<Notifier>();
  readonly #others = new Set<Wait>();
  /** The number of both at which those without a query are removed. */
  #limit = 64;

  add(wait: Wait): void {
    if (wait.notifier === undefined) this.#others.add(wait);
    else this.#notifiers.add(wait.notifier);
    if (this.#notifiers.size + this.#others.size < this.#limit) return;
    for (const each of this.#notifiers) if (each.subjects.size === 0) this.#notifiers.delete(each);
    for (const each of this.#others) if (each.isOver) this.#others.delete(each);
    this.#limit = 64 + 2 * (this.#notifiers.size + this.#others.size);
  }

  notify(subject: Subject): void {
    for (const notifier of this.#notifiers)
      for (const each of subject === null ? notifier.subjects.keys() : [subject])
        notifier.notify(each);
  }

  /** Repeats the queries that have named no subject. */
  onChange(): void {
    if (this.#others.size === 0) return;
    for (const wait of this.#others) wait.wake();
    this.#others.clear();
  }
}
