/** The client's watch: the state of some keys, and then every change. */

import type { Calls } from "../../../raft/client/calls.ts";
import type { CallOptions, ReadOptions } from "../../../raft/client/options.ts";
import { detached } from "../../../raft/codec/msgpack.ts";
import { compareText } from "../../../raft/codec/text.ts";
import type { LogIndex } from "../../../core/types.ts";
import { isRaftError, rejection } from "../../../raft/errors.ts";
import {
  abortSignal,
  checkOptions,
  integer,
  must,
  throwIfInvalid,
  trueOrFalse,
  type Rules,
} from "../../../raft/util/check-options.ts";
import { onAbort, Scope } from "../../../raft/util/scope.ts";
import { changesFrom, prefixRule, sizeOfChange } from "../protocol/changes.ts";
import type { ChangesAnswer, KeyChange, Selection } from "../protocol/changes.ts";
import type { KeyEntry, RangeAnswer } from "../../protocol/results.ts";
import { endOfPrefix, isKey, MAX_KEY_LENGTH, type PlainValue } from "../../protocol/values.ts";
import { loopOf } from "../../client/event-loop.ts";
import { Events } from "./events.ts";
import { SharedPolls } from "./shared-polls.ts";
import { readUntyped } from "../../keys/client/keys.ts";
import { lastPassed, type ReadRow } from "../../modules/protocol/rows.ts";

/** Options for `watch`: either a `key` or a `prefix`, and when the watch begins and ends. */
export type WatchOptions = (
  | { readonly key: string; readonly prefix?: undefined }
  /** The empty prefix selects all keys. */
  | { readonly prefix: string; readonly key?: undefined }
) & {
  /**
   * The `index` of an earlier event of the same cluster. The watch resumes after that event, without an initial `"state"` event. If the
   * member no longer has all changes since then, the watch begins with a `"state"` event anyway.
   */
  readonly after?: LogIndex | undefined;
  /**
   * With `false`, the watch never loads the keys. An event of the type `"state"` is then empty. It only says that the watch begins here, or
   * has missed changes. Default `true`.
   */
  readonly state?: boolean | undefined;
  /** Ends the watch, without an error. */
  readonly signal?: AbortSignal | undefined;
};

const characters = `${MAX_KEY_LENGTH} characters without a lone surrogate`;
const keyRule = must(`a text of 1 to ${characters}`, isKey);
const rules: Rules = {
  key: keyRule,
  prefix: prefixRule,
  after: integer(0),
  state: trueOrFalse,
  signal: abortSignal,
};

/**
 * Starts a watch. Throws `RAFT_INVALID_OPTION`, or `RAFT_STOPPED` if the client is closed. Keys in options and events are relative to the
 * prefix `base`.
 */
export function watch(
  calls: Calls,
  options: Partial<Record<"key" | "prefix", string | undefined>> &
    Pick<WatchOptions, "after" | "state" | "signal">,
  base: string = "",
  read?: ReadRow,
): AsyncIterableIterator<WatchEvent> {
  checkOptions(options, rules);
  const { key, prefix, after, signal } = options;
  if ((key === undefined) === (prefix === undefined))
    throwIfInvalid(["a watch needs either a key or a prefix"]);
  if (calls.closing.aborted) throw rejection("RAFT_STOPPED", "the client is closed");
  const selection = { isPrefix: key === undefined, text: key ?? prefix ?? "" };
  const reader = new ChangeReader(calls, selection, base, options.state, read);
  return new Events(calls.closing, signal, (ending) => eventsOf(reader, after, ending));
}

async function* eventsOf(
  reader: ChangeReader,
  after: LogIndex | undefined,
  signal: AbortSignal,
): AsyncGenerator<WatchEvent, undefined> {
  let position: Position | undefined =
    after === undefined ? undefined : { index: after, timeline: undefined };
  // Keeps the event listener of the signal, which each poll would otherwise add and remove. Only this watch has the signal.
  onAbort(signal, () => undefined);
  // A variable of the generator would keep the last event, which can be large, while the watch waits.
  const next = async (): Promise<WatchEvent> => {
    for (;;) {
      const step =
        position === undefined
          ? await reader.state({ signal })
          : await reader.next(position, true, { signal });
      const isNews = step.event.type === "state" || step.event.index !== position?.index;
      position = step.position;
      if (isNews) return step.event;
    }
  };
  // The next request is only sent when the caller wants the next event, so a slow caller delays only itself.
  for (;;) yield await next();
}

