/** Tests that the transport conformance suite detects mistakes in messages between members, each with the right case. */

import { describe, expect, test } from "vitest";
import { MemoryTransport } from "../../../src/raft/transport/memory.ts";
import type {
  Peer,
  PeerIdentity,
  PeerMessage,
  PeerRefusal,
  TransportContext,
  TransportHandler,
} from "../../../src/raft/interfaces/transport.ts";
import { failuresWith, type Implementation } from "./wrong-transport.ts";

/** Returns the message with all its commands changed. */
function changePayloads(
  message: PeerMessage,
  change: (entry: Uint8Array) => Uint8Array,
): PeerMessage {
  if (message.type !== "AppendEntries") return message;
  const entries = message.entries.map((entry) =>
    entry.kind === "command" ? { ...entry, payload: change(entry.payload) } : entry,
  );
  return { ...message, entries };
}

const EVERY_TYPE = "transport: every type of message arrives unchanged";
const NOTHING_SHARED = "transport: a received message shares no memory with the sent one";
const ONLY_RECEIVER = "transport: a message is delivered only to the member that it is sent to";
const OTHER_ADDRESS =
  "transport: a message is not delivered if another member listens at the receiver's address";
const NEVER_THROWS =
  "transport: send never throws: not for an unknown receiver, before start or after close";
const REFUSED_SENDER =
  "transport: a sender that the receiver refuses is notified, and its messages are not delivered";
const SUCCESSOR =
  "transport: close is idempotent, and a new transport can use the address afterwards";

