/** The formats of messages, with examples of each kind. The compiler asks for an example of a new kind. */

import { decode, encode } from "../../src/raft/codec/msgpack.ts";
import { decodeEntries, encodeEntries } from "../../src/raft/codec/log-entries.ts";
import type { Configuration, Entry } from "../../src/core/types.ts";
import { RaftError } from "../../src/raft/errors.ts";
import type { MemberStatus } from "../../src/raft/interfaces/members.ts";
import type { PeerMessage } from "../../src/raft/interfaces/transport.ts";
import type { Verification } from "../../src/raft/interfaces/verification.ts";
import { decodeCommand, encodeCommand, FORMAT_VERSION } from "../../src/store/protocol/commands.ts";
import type { StoreCommand } from "../../src/store/protocol/commands.ts";
import {
  decodeRequests,
  encodeMemberRequest,
  encodeRequests,
  memberRequestFrom,
} from "../../src/raft/protocol/requests.ts";
import type { MemberRequest, RequestBody } from "../../src/raft/protocol/requests.ts";
import { decodeResponses, encodeResponses } from "../../src/raft/protocol/responses.ts";
import type { NodeItem } from "../../src/raft/protocol/responses.ts";
import {
  decodeSessionCommand,
  encodeSessionCommand,
  packSessionResult,
  sessionResultFrom,
} from "../../src/raft/codec/sessions.ts";
import type { SessionCommand, SessionResult } from "../../src/raft/codec/sessions.ts";
import { packStatus, statusFrom } from "../../src/raft/protocol/status.ts";
import type { RemoteStatus } from "../../src/raft/protocol/status.ts";
import { decodeMessage, encodeMessage } from "../../src/raft/transport/messages.ts";
import { EXAMPLES } from "../store/support/example-commands.ts";

export interface Format {
  /** The encoded examples by their kind. */
  readonly examples: readonly (readonly [kind: string, bytes: Uint8Array])[];
  readonly decode: (bytes: Uint8Array) => unknown;
}

/** At least one example for each `type`, without that field. */
type Examples<All extends { readonly type: string }> = {
  readonly [Type in All["type"]]: readonly [FieldsOf<All, Type>, ...FieldsOf<All, Type>[]];
};
type FieldsOf<All, Type> = All extends { readonly type: infer Own }
  ? Type extends Own
    ? Omit<All, "type">
    : never
  : never;

function format<All extends { readonly type: string }>(
  examples: NoInfer<Examples<All>>,
  encodeOne: (example: All) => Uint8Array,
  decodeOne: Format["decode"],
): Format {
  const lists = Object.entries(examples as Record<string, readonly object[]>);
  return {
    examples: lists.flatMap(([type, list]) =>
      list.map((fields) => [type, encodeOne({ type, ...fields } as All)] as const),
    ),
    decode: decodeOne,
  };
}

// The numbers of an example differ from each other, so that two fields cannot be swapped unnoticed.
const payload = Uint8Array.of(1, 2, 3);
const n1 = { id: "n1/a", address: "n1:1" };
const n2 = { id: "n2/b", address: "n2:1" };
const n3 = { id: "n3/c", address: "n3:1" };
const configuration: Configuration = {
  clusterUid: "uid",
  voters: [n1, n2],
  votersOutgoing: [n1],
  learners: [n3],
  removed: ["n4/d"],
  change: { state: "pending", add: [{ member: n2, learner: false }], remove: ["n5/e"] },
};
const entry = { term: 6, index: 41, time: 5000, encoded: undefined };
const ENTRIES: { readonly [Each in Entry as Each["kind"]]: Each } = {
  command: { ...entry, kind: "command", payload },
  "no-op": { ...entry, kind: "no-op", index: 42 },
  configuration: { ...entry, kind: "configuration", index: 43, configuration },
};