/** Keys per page. A page with large values has fewer. */
const PAGE_KEYS = 1000;

/** Delays in milliseconds before the state is read again after changes were missed. The delays let a burst of writes pass. */
const PAUSES_MS = [0, 100, 200, 400, 800, 1600, 3200, 6400];

/** The state of some keys, or their changes since the last event. */
export interface WatchEvent<Value = PlainValue> {
  readonly type: "state" | "changes";
  /** The event covers everything up to this log index. To continue from here, pass it to `watch` as `after`. */
  readonly index: LogIndex;
  /**
   * For a `"state"` event: a `put` for each existing key, in key order. For a `"changes"` event: the changes in log order. The list is
   * empty if only unwatched keys have changed.
   */
  readonly changes: readonly KeyChange<Value>[];
}

/** A log index together with its timeline. The index has no meaning in another timeline. */
export interface Position {
  readonly index: LogIndex;
  /** `Calls.timeline`, if known. */
  readonly timeline: string | undefined;
}

/** An event, and the position after it. */
export interface Step {
  readonly event: WatchEvent;
  readonly position: Position;
}

/** The answer to a poll for changes. Several readers can get the same one, and each makes its own copies of the values. */
interface Found {
  readonly begun: ChangesAnswer["begun"];
  readonly changes: readonly KeyChange[];
  readonly position: Position;
  readonly bytes: number;
}

const sharedPolls = new WeakMap<Calls, SharedPolls<Found>>();

interface Page {
  readonly entries: readonly KeyEntry[];
  /** First key of the next page, or `undefined` after the last page. */
  readonly next: string | undefined;
  readonly position: Position;
}

/**
 * Reads keys and their changes from the cluster, for watches and caches.
 *
 * A large state is read in pages, each at its own log index. After each page, the reader applies all changes since the previous page to the
 * keys read so far. The result is the state at one log index. However long the read takes, the member only has to keep the changes between
 * two pages.
 */
export class ChangeReader {
  readonly #calls: Calls;
  readonly #selection: Selection;
  readonly #base: string;
  readonly #hasState: boolean;
  readonly #read: ReadRow;

  /** The keys in `selection` and in all events are relative to the prefix `base`. Throws `RAFT_INVALID_OPTION`. */
  constructor(
    calls: Calls,
    { isPrefix, text }: Selection,
    base: string,
    hasState: boolean = true,
    read = readUntyped,
  ) {
    throwIfInvalid(prefixRule("the key with the name of its table", base + text));
    this.#calls = calls;
    this.#selection = { isPrefix, text: base + text };
    this.#base = base;
    this.#hasState = hasState;
    this.#read = read;
  }

  /**
   * Returns the state. `options` apply to each request. Rejects with `RAFT_TOO_LARGE` as soon as more than `maxBytes` were read, and with
   * `RAFT_OVERLOADED` if the reader cannot keep up with the changes.
   */
  async state(options: CallOptions, maxBytes: number = Infinity): Promise<Step> {
    const { closing, settings } = this.#calls;
    let step = await this.#tryState(options, maxBytes);
    for (const delayMs of PAUSES_MS) {
      if (step !== undefined) break;
      const rest = new Scope(settings.clock, closing, options.signal);
      await rest.sleep(delayMs);
      rest.dispose();
      step = await this.#tryState(options, maxBytes);
    }
    if (step !== undefined) return loopOf(settings.clock).admit(step);
    const text = `the store changes faster than this client reads the keys of a watch or a cache, in ${PAUSES_MS.length + 1} attempts`;
    throw rejection("RAFT_OVERLOADED", `${text}: use a longer prefix, or raise watchHistoryBytes`);
  }