const MISTAKES: readonly (readonly [
  mistake: string,
  caseName: string,
  Transport: Implementation,
])[] = [
  [
    "adds a byte to each payload",
    EVERY_TYPE,
    class extends MemoryTransport {
      override receive(message: PeerMessage): void {
        super.receive(changePayloads(message, (payload) => Uint8Array.from([...payload, 0])));
      }
    },
  ],
  [
    "loses the sender's id",
    EVERY_TYPE,
    class extends MemoryTransport {
      override receive(message: PeerMessage): void {
        super.receive({ ...message, from: "" });
      }
    },
  ],
  [
    "delivers every vote as granted",
    EVERY_TYPE,
    class extends MemoryTransport {
      override receive(message: PeerMessage): void {
        super.receive("voteGranted" in message ? { ...message, voteGranted: true } : message);
      }
    },
  ],
  [
    "delivers every RequestVoteResponse as refused",
    EVERY_TYPE,
    class extends MemoryTransport {
      override receive(message: PeerMessage): void {
        super.receive(
          message.type === "RequestVoteResponse" ? { ...message, voteGranted: false } : message,
        );
      }
    },
  ],
  [
    "delivers every RequestVote as part of a leadership transfer",
    EVERY_TYPE,
    class extends MemoryTransport {
      override receive(message: PeerMessage): void {
        super.receive(
          message.type === "RequestVote" ? { ...message, leadershipTransfer: true } : message,
        );
      }
    },
  ],
  [
    "loses every refused AppendEntriesResponse",
    EVERY_TYPE,
    class extends MemoryTransport {
      override receive(message: PeerMessage): void {
        if (message.type !== "AppendEntriesResponse" || message.success) super.receive(message);
      }
    },
  ],
  [
    "delivers every snapshot chunk as the last one",
    EVERY_TYPE,
    class extends MemoryTransport {
      override receive(message: PeerMessage): void {
        super.receive(message.type === "SnapshotChunk" ? { ...message, done: true } : message);
      }
    },
  ],
  [
    "converts payloads to text",
    EVERY_TYPE,
    class extends MemoryTransport {
      override receive(message: PeerMessage): void {
        super.receive(
          changePayloads(message, (payload) => Buffer.from(Buffer.from(payload).toString())),
        );
      }
    },
  ],
  [
    "truncates terms to 32 bits",
    EVERY_TYPE,
    class extends MemoryTransport {
      override receive(message: PeerMessage): void {
        super.receive("term" in message ? { ...message, term: message.term >>> 0 } : message);
      }
    },
  ],
  [
    "delivers the bytes that were passed to send, without a copy",
    NOTHING_SHARED,
    class extends MemoryTransport {
      override send(message: PeerMessage): void {
        changePayloads(message, (payload) => (shared.given = payload));
        super.send(message);
      }
      override receive(message: PeerMessage): void {
        super.receive(changePayloads(message, (payload) => shared.given ?? payload));
      }
    },
  ],
  [
    "uses the same buffer for all received commands",
    NOTHING_SHARED,
    class extends MemoryTransport {
      readonly #buffer = Buffer.alloc(1000);
      override receive(message: PeerMessage): void {
        super.receive(
          changePayloads(message, (payload) => {
            this.#buffer.set(payload);
            return this.#buffer.subarray(0, payload.length);
          }),
        );
      }
    },
  ],
  [
    "uses the same buffer for all received snapshot chunks",
    NOTHING_SHARED,
    class extends MemoryTransport {
      readonly #buffer = Buffer.alloc(1000);
      override receive(message: PeerMessage): void {
        if (message.type !== "SnapshotChunk") return super.receive(message);
        this.#buffer.set(message.data);
        super.receive({ ...message, data: this.#buffer.subarray(0, message.data.length) });
      }
    },
  ],
  [
    "sends each message to all members",
    ONLY_RECEIVER,
    class extends MemoryTransport {
      override send(message: PeerMessage): void {
        for (const to of ["n1/a", "n2/a", "n3/a"]) super.send({ ...message, to });
      }
    },
  ],
  [
    "delivers a message to any member at the receiver's address",
    OTHER_ADDRESS,
    class extends MemoryTransport {
      readonly #addresses = new Map<string, string>();
      override start(context: TransportContext, handler: TransportHandler): Promise<void> {
        shared.listening.set(this.address, this);
        return super.start(context, handler);
      }
      override setPeers(peers: readonly Peer[]): void {
        for (const { name, addresses } of peers) {
          this.#addresses.set(`${name}/a`, addresses[0] ?? "");
        }
        super.setPeers(peers);
      }
      override send(message: PeerMessage): void {
        shared.listening.get(this.#addresses.get(message.to) ?? "")?.receive(message);
      }
    },
  ],
  [
    "accepts messages in the name of another member",
    "transport: a message in the name of another member is not delivered",
    class extends MemoryTransport {
      override send(message: PeerMessage): void {
        if (message.type === "Heartbeat") shared.claims.set(message.round, message.from);
        super.send({ ...message, from: this.context.nodeId });
      }
      override receive(message: PeerMessage): void {
        const claim = message.type === "Heartbeat" ? shared.claims.get(message.round) : undefined;
        super.receive({ ...message, from: claim ?? message.from });
      }
    },
  ],
  [
    "drops commands of more than 1 MiB",
    "transport: an AppendEntries with a command of 8 MiB arrives unchanged",
    class extends MemoryTransport {
      override send(message: PeerMessage): void {
        let isLong = false;
        changePayloads(message, (payload) => {
          isLong ||= payload.length > 1024 * 1024;
          return payload;
        });
        if (!isLong) super.send(message);
      }
    },
  ],
  [
    "drops messages with more than 65,536 entries",
    "transport: an AppendEntries with 8 MiB of small entries arrives unchanged",
    class extends MemoryTransport {
      override send(message: PeerMessage): void {
        if (message.type !== "AppendEntries" || message.entries.length <= 65_536)
          super.send(message);
      }
    },
  ],
  [
    "drops snapshot chunks of more than 64 KiB",
    "transport: a snapshot chunk of 128 KiB arrives unchanged",
    class extends MemoryTransport {
      override send(message: PeerMessage): void {
        if (message.type !== "SnapshotChunk" || message.data.length <= 65_536) super.send(message);
      }
    },
  ],
  [
    "sends only to peers in its list",
    "transport: a response reaches a peer that is not in the sender's list of peers",
    class extends MemoryTransport {
      #names: readonly string[] = [];
      override setPeers(peers: readonly Peer[]): void {
        this.#names = peers.map(({ name }) => name);
        super.setPeers(peers);
      }
      override send(message: PeerMessage): void {
        if (this.#names.some((name) => message.to.startsWith(name))) super.send(message);
      }
    },
  ],
  [
    "throws if send is called before start",
    NEVER_THROWS,
    class extends MemoryTransport {
      override send(message: PeerMessage): void {
        if (this.context.nodeId === "") return;
        super.send(message);
      }
    },
  ],
  [
    "throws if the receiver is unknown",
    NEVER_THROWS,
    class extends MemoryTransport {
      override send(message: PeerMessage): void {
        if (message.to === "unknown") throw new Error("unknown receiver");
        super.send(message);
      }
    },
  ],
  [
    "throws if send is called after close",
    NEVER_THROWS,
    class extends MemoryTransport {
      #isClosed = false;
      override send(message: PeerMessage): void {
        if (this.#isClosed) throw new Error("closed");
        super.send(message);
      }
      override close(): Promise<void> {
        this.#isClosed = true;
        return super.close();
      }
    },
  ],
  [
    "delivers messages to itself",
    NEVER_THROWS,
    class extends MemoryTransport {
      override send(message: PeerMessage): void {
        if (message.from === message.to) this.receive(message);
        else super.send(message);
      }
    },
  ],
  [
    "throws if too many messages are waiting",
    "transport: send does not throw if too many messages are waiting",
    class extends MemoryTransport {
      #sent = 0;
      override send(message: PeerMessage): void {
        this.#sent += 1;
        if (this.#sent > 100) throw new Error("the queue is full");
        super.send(message);
      }
    },
  ],
  [
    "delivers messages in flight after close has been called",
    "transport: no message is delivered after close has been called",
    class extends MemoryTransport {
      override close(): Promise<void> {
        setImmediate(() => void super.close());
        return Promise.resolve();
      }
    },
  ],
  [
    "still uses its address after close",
    SUCCESSOR,
    class extends MemoryTransport {
      override close(): Promise<void> {
        return Promise.resolve();
      }
    },
  ],
  [
    "rejects a second call of close",
    SUCCESSOR,
    class extends MemoryTransport {
      #isClosed = false;
      override close(): Promise<void> {
        if (this.#isClosed) return Promise.reject(new Error("closed"));
        this.#isClosed = true;
        return super.close();
      }
    },
  ],
  [
    "starts at an address that is in use",
    "transport: a second transport at the same address is refused",
    class extends MemoryTransport {
      override start(context: TransportContext, handler: TransportHandler): Promise<void> {
        return super.start(context, handler).catch(() => undefined);
      }
    },
  ],
  [
    "never calls admitPeer",
    REFUSED_SENDER,
    class extends MemoryTransport {
      override refuse(): undefined {}
    },
  ],
  [
    "calls admitPeer only once for each peer",
    "transport: a peer that was admitted is refused later, if the member has changed its mind",
    class extends MemoryTransport {
      readonly #admitted = new Set<MemoryTransport>();
      override refuse(other: MemoryTransport): PeerRefusal | undefined {
        const refusal = this.#admitted.has(other) ? undefined : super.refuse(other);
        if (refusal === undefined) this.#admitted.add(other);
        return refusal;
      }
    },
  ],
  [
    "reports the same refusal for each attempt",
    REFUSED_SENDER,
    class extends MemoryTransport {
      override refusedBy(name: string, refusal: PeerRefusal): void {
        this.handler.onRefused(name, refusal);
      }
    },
  ],
  [
    "does not notify a peer that is refused",
    REFUSED_SENDER,
    class extends MemoryTransport {
      override refusedBy(): void {}
    },
  ],
  [
    "delivers a message before it has called admitPeer",
    REFUSED_SENDER,
    class extends MemoryTransport {
      override refuse(other: MemoryTransport): PeerRefusal | undefined {
        this.receive({ type: "TimeoutNow", from: "n1/a", to: "n2/a", term: 1 });
        return super.refuse(other);
      }
    },
  ],
  [
    "ignores cluster names",
    "transport: a member of another cluster is refused",
    class extends MemoryTransport {
      override start(context: TransportContext, handler: TransportHandler): Promise<void> {
        return super.start({ ...context, clusterName: "any" }, handler);
      }
    },
  ],
  [
    "ignores that a member was removed",
    "transport: no message is delivered after two members have removed each other",
    class extends MemoryTransport {
      readonly #all = new Map<string, Peer>();
      override setPeers(peers: readonly Peer[]): void {
        for (const peer of peers) this.#all.set(peer.name, peer);
        super.setPeers([...this.#all.values()]);
      }
    },
  ],
  [
    "sends a message to any store of the receiver's name",
    "transport: a message is delivered only to the store that it is sent to, not to another one of the same name",
    class extends MemoryTransport {
      override send(message: PeerMessage): void {
        super.send({ ...message, to: message.to.slice(0, 2) });
      }
    },
  ],
  [
    "stays connected to the old store of a peer",
    "transport: a store is reached although an older store of the same name listens at the first address",
    class extends MemoryTransport {
      #peers: readonly Peer[] = [];
      override setPeers(peers: readonly Peer[]): void {
        if (this.#peers.length === 0) this.#peers = peers;
        super.setPeers(this.#peers);
      }
    },
  ],
  [
    "loses messages to a name",
    "transport: a bootstrap message to a name reaches the peer of that name",
    class extends MemoryTransport {
      override send(message: PeerMessage): void {
        if (message.to.includes("/")) super.send(message);
      }
    },
  ],
  [
    "uses only the first address of a peer",
    "transport: a peer is reached at any of its addresses, even if others lead nowhere or to another member",
    class extends MemoryTransport {
      override setPeers(peers: readonly Peer[]): void {
        super.setPeers(
          peers.map(({ name, addresses }) => ({ name, addresses: addresses.slice(0, 1) })),
        );
      }
    },
  ],
  [
    "ignores changed addresses",
    "transport: a peer that moves is reached at its new address",
    class extends MemoryTransport {
      readonly #first = new Map<string, Peer>();
      override setPeers(peers: readonly Peer[]): void {
        for (const peer of peers) {
          if (!this.#first.has(peer.name)) this.#first.set(peer.name, peer);
        }
        super.setPeers([...this.#first.values()]);
      }
    },
  ],
  [
    "loses the cluster uid in identify",
    "transport: identify returns what the member at an address says about itself, without admitting it",
    class extends MemoryTransport {
      override async identify(address: string, signal: AbortSignal): Promise<PeerIdentity> {
        return { ...(await super.identify(address, signal)), clusterUid: "" };
      }
    },
  ],
  [
    "ignores the signal of identify",
    "transport: identify rejects if there is no answer, if the cluster is another one, or if it is aborted",
    class extends MemoryTransport {
      override identify(address: string): Promise<PeerIdentity> {
        return super.identify(address, new AbortController().signal);
      }
    },
  ],
];

/** State that some of the wrong transports share, although a correct one must not. */
const shared = {
  given: undefined as Uint8Array | undefined,
  /** The claimed sender of each heartbeat, by its round. */
  claims: new Map<number, string>(),
  /** The transport at each address. */
  listening: new Map<string, MemoryTransport>(),
};

describe("wrong transports", () => {
  test.each(MISTAKES)(
    "the transport suite detects a transport that %s",
    async (_, caseName, Transport) => {
      const failures = await failuresWith(caseName, Transport);
      expect(failures).toEqual({ correct: [], wrong: [caseName] });
    },
  );
});
