import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { MAX_LISTED_MEMBERS } from "../../../src/core/bootstrap.ts";
import type { Configuration, Entry, EntryId, SnapshotMeta } from "../../../src/core/types.ts";
import { encodedSize } from "../../../src/raft/codec/log-entries.ts";
import { frameOf, FrameParser } from "../../../src/raft/transport/frame.ts";
import { decodeMessage, encodeMessage, isBulk } from "../../../src/raft/transport/messages.ts";
import type { PeerMessage } from "../../../src/raft/interfaces/transport.ts";
import { plain } from "../../../src/raft/conformance/cases.ts";
import { codeOf } from "./fixtures.ts";

const integer = fc.maxSafeNat();
const text = fc.string({ unit: "grapheme", maxLength: 20 });
const name = fc.string({ unit: "grapheme", minLength: 1, maxLength: 20 });
const TERM = 1000;
const NO_MEMBERS: Configuration = {
  clusterUid: "",
  voters: [],
  votersOutgoing: [],
  learners: [],
};

const entryId: fc.Arbitrary<EntryId> = fc.oneof(
  fc.constant({ term: 0, index: 0 }),
  fc.record({
    term: fc.integer({ min: 1, max: TERM }),
    index: fc.integer({ min: 1, max: 2 ** 50 }),
  }),
);

const member = fc.record({ id: name, address: text });
const configuration: fc.Arbitrary<Configuration> = fc.record({
  clusterUid: text,
  voters: fc.array(member, { maxLength: 3 }),
  votersOutgoing: fc.array(member, { maxLength: 2 }),
  learners: fc.array(member, { maxLength: 2 }),
});

const snapshot: fc.Arbitrary<SnapshotMeta> = fc
  .tuple(name, entryId, integer, fc.nat(), configuration)
  .map(([id, lastIncluded, time, index, value]) => ({
    id: lastIncluded.index === 0 ? "" : id,
    lastIncluded,
    time,
    configuration: { index: Math.min(index, lastIncluded.index), configuration: value },
  }));

const content = fc.oneof(
  fc.uint8Array({ maxLength: 50 }).map((payload) => ({ kind: "command" as const, payload })),
  fc.constant({ kind: "no-op" as const }),
  configuration.map((value) => ({ kind: "configuration" as const, configuration: value })),
);

function entriesAfter(prevLog: EntryId, contents: readonly object[], times: number): Entry[] {
  return contents.map(
    (each, at) =>
      ({
        index: prevLog.index + 1 + at,
        term: Math.min(TERM, Math.max(1, prevLog.term) + at),
        time: times,
        encoded: undefined,
        ...each,
      }) as Entry,
  );
}

const header = { from: name, to: name, term: fc.integer({ min: TERM, max: 2 ** 53 - 1 }) };
const of = <Type extends string>(type: Type): fc.Arbitrary<Type> => fc.constant(type);

const bootstrapMessage = fc
  .record({
    id: name,
    names: fc.array(text, { maxLength: 4 }),
    record: fc.option(
      fc.record({
        clusterUid: name,
        attempt: fc.integer({ min: 1, max: 2 ** 50 }),
        members: fc.array(member, { minLength: 1, maxLength: 3 }),
      }),
      { nil: undefined },
    ),
    clusterUid: text,
  })
  .map((state) => ({ type: "Bootstrap" as const, from: state.id, to: "n2", state }));

