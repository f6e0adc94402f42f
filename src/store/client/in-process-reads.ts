/**
 * The reads of a client that has a member in its process. Each read takes the fastest path that its consistency allows:
 *
 * 1. With a read lease, a cached value that is still current needs no message. A query of a module then runs in the caller's thread.
 * 2. A single linearizable read goes straight to the leader, with the local member's confirmation (`core/read-index.ts`).
 * 3. Otherwise the local member reads the key, after one round trip to the leader if necessary.
 *    Or it confirms the read for a query, which runs in the caller's thread on the member's files (`modules/member/caller-queries.ts`).
 * 4. If that fails or is slow, the read is sent like that of any other client.
 */

import { types } from "node:util";
import { readRules, validateOptions, withOptions } from "../../raft/util/check-options.ts";
import type { Calls } from "../../raft/client/calls.ts";
import type { ReadOptions } from "../../raft/client/options.ts";
import type { LogIndex, Confirmation } from "../../core/types.ts";
import type { Clock } from "../../raft/interfaces/clock.ts";
import { isPromise } from "../../raft/util/promises.ts";
import { Scope } from "../../raft/util/scope.ts";
import { isRaftError, rejection } from "../../raft/errors.ts";
import type {
  Board,
  MirrorLink,
  OwnAnswers,
  OwnOutcome,
  OwnQueries,
  OwnRequest,
  Port,
  RunQuery,
} from "../protocol/shared-memory.ts";
import { withoutContext } from "../modules/protocol/empty-context.ts";
import { MAX_ARGUMENTS, type CallOutcome } from "../modules/protocol/module-calls.ts";
import { mayAnswer, RELEASE_KEY, type ReleaseRecord } from "../releases/protocol.ts";
import {
  keyIn,
  tablesIn,
  type Module,
  type QueryTable,
} from "../modules/protocol/define-module.ts";
import { fromStored, isKey, lengthOf, toStored, type StoredValue } from "../protocol/values.ts";
import { withLifetime, type Convert, type GetResult, type StoreCalls } from "./calls.ts";
import { partsOf, type Client } from "./client.ts";
import { loopOf } from "./event-loop.ts";
import type { ModuleCall, Shortcuts } from "../modules/client/modules.ts";
import { OwnMember, type Found } from "./own-member.ts";
import { atLimit } from "../../raft/util/bounds.ts";
import { readRow, type RowType } from "../modules/protocol/rows.ts";

/** A query with longer arguments runs on a member, because it could exceed the members' limits. */
const MAX_ARGUMENTS_LENGTH = 4096;

/** Time in milliseconds for which reads stay with the local member after the leader has not answered one. */
const DIRECT_PAUSE_MS = 10_000;

/** The error that is thrown to stop a query that cannot continue in this thread. */
const INTERRUPTED = new Error("this query is interrupted, and runs again");

const NO_OPTIONS: ReadOptions = {};

/** The result of running a query in this thread: its outcome, a key that it lacks, or `undefined` if a member must run it. */
type Run = OwnOutcome | string | undefined;

export class InProcessReads implements Shortcuts {
  /** Whether queries may run in this thread, with the code that the caller has. */
  runsQueries = true;
  readonly #calls: Calls;
  readonly #store: StoreCalls;
  readonly #clock: Clock;
  /** Time after which a read tries the next way: first the leader, then the local member, then any member. */
  readonly #fallbackTimeoutMs: number;
  readonly #loop: ReturnType<typeof loopOf>;
  /** The queries that have made a promise without being `async`. */
  readonly #asynchronous = new WeakSet<object>();
  /** The queries that have once run to their end in this thread. */
  readonly #finished = new WeakSet<object>();
  #member: OwnMember | undefined;
  #queries: OwnQueries | undefined;
  /** Number of calls that `#queries` has yet to answer. */
  #running = 0;
  /** Whether the last read ran alone and found a short value. If so, the next lone read may go straight to the leader. */
  #wasLight = false;
  #directPausedUntil = -Infinity;
  /** The last value of `RELEASE_KEY`, as text and parsed. */
  #active: { readonly text: string; readonly record: ReleaseRecord } | undefined;

  /** Takes over the reads of this client. */
  constructor(client: Client) {
    const { calls, leases } = partsOf(client);
    this.#calls = calls;
    this.#store = leases.calls;
    this.#clock = calls.settings.clock;
    this.#fallbackTimeoutMs = calls.settings.attemptTimeoutMs / 4;
    this.#loop = loopOf(this.#clock);
    client.readThrough(this);
  }