  /**
   * Returns the changes after `position`, or the state if the member no longer has them. With `wait`, the answer can take
   * ten seconds if nothing changes. `options` apply to each request.
   */
  async next(position: Position, wait: boolean, options: CallOptions): Promise<Step> {
    const found = await this.changes(position, wait, options);
    if (found === undefined) return this.state(options);
    return loopOf(this.#calls.settings.clock).admit(found);
  }

  /** Makes one attempt to read the state. Returns `undefined` if changes were missed during the read. */
  async #tryState(options: CallOptions, maxBytes: number): Promise<Step | undefined> {
    const found = new Map<string, KeyChange<PlainValue>>();
    let page = await this.#page(this.#selection.text, options);
    let { position } = page;
    for (let bytes = 0; ;) {
      for (const { key, value, modifiedIndex: index, migration } of page.entries) {
        const put = { type: "put", key, value, index } as const;
        const change = this.#delivered(put, migration);
        found.set(change.key, change);
        bytes += sizeOfChange(put);
      }
      if (bytes > maxBytes) {
        const text = `the keys of the watch and their values have more than ${maxBytes} bytes`;
        throw rejection("RAFT_TOO_LARGE", `${text}: use a longer prefix`);
      }
      while (position.index < page.position.index) {
        const since: Step | undefined = await this.changes(position, false, options);
        if (since === undefined) return undefined;
        for (const change of since.event.changes) {
          if (change.type === "put") found.set(change.key, change);
          else found.delete(change.key);
        }
        position = since.position;
      }
      if (page.next === undefined) break;
      page = await this.#page(page.next, options);
      if (page.position.timeline !== position.timeline) return undefined;
    }
    const changes = [...found.values()].toSorted((left, right) => compareText(left.key, right.key));
    return { event: { type: "state", index: position.index, changes }, position };
  }

  /** Reads the first keys from `start` on. */
  async #page(start: string, options: CallOptions): Promise<Page> {
    const { isPrefix, text } = this.#selection;
    const last = isPrefix ? endOfPrefix(text) : `${text}\0`;
    // An empty range only gives the position.
    const end = this.#hasState ? last : start;
    const query = { type: "range", start, end, limit: PAGE_KEYS, reverse: false } as const;
    const accept = (index: LogIndex, value: unknown): Page => {
      const { entries, more } = detached(value as RangeAnswer);
      const next = more ? `${entries.at(-1)?.key}\0` : undefined;
      return { entries, next, position: this.#at(index) };
    };
    return this.#calls.poll(query, accept, options);
  }

  /** Returns the changes after a position, or `undefined` if the member does not have all of them. */
  async changes(
    position: Position,
    wait: boolean,
    options: ReadOptions,
  ): Promise<Step | undefined> {
    const { index, timeline } = position;
    // A waiting poll may start from a stale state, because it ends when the member learns of a change. This saves a round of heartbeats.
    // Without a timeline, the index comes from the caller and the member may not have reached it, so the read must be linearizable.
    const mayBeStale = wait && timeline !== undefined;
    const { signal, timeoutMs, consistency = mayBeStale ? "local" : "linearizable" } = options;
    const poll = (given: AbortSignal | undefined) =>
      this.#poll(position, wait, { signal: given, timeoutMs, consistency });
    const { isPrefix, text } = this.#selection;
    try {
      // Other polls must see the writes before them, or have their own time limit.
      const found = await (mayBeStale && timeoutMs === undefined
        ? sharedPolls
            .getOrInsertComputed(this.#calls, ({ settings }) => new SharedPolls(settings.clock))
            .join(`${consistency} ${timeline} ${index} ${isPrefix} ${text}`, signal, poll)
        : poll(signal));
      if (found === undefined) return undefined;
      // Within `accept`, a row that cannot be read would count as a fault of the member.
      const changes = found.changes.map((each) =>
        this.#delivered(each, lastPassed(found.begun, each.index)),
      );
      const event = { type: "changes", index: found.position.index, changes } as const;
      return { event, position: found.position };
    } catch (error) {
      if (isRaftError(error, "RAFT_OWNERSHIP_LOST")) return undefined;
      throw error;
    }
  }

  #poll(
    { index, timeline }: Position,
    wait: boolean,
    options: ReadOptions,
  ): Promise<Found | undefined> {
    const query = { type: "changes", ...this.#selection, after: index, wait };
    const accept = (_: LogIndex, value: unknown): Found | undefined => {
      const { encoded, begun } = value as ChangesAnswer;
      const found = changesFrom(encoded);
      if (found === undefined) return undefined;
      const position = this.#at(found.index);
      return { changes: found.changes, begun, position, bytes: encoded.length };
    };
    return this.#calls.poll(query, accept, options, timeline);
  }

  /** Converts a change to the form that the application gets. */
  #delivered(change: KeyChange, migration: string | undefined): KeyChange<PlainValue> {
    const key = change.key.slice(this.#base.length);
    if (change.type !== "put") return { ...change, key };
    return { ...change, key, value: this.#read(key, change.value, migration) as PlainValue };
  }

  /** Returns the position of an answer that has just arrived. */
  #at(index: LogIndex): Position {
    return { index, timeline: this.#calls.timeline };
  }
}
