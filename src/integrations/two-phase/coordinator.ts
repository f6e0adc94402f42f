/**
 * The coordinator of two-phase commit. It writes a record, prepares the participants, decides in the store, and commits the participants. If it dies
 * in between, the recovery of any process finishes its work. See docs/guides/two-phase.md.
 */

import {
  anyFunction,
  callRules,
  checkOptions,
  hasMethods,
  identifier,
  throwIfInvalid,
} from "../../raft/util/check-options.ts";
import { format } from "../../raft/util/format.ts";
import { isObject } from "../../raft/util/objects.ts";
import type { CallOptions } from "../../raft/client/options.ts";
import { isRaftError, messageOf, RaftError, rejection } from "../../raft/errors.ts";
import { twoPhaseChannel } from "../../store/protocol/events.ts";
import { Scope } from "../../raft/util/scope.ts";
import type { JobIds } from "../../store/jobs/protocol/job-arguments.ts";
import { callScope } from "../../store/client/calls.ts";
import type { ClientLeases } from "../../store/leases/client/leases.ts";
import { CollectedWrites, type TransactionWrites } from "../../store/keys/client/transactions.ts";
import { Records, type Begun, type Decided } from "./records.ts";
import { Recovery, type RecoverOptions } from "./abandoned-transactions.ts";
import type { TwoPhaseParticipant, TwoPhaseParticipants } from "./participant.ts";
import { partsOf, type Client } from "../../store/client/client.ts";

type ConnectionOf<Participant> =
  Participant extends TwoPhaseParticipant<infer Connection> ? Connection : never;

/** The `tx` that `run` passes to your function. Writes to the store through `tx` take effect if the transaction commits. */
export interface TwoPhaseTransaction<
  Participants extends TwoPhaseParticipants = TwoPhaseParticipants,
> extends TransactionWrites {
  /** The unique id of the transaction. The participants prepare their changes under this id. */
  readonly id: string;
  /** A signal that aborts if the transaction is abandoned before the commit decision, for example after a timeout. */
  readonly signal: AbortSignal;
  /**
   * Runs `work` in a participant and prepares its change. Resolves with the result of `work`. Call it at most once per participant, and await it. If
   * `prepare` rejects, `run` also rejects, even if your function catches the error. Only the error from `run` has the transaction's
   * outcome.
   */
  prepare<Name extends keyof Participants & string, Result>(
    participant: Name,
    work: (connection: ConnectionOf<Participants[Name]>) => Result | Promise<Result>,
  ): Promise<Result>;
}

/** The result of a transaction that the coordinator has decided to commit. The transaction takes effect in all of its participants. */
export interface TwoPhaseResult<Value = unknown> {
  /** The id of the transaction, under which the participants have prepared their changes. */
  readonly id: string;
  /** The return value of the function that was passed to `run`. */
  readonly value: Value;
  /** The participants that have not confirmed the commit, so the change may not be visible there yet. Recovery commits them. */
  readonly pending: readonly string[];
}

/**
 * Minimum timeout in milliseconds for each step after the user's function. Without it, a slow function would leave these steps to recovery.
 */
const MIN_STEP_MS = 2000;

const participantRule = hasMethods("prepare", "commit", "abort", "prepared");

/** The parts that all transactions with one name share. */
interface Shared {
  readonly leases: ClientLeases;
  readonly ids: JobIds;
  readonly records: Records;
  readonly participants: ReadonlyMap<string, TwoPhaseParticipant>;
}

/**
 * Returns a coordinator for transactions that change several databases together or not at all. See docs/guides/two-phase.md.
 *
 * ```ts
 * const orders = twoPhase(db, "orders", { accounts: postgresParticipant(pool1), stock: postgresParticipant(pool2) });
 * void orders.recover({ signal: shutdown });              // in every process
 * await orders.run(async (tx) => {
 *   await tx.prepare("accounts", (sql) => sql.query("update accounts set cents = cents - 500 where id = 7"));
 *   await tx.prepare("stock", (sql) => sql.query("update stock set count = count - 1 where id = 3"));
 * });
 * ```
 *
 * All names have 1 to 64 characters. Processes with the same `name` finish each other's transactions. Throws `RAFT_INVALID_OPTION`.
 */