const route = { from: n1.id, to: n2.id };
const head = { ...route, term: 7 };
const last = { term: 5, index: 40 };
const snapshot = {
  id: "40-f",
  lastIncluded: last,
  time: 4000,
  configuration: { index: 30, configuration },
};
const record = { clusterUid: "uid", attempt: 2, members: [n1, n2] };
const verdict = {
  id: "n1",
  storageId: "a",
  reason: "why",
  checksum: "0f",
  records: 4,
  mismatches: 2,
};
const differences = [{ table: "keys", first: "a", last: "b" }];
const verification: Verification = {
  outcome: "different",
  index: 41,
  time: 1_900_000_000_000,
  term: 7,
  number: 2,
  members: [{ ...verdict, result: "differs", differences }],
};
const part = {
  table: "keys",
  first: "a",
  last: "b",
  level: 3,
  sum: 2 ** 40,
  records: 4,
  isDamaged: true,
};

const peerMessages = format<PeerMessage>(
  {
    PreVote: [{ ...head, lastLog: last }],
    PreVoteResponse: [{ ...head, voteGranted: true }],
    RequestVote: [{ ...head, lastLog: last, leadershipTransfer: true }],
    RequestVoteResponse: [{ ...head, voteGranted: false }],
    AppendEntries: [{ ...head, prevLog: last, leaderCommit: 39, entries: Object.values(ENTRIES) }],
    AppendEntriesResponse: [
      { ...head, success: true, matchIndex: 43 },
      { ...head, success: false, prevLogIndex: 44, hint: last },
    ],
    Heartbeat: [{ ...head, leaderCommit: 39, promise: true, round: 3, time: 5000 }],
    HeartbeatResponse: [
      { ...head, round: 3, promiseMs: 200, busy: true, ineligible: false, lastApplied: 38 },
    ],
    InstallSnapshot: [{ ...head, snapshot }],
    InstallSnapshotResponse: [{ ...head, matchIndex: 40 }],
    TimeoutNow: [head],
    ReadIndex: [{ ...head, request: 4, lease: true }],
    ReadIndexResponse: [{ ...head, request: 4, index: 41, leaderCommit: 39 }],
    ReadLeaseRequest: [{ ...head, run: 77, askedAt: 1200 }],
    ReadLeaseGrant: [{ ...head, run: 77, askedAt: 1200, durationMs: 180 }],
    SnapshotChunk: [{ ...head, snapshot, chunk: 2, done: true, data: payload }],
    SnapshotChunkResponse: [{ ...head, snapshotId: "40-f", next: 3 }],
    StateRequest: [{ ...head, minIndex: 40 }],
    RepairRequest: [{ ...head, minIndex: 40 }],
    SpaceReport: [
      { ...head, level: "low", windowBytes: 900, lastApplied: 38, refusesSnapshots: true },
    ],
    Announcement: [{ ...route, text: "{}" }],
    AnnouncementResponse: [{ ...route, text: "{}" }],
    ClockQuestion: [{ ...route, askedAt: -8 }],
    ClockReport: [{ ...route, askedAt: -8, wallTime: 1_900_000_000_000 }],
    Presence: [{ ...route, zone: "east", uptimeMs: 9, leavingMs: 7, isEphemeral: true }],
    PresenceResponse: [{ ...route, advice: "linger" }],
    Invitation: [{ ...route, members: [n1] }],
    ChecksumRequest: [{ ...head, number: 2, index: 41 }],
    ChecksumReport: [
      { ...head, number: 2, progress: 5, checksum: { level: 1, parts: [part] }, problem: "why" },
    ],
    Verdict: [{ ...route, verification }],
    Bootstrap: [{ ...route, state: { id: n1.id, names: ["n1", "n2"], clusterUid: "", record } }],
  },
  (message) => Buffer.concat(encodeMessage(message)),
  decodeMessage,
);

const session = { sessionKey: 0x0102_0304_0506_0708n, sessionId: 9 };
const query = encode({ type: "get", key: "k" });
const leader = { id: "n2", address: "n2:1" };
const member: Required<MemberStatus> = {
  id: "n1",
  storageId: "a",
  address: "n1:1",
  learner: false,
  entriesBehind: 1,
  lastContactMs: 2,
  stalled: true,
  space: "low",
  zone: "east",
  isLeaving: true,
  clockOffsetMs: -3,
};
const status: Required<RemoteStatus> = {
  progress: "restores a snapshot",
  terms: [{ term: 2, firstIndex: 3 }],
  id: "n1",
  address: "n1:1",
  version: "1.2.3",
  clusterUid: "uid",
  stateMachine: "counter",
  role: "follower",
  currentTerm: 7,
  leaderHint: leader,
  commitIndex: 39,
  lastApplied: 38,
  firstIndex: 20,
  lastIndex: 43,
  snapshotIndex: 30,
  members: [member],
  waitingFor: "a reason",
  needsOperator: true,
  definition: { version: 2, failures: [{ name: "add", count: 3, agoMs: 4, message: "a bug" }] },
  failureTolerance: 1,
  traffic: { writes: 1, writeMs: 2, reads: 3, readMs: 4 },
  disk: { usedBytes: 5, freeBytes: 6, reserveBytes: 8, availableBytes: -9 },
  space: "full",
  verification,
  remark: "a remark",
};

