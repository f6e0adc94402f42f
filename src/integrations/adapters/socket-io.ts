/**
 * The adapter for socket.io. All namespaces share one channel, so their packets stay in order and opening many namespaces starts no extra
 * watches. A packet that is too large for a message is sent in parts.
 */

import type { EventEmitter } from "node:events";
import { readData } from "../../raft/codec/msgpack-reader.ts";
import { arrayFrom, encode } from "../../raft/codec/msgpack.ts";
import { messageOf } from "../../raft/errors.ts";
import {
  checkOptions,
  hasMethods,
  throwIfInvalid,
  trueOrFalse,
} from "../../raft/util/check-options.ts";
import { warningEvery } from "../../raft/util/logging.ts";
import { pause } from "../../raft/util/scope.ts";
import type { Channel } from "../../store/watch/client/channels.ts";
import type { Tracing } from "../../store/client/calls.ts";
import { partsOf, type ClientParts, type Client } from "../../store/client/client.ts";
import { keyFor, nameRule } from "./keys.ts";

/** Maximum size of one part of a packet. Even in Base64, a part stays below the size limit of a message. */
const PART_BYTES = 128 * 1024;

/** Maximum number of senders whose last packet is incomplete. A sender can die before the last part. */
const MAX_INCOMPLETE = 64;

/** The packet type `EVENT` of socket.io-parser, and the message type `BROADCAST` of socket.io-adapter. */
const [EVENT, BROADCAST] = [2, 3];

/** The decoder's limits are meant for clients. One message of a server can hold the data of all its clients. */
const NO_LIMITS = {
  maxAttachments: Infinity,
  maxPayloadElements: Infinity,
  maxBinaryDepth: Infinity,
};

const RETRY_MS = 1000;
const WARN_EVERY_MS = 10_000;

/** Options for `socketIoAdapter`. */
export interface SocketIoAdapterOptions {
  /** A name that separates this service's servers from those of other services. The channel is `socket.io/NAME`. Default `"default"`. */
  readonly name?: string | undefined;
  /**
   * With `false`, packets are not written to disk. They arrive sooner, but each change of the leader can lose some, and emits `"gap"`.
   * All servers need the same value. Default `true`.
   */
  readonly durable?: boolean | undefined;
}

/** The parts of `ClusterAdapterWithHeartbeat` that this file uses. */
interface ClusterAdapter {
  readonly uid: string;
  /** The clients of this server. */
  readonly sids: ReadonlyMap<string, unknown>;
  readonly nsp: { readonly name: string; readonly server: Server };
  init(): void;
  close(): void;
  broadcast(packet: unknown, audience: Audience): Promise<void>;
  publishAndReturnOffset(message: unknown): Promise<unknown>;
  onMessage(message: unknown): void;
  onResponse(response: unknown): void;
  emit(event: "gap"): void;
}

interface Audience {
  readonly rooms: ReadonlySet<string>;
  readonly except?: ReadonlySet<string>;
  readonly flags?: { readonly local?: boolean };
}

/** The parts of a server of socket.io that this file uses. */
interface Server {
  readonly opts?: object;
  readonly encoder: { encode(packet: object): readonly unknown[] };
  readonly _parser: { readonly Decoder: new () => EventEmitter & { add(frame: unknown): void } };
}

/** One part of a packet. `from` and `to` are adapter ids. Only a response has `to`. */
interface Part {
  readonly namespace: string;
  readonly from: string;
  readonly to?: string | undefined;
  /** Sequence number of the packet in the sending process. `start` is the offset of `bytes` in the packet. */
  readonly serial: number;
  readonly start: number;
  readonly isLast: boolean;
  readonly bytes: Uint8Array;
  /** Whether the process has failed to send an earlier part. */
  readonly isAfterLoss: boolean;
}

/**
 * Returns an adapter for socket.io 4. The second argument is `ClusterAdapterWithHeartbeat` from socket.io-adapter. Throws `RAFT_INVALID_OPTION`.
 *
 * ```ts
 * io.adapter(socketIoAdapter(db, ClusterAdapterWithHeartbeat));
 * ```
 *
 * A server delivers packets to its own clients at once, even if the cluster is unavailable. If a server may have missed packets from other
 * servers, the adapter of each namespace emits `"gap"`. The logger of `db` gets a warning about gaps and about packets that could not be
 * sent. The adapter does not support connection state recovery.
 */