export function twoPhase<Participants extends TwoPhaseParticipants>(
  db: Client,
  name: string,
  participants: Participants,
): TwoPhase<Participants> {
  const { calls, ids, leases } = partsOf(db);
  throwIfInvalid(identifier("the name of a two-phase commit", name));
  const entries =
    isObject(participants) && !Array.isArray(participants) ? Object.entries(participants) : [];
  if (entries.length === 0)
    throwIfInvalid([
      `the participants must be an object like { orders: participant }, not ${format(participants)}`,
    ]);
  for (const [key, participant] of entries) {
    throwIfInvalid(identifier("the name of a participant", key));
    throwIfInvalid(participantRule(`the participant ${format(key)}`, participant));
  }
  const records = new Records(leases.calls, calls, name);
  return new TwoPhase({
    leases,
    ids,
    records,
    participants: new Map(Object.entries(participants)),
  });
}

/** Runs transactions that change several databases together or not at all. Create an instance with `twoPhase`. */
export class TwoPhase<Participants extends TwoPhaseParticipants = TwoPhaseParticipants> {
  readonly #shared: Shared;

  /** @internal */
  constructor(shared: Shared) {
    this.#shared = shared;
  }

  /**
   * Calls a function once, and commits all changes that it has prepared. Once the decision to commit is stored, the call does not reject,
   * and ignores `signal`.
   *
   * The function must return within `timeoutMs`. If this process dies, the changes keep their locks for up to that time. After the function
   * returns, three steps follow: storing the decision, committing in the participants, and deleting the transaction's record. Each step gets the
   * remaining time, but at least 2 seconds.
   *
   * If the `outcome` of an error is `"rejected"`, nothing is committed, now or later. If it is `"unknown"`, the cluster has not confirmed
   * that it stored the decision, and recovery commits all changes or none. The call rejects like a store transaction. If the function
   * throws or a participant fails to prepare, it rejects with `RAFT_NOT_PREPARED`, and the original error is the `cause`. This code has the
   * outcome `"unknown"` only if a participant may have committed its change by itself. Either the participant has reported this, or it has begun its
   * work and has not answered within 2 seconds after `tx.signal` aborted.
   */
  async run<Value>(
    run: (tx: TwoPhaseTransaction<Participants>) => Value | Promise<Value>,
    options: CallOptions = {},
  ): Promise<TwoPhaseResult<Value>> {
    try {
      throwIfInvalid(anyFunction("the function of a transaction", run));
      checkOptions(options, callRules);
    } catch (error) {
      throw rejection("RAFT_INVALID_OPTION", messageOf(error));
    }
    return new Coordinator(this.#shared, options).run(run);
  }

  /**
   * Finishes the transactions that coordinators have left behind, until `signal` aborts or the client is closed. Call it in every process.
   *
   * It never rejects. Problems go to the `logger` of the client, and all events to the diagnostics channel `quorate:two-phase`. Throws
   * `RAFT_INVALID_OPTION`.
   */
  recover(options: RecoverOptions = {}): Promise<void> {
    const { leases, records, participants } = this.#shared;
    return leases.calls.tracing.detach(() =>
      new Recovery(leases, records, participants, options).run(),
    );
  }
}

/** One call of `run`. */
class Coordinator {
  readonly #shared: Shared;
  readonly #signal: AbortSignal | undefined;
  readonly #timeoutMs: number;
  readonly #deadline: number;
  readonly #writes: CollectedWrites;
  /** The participants whose `prepare` was called. `#preparing` has the names of the participants where that call is still running. */
  readonly #used = new Map<string, TwoPhaseParticipant>();
  readonly #preparing = new Set<string>();
  /** The calls of `prepare` in the participants. Each resolves when the participant has answered, which can be after the transaction was given up. */
  readonly #answers: Promise<unknown>[] = [];
  /** The names of the participants that have called their `work`, and have not answered yet. */
  readonly #working = new Set<string>();
  /** The first failure of a `prepare`. */
  #failure: RaftError | undefined;
  /** The error to throw instead of any other error if a participant may have committed by itself. */
  #doubt: RaftError | undefined;

  constructor(shared: Shared, { signal, timeoutMs }: CallOptions) {
    const { settings } = shared.leases;
    this.#shared = shared;
    this.#signal = signal;
    this.#timeoutMs = Math.ceil(timeoutMs ?? settings.timeoutMs);
    this.#deadline = settings.clock.now() + this.#timeoutMs;
    this.#writes = new CollectedWrites(shared.ids);
    // The condition and the write of the decision.
    this.#writes.count();
    this.#writes.count();
  }

