/**
 * Sends the queries of modules to the caller's own member, over a connection of its own, because the client's other calls stay with the
 * leader. So each instance serves its own queries. With `embed`, a module is deployed together with its callers, so that member also has
 * the queries that the active release lacks.
 */

import { withOptions } from "../../../raft/util/check-options.ts";
import { READ_TYPES, type Accept, type Calls } from "../../../raft/client/calls.ts";
import { MemberConnection } from "../../../raft/client/member-connection.ts";
import type { CallOptions, ReadOptions } from "../../../raft/client/options.ts";
import { isRaftError, rejection } from "../../../raft/errors.ts";
import { Scope } from "../../../raft/util/scope.ts";
import { notYetIn } from "../protocol/module-calls.ts";

/** Time in milliseconds for which queries go the usual way after another member has answered first. */
const PAUSE_MS = 5000;

type ReadType = (typeof READ_TYPES)[keyof typeof READ_TYPES];
type Answer = Readonly<{ index: number; value: unknown }>;

export class NearbyQueries {
  readonly #calls: Calls;
  readonly #address: string;
  readonly #isLate: () => boolean;
  /** The connection to the own member, once a call has needed it. */
  #connection: Promise<MemberConnection> | undefined;
  #pausedUntil = -Infinity;
  #open = 0;

  /** `address` is the address of the caller's own member. `isLate` returns true if that member is known not to answer in time. */
  constructor(calls: Calls, address: string, isLate: () => boolean = () => false) {
    this.#calls = calls;
    this.#address = address;
    this.#isLate = isLate;
  }