export function socketIoAdapter<Adapter>(
  db: Client,
  base: { readonly prototype: Adapter },
  options: SocketIoAdapterOptions = {},
): (namespace: unknown) => Adapter {
  const methods = hasMethods("onMessage", "onResponse", "scheduleHeartbeat");
  throwIfInvalid(methods("ClusterAdapterWithHeartbeat", (base as typeof base | null)?.prototype));
  checkOptions(options, { name: nameRule, durable: trueOrFalse });
  const parts = partsOf(db);
  const { name = "default", durable = true } = options;
  const gapReason = durable
    ? "raise watchHistoryBytes"
    : "a new leader, or this server is too slow";
  const hub = new Hub(db.channel(`socket.io/${name}`, { durable }), parts, gapReason);
  const Base = base as unknown as new (namespace: unknown, options: object) => ClusterAdapter;
  class QuorateAdapter extends Base {
    #isClosed = false;

    constructor(namespace: ClusterAdapter["nsp"]) {
      if (Reflect.get(namespace.server.opts ?? {}, "connectionStateRecovery"))
        throwIfInvalid(["the adapter for socket.io does not support connectionStateRecovery"]);
      super(namespace, {});
      hub.add(this, () => super.init());
    }

    /** Does nothing. The first heartbeat is sent after the subscription has started, so that the replies of other servers arrive. */
    override init(): void {}

    // oxlint-disable-next-line typescript/no-misused-promises -- socket.io awaits it.
    override async close(): Promise<void> {
      this.#isClosed = false;
      super.close();
      this.#isClosed = true;
      await hub.delete(this);
    }

    /** Serves all clients at once. The base class (socket.io-adapter 2.5.9) serves its own clients later, when the caller may have changed the data. */
    override async broadcast(packet: unknown, audience: Audience): Promise<void> {
      const { rooms, except = [], flags } = audience;
      const data = { packet, opts: { rooms: [...rooms], except: [...except], flags } };
      if (!flags?.local) void this.publishAndReturnOffset({ type: BROADCAST, data });
      await super.broadcast(packet, { ...audience, flags: { ...flags, local: true } });
    }

    /** Sends a message to the other servers. Logs errors instead of rejecting. */
    async doPublish(message: unknown): Promise<void> {
      hub.send(this, message);
      // A listener of "disconnect" can run after `close`. Its packet makes the other servers count this one again, and wait for its answers.
      if (this.#isClosed) await this.close();
    }

    async doPublishResponse(requester: string, response: unknown): Promise<void> {
      hub.send(this, response, requester);
    }
  }
  return QuorateAdapter as unknown as (namespace: unknown) => Adapter;
}

/** Connects the adapters of one process to the channel. Stays subscribed as long as there is at least one adapter. */
class Hub {
  readonly #channel: Channel<Part>;
  readonly #calls: ClientParts["calls"];
  readonly #tracing: Tracing;
  readonly #gapReason: string;
  readonly #warn: (text: string, subject?: string) => void;
  /** The adapters by namespace, each with the function that sends its first heartbeat. */
  readonly #adapters = new Map<string, Map<ClusterAdapter, () => void>>();
  /** The parts of incomplete packets, by their sender. */
  readonly #incomplete = new Map<string, Part[]>();
  #subscription: AbortController | undefined;
  #isSubscribed = false;
  #serial = 0;
  /** Whether a part was lost and the other servers have not been notified yet. They learn of it with the next heartbeat at the latest. */
  #hasLoss = false;
  #lastSent: Promise<void> = Promise.resolve();

  constructor(channel: Channel<Part>, { calls, leases }: ClientParts, gapReason: string) {
    this.#channel = channel;
    this.#calls = calls;
    this.#tracing = leases.calls.tracing;
    this.#gapReason = gapReason;
    this.#warn = warningEvery(WARN_EVERY_MS, leases.settings);
  }

  add(adapter: ClusterAdapter, greet: () => void): void {
    const name = keyFor(adapter.nsp.name);
    this.#adapters.set(name, (this.#adapters.get(name) ?? new Map()).set(adapter, greet));
    if (this.#isSubscribed) greet();
    if (this.#subscription !== undefined) return;
    const { signal } = (this.#subscription = new AbortController());
    void this.#tracing.detach(() => this.#follow(signal));
  }

  /** Resolves when the last packet of the adapter has been sent. */
  async delete(adapter: ClusterAdapter): Promise<void> {
    const name = keyFor(adapter.nsp.name);
    this.#adapters.get(name)?.delete(adapter);
    if (this.#adapters.get(name)?.size === 0) this.#adapters.delete(name);
    if (this.#adapters.size === 0) {
      this.#subscription?.abort();
      [this.#subscription, this.#isSubscribed] = [undefined, false];
    }
    await this.#lastSent;
  }

  send({ uid: from, nsp }: ClusterAdapter, packet: unknown, to?: string): void {
    const onError = (error: unknown): void => {
      if (this.#calls.closing.aborted) return;
      this.#warn(`other servers of socket.io may have missed packets: ${messageOf(error)}`, "send");
    };
    try {
      const [namespace, all] = [keyFor(nsp.name), encodeWith(nsp.server, packet)];
      const serial = (this.#serial += 1);
      for (let start = 0; start < all.length; start += PART_BYTES) {
        const bytes = all.subarray(start, start + PART_BYTES);
        const [isLast, isAfterLoss] = [start + PART_BYTES >= all.length, this.#hasLoss];
        this.#hasLoss = false;
        const part = { namespace, from, to, serial, start, isLast, bytes, isAfterLoss };
        this.#lastSent = this.#channel.publish(part).catch((error: unknown) => {
          this.#hasLoss = true;
          onError(error);
        });
      }
    } catch (error) {
      onError(error);
    }
  }

  async #follow(signal: AbortSignal): Promise<void> {
    const { closing, settings } = this.#calls;
    for (let isFirst = true; !signal.aborted && !closing.aborted; isFirst = false) {
      try {
        if (!isFirst) await pause(settings.clock, RETRY_MS, closing);
        const events = await this.#channel.subscribe({ signal });
        if (signal.aborted) return;
        this.#isSubscribed = true;
        this.#greetAll();
        if (!isFirst || this.#all().some(({ sids }) => sids.size > 0))
          this.#onGap("this server had no subscription");
        for await (const event of events)
          if (event.type === "gap") {
            // The heartbeats of a new server may be among the lost packets.
            this.#greetAll();
            this.#onGap(this.#gapReason);
          } else this.#receive(event.data);
      } catch (error) {
        if (signal.aborted || closing.aborted) return;
        this.#warn(`socket.io gets no packets of other servers: ${messageOf(error)}`, "follow");
      }
    }
  }

  #greetAll(): void {
    for (const adapters of this.#adapters.values()) adapters.forEach((greet) => greet());
  }

  #receive(part: Part): void {
    const { namespace, from, to, serial, start, isLast } = part;
    if (part.isAfterLoss) this.#onGap("a server could not send them");
    const receivers = [...(this.#adapters.get(namespace)?.keys() ?? [])].filter(({ uid }) =>
      to === undefined ? uid !== from : uid === to,
    );
    const parts = this.#incomplete.get(from)?.filter((each) => each.serial === serial) ?? [];
    this.#incomplete.delete(from);
    // The sender reports a part that is missing.
    if (receivers.length === 0 || parts.length * PART_BYTES !== start) return;
    parts.push(part);
    if (!isLast) {
      if (this.#incomplete.set(from, parts).size > MAX_INCOMPLETE)
        this.#incomplete.delete(this.#incomplete.keys().next().value as string);
      return;
    }
    for (const adapter of receivers)
      this.#guarded(() => {
        const packet = decodeWith(
          adapter.nsp.server,
          Buffer.concat(parts.map(({ bytes }) => bytes)),
        );
        if (to === undefined) adapter.onMessage(packet);
        else adapter.onResponse(packet);
      });
  }

  #onGap(reason: string): void {
    this.#warn(`socket.io may have missed packets of other servers: ${reason}`);
    for (const adapter of this.#all()) this.#guarded(() => adapter.emit("gap"));
  }

  #all(): ClusterAdapter[] {
    return [...this.#adapters.values()].flatMap((adapters) => [...adapters.keys()]);
  }

  /** Calls `deliver` and logs any exception, so that a failing listener cannot end the shared subscription. */
  #guarded(deliver: () => void): void {
    try {
      deliver();
    } catch (error) {
      this.#warn(`a listener of socket.io has failed: ${messageOf(error)}`, "listener");
    }
  }
}

/** Encodes a message as an event, with the parser of the server. Any other serializer would treat some data differently. */
function encodeWith({ encoder }: Server, message: unknown): Uint8Array {
  const frames = encoder.encode({ type: EVENT, nsp: "/", data: ["message", message] });
  return encode(frames.map(textOrBuffer));
}

function decodeWith({ _parser: parser }: Server, bytes: Uint8Array): unknown {
  let message: unknown;
  const decoder = new parser.Decoder();
  Object.assign(Reflect.get(decoder, "opts") ?? {}, NO_LIMITS);
  decoder.on("decoded", ({ data }: { data: unknown[] }) => (message = data[1]));
  for (const frame of arrayFrom(readData(bytes))) decoder.add(textOrBuffer(frame));
  return message;
}

function textOrBuffer(frame: unknown): string | Buffer {
  if (ArrayBuffer.isView(frame))
    return Buffer.from(frame.buffer, frame.byteOffset, frame.byteLength);
  return typeof frame === "string" ? frame : Buffer.from(frame as ArrayBuffer);
}
