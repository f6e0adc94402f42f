/**
 * Channels, which send a message to all processes. The publisher of a durable channel writes its messages to the key
 * `_channel/NAME/PUBLISHER`, one line each, and subscribers watch these keys. Other channels send the same lines through `broadcasts.ts`.
 */

import type { Calls } from "../../../raft/client/calls.ts";
import { rejection } from "../../../raft/errors.ts";
import {
  abortSignal,
  checkOptions,
  throwIfInvalid,
  trueOrFalse,
} from "../../../raft/util/check-options.ts";
import { randomHex } from "../../../raft/util/random.ts";
import { channelName } from "../protocol/broadcasts.ts";
import { textOf, plainFrom } from "../../protocol/plain-data.ts";
import { MAX_VALUE_LENGTH, orInvalid, type PlainValue } from "../../protocol/values.ts";
import type { Broadcaster } from "./broadcasts.ts";
import type { StoreCalls, Tracing } from "../../client/calls.ts";
import { Events } from "./events.ts";
import { ChangeReader, type Position } from "./watch.ts";
import { atLimit } from "../../../raft/util/bounds.ts";
import type { StoreBounds } from "../../protocol/bounds.ts";

/** Maximum length of one message as JSON text. */
const MAX_MESSAGE_LENGTH = 256 * 1024;

/** Overhead that is added to the length of each waiting message, to account for its promise. */
const ENTRY_LENGTH = 64;
const MAX_MESSAGES = MAX_VALUE_LENGTH / ENTRY_LENGTH;

/** Lifetime of the key of a publisher in milliseconds. Subscribers only watch this key and never read it. */
const TTL_MS = 10_000;

/** Options for `channel`. */
export interface ChannelOptions {
  /**
   * With `false`, messages pass through the leader's memory instead of the log. That is faster, but each change of the leader gives
   * all subscribers a `gap`. Until that `gap`, a deposed leader can still deliver messages to its own subscribers, even before a message
   * that the new leader has acknowledged earlier. The two kinds of a name are separate channels. Default `true`.
   */
  readonly durable?: boolean | undefined;
}

/** A message, or the notice that this subscriber may have missed an unknown number of messages. */
export type ChannelEvent<Data = PlainValue> =
  { readonly type: "message"; readonly data: Data } | { readonly type: "gap" };

const GAP = Object.freeze({ type: "gap" } as const);

/** Sends messages to all processes that have subscribed. Messages are not kept for later subscribers. */
export interface Channel<Data = PlainValue> {
  /**
   * Sends plain data of at most 262,144 characters as JSON text, and resolves when a majority has stored it. The messages of one client
   * arrive in the order of the calls, which need not await each other. A message can arrive out of order only if its call rejects with the
   * `outcome` `"unknown"`.
   *
   * Rejects like a write, with `RAFT_TOO_LARGE`, and with `RAFT_OVERLOADED` if a total of 8 MiB of messages is waiting in this client.
   *
   * If the channel is not durable, the call resolves when a majority has confirmed the leader that has the message. If the leader changes
   * first, the call can reject with `RAFT_OWNERSHIP_LOST` and the outcome `"unknown"`.
   */
  publish(data: Data): Promise<void>;
  /**
   * Subscribes to the channel, and resolves once the subscription is active. Waits while the cluster is unavailable. All subscribers get
   * the messages in the same order, including messages from their own client. A subscriber that falls behind by more than
   * `watchHistoryBytes` gets a `gap` event and then continues with newer messages. If the channel is not durable, the limit is 8 MiB or
   * 16,384 batches of messages, for all such channels together.
   *
   * The iteration ends when `signal` aborts or the client is closed. Rejects like a read.
   */
  subscribe(options?: {
    readonly signal?: AbortSignal | undefined;
  }): Promise<AsyncIterableIterator<ChannelEvent<Data>>>;
}

interface Keys {
  put(key: string, value: string, options: { readonly ttlMs: number }): Promise<unknown>;
}

/** The way of a channel's messages. */
interface Route {
  /** Identifies the channel and its kind. */
  readonly key: string;
  write(lines: string): Promise<unknown>;
  subscribe(signal: AbortSignal | undefined): Promise<Follow>;
}

/** Yields the lines of each write since the subscription. Any other value stands for a gap. */
type Follow = (ending: AbortSignal) => AsyncIterable<unknown>;

/** Messages that share one write. */
interface Batch {
  readonly lines: string[];
  length: number;
  readonly written: Promise<void>;
  readonly settle: (write: Promise<void>) => void;
}

/** The channels of one client. */
export class Channels {
  readonly #calls: Calls;
  readonly #keys: Keys;
  readonly #bounds: StoreBounds;
  readonly #tracing: Tracing;
  readonly #broadcaster: Broadcaster;
  #id: string | undefined;
  /** The waiting batches of each key that has a write in flight. They wait because concurrent writes could be reordered. */
  readonly #waiting = new Map<string, Batch[]>();
  #waitingLength = 0;

