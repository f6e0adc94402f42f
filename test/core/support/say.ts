/** Creates messages from another server, for example `from("b", 3).append({ prev: [2, 5], terms: [3] })`. */

import type {
  AppendEntries,
  AppendEntriesResponse,
  Heartbeat,
  HeartbeatResponse,
  InstallSnapshot,
  InstallSnapshotResponse,
  MessageHeader,
  PreVote,
  PreVoteResponse,
  ReadIndex,
  ReadIndexResponse,
  RequestVote,
  RequestVoteResponse,
  TimeoutNow,
} from "../../../src/core/message.ts";
import type { Entry, EntryId, SnapshotMeta, Term } from "../../../src/core/types.ts";
import { configuration, entries as entriesOfTerms } from "./world.ts";

/** `[term, index]`. */
export type At = readonly [Term, number];

export interface AppendDetails {
  readonly prev?: At;
  /** The terms of the entries. */
  readonly terms?: readonly Term[];
  readonly entries?: readonly Entry[];
  readonly commit?: number;
}

export class Voice {
  readonly #header: MessageHeader;

  constructor(sender: string, to: string, term: Term) {
    this.#header = { from: sender, to, term };
  }

  preVote(last: At): PreVote {
    return { type: "PreVote", ...this.#header, lastLog: id(last) };
  }

  preVoteResponse(voteGranted: boolean): PreVoteResponse {
    return { type: "PreVoteResponse", ...this.#header, voteGranted };
  }

  requestVote(last: At, leadershipTransfer = false): RequestVote {
    return { type: "RequestVote", ...this.#header, lastLog: id(last), leadershipTransfer };
  }

  vote(voteGranted = true): RequestVoteResponse {
    return { type: "RequestVoteResponse", ...this.#header, voteGranted };
  }

  append(details: AppendDetails = {}): AppendEntries {
    const { prev = [0, 0], terms = [], commit = 0 } = details;
    const entries = details.entries ?? entriesOfTerms(prev[1] + 1, terms);
    return {
      type: "AppendEntries",
      ...this.#header,
      prevLog: id(prev),
      leaderCommit: commit,
      entries,
    };
  }

  agrees(matchIndex: number): AppendEntriesResponse {
    return { type: "AppendEntriesResponse", ...this.#header, success: true, matchIndex };
  }

  refuses(prevLogIndex: number, hint: At): AppendEntriesResponse {
    const header = this.#header;
    return {
      type: "AppendEntriesResponse",
      ...header,
      success: false,
      prevLogIndex,
      hint: id(hint),
    };
  }

  heartbeat(commit = 0, round = 0, time = 0, promise = false): Heartbeat {
    return { type: "Heartbeat", ...this.#header, leaderCommit: commit, promise, round, time };
  }

  heartbeatResponse(round = 0, promiseMs = 0): HeartbeatResponse {
    return {
      type: "HeartbeatResponse",
      ...this.#header,
      round,
      promiseMs,
      busy: false,
      ineligible: false,
      lastApplied: 0,
    };
  }

  install(snapshot: SnapshotMeta): InstallSnapshot {
    return { type: "InstallSnapshot", ...this.#header, snapshot };
  }

  installed(matchIndex: number): InstallSnapshotResponse {
    return { type: "InstallSnapshotResponse", ...this.#header, matchIndex };
  }

  readIndex(request: number, lease = false): ReadIndex {
    return { type: "ReadIndex", ...this.#header, request, lease };
  }

  readIndexResponse(request: number, index: number, leaderCommit = 0): ReadIndexResponse {
    return { type: "ReadIndexResponse", ...this.#header, request, index, leaderCommit };
  }

  timeoutNow(): TimeoutNow {
    return { type: "TimeoutNow", ...this.#header };
  }
}

/** Creates messages from `sender` in `term`. */
export function from(sender: string, term: Term, to = "a"): Voice {
  return new Voice(sender, to, term);
}

/** Describes a snapshot whose last entry is at `[term, index]`. */
export function snapshotAt([term, index]: At, name = `snapshot-${term}-${index}`): SnapshotMeta {
  return {
    id: name,
    lastIncluded: { term, index },
    time: index,
    configuration: { index: 0, configuration: configuration("abc") },
  };
}

function id([term, index]: At): EntryId {
  return { term, index };
}