  async run<Value>(
    run: (tx: TwoPhaseTransaction) => Value | Promise<Value>,
  ): Promise<TwoPhaseResult<Value>> {
    // The record comes first. Otherwise recovery could abort a change that is about to be committed (citus#1030, citus#2095).
    const begun = await this.#begin();
    let value: Value;
    let decided: Decided;
    try {
      value = await this.#prepareAll(begun.id, run);
      decided = await this.#decide(begun);
    } catch (error) {
      if (isRaftError(error) && error.outcome === "rejected") await this.#abort(begun, error);
      throw this.#doubt ?? error;
    }
    return { id: begun.id, value, pending: await this.#commit(decided) };
  }

  /** Returns the time that is left in whole milliseconds, but at least `minMs`. */
  #restMs(minMs: number): number {
    return Math.max(minMs, Math.ceil(this.#deadline - this.#shared.leases.settings.clock.now()));
  }

  async #begin(): Promise<Begun> {
    const rest = (): CallOptions => ({ signal: this.#signal, timeoutMs: this.#restMs(1) });
    try {
      return await this.#shared.records.begin(this.#timeoutMs, rest);
    } catch (error) {
      // If the record was written, it only expires.
      throw isRaftError(error) ? rejection(error.code, error.message, { cause: error }) : error;
    }
  }

  /** Calls the function. Resolves only if all participants that it has used are prepared. */
  async #prepareAll<Value>(
    id: string,
    run: (tx: TwoPhaseTransaction) => Value | Promise<Value>,
  ): Promise<Value> {
    const { settings, closing } = this.#shared.leases;
    const limits = { signal: this.#signal, timeoutMs: this.#restMs(1) };
    using scope = callScope(settings.clock, limits, () => {
      const waiting = this.#preparing.size > 0 ? this.#stillPreparing() : "its function still runs";
      return `the transaction has not been prepared within ${this.#timeoutMs} ms: ${waiting}`;
    }).endWith(closing);
    const prepare = <Result>(name: string, work: (connection: unknown) => Result) => {
      const prepared = this.#prepare(id, name, work, scope);
      // `run` reports the failure, also if the function does not await this promise.
      prepared.catch(() => undefined);
      return prepared;
    };
    const tx = Object.assign(this.#writes, { id, signal: scope.signal, prepare });
    try {
      scope.signal.throwIfAborted();
      const value = await scope.race(this.#call(() => run(tx as TwoPhaseTransaction)));
      scope.signal.throwIfAborted();
      return value;
    } catch (error) {
      scope.end(error);
      throw error;
    } finally {
      this.#writes.end();
    }
  }

  async #call<Value>(run: () => Value | Promise<Value>): Promise<Value> {
    let value: Value;
    try {
      value = await run();
    } catch (cause) {
      if (this.#failure !== undefined && this.#failure.cause === cause) throw this.#failure;
      throw notPrepared(`the function has thrown an error: ${messageOf(cause)}`, cause);
    } finally {
      this.#writes.end();
    }
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#preparing.size === 0) return value;
    throw notPrepared(`the function has returned, but ${this.#stillPreparing()}: await tx.prepare`);
  }

  async #prepare<Result>(
    id: string,
    name: string,
    work: (connection: unknown) => Result,
    scope: Scope,
  ): Promise<Awaited<Result>> {
    this.#writes.checkNotEnded();
    if (this.#failure !== undefined) throw this.#failure;
    try {
      scope.signal.throwIfAborted();
      throwIfInvalid(anyFunction("the second argument of tx.prepare", work));
      const participant = this.#use(name);
      let result: Awaited<Result> | undefined;
      const keepResult = async (connection: unknown) => {
        // The caller may already have been told that nothing is committed.
        scope.signal.throwIfAborted();
        this.#working.add(name);
        return (result = await work(connection));
      };
      const answer = (async () =>
        participant.prepare(id, keepResult, scope.signal, this.#restMs(1)))();
      const recorded = answer.catch((cause: unknown) => {
        if (isRaftError(cause, "RAFT_NOT_PREPARED") && cause.outcome === "unknown")
          this.#recordDoubt(name, cause.message, cause);
      });
      this.#answers.push(recorded.then(() => this.#working.delete(name)));
      await scope.race(answer);
      this.#preparing.delete(name);
      return result as Awaited<Result>;
    } catch (cause) {
      const text = `the participant ${format(name)} was not prepared: ${messageOf(cause)}`;
      this.#failure ??= notPrepared(text, cause);
      this.#preparing.delete(name);
      throw cause;
    }
  }

  #recordDoubt(name: string, why: string, cause: RaftError): void {
    const text = `the participant ${format(name)} was not prepared: ${why}. Its change may be committed, but those of other participants are not`;
    this.#doubt ??= new RaftError("RAFT_NOT_PREPARED", text, { outcome: "unknown", cause });
  }

  #use(name: string): TwoPhaseParticipant {
    const { participants } = this.#shared;
    const participant = participants.get(name);
    if (participant === undefined) {
      const text = `there is no such participant, only ${[...participants.keys()].map(format).join(", ")}`;
      throw rejection("RAFT_INVALID_COMMAND", text);
    }
    if (this.#used.has(name)) {
      const text =
        "a transaction can prepare a participant only once: make all changes in one call";
      throw rejection("RAFT_INVALID_COMMAND", text);
    }
    this.#used.set(name, participant);
    this.#preparing.add(name);
    return participant;
  }

  #stillPreparing(): string {
    return `the participant ${[...this.#preparing].map(format).join(" and ")} is not prepared yet`;
  }

  async #decide(begun: Begun): Promise<Decided> {
    const options = { signal: this.#signal, timeoutMs: this.#restMs(MIN_STEP_MS) };
    const participants = [...this.#used.keys()];
    try {
      return await this.#shared.records.decide(
        begun,
        participants,
        this.#writes.operations,
        options,
      );
    } catch (cause) {
      if (isRaftError(cause) && cause.outcome === "rejected") throw cause;
      // Reading the record would not help: it is also missing if recovery has committed all participants.
      const text = `the decision on the transaction ${begun.id} is unknown, and recovery will commit all of its changes or none`;
      const code = isRaftError(cause) ? cause.code : "RAFT_INTERNAL";
      throw new RaftError(code, `${text}: ${messageOf(cause)}`, { outcome: "unknown", cause });
    }
  }

  /** Deletes the record and aborts all used participants. The transaction can no longer commit, so the aborts do not wait for the cluster. */
  async #abort(begun: Begun, cause: RaftError): Promise<void> {
    const discarding = this.#shared.records
      .discard(begun, { timeoutMs: MIN_STEP_MS })
      .catch((error: unknown) => this.#report(begun.id, undefined, "delete the record", error));
    // A participant that was interrupted may still report that it has committed.
    using timeout = new Scope(this.#shared.leases.settings.clock).endAfter(MIN_STEP_MS);
    const answered = Promise.race([Promise.all(this.#answers), timeout.ended()]);
    await Promise.all([
      discarding,
      answered,
      this.#endParticipants("abort", begun.id, MIN_STEP_MS),
    ]);
    for (const name of this.#working)
      this.#recordDoubt(name, `it has not answered after its signal (${cause.message})`, cause);
  }

  /** Returns the participants that have not confirmed the commit. */
  async #commit(decided: Decided): Promise<readonly string[]> {
    const { id, participants } = decided.decision;
    const confirmed = await this.#endParticipants("commit", id, this.#restMs(MIN_STEP_MS));
    await this.#shared.records
      .confirm(decided, confirmed, { timeoutMs: this.#restMs(MIN_STEP_MS) })
      .catch((error: unknown) => this.#report(id, undefined, "update the record", error));
    return participants.filter((name) => !confirmed.includes(name));
  }

  /** Commits or aborts all participants at the same time. Returns those that have confirmed it in time. */
  async #endParticipants(
    end: "commit" | "abort",
    id: string,
    timeoutMs: number,
  ): Promise<string[]> {
    const { settings, closing } = this.#shared.leases;
    const late = () => new RaftError("RAFT_TIMEOUT", `no answer within ${timeoutMs} ms`);
    using scope = new Scope(settings.clock, closing).endAfter(timeoutMs, late);
    const confirmed: string[] = [];
    await Promise.all(
      [...this.#used].map(async ([name, participant]) => {
        try {
          await scope.race(Promise.resolve(participant[end](id, scope.signal)));
          confirmed.push(name);
        } catch (error) {
          this.#report(id, name, `${end} the participant ${format(name)}`, error);
        }
      }),
    );
    return confirmed;
  }

  /** Publishes a failure on the diagnostics channel. Does not log it, because recovery retries the step and warns if that fails too. */
  #report(id: string, participant: string | undefined, action: string, error: unknown): void {
    const { name } = this.#shared.records;
    const message = `the transaction ${id} of ${format(name)} cannot ${action}: ${messageOf(error)}`;
    twoPhaseChannel.publish({ type: "failed", name, participant, id, message, error });
  }
}

function notPrepared(text: string, cause?: unknown): RaftError {
  return rejection("RAFT_NOT_PREPARED", text, { cause });
}
