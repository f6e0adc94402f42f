/** Tests that texts and bytes are decoded unchanged, whatever the service does with its own msgpackr. */

import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { isDeepStrictEqual, promisify } from "node:util";
import { expect, test } from "vitest";
import { decode, encode } from "../../../src/raft/codec/msgpack.ts";

const path = (name: string): string => fileURLToPath(new URL(`../../../${name}`, import.meta.url));

/** Runs a program that has our `decode` and `encode`, and returns the JSON that it prints. */
async function outputOf(program: string): Promise<unknown> {
  const codec = JSON.stringify(path("dist/src/raft/codec/msgpack.js"));
  const { stdout } = await promisify(execFile)(
    process.execPath,
    ["--input-type=module", "--eval", `import { decode, encode } from ${codec}; ${program}`],
    { cwd: path(".") },
  );
  return JSON.parse(stdout);
}

function isChanged(text: string): boolean {
  const values = [text, 5, { [text]: text }, text];
  const [bytes, ...decoded] = decode(encode([Buffer.from(text), ...values])) as [Uint8Array];
  return !isDeepStrictEqual(decoded, values) || !Buffer.from(text).equals(bytes);
}

test("texts and bytes of each length are decoded unchanged", () => {
  const starts = ["", "\uFEFF", "\uFEFF\uFEFF", "\u00e4"];
  const lengths = [0, 1, 12, 13, 28, 29, 61, 62, 63, 64, 100, 252, 253, 300, 70_000];
  const texts = starts.flatMap((start) => lengths.map((length) => start + "x".repeat(length)));

  expect(texts.filter(isChanged).map(({ length }) => length)).toEqual([]);
});

// That decoder (msgpackr-extract 3.0.7) can return wrong texts while another thread loads it.
test("the native decoder of msgpackr is not used, even if the service has loaded it", async () => {
  const calls = await outputOf(`
    import { createRequire } from "node:module";
    const native = createRequire(import.meta.url)("msgpackr-extract");
    const { extractStrings } = native;
    let calls = 0;
    native.extractStrings = (...values) => ((calls += 1), extractStrings(...values));
    const { unpack } = await import("msgpackr");
    const bytes = encode("x".repeat(200));
    decode(bytes);
    const ours = calls;
    unpack(bytes);
    console.log(JSON.stringify({ ours, ofService: calls - ours }));
  `);

  expect(calls).toEqual({ ours: 0, ofService: 1 });
});

test("an extension that the service adds to msgpackr does not change our bytes", async () => {
  const bytes = await outputOf(`
    import { addExtension } from "msgpackr";
    addExtension({ Class: Uint8Array, type: 1, write: () => "other", read: (value) => value });
    console.log(JSON.stringify([...encode(Uint8Array.of(7))]));
  `);

  expect(bytes).toEqual([0xc4, 1, 7]);
});

test("the codec works in the development server of Vite with ssr.noExternal", async () => {
  const decoded = await outputOf(`
    import { createViteServer } from "vitest/node";
    const server = await createViteServer({
      configFile: false,
      logLevel: "silent",
      ssr: { noExternal: true },
      optimizeDeps: { noDiscovery: true },
      server: { middlewareMode: true, ws: false, watch: null },
    });
    const codec = await server.ssrLoadModule("/dist/src/raft/codec/msgpack.js");
    console.log(JSON.stringify(codec.decode(encode(["text"]))));
    await server.close();
  `);

  expect(decoded).toEqual(["text"]);
});

// This needs a new process. Other tests may have left a buffer that is small enough to stay, and has room for the value.
test("the buffer for a large value is not used for later ones", async () => {
  const bytes = await outputOf(`
    encode("x".repeat(4 * 2 ** 20));
    console.log(encode(1).buffer.byteLength);
  `);

  expect(bytes).toBeLessThan(2 ** 20);
});
