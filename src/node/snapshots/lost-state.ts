/**
 * Gets the state of a durable state machine from another member, if it is lost and the log no longer has all commands. Asks one
 * member after the other until one sends its state. In the meantime, this member votes and stores entries as usual, but applies
 * nothing and answers no clients. If it leads, it hands over the leadership.
 */

import { isTermDurable } from "../../core/durability.ts";
import { nameOf } from "../../core/founding.ts";
import { membersOf } from "../../core/membership.ts";
import { configurationOf } from "../../core/state.ts";
import type { RaftState } from "../../core/state.ts";
import type { LogIndex, NodeId, SnapshotMeta } from "../../core/types.ts";
import { RaftError } from "../../errors.ts";
import type { Timer } from "../../interfaces/clock.ts";
import type { ReceivedState } from "../applier.ts";
import type { NodeContext } from "../context.ts";

/** Number of election timeouts without a chunk after which the next member is asked. */
const PATIENCE = 2;

export class LostState {
  readonly #context: NodeContext;
  /** Minimum log index of the state that is needed. `Infinity` if no state is lost. */
  #minIndex = Infinity;
  #resolve: (received: ReceivedState | undefined) => void = () => undefined;
  #reject: (error: RaftError) => void = () => undefined;
  #timer: Timer | undefined;
  #hasReceivedChunk = false;
  /** Number of requests so far. */
  #asked = 0;
  /** When each other member has last asked for a state, because it has lost its own. */
  readonly #lostAt = new Map<NodeId, number>();
  /** Whether this member has tried to hand over since the last request. */
  #hasResigned = false;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** Explains what the member waits for, if its state is lost. */
  get waitingFor(): string | undefined {
    if (this.#minIndex === Infinity) return undefined;
    return "the state of this member is lost: another member must send it; if none has it, restore a backup";
  }

  /**
   * Resolves when a state at `minIndex` or later is staged in the storage, or with `undefined` after `stop`. Rejects with
   * `RAFT_CORRUPT` if no other member has such a state or can still reach it.
   */
  receive(minIndex: LogIndex, state: Readonly<RaftState>): Promise<ReceivedState | undefined> {
    this.#minIndex = minIndex;
    return new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
      this.#ask(state);
    });
  }

  /** Returns whether a received chunk is useful: its snapshot must be recent enough. */
  wants({ lastIncluded }: SnapshotMeta): boolean {
    const isWanted = lastIncluded.index >= this.#minIndex;
    this.#hasReceivedChunk ||= isWanted;
    return isWanted;
  }

  /** All chunks of the snapshot are staged. */
  onComplete({ id, lastIncluded: { index } }: SnapshotMeta): void {
    this.#end({ id, index });
  }

  /** Handles the request of another member that has lost its state. */
  onRequest(from: NodeId, state: Readonly<RaftState>): void {
    if (this.waitingFor === undefined) return;
    const isNew = !this.#lostAt.has(from);
    this.#lostAt.set(from, this.#context.clock.now());
    // Tells the other member at once that this one has no state either, because this one may be about to stop.
    if (isNew) this.#request(from, state);
  }

  /** Hands over the leadership once a majority has answered, which shows who can take over. Call it at the end of each turn. */
  onTurn({ commitIndex, leadership }: Readonly<RaftState>): void {
    if (this.waitingFor === undefined || this.#hasResigned) return;
    if (commitIndex < (leadership?.firstIndex ?? Infinity)) return;
    this.#hasResigned = true;
    this.#context.report({ type: "transfer", target: undefined });
  }

  stop(): void {
    this.#end(undefined);
  }

  /** Asks the next member, unless the last one is sending its state. */
  #ask(state: Readonly<RaftState>): void {
    const { clock, logger, raft } = this.#context;
    const others = this.#othersIn(state);
    const patienceMs = PATIENCE * raft.electionTimeoutMs;
    // Within this time, a member that has lost its state asks every other member.
    const since = clock.now() - 2 * others.length * patienceMs;
    const isLost = (id: NodeId): boolean => (this.#lostAt.get(id) ?? -Infinity) >= since;
    if (
      this.#asked >= others.length &&
      others.every((id) => isLost(id) || needsSnapshot(state, id))
    ) {
      const text = "no member has the current state any more, and the log lacks old commands";
      return this.#reject(new RaftError("RAFT_CORRUPT", `${text}: restore a backup`));
    }
    const to = others[this.#asked % others.length];
    if (to !== undefined && !this.#hasReceivedChunk) {
      if (this.#asked === 0) logger.error(`waits: ${this.waitingFor}`);
      this.#asked += 1;
      this.#request(to, state);
    }
    this.#hasReceivedChunk = false;
    this.#hasResigned = false;
    this.#timer = clock.setTimer(patienceMs, () => this.#ask(state));
  }

  /** Sends nothing while the current term is not on disk, because the request contains it. A later request takes its place. */
  #request(to: NodeId, state: Readonly<RaftState>): void {
    if (!isTermDurable(state)) return;
    const { raft, transport } = this.#context;
    const term = state.currentTerm;
    transport.send({ type: "StateRequest", from: raft.id, to, term, minIndex: this.#minIndex });
  }

  #end(received: ReceivedState | undefined): void {
    this.#timer?.cancel();
    this.#minIndex = Infinity;
    this.#resolve(received);
  }

  #othersIn(state: Readonly<RaftState>): readonly NodeId[] {
    const self = nameOf(this.#context.raft.id);
    return membersOf(configurationOf(state))
      .map(({ id }) => id)
      .filter((id) => nameOf(id) !== self);
  }
}

/**
 * Whether this member leads and another one, for example a new one, lacks entries that are no longer in the log. Then only the lost state
 * could help that member.
 */
function needsSnapshot({ leadership, log }: Readonly<RaftState>, id: NodeId): boolean {
  return (leadership?.progress.get(id)?.nextIndex ?? Infinity) <= log.compacted.index;
}
