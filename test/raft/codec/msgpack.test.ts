/** Tests that texts and bytes are decoded unchanged, with and without the native part of msgpackr, which another package in the process can load. */
// @module-tag slow

import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { encode } from "../../../src/raft/codec/msgpack.ts";

const path = (name: string): string => fileURLToPath(new URL(`../../../${name}`, import.meta.url));

/** Prints whether the native part is used, and the lengths of the texts that are changed. */
const PROGRAM = `
import { isDeepStrictEqual } from "node:util";
import { isNativeAccelerationEnabled } from "msgpackr";
import { decode, encode } from ${JSON.stringify(path("dist/src/raft/codec/msgpack.js"))};

const starts = ["", "\\uFEFF", "\\uFEFF\\uFEFF", "\\u00e4"];
const lengths = [0, 1, 12, 13, 28, 29, 61, 62, 63, 64, 100, 252, 253, 300, 70_000];
const texts = starts.flatMap((start) => lengths.map((length) => start + "x".repeat(length)));
const isChanged = (text) => {
  const values = [text, 5, { [text]: text }, text];
  const [bytes, ...decoded] = decode(encode([Buffer.from(text), ...values]));
  return !isDeepStrictEqual(decoded, values) || Buffer.compare(bytes, Buffer.from(text)) !== 0;
};
const changed = texts.filter(isChanged).map(({ length }) => length);
console.log(JSON.stringify({ isNative: isNativeAccelerationEnabled, changed }));
`;

async function outputWith(environment: NodeJS.ProcessEnv): Promise<unknown> {
  const { stdout } = await promisify(execFile)(
    process.execPath,
    ["--input-type=module", "--eval", PROGRAM],
    { cwd: path("."), env: { ...process.env, ...environment } },
  );
  return JSON.parse(stdout);
}

test("values are decoded unchanged on a machine with all packages", async () => {
  expect(await outputWith({})).toMatchObject({ changed: [] });
});

test("values are decoded unchanged on a machine without the native part of msgpackr", async () => {
  const environment = { MSGPACKR_NATIVE_ACCELERATION_DISABLED: "true" };
  expect(await outputWith(environment)).toEqual({ isNative: false, changed: [] });
});

test("the buffer for a large value is not used for later ones", () => {
  encode("x".repeat(4 * 2 ** 20));

  expect(encode(1).buffer.byteLength).toBeLessThan(2 ** 20);
});