const message: fc.Arbitrary<PeerMessage> = fc.oneof(
  bootstrapMessage,
  fc.record({ type: of("PreVote"), ...header, lastLog: entryId }),
  fc.record({ type: of("PreVoteResponse"), ...header, voteGranted: fc.boolean() }),
  fc.record({
    type: of("RequestVote"),
    ...header,
    lastLog: entryId,
    leadershipTransfer: fc.boolean(),
  }),
  fc.record({ type: of("RequestVoteResponse"), ...header, voteGranted: fc.boolean() }),
  fc
    .tuple(fc.record(header), entryId, integer, fc.array(content, { maxLength: 5 }), integer)
    .map(([base, prevLog, leaderCommit, contents, time]) => ({
      type: "AppendEntries" as const,
      ...base,
      prevLog,
      leaderCommit,
      entries: entriesAfter(prevLog, contents, time),
    })),
  fc.record({
    type: of("AppendEntriesResponse"),
    ...header,
    success: fc.constant(true as const),
    matchIndex: integer,
  }),
  fc.record({
    type: of("AppendEntriesResponse"),
    ...header,
    success: fc.constant(false as const),
    prevLogIndex: integer,
    hint: entryId,
  }),
  fc.record({
    type: of("Heartbeat"),
    ...header,
    leaderCommit: integer,
    promise: fc.boolean(),
    round: integer,
    time: integer,
  }),
  fc.record({
    type: of("HeartbeatResponse"),
    ...header,
    round: integer,
    busy: fc.boolean(),
    ineligible: fc.boolean(),
    promiseMs: fc.nat(),
    lastApplied: integer,
  }),
  fc.record({ type: of("InstallSnapshot"), ...header, snapshot }),
  fc.record({ type: of("InstallSnapshotResponse"), ...header, matchIndex: integer }),
  fc.record({ type: of("TimeoutNow"), ...header }),
  fc.record({ type: of("ReadIndex"), ...header, request: integer, lease: fc.boolean() }),
  fc.record({
    type: of("ReadIndexResponse"),
    ...header,
    request: integer,
    index: integer,
    leaderCommit: integer,
  }),
  fc.record({
    type: of("SnapshotChunk"),
    ...header,
    snapshot,
    chunk: integer,
    done: fc.boolean(),
    data: fc.uint8Array({ maxLength: 100 }),
  }),
  fc.record({ type: of("SnapshotChunkResponse"), ...header, snapshotId: text, next: integer }),
  fc.record({ type: of("StateRequest"), ...header, minIndex: integer }),
  fc.record({ type: of("ClockQuestion"), from: header.from, to: header.to, askedAt: integer }),
  fc.record({
    type: of("ClockReport"),
    from: header.from,
    to: header.to,
    askedAt: integer,
    wallTime: integer,
  }),
  fc.record({
    type: of("SpaceReport"),
    ...header,
    level: fc.constantFrom("ok", "low", "full", "exhausted"),
    windowBytes: integer,
    lastApplied: integer,
    refusesSnapshots: fc.boolean(),
  }),
);

function bytesIn(hex: string): Buffer {
  return Buffer.from(hex.replaceAll(" ", ""), "hex");
}

function bodyOf(value: PeerMessage): Buffer {
  return Buffer.concat(encodeMessage(value));
}

/** Returns the decoded message, or "RAFT_BAD_FRAME". */
function attempt(body: Uint8Array): PeerMessage | string {
  return codeOf(() => decodeMessage(body));
}

test("decoding an encoded message returns the same message", async () => {
  await fc.assert(
    fc.property(message, (value) => {
      expect(plain(decodeMessage(bodyOf(value)))).toEqual(plain(value));
    }),
    { numRuns: 500 },
  );
});

function sizeOf(entries: readonly Entry[]): number {
  return entries.reduce((sum, entry) => sum + encodedSize(entry), 0);
}

test("decoding a truncated message throws RAFT_BAD_FRAME", async () => {
  await fc.assert(
    fc.property(message, (value) => {
      const body = bodyOf(value);
      for (let length = 0; length < body.length; length += 1) {
        const cut = body.subarray(0, length);
        // Truncated snapshot data is still valid. The frame detects this case by its length.
        if (value.type === "SnapshotChunk" && length >= body.length - value.data.length) continue;
        // The same holds if complete entries are missing at the end.
        if (value.type === "AppendEntries" && length >= body.length - sizeOf(value.entries)) {
          continue;
        }
        expect(attempt(cut)).toBe("RAFT_BAD_FRAME");
      }
    }),
    { numRuns: 60 },
  );
});

test("decoding a message with additional bytes throws RAFT_BAD_FRAME", async () => {
  await fc.assert(
    fc.property(message, fc.uint8Array({ minLength: 1, maxLength: 40 }), (value, rest) => {
      // Here they would be additional snapshot data.
      fc.pre(value.type !== "SnapshotChunk");
      expect(attempt(Buffer.concat([bodyOf(value), rest]))).toBe("RAFT_BAD_FRAME");
    }),
  );
});

test("a framed message with a flipped bit is never returned by the frame parser", async () => {
  await fc.assert(
    fc.property(message, fc.nat(), (value, seed) => {
      const bytes = Buffer.concat(frameOf(encodeMessage(value)).parts);
      const bit = seed % (bytes.length * 8);
      bytes[bit >> 3] = (bytes[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      const parser = new FrameParser(100_000);
      parser.push(bytes);
      expect(["RAFT_BAD_FRAME", undefined]).toContain(codeOf(() => parser.next()));
    }),
    { numRuns: 1000 },
  );
});

function isOutcome(outcome: PeerMessage | string): boolean {
  return outcome === "RAFT_BAD_FRAME" || typeof outcome === "object";
}

test("decoding damaged or random bytes returns a message or throws RAFT_BAD_FRAME", async () => {
  const damaged = fc.tuple(message, fc.array(fc.tuple(fc.nat(), fc.nat(255)), { maxLength: 4 }));
  await fc.assert(
    fc.property(damaged, ([value, changes]) => {
      const body = bodyOf(value);
      for (const [at, byte] of changes) body[at % body.length] = byte;
      expect(attempt(body)).toSatisfy(isOutcome);
    }),
    { numRuns: 1000 },
  );
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
      expect(attempt(bytes)).toSatisfy(isOutcome);
    }),
  );
});