  constructor(
    calls: Calls,
    broadcaster: Broadcaster,
    keys: Keys,
    store: Pick<StoreCalls, "bounds" | "tracing">,
  ) {
    this.#bounds = store.bounds;
    this.#tracing = store.tracing;
    this.#calls = calls;
    this.#keys = keys;
    this.#broadcaster = broadcaster;
  }

  /** Returns the channel with this name. Throws `RAFT_INVALID_OPTION`. */
  open<Data>(name: string, kind: ChannelOptions): Channel<Data> {
    throwIfInvalid(channelName("the name of a channel", name));
    checkOptions(kind, { durable: trueOrFalse });
    const route = kind.durable === false ? this.#throughMemory(name) : this.#throughLog(name);
    return {
      publish: async (data) => this.#publish(route, lineOf(data)),
      subscribe: async (options = {}) => {
        checkOptions(options, { signal: abortSignal });
        const { signal } = options;
        const follow = await route.subscribe(signal);
        return new Events(this.#calls.closing, signal, (ending) => eventsOf<Data>(follow, ending));
      },
    };
  }

  #throughLog(name: string): Route {
    const prefix = `_channel/${name.replaceAll(/[%/]/g, encodeURIComponent)}/`;
    const key = prefix + (this.#id ??= randomHex(this.#calls.settings.random));
    return {
      key,
      write: (lines) => this.#keys.put(key, lines, { ttlMs: TTL_MS }),
      subscribe: async (signal) => {
        const reader = new ChangeReader(this.#calls, { isPrefix: true, text: prefix }, "", false);
        const { position } = await reader.state({ signal });
        return (ending) => writesAfter(position, reader, ending);
      },
    };
  }

  #throughMemory(name: string): Route {
    return {
      key: `memory/${name}`,
      write: (lines) => this.#broadcaster.send(name, lines),
      subscribe: async (signal) => {
        const start = await this.#broadcaster.end(name, { signal });
        return (ending) => this.#broadcaster.follow(name, start, ending);
      },
    };
  }

  #publish(route: Route, line: string): Promise<void> {
    const { waitingMessagesLength, batchedMessagesLength: max } = this.#bounds;
    const length = line.length + ENTRY_LENGTH;
    if (atLimit("waitingMessagesLength", this.#waitingLength + length > waitingMessagesLength))
      throw rejection("RAFT_OVERLOADED", "messages of 8 MiB are waiting: await the earlier ones");
    const batches = this.#waiting.get(route.key) ?? [];
    let batch = batches.at(-1);
    if (batch === undefined || atLimit("batchedMessagesLength", batch.length + length > max))
      batches.push((batch = newBatch()));
    batch.lines.push(line);
    batch.length += length;
    this.#waitingLength += length;
    if (!this.#waiting.has(route.key))
      void this.#tracing.detach(() => this.#writeAll(route, batches));
    return batch.written;
  }

  async #writeAll(route: Route, batches: Batch[]): Promise<void> {
    this.#waiting.set(route.key, batches);
    // The running code may publish more.
    await Promise.resolve();
    for (let batch = batches.shift(); batch !== undefined; batch = batches.shift()) {
      const write = route.write(batch.lines.join("\n"));
      await write.catch(() => undefined);
      this.#waitingLength -= batch.length;
      batch.settle(write.then(() => undefined));
    }
    this.#waiting.delete(route.key);
  }
}

function newBatch(): Batch {
  const { promise: written, resolve: settle } = Promise.withResolvers<void>();
  return { lines: [], length: 0, written, settle };
}

/** Encodes a message as JSON text, which is always a single line. */
function lineOf(data: unknown): string {
  const options = { isSorted: false, maxLength: MAX_MESSAGE_LENGTH };
  const line = orInvalid(() => textOf("the message", data, options));
  if (line !== undefined) return line;
  const text = `a message must have at most ${MAX_MESSAGE_LENGTH} characters as JSON text`;
  throw rejection("RAFT_TOO_LARGE", text);
}

async function* writesAfter(
  start: Position,
  reader: ChangeReader,
  signal: AbortSignal,
): AsyncGenerator {
  for (let position = start; ;) {
    const step = await reader.next(position, true, { signal });
    position = step.position;
    if (step.event.type === "state") yield undefined;
    for (const { type, value } of step.event.changes) if (type === "put") yield value;
  }
}

async function* eventsOf<Data>(
  follow: Follow,
  signal: AbortSignal,
): AsyncGenerator<ChannelEvent<Data>, undefined> {
  for await (const lines of follow(signal))
    for (const event of eventsIn<Data>(lines)) {
      signal.throwIfAborted();
      yield event;
    }
}

function eventsIn<Data>(lines: unknown): readonly ChannelEvent<Data>[] {
  if (typeof lines !== "string") return [GAP];
  // Members see only a text, so the subscribers enforce the limits of a publisher.
  const all = lines.split("\n", MAX_MESSAGES + 1);
  if (all.length > MAX_MESSAGES || all.some(({ length }) => length > MAX_MESSAGE_LENGTH))
    return [GAP];
  try {
    return all.map((line) => ({ type: "message", data: plainFrom(line) as Data }));
  } catch {
    // Another program has written these lines.
    return [GAP];
  }
}