  /** Like `Calls.read`. Rejects with the leader's refusal if the own member lacks the query, too, or cannot read. */
  async read<Value>(
    query: unknown,
    accept: Accept<Value>,
    options: ReadOptions = {},
  ): Promise<Value> {
    const { clock, attemptTimeoutMs, consistency, timeoutMs: usual } = this.#calls.settings;
    const [startedAt, { signal, timeoutMs = usual }] = [clock.now(), options];
    const isUsual =
      (options.consistency ?? consistency) === "local" || startedAt < this.#pausedUntil;
    const own = isUsual ? undefined : this.#try(query, options, startedAt);
    if (own === undefined) return await this.#readAsUsual(query, accept, options, startedAt);
    const timeout = new Scope(clock).endAfter(
      Math.min(attemptTimeoutMs, timeoutMs / 2),
      () => "late",
    );
    const done = await timeout.race(own).catch(() => undefined);
    timeout.dispose();
    if (done !== undefined) return await accept(done.index, done.value);
    // The query may just be long, so the own member stays in the race.
    const race = new Scope(clock, signal);
    const restMs = Math.max(1, Math.ceil(startedAt + timeoutMs - clock.now()));
    const rest = { ...options, signal: race.signal, timeoutMs: restMs };
    const other = this.#readAsUsual(query, accept, rest, clock.now()).then((value) => {
      this.#pausedUntil = clock.now() + PAUSE_MS;
      return value;
    });
    try {
      return await Promise.race([
        other,
        own.then((late) => (late ? accept(late.index, late.value) : other)),
      ]);
    } finally {
      race.end("answered");
      race.dispose();
    }
  }

  /**
   * Reads an index the usual way. If the answering member has other migrations, asks the caller's own member, which may know that they change
   * no entry. Asking the own member first would reroute all reads of tables that have ever had a migration.
   */
  async readIndex<Value extends { readonly answer: unknown }>(
    query: unknown,
    accept: Accept<Value>,
    options: ReadOptions = {},
  ): Promise<Value> {
    const { clock, attemptTimeoutMs, timeoutMs: usual } = this.#calls.settings;
    const startedAt = clock.now();
    const first = await this.#calls.read(query, accept, options);
    if (notYetIn(first.answer)?.reason !== "release") return first;
    const timeoutMs = Math.min(
      options.timeoutMs ?? usual,
      clock.now() - startedAt + attemptTimeoutMs,
    );
    const done = await this.#try(query, withOptions(options, { timeoutMs }), startedAt);
    return done === undefined ? first : await accept(done.index, done.value);
  }

  #readAsUsual<Value>(
    query: unknown,
    accept: Accept<Value>,
    options: ReadOptions,
    startedAt: number,
  ): Promise<Value> {
    return this.#calls.read(query, accept, options).catch(async (refusal: unknown) => {
      if (
        !isRaftError(refusal, "RAFT_VERSION_MISMATCH") &&
        !isRaftError(refusal, "RAFT_INVALID_COMMAND")
      )
        throw refusal;
      const done = await this.#ask(query, options, startedAt).catch((error: unknown) => {
        throw isRaftError(error, "RAFT_NOT_LEADER") ? refusal : error;
      });
      if (done === undefined) throw refusal;
      return accept(done.index, done.value);
    });
  }

  /** Asks the own member, if that is likely to work. Never rejects, because the usual way then has the usual error. */
  #try(
    query: unknown,
    options: ReadOptions,
    startedAt: number,
  ): Promise<Answer | undefined> | undefined {
    const { settings, cluster } = this.#calls;
    const { signal, consistency = settings.consistency } = options;
    const isKnown = cluster.uid !== "" && cluster.rollback === undefined;
    if (!isKnown || signal?.aborted === true) return undefined;
    // The usual way bounds the calls that wait, and sheds an overload.
    const isFull = this.#open >= settings.maxInFlight;
    if (isFull || this.#isLate()) return undefined;
    this.#open += 1;
    return this.#ask(query, options, startedAt, READ_TYPES[consistency])
      .catch(() => undefined)
      .finally(() => (this.#open -= 1));
  }

  /** Like `#send`, within the limits of a call. */
  async #ask(
    query: unknown,
    options: CallOptions | undefined,
    startedAt: number,
    type: ReadType = "read",
  ) {
    const { clock, timeoutMs: usual } = this.#calls.settings;
    const { signal, timeoutMs = usual } = options ?? {};
    const late = `no answer from the member at ${this.#address} within ${timeoutMs} ms`;
    const call = new Scope(clock)
      .endWith(this.#calls.closing, () => rejection("RAFT_STOPPED", "the client was closed"))
      .endWith(signal, (cause) => rejection("RAFT_ABORTED", "the call was aborted", { cause }))
      .endAfter(Math.max(0, startedAt + timeoutMs - clock.now()), () =>
        rejection("RAFT_TIMEOUT", late),
      );
    try {
      // The member may have restarted since the last query, which has ended the connection.
      const send = () => call.race(this.#send(type, query));
      return (await send()) ?? (await send());
    } finally {
      call.dispose();
    }
  }

  /** Resolves with `undefined` if the connection has failed. Rejects with the error of the member. */
  async #send(type: ReadType, query: unknown): Promise<Answer | undefined> {
    const opening = (this.#connection ??= this.#connect());
    const connection = await opening.catch(() => undefined);
    const done = await connection?.read(type, query).catch((error: unknown) => {
      if (isRaftError(error, "RAFT_CONNECTION_LOST") || isRaftError(error, "RAFT_TIMEOUT"))
        return undefined;
      throw error;
    });
    if (done === undefined && this.#connection === opening) {
      this.#connection = undefined;
      connection?.close();
    }
    return done;
  }

  async #connect(): Promise<MemberConnection> {
    const { settings, closing, cluster } = this.#calls;
    const connection = await MemberConnection.open(this.#address, settings, closing, true);
    try {
      const { clusterUid } = await connection.status();
      if (clusterUid === cluster.uid) return connection;
      throw rejection("RAFT_WRONG_CLUSTER", "the member does not belong to the client's cluster");
    } catch (error) {
      connection.close();
      throw error;
    }
  }
}
