/**
 * Channels that are not durable. The leader keeps their latest messages in memory, in one stream that ends with its term.
 *
 * Subscribers get a message at once, but its publisher waits until a majority has confirmed the leader as for a read. Otherwise a deposed
 * leader could acknowledge a message that was published after a subscriber had moved to the new leader. A broadcast names its stream, so no
 * other leader accepts a retry.
 */

import type { Term } from "../../../core/types.ts";
import { RaftError, rejection } from "../../../raft/errors.ts";
import type { Clock } from "../../../raft/interfaces/clock.ts";
import { Wait } from "../../../raft/interfaces/waiting.ts";
import { decodeSessionCommand, payloadIn } from "../../../raft/codec/sessions.ts";
import type { ClientCommand, ClientHost, Rewriter } from "../../../raft/server/server.ts";
import type { StoreBounds } from "../../protocol/bounds.ts";
import type { BroadcastsAnswer, Cursor } from "../protocol/broadcasts.ts";
import {
  decodeCommand,
  FORMAT_VERSION,
  typeIn,
  type StoreCommand,
} from "../../protocol/commands.ts";
import type { MachineQuery } from "../../protocol/queries.ts";
import type { StoreQuery } from "../../member/state-machine.ts";
import { atLimit } from "../../../raft/util/bounds.ts";

const GAP: BroadcastsAnswer = { type: "broadcasts", found: [] };
const INVALID = rejection("RAFT_INVALID_COMMAND", "the messages cannot be decoded");
const LOST = rejection(
  "RAFT_OWNERSHIP_LOST",
  "the leader has changed, or has forgotten these messages",
);

/** Serves the publishers and the subscribers on one member. */
export class Broadcasts implements Rewriter {
  readonly #host: ClientHost<never>;
  readonly #clock: Clock;
  readonly #bounds: StoreBounds;
  #stream: Stream | undefined;