test("decoded entries are views of the received bytes", () => {
  const body = bodyOf(append([command(5, 2)]));
  const decoded = decodeMessage(body);
  expect(decoded.type === "AppendEntries" && decoded.entries[0]?.encoded?.block.buffer).toBe(
    body.buffer,
  );
});

test("rule 68: entries are encoded only once, even if they are sent twice", () => {
  const value = append([command(5, 2), command(6, 2)]);
  const first = encodeMessage(value).at(-1);
  const second = encodeMessage(value).at(-1);
  expect(second?.buffer).toBe(first?.buffer);
  expect(second?.byteOffset).toBe(first?.byteOffset);
});

function command(index: number, term: number): Entry {
  return { kind: "command", index, term, time: 1, payload: Buffer.from("x"), encoded: undefined };
}

function append(entries: readonly Entry[], term = 3): PeerMessage {
  const prevLog = { term: 2, index: 4 };
  return { type: "AppendEntries", from: "a", to: "b", term, prevLog, leaderCommit: 0, entries };
}

/** Returns a message with this bootstrap record. */
function bootstrap({
  names = ["a"],
  uid = "uid",
  members = [{ id: "a/1", address: "a:1" }],
}): PeerMessage {
  const record = { clusterUid: uid, attempt: 1, members };
  const state = { id: "a/1", names, record, clusterUid: "" };
  return { type: "Bootstrap", from: "a/1", to: "b", state };
}

