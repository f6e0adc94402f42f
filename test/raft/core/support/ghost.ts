/**
 * Checks the properties of a whole cluster: those of figure 3, and that a message is sent only after the state that it
 * shows is on disk. Throws at the first violation.
 */

import type { Message } from "../../../../src/raft/core/message.ts";
import { majority } from "../../../../src/raft/core/quorum.ts";
import type { Entry } from "../../../../src/raft/core/types.ts";
import { must } from "../../../../sim/tools/model-checker/disk.ts";
import { textOf } from "./server.ts";
import type { Server } from "./server.ts";

interface Seen {
  readonly previousTerm: number;
  readonly text: string;
}

export class Ghost {
  readonly #servers: readonly Server[];
  /** The core that leads each term. A restarted server has a new core. */
  readonly #leaders = new Map<number, unknown>();
  readonly #votes = new Map<string, string>();
  readonly #entries = new Map<string, Seen>();
  /** All committed entries. The entry with index 1 is the first one. */
  readonly committed: Entry[] = [];
  readonly #commitSeen = new Map<unknown, number>();
  readonly #logSeen = new Map<unknown, readonly Entry[]>();
  readonly #appliedSeen = new Map<unknown, { index: number; list: unknown }>();

  constructor(servers: readonly Server[]) {
    this.#servers = servers;
  }

  get commitIndex(): number {
    return this.committed.length;
  }

  /** Must be called after each step of `server`. */
  afterStep(server: Server): void {
    this.#logMatching(server);
    this.#electionSafety(server);
    this.#stateMachineSafety(server);
    this.#appliedInOrder(server);
  }

  /** Must be called for each message. The state that the message shows must be on disk (rules 1, 2, 5 and 6). */
  onMessage(server: Server, message: Message): void {
    switch (message.type) {
      case "RequestVote":
        return this.#voted(server, message.term, server.id);
      case "RequestVoteResponse":
        return message.voteGranted
          ? this.#voted(server, message.term, message.to)
          : this.#termIsDurable(server, message.term);
      case "AppendEntriesResponse":
        if (message.success) this.#holds(server, message.matchIndex);
        return this.#termIsDurable(server, message.term);
      case "InstallSnapshotResponse":
        this.#holds(server, message.matchIndex);
        return this.#termIsDurable(server, message.term);
      case "AppendEntries":
      case "Heartbeat":
      case "HeartbeatResponse":
      case "TimeoutNow":
      case "ReadIndex":
      case "ReadIndexResponse":
        return this.#termIsDurable(server, message.term);
      default:
        return undefined;
    }
  }

  #termIsDurable(server: Server, term: number): void {
    must(server.disk.hardState.currentTerm >= term, "a message is sent after its term is durable");
  }

  #voted(server: Server, term: number, candidate: string): void {
    const { currentTerm, votedFor } = server.disk.hardState;
    const durable = currentTerm > term || (currentTerm === term && votedFor === candidate);
    must(durable, "a vote is sent after it is durable");
    const key = `${term}/${server.id}`;
    const former = this.#votes.get(key);
    must(
      former === undefined || former === candidate,
      "a server votes at most once per term (section 5.2)",
    );
    this.#votes.set(key, candidate);
  }

  #holds(server: Server, index: number): void {
    const { disk, state } = server;
    if (index <= disk.snapshot.lastIncluded.index) return;
    must(index <= disk.lastIndex, "acknowledged entries are on disk");
    if (index < state.log.compacted.index) return;
    const { log } = state;
    const term = index === log.compacted.index ? log.compacted.term : server.entryAt(index)?.term;
    must(disk.termAt(index) === term, "acknowledged entries are on disk with the same term");
  }

  #electionSafety(server: Server): void {
    const { role, currentTerm } = server.state;
    if (role !== "leader") return;
    const former = this.#leaders.get(currentTerm);
    if (former === server.raft) return;
    must(former === undefined, "a term has at most one leader (Election Safety)");
    this.#leaders.set(currentTerm, server.raft);
    this.committed.forEach((entry) => {
      const { compacted } = server.state.log;
      if (entry.index <= compacted.index) return;
      const own = server.entryAt(entry.index);
      must(own?.term === entry.term, "a leader has all committed entries (Leader Completeness)");
    });
  }

  /** Entries with the same term and index are equal and follow an entry with the same term (Log Matching). */
  #logMatching(server: Server): void {
    const { log } = server.state;
    const seen = this.#logSeen.get(server.raft);
    const last = log.tail.at(-1);
    // The last entry has been checked before, so there are no new ones.
    if (last === undefined || seen?.at(-1) === last) return;
    this.#logSeen.set(server.raft, [last]);
    for (const entry of log.tail) {
      const previous = server.entryAt(entry.index - 1)?.term;
      const { compacted } = log;
      const previousTerm = previous ?? (compacted.index === entry.index - 1 ? compacted.term : -1);
      must(previousTerm >= 0, "the term of the entry before each entry is known");
      const key = `${entry.term}:${entry.index}`;
      const known = this.#entries.get(key);
      const same =
        known === undefined ||
        (known.previousTerm === previousTerm && known.text === textOf(entry));
      must(same, "entries with the same term and index are equal (Log Matching)");
      this.#entries.set(key, { previousTerm, text: textOf(entry) });
    }
  }

  #stateMachineSafety(server: Server): void {
    const { commitIndex, log } = server.state;
    const seen = this.#commitSeen.get(server.raft) ?? 0;
    for (let index = Math.max(seen, log.compacted.index) + 1; index <= commitIndex; index += 1) {
      const entry = server.entryAt(index);
      must(entry !== undefined, "committed entries are in the log");
      const known = this.committed[index - 1];
      if (known === undefined) this.#commit(entry);
      else
        must(
          known.term === entry.term && textOf(known) === textOf(entry),
          "all servers commit the same entry at an index (State Machine Safety)",
        );
    }
    this.#commitSeen.set(server.raft, commitIndex);
  }

  #commit(entry: Entry): void {
    must(entry.index === this.committed.length + 1, "entries are committed without a gap");
    must(
      entry.time >= (this.committed.at(-1)?.time ?? 0),
      "the time of committed entries never decreases",
    );
    const holders = this.#servers.filter(
      ({ disk }) =>
        disk.snapshot.lastIncluded.index >= entry.index || disk.termAt(entry.index) === entry.term,
    );
    must(
      holders.length >= majority(this.#servers.length),
      "committed entries are on the disks of a majority",
    );
    this.committed.push(entry);
  }

  #appliedInOrder(server: Server): void {
    const { applied } = server;
    const seen = this.#appliedSeen.get(server.raft);
    const from = seen?.list === applied ? seen.index : 0;
    for (const each of applied.slice(from)) {
      const entry = this.committed[each.index - 1];
      must(entry !== undefined && textOf(entry) === each.command, "applied entries are committed");
    }
    this.#appliedSeen.set(server.raft, { index: applied.length, list: applied });
    const last = applied.at(-1)?.index ?? 0;
    must(applied.length === last, "entries are applied without a gap");
  }
}
