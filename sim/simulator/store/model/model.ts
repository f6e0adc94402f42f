/**
 * A simple model of the replicated store for the checks, including client sessions. It shares no code with the store except the
 * decoding of commands.
 */

import type { Entry, LogIndex } from "../../../../src/core/types.ts";
import { roughSizeOf } from "../../../../src/raft/codec/msgpack.ts";
import type { NumberedCommand } from "../../../../src/raft/codec/sessions.ts";
import { USUAL_LIMITS } from "../../schedule/limits.ts";
import type { Limits } from "../../schedule/schedule.ts";
import type { Reading } from "./decoded-commands.ts";
import { StoreModel } from "./store-model.ts";

interface ModelResult {
  readonly answer: unknown;
  /** For a large result: total size of all earlier large results, in bytes. */
  readonly start: number | undefined;
}

interface ModelSession {
  readonly key: bigint;
  lastActive: number;
  lowestOutstanding: number;
  readonly results: Map<number, ModelResult>;
}

/** Results above this size are large. A large result is dropped once it and all later large results together exceed `keptResultBytes`. */
const MAX_SMALL_BYTES = 64;

export class Model {
  /** The limits of sessions are those of the last command that has opened one. */
  limits: Limits;
  readonly store: StoreModel;
  /** Least recently used first. */
  readonly #sessions: Map<LogIndex, ModelSession>;
  #lastIndex: LogIndex = 0;
  /** Total size of all large results so far, including dropped ones. */
  #largeBytes = 0;
  /** Number of commands that a session had already executed. */
  duplicates = 0;

  constructor(
    limits: Partial<Limits> = {},
    store: StoreModel = new StoreModel(),
    sessions: Map<LogIndex, ModelSession> = new Map(),
  ) {
    this.limits = { ...USUAL_LIMITS, ...limits };
    store.bounds = this.limits;
    this.store = store;
    this.#sessions = sessions;
  }

  get lastIndex(): LogIndex {
    return this.#lastIndex;
  }

  get sessions(): ReadonlyMap<LogIndex, Readonly<ModelSession>> {
    return this.#sessions;
  }

  /** Returns an independent copy. */
  clone(): Model {
    const sessions = new Map(
      [...this.#sessions].map(([id, session]) => [
        id,
        { ...session, results: new Map(session.results) },
      ]),
    );
    const copy = new Model(this.limits, this.store.clone(), sessions);
    copy.#lastIndex = this.#lastIndex;
    copy.#largeBytes = this.#largeBytes;
    return copy;
  }

  /** Returns the expected result for a copy of each command of the session, by sequence number. */
  answersOf({ results }: Readonly<ModelSession>): readonly (readonly [number, unknown])[] {
    return [...results]
      .toSorted(([left], [right]) => left - right)
      .map(([sequence, result]) => [sequence, this.#answerOf(result)]);
  }

  /** Applies the next entry. Returns the expected result of a command. */
  apply(entry: Entry, reading: Reading | undefined): unknown {
    this.#lastIndex = entry.index;
    return reading === undefined ? undefined : this.#command(reading, entry);
  }

  #command(reading: Reading, entry: Entry): unknown {
    const { sessionCommand, command } = reading;
    for (const [id, session] of this.#sessions) {
      if (session.lastActive >= entry.time - this.limits.sessionTimeoutMs) break;
      this.#sessions.delete(id);
    }
    if (sessionCommand === undefined) return { type: "refused", reason: "invalid-command" };
    switch (sessionCommand.type) {
      case "plain":
        return this.store.apply(command, entry, reading);
      case "open":
        this.limits = { ...this.limits, ...sessionCommand.limits };
        for (const id of this.#sessions.keys()) {
          if (this.#sessions.size < this.limits.maxSessions) break;
          this.#sessions.delete(id);
        }
        this.#sessions.set(entry.index, {
          key: sessionCommand.sessionKey,
          lastActive: entry.time,
          lowestOutstanding: 1,
          results: new Map(),
        });
        return { type: "opened", sessionId: entry.index };
      case "close":
        if (this.#sessions.get(sessionCommand.sessionId)?.key === sessionCommand.sessionKey) {
          this.#sessions.delete(sessionCommand.sessionId);
        }
        return { type: "closed" };
      case "command":
        return this.#once(sessionCommand, reading, entry);
    }
  }

  #once(
    { sessionKey, sessionId, sequence, lowestOutstanding, count = 1 }: NumberedCommand,
    reading: Reading,
    entry: Entry,
  ): unknown {
    const session = this.#sessions.get(sessionId);
    if (session?.key !== sessionKey) return { type: "refused", reason: "session-expired" };
    this.#sessions.delete(sessionId);
    this.#sessions.set(sessionId, session);
    session.lastActive = entry.time;
    session.lowestOutstanding = Math.max(session.lowestOutstanding, lowestOutstanding);
    for (const old of session.results.keys()) {
      if (old < session.lowestOutstanding) session.results.delete(old);
    }
    const numbers = Array.from({ length: count }, (_, at) => sequence + at);
    if (count > 1 && numbers.some((each) => session.results.has(each)))
      return { type: "refused", reason: "invalid-command" };
    const first = session.results.get(sequence);
    if (first !== undefined) {
      this.duplicates += 1;
      return this.#answerOf(first);
    }
    if (sequence < session.lowestOutstanding)
      return { type: "refused", reason: "sequence-forgotten" };
    if (Math.max(...numbers) - session.lowestOutstanding >= this.limits.maxResultsPerSession) {
      return { type: "refused", reason: "window-full" };
    }
    const result = this.store.apply(reading.command, entry, reading);
    const answer = { type: "applied", index: entry.index, result };
    for (const [at, number] of numbers.entries()) {
      const own = count > 1 && result.status === "shared" ? result.results[at] : result;
      this.#keep(session, number, { ...answer, result: own ?? { status: "invalid-command" } });
    }
    return answer;
  }

  #keep(session: ModelSession, sequence: number, answer: { result: { status: string } }): void {
    const { result } = answer;
    // The leader runs the command of the module again, under the same number.
    if (result.status === "again") return;
    const bytes = roughSizeOf(result);
    const isLarge = bytes > MAX_SMALL_BYTES;
    session.results.set(sequence, { answer, start: isLarge ? this.#largeBytes : undefined });
    if (isLarge) this.#largeBytes += bytes;
  }

  #answerOf({ answer, start }: ModelResult): unknown {
    const isKept = start === undefined || this.#largeBytes - start <= this.limits.keptResultBytes;
    return isKept ? answer : { type: "refused", reason: "result-forgotten" };
  }
}