/** The names are in the recordings, so they must not change. */
export const FORMATS: Readonly<Record<string, Format>> = {
  "peer message": peerMessages,
  "log entry": {
    examples: Object.values(ENTRIES).map((each) => [each.kind, encodeEntries([each])]),
    decode: decodeEntries,
  },
  request: format<RequestBody>(
    {
      propose: [{ command: { type: "plain", payload } }],
      read: [{ query }, { query, confirmation: { id: "n2", term: 7 } }],
      "lease-read": [{ query }],
      "local-read": [{ query }],
      status: [{}],
      ping: [{}],
      cancel: [{ query: encode([3, 4]) }],
      diagnose: [{}],
      members: [{ query: encodeMemberRequest({ type: "ready" }) }],
      backup: [{ part: 2 }],
      "local-backup": [{}],
      upload: [{ state: payload }],
    },
    (body) => Buffer.concat(encodeRequests([{ body }], 5)),
    decodeRequests,
  ),
  "member request": format<MemberRequest>(
    {
      change: [{ change: { add: [{ ...leader, learner: true }], remove: ["n3"] }, repeated: true }],
      cancel: [{}],
      bootstrap: [{}],
      restore: [{ stateMachine: "counter", index: 41, term: 3, time: 900, logBytes: 33 }],
      ready: [{}],
      transfer: [{ target: "n2", from: "n1" }],
      verify: [{}],
      repair: [{ from: ["n2"] }],
      "next-leader": [{ term: 3 }],
    },
    encodeMemberRequest,
    (bytes) => memberRequestFrom(decode(bytes)),
  ),
  response: format<NodeItem>(
    {
      done: [{ id: 5, index: 41, value: ["v", payload] }],
      failed: [
        { id: 5, error: new RaftError("RAFT_NOT_LEADER", "no", { outcome: "rejected", leader }) },
      ],
      waiting: [{ ids: [3, 4] }],
      cluster: [
        {
          clusterUid: "uid",
          addresses: ["n1:1"],
          stateMachine: "counter",
          sender: { ...leader, term: 3, spreadMs: 2 },
        },
      ],
      timeline: [{ index: 41, marks: [{ index: 30, hash: 77 }] }],
    },
    (item) => Buffer.concat([...encodeResponses([item])]),
    decodeResponses,
  ),
  status: {
    examples: [["status", encode(packStatus(status))]],
    decode: (bytes) => statusFrom(decode(bytes)),
  },
  "session command": format<SessionCommand>(
    {
      plain: [{ payload }],
      open: [{ sessionKey: session.sessionKey }],
      close: [session],
      command: [
        { ...session, sequence: 4, lowestOutstanding: 2, payload },
        { ...session, sequence: 4, lowestOutstanding: 2, count: 3, payload },
      ],
    },
    encodeSessionCommand,
    decodeSessionCommand,
  ),
  "session result": format<SessionResult<unknown>>(
    {
      applied: [{ index: 41, result: "r" }],
      opened: [{ sessionId: 9 }],
      closed: [{}],
      refused: [{ reason: "session-expired" }],
    },
    (result) => encode(packSessionResult(result)),
    (bytes) => sessionResultFrom(decode(bytes)),
  ),
  command: {
    examples: Object.values<readonly (readonly [StoreCommand, string])[]>(EXAMPLES)
      .flat()
      .map(([command]) => [command.type, encodeCommand(command)]),
    decode: (bytes) => decodeCommand(bytes, FORMAT_VERSION),
  },
};