describe("invalid messages", () => {
  const base = { from: "a", to: "b", term: 3 };
  const meta: SnapshotMeta = {
    id: "s",
    lastIncluded: { term: 2, index: 4 },
    time: 1,
    configuration: { index: 4, configuration: NO_MEMBERS },
  };
  const long = "x".repeat(1025);
  const tooMany = Array.from({ length: MAX_LISTED_MEMBERS + 1 }, (_, at) => ({
    id: `n${at}`,
    address: "a:1",
  }));

  test.each<readonly [string, PeerMessage]>([
    ["term 0", { type: "TimeoutNow", ...base, term: 0 }],
    ["a granted vote in term 0", { type: "PreVoteResponse", ...base, term: 0, voteGranted: true }],
    ["a negative term", { type: "TimeoutNow", ...base, term: -1 }],
    ["a term of 2^53 (rule 67)", { type: "TimeoutNow", ...base, term: 2 ** 53 }],
    [
      "a round of 2^60",
      {
        type: "HeartbeatResponse",
        ...base,
        round: 2 ** 60,
        busy: false,
        ineligible: false,
        promiseMs: 0,
        lastApplied: 0,
      },
    ],
    [
      "term 0 in a heartbeat",
      { type: "Heartbeat", ...base, term: 0, leaderCommit: 0, promise: false, round: 1, time: 1 },
    ],
    ["a fraction as an index", { type: "StateRequest", ...base, minIndex: 0.5 }],
    ["a number as a vote", { type: "RequestVoteResponse", ...base, voteGranted: 1 as never }],
    ["a snapshot of a later term", { type: "InstallSnapshot", ...base, term: 1, snapshot: meta }],
    [
      "a snapshot id of more than 1024 characters",
      { type: "SnapshotChunkResponse", ...base, snapshotId: long, next: 0 },
    ],
    ["an empty sender", { type: "TimeoutNow", ...base, from: "" }],
    ["a server id of more than 1024 characters", { type: "TimeoutNow", ...base, to: long }],
    ["term 0 at index 1", { type: "PreVote", ...base, lastLog: { term: 0, index: 1 } }],
    ["term 1 at index 0", { type: "PreVote", ...base, lastLog: { term: 1, index: 0 } }],
    [
      "a last log term above the message's term",
      { type: "PreVote", ...base, lastLog: { term: 4, index: 1 } },
    ],
    ["a gap between entries", append([command(5, 2), command(7, 2)])],
    ["entries that do not follow prevLog", append([command(6, 2)])],
    [
      "an entry whose term is lower than that of the previous entry",
      append([command(5, 3), command(6, 2)]),
    ],
    ["an entry whose term is lower than that of prevLog", append([command(5, 1)])],
    ["an entry whose term exceeds the leader's term", append([command(5, 4)])],
    [
      "a snapshot chunk of more than 128 KiB",
      {
        type: "SnapshotChunk",
        ...base,
        snapshot: meta,
        chunk: 0,
        done: false,
        data: Buffer.alloc(128 * 1024 + 1),
      },
    ],
    [
      "a snapshot without an id",
      { type: "InstallSnapshot", ...base, snapshot: { ...meta, id: "" } },
    ],
    [
      "a configuration that is newer than its snapshot",
      {
        type: "InstallSnapshot",
        ...base,
        snapshot: { ...meta, configuration: { ...meta.configuration, index: 5 } },
      },
    ],
    [
      "a member address of more than 1024 characters",
      {
        type: "InstallSnapshot",
        ...base,
        snapshot: {
          ...meta,
          configuration: {
            index: 4,
            configuration: { ...NO_MEMBERS, voters: [{ id: "a", address: long }] },
          },
        },
      },
    ],
    ["a list of too many members", bootstrap({ names: tooMany.map(({ id }) => id) })],
    ["a bootstrap record of too many members", bootstrap({ members: tooMany })],
    ["a bootstrap record without members", bootstrap({ members: [] })],
    ["a bootstrap record without a cluster uid", bootstrap({ uid: "" })],
  ])("decoding a message with %s throws RAFT_BAD_FRAME", (_name, value) => {
    expect(attempt(bodyOf(value))).toBe("RAFT_BAD_FRAME");
  });

  test("a bootstrap message with the maximum number of members is decoded", () => {
    const members = tooMany.slice(1);
    const value = bootstrap({ names: members.map(({ id }) => id), members });
    expect(decodeMessage(bodyOf(value))).toEqual(value);
  });

  /** A heartbeat from "a" to "b" in term 3, with leaderCommit 1, a promise, round 2 and time 3. The tests below change some of its bytes. */
  const HEARTBEAT =
    "0000000000000008 0000000000000000 00000001 61 00000001 62 0000000000000003 0000000000000001 01 0000000000000002 0000000000000003";
  test("the encoding of a heartbeat never changes", () => {
    const heartbeat: PeerMessage = {
      type: "Heartbeat",
      ...base,
      leaderCommit: 1,
      promise: true,
      round: 2,
      time: 3,
    };
    expect(bodyOf(heartbeat)).toEqual(bytesIn(HEARTBEAT));
    expect(decodeMessage(bytesIn(HEARTBEAT))).toEqual(heartbeat);
  });

  test.each<readonly [string, string]>([
    ["an unknown message type", HEARTBEAT.replace("08", "ff")],
    ["an unknown group", HEARTBEAT.replace("8 0000000000000000", "8 0000000000000001")],
    ["a missing field", HEARTBEAT.slice(0, -16)],
    ["a truncated field", HEARTBEAT.slice(0, -2)],
    ["an additional byte", `${HEARTBEAT} 00`],
    ["a truncated server id", HEARTBEAT.replace("00000001 62", "ffffffff 62")],
    ["an empty server id", HEARTBEAT.replace("00000001 62", "00000000")],
  ])("decoding a heartbeat with %s throws RAFT_BAD_FRAME", (_name, bytes) => {
    expect(attempt(bytesIn(bytes))).toBe("RAFT_BAD_FRAME");
  });

  test.each([[0], [1], [2], [255]])(
    "a flag with the value %d is refused unless it is 0 or 1",
    (flag) => {
      const body = bodyOf({ type: "ReadIndex", ...base, request: 1, lease: true });
      body[body.length - 1] = flag;
      const read = { type: "ReadIndex", ...base, request: 1, lease: flag === 1 };
      expect(attempt(body)).toEqual(flag < 2 ? read : "RAFT_BAD_FRAME");
    },
  );
});

test("server ids are decoded correctly even if there are more than the cache can hold", () => {
  const names = Array.from({ length: 40 }, (_, n) => `server-${n}`);
  for (const from of [...names, ...names.toReversed(), "server-4", "server-", "x".repeat(100)]) {
    const value: PeerMessage = { type: "TimeoutNow", from, to: "ü", term: 1 };
    expect(decodeMessage(bodyOf(value))).toEqual(value);
    expect(decodeMessage(bodyOf(value))).toEqual(value);
  }
});

test("every AppendEntries is bulk, even without entries, and a TimeoutNow is not", () => {
  expect(isBulk(append([command(5, 2)]))).toBe(true);
  expect(isBulk(append([]))).toBe(true);
  expect(isBulk({ type: "TimeoutNow", from: "a", to: "b", term: 1 })).toBe(false);
});
