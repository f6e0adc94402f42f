/**
 * A cluster without Raft. Its nodes, at `<name>:1`, share one log and one state machine. The test appoints the leader,
 * and a script decides what happens to each command, so that a client meets any situation in any order. Real members cannot be made to do that.
 */

import { UNNAMED } from "../../../src/raft/interfaces/state-machine.ts";
import type { ClientHost } from "../../../src/raft/server/server.ts";
import type { RemoteStatus } from "../../../src/raft/protocol/status.ts";
import { silentLogger } from "../../../src/raft/util/logging.ts";
import { RaftError, rejection } from "../../../src/raft/errors.ts";
import type { CompletionHandler } from "../../../src/raft/interfaces/results.ts";
import type {
  ClientLink,
  Connection,
  ConnectionHandler,
} from "../../../src/raft/interfaces/transport.ts";
import {
  kvStore,
  storeOfBuild,
  type StoreOptions,
  type StoreParts,
} from "../../../src/store/member/kv-store.ts";
import { Reads } from "../../../src/raft/node/reads.ts";
import type { StoreBounds } from "../../../src/store/protocol/bounds.ts";
import { FORMAT_VERSION } from "../../../src/store/protocol/commands.ts";
import type { ManualClock } from "../../support/manual-clock.ts";

/** The reaction of the leader to a command or read. */
export type Fate =
  | "apply"
  /** Apply the command, but close the connection before the response is sent. */
  | "apply and disconnect"
  /** Keep the command until `release` applies it. */
  | "hold"
  /** Neither apply the command nor answer it. */
  | "swallow"
  | "overloaded"
  | "leadership lost"
  | "too large"
  /** Refuse the command or read like an older node, which does not know it. */
  | "unknown";

interface Held {
  readonly command: Uint8Array;
  readonly handler: CompletionHandler<unknown>;
  readonly requestId: number;
}

export class FakeCluster implements ClientLink {
  readonly clock: ManualClock;
  store: StoreParts;
  leader: string | undefined;
  /** Whether the other nodes name the leader. */
  hints = true;
  /** Nodes that cannot be connected to. */
  readonly down = new Set<string>();
  /** Nodes that never respond to an attempt to connect. */
  readonly deaf = new Set<string>();
  /** Nodes that refuse every client, with the error of the refusal. */
  readonly refusing = new Map<string, RaftError>();
  /** Nodes that close the connection at the first frame, like a node that cannot decode it. */
  readonly closing = new Set<string>();
  /** Returns the address by which nodes name another node. Default: `<name>:1`. */
  advertised = (node: string): string => `${node}:1`;
  /** Reactions to the next commands. All further ones are applied. Opening a session is a command, too. */
  readonly script: Fate[] = [];
  /** Reactions to the next reads. */
  readonly readScript: Fate[] = [];
  readonly held: Held[] = [];
  #reads = this.#newReads();
  /** Names of the members. */
  members: readonly string[] = ["n1", "n2", "n3"];
  /** Random id of the cluster. */
  uid = "first";
  /** Nodes that have lost their disk and started a cluster of their own, which has no leader. */
  readonly strays = new Set<string>();
  /** The members according to nodes that have been cut off from the others for long. */
  readonly outdated = new Map<string, readonly string[]>();
  /** What nodes have been asked to do with the members, and the reaction to the next such requests. */
  readonly changes: unknown[] = [];
  readonly changeScript: ((signal: AbortSignal) => Promise<void>)[] = [];
  /** What the leader says that a change waits for. */
  waitingFor: string | undefined = undefined;
  /** The frames that nodes have received. */
  readonly frames: { readonly node: string; readonly frame: Uint8Array }[] = [];
  /** The nodes that clients have tried to connect to, in order. */
  readonly dialled: string[] = [];
  /** Cluster time of new entries. */
  time = 0;
  index = 0;
  closed = false;
  readonly #open = new Map<FakeConnection, string>();
  readonly #listeners: (() => void)[] = [];

  constructor(clock: ManualClock, options: StoreOptions = {}, bounds?: StoreBounds) {
    this.clock = clock;
    this.store = storeOfBuild(FORMAT_VERSION, { clock, ...options }, bounds);
    this.leader = "n1";
  }

  /** Number of open connections. */
  get connections(): number {
    return this.#open.size;
  }

