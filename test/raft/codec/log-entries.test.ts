import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  decodeEntries,
  encodedSize,
  encodeEntries,
  verifyChecksums,
} from "../../../src/raft/codec/log-entries.ts";
import type { Configuration, Entry, RequestedChange } from "../../../src/core/types.ts";
import { isRaftError } from "../../../src/raft/errors.ts";

const number = fc.oneof(fc.nat(), fc.maxSafeNat());
const member = fc.record({
  id: fc.string({ minLength: 1, maxLength: 128 }),
  address: fc.string({ maxLength: 512 }),
});
const change: fc.Arbitrary<RequestedChange> = fc.record({
  add: fc.array(fc.record({ member, learner: fc.boolean() }), { maxLength: 3 }),
  remove: fc.array(fc.string({ minLength: 1, maxLength: 128 }), { maxLength: 3 }),
  state: fc.constantFrom("pending", "done", "cancelled"),
});
const configuration: fc.Arbitrary<Configuration> = fc.record(
  {
    clusterUid: fc.string({ maxLength: 128 }),
    voters: fc.array(member, { maxLength: 3 }),
    votersOutgoing: fc.array(member, { maxLength: 3 }),
    learners: fc.array(member, { maxLength: 3 }),
    change,
    removed: fc.array(fc.string({ minLength: 1, maxLength: 128 }), { minLength: 1, maxLength: 3 }),
  },
  { requiredKeys: ["clusterUid", "voters", "votersOutgoing", "learners"] },
);
const header = { index: number, term: number, time: number, encoded: fc.constant(undefined) };
const entry: fc.Arbitrary<Entry> = fc.oneof(
  fc.record({
    ...header,
    kind: fc.constant("command" as const),
    payload: fc.uint8Array({ maxLength: 300 }),
  }),
  fc.record({ ...header, kind: fc.constant("no-op" as const) }),
  fc.record({ ...header, kind: fc.constant("configuration" as const), configuration }),
);
const entries = fc.array(entry, { maxLength: 8 });

/** Returns the entries without their cached encoding, so that they can be compared. */
function plain(list: readonly Entry[]): unknown[] {
  return list.map((each) =>
    each.kind === "command"
      ? { ...each, encoded: undefined, payload: [...each.payload] }
      : { ...each, encoded: undefined },
  );
}

test("decodeEntries restores the entries that encodeEntries has encoded", async () => {
  await fc.assert(
    fc.property(entries, (list) => {
      expect(plain(decodeEntries(encodeEntries(list)))).toEqual(plain(list));
    }),
  );
});

test("decoded entries are encoded again without copying their bytes", async () => {
  await fc.assert(
    fc.property(entries, (list) => {
      const bytes = encodeEntries(list);
      const again = encodeEntries(decodeEntries(bytes));
      expect(Buffer.compare(again, bytes)).toBe(0);
      expect(list.length === 0 || again.buffer === bytes.buffer).toBe(true);
    }),
  );
});

test("parts and combinations of encoded batches are encoded correctly", async () => {
  await fc.assert(
    fc.property(entries, entries, fc.nat(8), (first, second, cut) => {
      encodeEntries(first);
      const mixed = [...first.slice(cut), ...second];
      expect(plain(decodeEntries(encodeEntries(mixed)))).toEqual(plain(mixed));
    }),
  );
});

test("decodeEntries rejects bytes that end within an entry", async () => {
  await fc.assert(
    fc.property(fc.array(entry, { minLength: 1, maxLength: 3 }), (list) => {
      const bytes = encodeEntries(list);
      const ends = new Set([0]);
      let end = 0;
      for (const each of list) ends.add((end += encodedSize(each)));
      const lengths = Array.from({ length: bytes.length }, (_, length) => length);
      const accepted = lengths.filter((length) => !refused(bytes.subarray(0, length)));
      expect(accepted).toEqual([...ends].filter((length) => length < bytes.length));
    }),
    { numRuns: 30 },
  );
});

test.each([
  ["a cluster uid", { clusterUid: "u".repeat(129) }],
  ["an id", { voters: [{ id: "n".repeat(129), address: "" }] }],
  ["an address", { learners: [{ id: "n", address: "a".repeat(513) }] }],
])("decodeEntries rejects a configuration with %s that is too long", (_, part) => {
  const value = { clusterUid: "", voters: [], votersOutgoing: [], learners: [], ...part };
  const id = { index: 1, term: 1, time: 0 };
  const bytes = encodeEntries([
    { ...id, kind: "configuration", configuration: value, encoded: undefined },
  ]);
  expect(refused(bytes)).toBe(true);
});

test("rule 71: encoded entries with any flipped bit are rejected", async () => {
  await fc.assert(
    fc.property(fc.array(entry, { minLength: 1, maxLength: 2 }), fc.nat(), (list, at) => {
      const bytes = Buffer.from(encodeEntries(list));
      const bit = at % (bytes.length * 8);
      bytes.writeUInt8((bytes[bit >> 3] ?? 0) ^ (1 << (bit & 7)), bit >> 3);
      expect(refused(bytes)).toBe(true);
    }),
    { numRuns: 1000 },
  );
});

function refused(bytes: Uint8Array): boolean {
  try {
    verifyChecksums(decodeEntries(bytes));
    return false;
  } catch (error) {
    return isRaftError(error, "RAFT_BAD_FRAME");
  }
}