  constructor(host: ClientHost<never>, clock: Clock, bounds: StoreBounds) {
    this.#host = host;
    this.#clock = clock;
    this.#bounds = bounds;
    host.on("role", () => this.#endPastStream());
  }

  wants(bytes: Uint8Array): boolean {
    const payload = payloadIn(bytes);
    return payload !== undefined && typeIn(payload) === "broadcast";
  }

  add({ bytes, handler, id }: ClientCommand): void {
    const sent = decodeSessionCommand(bytes);
    if (sent?.type !== "command") return handler.failed(id, INVALID);
    const command = decodeCommand(sent.payload, FORMAT_VERSION);
    if (command?.type !== "broadcast") return handler.failed(id, INVALID);
    const stream = this.#current();
    if (stream === undefined) return handler.failed(id, notLeading(this.#host));
    if (!stream.add(`${sent.sessionKey}/${sent.sequence}`, command))
      return handler.failed(id, LOST);

    const failed = (_: number, { code, message, leader }: RaftError): void =>
      handler.failed(id, new RaftError(code, message, { outcome: "unknown", leader }));
    const completed = (_: number, index: number): void => {
      // A barrier also succeeds on a member that has become a follower.
      if (this.#current() !== stream) return failed(id, LOST);
      const result = { status: "sent", next: stream.end };
      handler.completed(id, index, { type: "applied", index, result });
    };
    this.#host.submitBarrier({ completed, failed }, id, command.confirmation);
  }

  queryFor({ channel, after }: MachineQuery & { readonly type: "broadcasts" }): StoreQuery {
    return { type: "aside", answer: () => this.#answer(channel, after) };
  }

  #answer(channel: string, after: Cursor | undefined): BroadcastsAnswer | Wait {
    const stream = this.#current();
    if (stream === undefined) return GAP;
    if (after === undefined) return { type: "broadcasts", found: [], next: stream.end };
    return stream.read(channel, after);
  }

  /** Returns the stream of this term if this member leads. */
  #current(): Stream | undefined {
    this.#endPastStream();
    if (this.#stream === undefined && this.#host.isLeader) {
      const { clusterUid, currentTerm } = this.#host.status();
      // A term can occur again if the members are started from older copies of their data.
      const name = `${clusterUid}/${currentTerm}/${this.#clock.wallTime()}`;
      this.#stream = new Stream(name, currentTerm, this.#bounds);
    }
    return this.#stream;
  }

  #endPastStream(): void {
    if (this.#host.isLeader && this.#stream?.term === this.#host.state.currentTerm) return;
    this.#stream?.close();
    this.#stream = undefined;
  }
}

/** Returns the error that sends a client to the leader. */
export function notLeading(host: ClientHost<never>): RaftError {
  const { leaderHint: leader } = host.status();
  return rejection(
    "RAFT_NOT_LEADER",
    "only the leader serves workers, channels and reads of overdue keys",
    { leader },
  );
}

/** A broadcast. Its record stays after its `lines` are dropped, so that a retry is still recognized and other channels get no gap. */
interface Kept {
  readonly id: string;
  readonly channel: string;
  lines: string | undefined;
}

/** The latest broadcasts of one term. */
class Stream {
  readonly term: Term;
  readonly #name: string;
  readonly #bounds: StoreBounds;
  /** The broadcasts by their offset. */
  readonly #kept = new Map<number, Kept>();
  readonly #ids = new Set<string>();
  /** The waiting subscribers by their channel. */
  readonly #waits = new Map<string, Set<Wait>>();
  #end = 0;
  /** The offset of the first broadcast that has its lines, and the total length of all lines. */
  #firstWhole = 0;
  #length = 0;

  constructor(name: string, term: Term, bounds: StoreBounds) {
    this.#name = name;
    this.term = term;
    this.#bounds = bounds;
  }

  get end(): Cursor {
    return { stream: this.#name, offset: this.#end };
  }

  /** Adds a broadcast unless it is a retry. Returns false if an earlier attempt could be in another stream, or be forgotten. */
  add(id: string, { channel, lines, after }: StoreCommand<"broadcast">): boolean {
    if (this.#ids.has(id)) return true;
    if (!this.#remembers(after)) return false;
    // Waiting subscribers have missed nothing up to here, however old their cursors are.
    const start = this.end;
    this.#kept.set(this.#end++, { id, channel, lines });
    this.#ids.add(id);
    this.#length += lines.length;
    this.#forgetOldest();
    this.#wake(channel, () => this.read(channel, start));
    return true;
  }

  read(channel: string, after: Cursor): BroadcastsAnswer | Wait {
    if (!this.#remembers(after)) return GAP;
    const found: string[] = [];
    let { offset } = after;
    for (let length = 0; offset < this.#end && length < this.#bounds.searchBytes; offset += 1) {
      const kept = this.#kept.get(offset);
      if (kept?.channel !== channel) continue;
      if (kept.lines === undefined) return GAP;
      found.push(kept.lines);
      length += kept.lines.length;
    }
    if (found.length > 0) return { type: "broadcasts", found, next: { ...after, offset } };
    const waits = this.#waits.get(channel) ?? new Set();
    const wait = new Wait(() => {
      waits.delete(wait);
      if (waits.size === 0) this.#waits.delete(channel);
    });
    this.#waits.set(channel, waits.add(wait));
    return wait;
  }

  close(): void {
    for (const channel of this.#waits.keys()) this.#wake(channel, () => GAP);
  }

  #remembers({ stream, offset }: Cursor): boolean {
    return stream === this.#name && (offset === this.#end || this.#kept.has(offset));
  }

  #wake(channel: string, answer: () => BroadcastsAnswer | Wait): void {
    const waits = this.#waits.get(channel) ?? [];
    this.#waits.delete(channel);
    for (const wait of waits) wait.wake(answer);
  }

  #forgetOldest(): void {
    const { broadcasts, broadcastsLength } = this.#bounds;
    const surplus = this.#end - broadcasts - 1;
    while (
      atLimit("broadcastsLength", this.#length > broadcastsLength) ||
      this.#firstWhole <= surplus
    ) {
      const kept = this.#kept.get(this.#firstWhole++) as Kept;
      this.#length -= kept.lines?.length ?? 0;
      kept.lines = undefined;
    }
    this.#ids.delete(this.#kept.get(surplus)?.id ?? "");
    atLimit("broadcasts", this.#kept.delete(surplus));
  }
}