  /** Connects to a newly started member. Returns a function that must be called when that member has ended; see `OwnMember.close`. */
  attach(
    board: Board,
    port: Port<readonly OwnRequest[], OwnAnswers>,
    queriesThrough?: (link: MirrorLink) => OwnQueries,
  ): () => void {
    const member = new OwnMember(
      this.#clock,
      board,
      port,
      this.#fallbackTimeoutMs,
      this.#store.bounds,
    );
    const queries = queriesThrough?.(member);
    [this.#member, this.#queries] = [member, queries];
    return () => {
      if (this.#member === member) this.#member = this.#queries = undefined;
      member.close();
      queries?.forget();
    };
  }

  /** Whether this process has a member that does not answer in time. */
  get isLate(): boolean {
    return this.#member?.isLate === true;
  }

  confirmation(): Confirmation | undefined {
    return this.#member?.confirmation();
  }

  get<Value>(
    key: string,
    convert: Convert<Value>,
    options: ReadOptions = NO_OPTIONS,
  ): Promise<GetResult<Value>> {
    const isValid = options === NO_OPTIONS || validateOptions("", options, readRules).length === 0;
    const member = isValid ? this.#memberFor(options) : undefined;
    const consistency = member && (options.consistency ?? this.#calls.settings.consistency);
    if (member === undefined || consistency === "local" || key === RELEASE_KEY)
      return this.#store.get(key, convert, options);
    const now = this.#clock.now();
    const isLeaseRead = consistency === "lease";
    if (isLeaseRead && member.hasReadLease(now)) {
      const { committed } = member.board;
      const kept = member.kept(key);
      if (kept !== undefined && member.isCurrent(kept, now))
        return this.#loop.pass(readFrom(kept, convert, committed, now - kept.askedAt), now);
    }
    if (!isKey(key)) return this.#store.get(key, convert, options);
    const isAlone = !isLeaseRead && member.isIdle && this.#calls.isIdle;
    const deadline = this.#deadlineOf(options, now);
    const mayTry = now >= this.#directPausedUntil && now + 3 * this.#fallbackTimeoutMs < deadline;
    const confirmation = isAlone && this.#wasLight && mayTry ? member.confirmation() : undefined;
    this.#wasLight = isAlone;
    if (confirmation !== undefined)
      return this.#askLeader(member, key, convert, confirmation, options, deadline);
    return this.#ask(member, key, convert, isLeaseRead, options, deadline);
  }

  queryAtOnce(
    module: Module,
    call: ModuleCall,
    options: ReadOptions,
  ): Promise<CallOutcome> | undefined {
    const now = this.#clock.now();
    const run = this.#run(module, call, options, now);
    return typeof run === "object" ? this.#loop.pass(run, now) : undefined;
  }

  async query(
    module: Module,
    call: ModuleCall,
    options: ReadOptions,
    send: (options: ReadOptions) => Promise<CallOutcome>,
  ): Promise<OwnOutcome> {
    const [member, now] = [this.#member, this.#clock.now()];
    let run = this.#run(module, call, options, now);
    if (member === undefined) return await send(options);
    const deadline = this.#deadlineOf(options, now);
    for (let loads = 0; typeof run === "string"; loads += 1) {
      if (atLimit("ownLoads", loads === this.#store.bounds.ownLoads)) break;
      const found: Found | undefined = await this.#load(member, run, deadline, options);
      run = found && this.#run(module, call, options, this.#clock.now());
    }
    if (typeof run !== "object") run = await this.#runOnFiles(module, call, options, deadline);
    if (typeof run === "object" && run.isLate !== true) return await this.#loop.admit(run);
    const late = run;
    return await send(this.#rest(options, deadline)).catch((error: unknown) => {
      if (typeof late === "object" && isRaftError(error, "RAFT_TIMEOUT")) return late;
      throw error;
    });
  }

  /** Resolves with `undefined` if a member must run the query, or if the signal or the client has ended. Rejects with `RAFT_TIMEOUT`. */
  async #runOnFiles(
    module: Module,
    call: ModuleCall,
    options: ReadOptions,
    deadline: number,
  ): Promise<OwnOutcome | undefined> {
    const { settings, closing } = this.#calls;
    const { consistency = settings.consistency, timeoutMs = settings.timeoutMs } = options;
    const [queries, clock] = [this.#queries, this.#clock];
    if (queries === undefined || consistency === "local" || !this.runsQueries) return undefined;
    if (this.#memberFor(options) === undefined || !areShort(call.arguments)) return undefined;
    if (atLimit("ownRequests", this.#running >= this.#store.bounds.ownRequests)) return undefined;
    const reader = { hasGone: false, onGone: new Set<() => void>() };
    // The call must have time left for another way.
    const scope = new Scope(clock, options.signal, closing).endAfter((deadline - clock.now()) / 2);
    let run: RunQuery | undefined;
    this.#running += 1;
    try {
      run = await scope.race(queries.prepare(consistency === "lease"));
      if (run === undefined || this.#memberFor(options) === undefined) return undefined;
      return await scope.endAfter(deadline - clock.now()).race(run(module, call, reader));
    } catch {
      reader.hasGone = true;
      for (const abandon of reader.onGone) abandon();
      if (run === undefined || this.#memberFor(options) === undefined) return undefined;
      throw rejection("RAFT_TIMEOUT", `${call.module}.${call.name} took more than ${timeoutMs} ms`);
    } finally {
      this.#running -= 1;
      scope.dispose();
    }
  }

  /** Returns the member in this process, or `undefined` if the call must fail or the client is connected to another cluster. */
  #memberFor({ signal }: ReadOptions): OwnMember | undefined {
    const { cluster, closing } = this.#calls;
    const member = this.#member;
    if (closing.aborted || signal?.aborted === true || cluster.rollback !== undefined)
      return undefined;
    const uid = member?.clusterUid ?? "";
    return uid === "" || cluster.uid === "" || cluster.uid === uid ? member : undefined;
  }

  /** Reads from the leader, and falls back to the local member. An overloaded or busy leader still confirms that member's reads. */
  #askLeader<Value>(
    member: OwnMember,
    key: string,
    convert: Convert<Value>,
    confirmation: Confirmation,
    options: ReadOptions,
    deadline: number,
  ): Promise<GetResult<Value>> {
    const brief = withOptions(options, { timeoutMs: Math.ceil(this.#fallbackTimeoutMs) });
    return this.#store
      .get(key, (value, migration) => convert(this.#weigh(value), migration), brief, confirmation)
      .catch((error: unknown) => {
        if (options.signal?.aborted === true) throw error;
        this.#directPausedUntil = this.#clock.now() + DIRECT_PAUSE_MS;
        return this.#ask(member, key, convert, false, options, deadline);
      });
  }

  async #ask<Value>(
    member: OwnMember,
    key: string,
    convert: Convert<Value>,
    isLeaseRead: boolean,
    options: ReadOptions,
    deadline: number,
  ): Promise<GetResult<Value>> {
    let found = isLeaseRead ? await this.#load(member, key, deadline, options) : undefined;
    if (found === undefined) {
      found = await member.ask(
        key,
        isLeaseRead ? "lease" : "linearizable",
        deadline,
        options.signal,
      );
      if (isLeaseRead && found !== undefined) member.keep(key, found);
    }
    if (found?.value !== undefined) this.#weigh(found.value);
    if (found !== undefined && this.#memberFor(options) === member)
      return await this.#loop.admit(readFrom(found, convert, 0, 0));
    return await this.#store.get(key, convert, this.#rest(options, deadline));
  }

  #weigh(value: StoredValue): StoredValue {
    this.#wasLight &&= !atLimit("directLength", lengthOf(value) > this.#store.bounds.directLength);
    return value;
  }

  /** Loads and caches a key's current value. Resolves with `undefined` if the member cannot provide it without asking the leader. */
  async #load(
    member: OwnMember,
    key: string,
    deadline: number,
    { signal }: ReadOptions,
  ): Promise<Found | undefined> {
    const { board } = member;
    const [slot, kept] = [board.slotOf(key), member.kept(key)];
    // A cached key that expires and has not changed is not reloaded, because a local read cannot tell its remaining lifetime.
    const stillExpires =
      kept !== undefined && kept.safeUntil < Infinity && board.isUnchanged(slot, kept.index);
    const isLikely =
      member.hasReadLease(this.#clock.now()) &&
      !stillExpires &&
      board.isUnchanged(slot, board.committed);
    const found = isLikely ? await member.ask(key, "local", deadline, signal) : undefined;
    if (found === undefined) return undefined;
    member.keep(key, found);
    const now = this.#clock.now();
    return member.hasReadLease(now) && member.isCurrent(found, now) ? found : undefined;
  }

  /**
   * Runs a query in this thread, on cached values. All values were current at the moment of the check of the read lease, because each key's change mark
   * is checked after it and marks only increase.
   */
  #run(module: Module, call: ModuleCall, options: ReadOptions, now: number): Run {
    const { consistency = this.#calls.settings.consistency } = options;
    const member =
      consistency === "lease" && this.runsQueries ? this.#memberFor(options) : undefined;
    const query = module.queries[call.name];
    if (member === undefined || query === undefined || !areShort(call.arguments)) return undefined;
    // An interruption would reject each promise that the query has started, and one that it has not awaited yet would end the process.
    if (types.isAsyncFunction(query) || this.#asynchronous.has(query)) return undefined;
    if (!member.hasReadLease(now)) return undefined;
    const active = member.kept(RELEASE_KEY);
    if (active === undefined || !member.isCurrent(active, now)) return RELEASE_KEY;
    if (!mayAnswer(this.#recordIn(active.value as string), module, call.name)) return undefined;
    let readsLeft = this.#store.bounds.ownReads;
    const interruptions = this.#queries?.interruptions;
    // The query can catch the interruption.
    let end: { readonly run: Run } | undefined;
    const interrupt = (run?: string): never => {
      end ??= { run };
      interruptions?.interrupt();
      throw INTERRUPTED;
    };
    const read = (key: string): Found => {
      if (end !== undefined || atLimit("ownReads", (readsLeft -= 1) < 0)) return interrupt();
      const kept = member.kept(key);
      return kept !== undefined && member.isCurrent(kept, now) ? kept : interrupt(key);
    };
    const context: Record<string, QueryTable<unknown>> = {};
    // The log does not name the entries of indexes, so the board cannot tell whether they are current.
    const stop = () => interrupt();
    for (const type of tablesIn(module)) {
      const table = (context[type.name] = tableOf(type, read, stop));
      for (const index of type.indexes)
        Reflect.set(table, index.name, { get: stop, range: stop, scan: stop });
    }
    try {
      const given = call.arguments.map(dataOf) as never[];
      const run = (): unknown => query(context as never, ...given);
      const onPromise = (): void => void this.#asynchronous.add(query);
      const isNew = !this.#finished.has(query);
      const result = withoutContext(
        interruptions ? () => interruptions.run(run, onPromise, isNew) : run,
      );
      if (isNew && end === undefined) this.#finished.add(query);
      if (isPromise(result)) {
        this.#asynchronous.add(query);
        // The query is dropped, and its next read will throw. That rejection must not end the process.
        result.then(undefined, () => undefined);
        end = { run: undefined };
      }
      end ??= {
        run: { type: "returned", value: result === undefined ? result : toStored(result) },
      };
    } catch {
      // The member reports the error in the usual form, and logs a bug.
      end ??= { run: undefined };
    }
    return end.run;
  }

  /** Parses the value of `RELEASE_KEY`. */
  #recordIn(text: string): ReleaseRecord {
    if (text !== this.#active?.text)
      this.#active = { text, record: JSON.parse(text) as ReleaseRecord };
    return this.#active.record;
  }

  #deadlineOf({ timeoutMs = this.#calls.settings.timeoutMs }: ReadOptions, now: number): number {
    return now + timeoutMs;
  }

  /** Returns the options with the time that the call has left. */
  #rest(options: ReadOptions, deadline: number): ReadOptions {
    return withOptions(options, {
      timeoutMs: Math.max(1, Math.ceil(deadline - this.#clock.now())),
    });
  }
}

function readFrom<Value>(
  found: Found,
  convert: Convert<Value>,
  unchangedUpTo: LogIndex,
  ageMs: number,
): GetResult<Value> {
  const { index, value, modifiedIndex, expiresInMs } = found;
  const read = {
    index: Math.max(index, unchangedUpTo),
    value: value === undefined ? value : convert(value, found.migration),
    modifiedIndex,
  };
  return withLifetime(read, expiresInMs && Math.ceil(expiresInMs - ageMs));
}

function dataOf(value: StoredValue | undefined): GetResult["value"] {
  return value === undefined ? undefined : fromStored(value);
}

function areShort(values: ModuleCall["arguments"]): boolean {
  let length = 0;
  for (const value of values) length += 8 + (value === undefined ? 0 : lengthOf(value));
  return length <= MAX_ARGUMENTS_LENGTH && values.length <= MAX_ARGUMENTS;
}

function tableOf(
  type: RowType,
  read: (key: string) => Found,
  interrupt: () => never,
): QueryTable<unknown> {
  return {
    get(key) {
      const { value, migration } = read(keyIn(type.prefix, key));
      // The member reports an invalid row.
      return value === undefined ? value : readRow(type, key, value, migration, interrupt);
    },
    has: (key) => read(keyIn(type.prefix, key)).value !== undefined,
    range: () => interrupt(),
    scan: () => interrupt(),
  };
}