  async connect(
    address: string,
    handler: ConnectionHandler,
    signal: AbortSignal,
  ): Promise<Connection> {
    const node = address.replace(/:1$/, "");
    this.dialled.push(node);
    if (this.deaf.has(node)) await aborted(signal);
    if (this.down.has(node) || signal.aborted) {
      throw new RaftError("RAFT_CONNECTION_LOST", `${address} is down`);
    }
    const refusal = this.refusing.get(node);
    if (refusal !== undefined) throw refusal;
    const near = new FakeConnection(this.clock, address);
    const far = new FakeConnection(this.clock, "client");
    const server = this.store.onClient(
      this.#host(node, () => far.close()),
      far,
    );
    near.join(far, handler);
    far.join(near, {
      onFrame: (frame) => {
        this.frames.push({ node, frame });
        if (this.closing.has(node)) return far.close();
        server.onFrame(frame);
      },
      onClose: (error) => {
        this.#open.delete(near);
        server.onClose(error);
      },
    });
    this.#open.set(near, node);
    return near;
  }

  async close(): Promise<void> {
    this.closed = true;
  }

  /** Replaces the cluster by a new, empty one at the same addresses. */
  replace(): void {
    for (const connection of this.#open.keys()) connection.break();
    this.store = kvStore({ clock: this.clock });
    this.index = 0;
    this.#reads = this.#newReads();
    this.uid = "second";
  }

  #newReads(): Reads<never, unknown> {
    return new Reads(
      { query: (query, index) => this.store.stateMachine.query(query, index) },
      Infinity,
      {
        clock: { now: () => this.clock.now() },
        onDamage: () => undefined,
        onWake: () => this.clock.soon(() => this.#reads.answer(this.index)),
      },
    );
  }

  /** Changes the members, and tells all clients. */
  setMembers(...members: readonly string[]): void {
    this.members = members;
    for (const listener of this.#listeners) listener();
  }

  /** Breaks all connections to a node. */
  cut(node: string): void {
    for (const [connection, to] of this.#open) if (to === node) connection.break();
  }

  /** Applies the first `count` commands that were held, even if the leader has changed. */
  release(count: number = this.held.length): void {
    for (const { command, handler, requestId } of this.held.splice(0, count))
      this.#apply(command, handler, requestId);
  }

  /** Appends a command to the log and applies it, without a client. */
  apply(command: Uint8Array): unknown {
    this.index += 1;
    const entry = { index: this.index, term: 1, time: this.time, payload: command };
    const results = this.store.stateMachine.apply([entry]);
    if (results instanceof Promise) throw new TypeError("the store is synchronous");
    return results[0];
  }

  #host(node: string, disconnect: () => void): ClientHost<never> {
    let hangs = false;
    const isLeader = (): boolean => this.leader === node;
    return {
      logger: silentLogger,
      state: { currentTerm: 1 },
      get isLeader() {
        return isLeader();
      },
      submitEncoded: (command, handler, requestId) => {
        if (this.leader !== node) return handler.failed(requestId, this.#notLeader(node));
        const fate = this.script.shift() ?? "apply";
        hangs ||= fate === "swallow";
        if (fate === "hold") this.held.push({ command, handler, requestId });
        else if (fate === "apply") this.clock.defer(() => this.#apply(command, handler, requestId));
        else if (fate === "apply and disconnect") {
          this.apply(command);
          disconnect();
        } else this.#refuse(fate, handler, requestId);
      },
      submitRead: (query, handler, requestId, consistency) => {
        if (this.leader !== node && consistency === "linearizable")
          return handler.failed(requestId, this.#notLeader(node));
        const fate = this.readScript.shift() ?? "apply";
        hangs ||= fate === "swallow";
        if (fate !== "apply") return this.#refuse(fate, handler, requestId);
        this.#reads.add({ query, handler, requestId }, "local");
        this.#reads.answer(this.index);
      },
      // A member that has held or swallowed a request hangs.
      submitConfirmed: (_, handler, requestId) => handler.failed(requestId, this.#notLeader(node)),
      submitBarrier: (handler, requestId) => {
        if (this.leader !== node) handler.failed(requestId, this.#notLeader(node));
        else if (this.held.length === 0 && !hangs)
          handler.completed(requestId, this.index, undefined);
      },
      status: () => this.#status(node),
      changeMembers: async (change, { signal, repeated }) => {
        await this.#change(node, repeated ? { ...change, repeated } : change, signal);
        const added = (change.add ?? []).map(({ id }) => id);
        const kept = this.members.filter((id) => change.remove?.includes(id) !== true);
        this.setMembers(...new Set([...kept, ...added]));
        return { index: this.index, members: this.#status(node).members };
      },
      bootstrap: () => Promise.resolve(),
      cancelMemberChange: async ({ signal }) => {
        await this.#change(node, "cancel", signal);
        return { index: this.index, members: this.#status(node).members };
      },
      ready: () => Promise.resolve(),
      leaderAfter: () => Promise.reject(new Error("not part of this test")),
      verify: () => Promise.reject(new Error("not part of this test")),
      repair: () => Promise.reject(new Error("not part of this test")),
      transferLeadership: async (target, { signal }) => {
        await this.#change(node, { transfer: target }, signal);
        this.leader = target ?? this.members.find((id) => id !== node);
      },
      on: (_, listener) => this.#listeners.push(listener),
      capture: () => Promise.reject(new Error("the fake cluster has no backups")),
      diagnostics: () => ({}),
    };
  }

  async #change(node: string, request: unknown, signal: AbortSignal): Promise<void> {
    if (this.leader !== node) throw this.#notLeader(node);
    this.changes.push(request);
    await this.changeScript.shift()?.(signal);
    this.index += 1;
  }

  #apply(command: Uint8Array, handler: CompletionHandler<unknown>, requestId: number): void {
    const result = this.apply(command);
    handler.completed(requestId, this.index, result);
  }

  #refuse(fate: Fate, handler: CompletionHandler<unknown>, requestId: number): void {
    if (fate === "overloaded") handler.failed(requestId, rejection("RAFT_OVERLOADED", "busy"));
    if (fate === "too large") handler.failed(requestId, rejection("RAFT_TOO_LARGE", "too large"));
    if (fate === "unknown") handler.failed(requestId, rejection("RAFT_INVALID_COMMAND", "unknown"));
    if (fate === "leadership lost") {
      const error = new RaftError("RAFT_LEADERSHIP_LOST", "stepped down", { outcome: "unknown" });
      handler.failed(requestId, error);
    }
  }

  #notLeader(node: string): RaftError {
    return rejection("RAFT_NOT_LEADER", `${node} does not lead`, { leader: this.#hint() });
  }

  #hint(): { id: string; address: string } | undefined {
    return this.leader === undefined || !this.hints
      ? undefined
      : { id: this.leader, address: this.advertised(this.leader) };
  }

  #status(node: string): Omit<RemoteStatus, "traffic"> {
    const isStray = this.strays.has(node);
    const members = (isStray ? [node] : (this.outdated.get(node) ?? this.members)).map((id) => {
      const progress = { entriesBehind: undefined, lastContactMs: undefined, stalled: false };
      return { id, address: this.advertised(id), storageId: "", learner: false, ...progress };
    });
    return {
      id: node,
      address: `${node}:1`,
      role: this.leader === node ? "leader" : "follower",
      currentTerm: 1,
      leaderHint: this.#hint(),
      commitIndex: this.index,
      lastApplied: this.index,
      lastIndex: this.index,
      firstIndex: 1,
      snapshotIndex: 0,
      members,
      stateMachine: this.store.stateMachine.name ?? UNNAMED,
      clusterUid: isStray ? `stray ${node}` : this.uid,
      waitingFor: this.leader === node ? this.waitingFor : undefined,
    };
  }
}

/** One end of a connection in memory. Frames arrive in order, one turn later. */
export class FakeConnection implements Connection {
  readonly remote: string;
  readonly caller: Connection["caller"];
  bufferedBytes = 0;
  /** Whether sent frames stay in the buffer until `drain` is called. */
  isSlow = false;
  readonly sent: Uint8Array[] = [];
  readonly #clock: ManualClock;
  #peer: FakeConnection | undefined;
  #handler: ConnectionHandler | undefined;
  #closed = false;

  constructor(clock: ManualClock, remote: string) {
    this.#clock = clock;
    this.remote = remote;
    this.caller = { name: remote, role: "member" };
  }

  get closed(): boolean {
    return this.#closed;
  }

  join(peer: FakeConnection | undefined, handler: ConnectionHandler): void {
    this.#peer = peer;
    this.#handler = handler;
  }

  send(frame: Uint8Array): void {
    if (this.#closed) return;
    this.sent.push(frame);
    if (this.isSlow) this.bufferedBytes += frame.length;
    this.#clock.defer(() => this.#peer?.receive(Uint8Array.from(frame)));
  }

  receive(frame: Uint8Array): void {
    if (this.#closed) return;
    try {
      this.#handler?.onFrame(frame);
    } catch {
      this.close();
    }
  }

  /** Empties the buffer, as if all frames had been sent. */
  drain(): void {
    this.bufferedBytes = 0;
    this.#handler?.onDrained?.();
  }

  close(): void {
    this.end(undefined);
    this.#clock.defer(() => this.#peer?.end(undefined));
  }

  /** Closes both ends at once. Frames in flight are lost. */
  break(): void {
    const error = new RaftError("RAFT_CONNECTION_LOST", "the connection was broken");
    this.end(error);
    this.#peer?.end(error);
  }

  /** Closes this end only. */
  end(error: Error | undefined): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#handler?.onClose(error);
  }
}

function aborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    signal.addEventListener("abort", () => resolve(), { once: true });
  });
}
