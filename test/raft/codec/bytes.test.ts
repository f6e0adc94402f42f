import * as fc from "fast-check";
import { expect, test } from "vitest";
import { ByteReader, ByteWriter } from "../../../src/raft/codec/bytes.ts";

interface Field {
  readonly value: unknown;
  readonly write: (writer: ByteWriter) => void;
  readonly read: (reader: ByteReader) => unknown;
}

function fieldOf<Value>(
  values: fc.Arbitrary<Value>,
  write: (writer: ByteWriter, value: Value) => void,
  read: (reader: ByteReader, value: Value) => unknown,
): fc.Arbitrary<Field> {
  return values.map((value) => ({
    value,
    write: (writer) => write(writer, value),
    read: (reader) => read(reader, value),
  }));
}

const field = fc.oneof(
  fieldOf(
    fc.nat(0xff),
    (to, value) => to.byte(value),
    (from) => from.byte(),
  ),
  fieldOf(
    fc.nat(0xffff),
    (to, value) => to.uint16(value),
    (from) => from.uint16(),
  ),
  fieldOf(
    fc.nat(0xffff_ffff),
    (to, value) => to.uint32(value),
    (from) => from.uint32(),
  ),
  fieldOf(
    fc.maxSafeNat(),
    (to, value) => to.integer(value),
    (from) => from.integer(),
  ),
  fieldOf(
    fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }),
    (to, value) => to.uint64(value),
    (from) => from.uint64(),
  ),
  fieldOf(
    fc.double(),
    (to, value) => to.double(value),
    (from) => from.double(),
  ),
  fieldOf(
    fc.uint8Array({ maxLength: 50 }),
    (to, value) => to.bytesOf(value),
    (from, { length }) => Uint8Array.from(from.bytes(length)),
  ),
  fieldOf(
    fc.string({ unit: "grapheme", maxLength: 50 }),
    (to, value) => to.text(value, Buffer.byteLength(value)),
    (from, value) => from.text(Buffer.byteLength(value)),
  ),
);

test("a reader returns the fields of a writer, whatever the writer's capacity", async () => {
  await fc.assert(
    fc.property(fc.array(field), fc.nat(200), (fields, capacity) => {
      const writer = new ByteWriter(capacity);
      for (const { write } of fields) write(writer);

      const reader = new ByteReader(writer.bytes);

      expect(fields.map(({ read }) => read(reader))).toEqual(fields.map(({ value }) => value));
      expect(reader.isAtEnd).toBe(true);
    }),
  );
});

test("reading past the end, or an integer of 2^53, throws RAFT_BAD_FRAME", () => {
  const invalid = expect.objectContaining({ code: "RAFT_BAD_FRAME" }) as Error;
  expect(() => new ByteReader(new Uint8Array(7)).integer()).toThrow(invalid);
  expect(() => new ByteReader(new Uint8Array(7)).text(8)).toThrow(invalid);
  expect(() => new ByteReader(Uint8Array.of(0, 32, 0, 0, 0, 0, 0, 0)).integer()).toThrow(invalid);
});
