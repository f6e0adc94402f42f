/** Large inputs and results, in a process with a heap of 128 MiB. Each gets an error, and the member goes on. */

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";

async function outputOf(program: string): Promise<string> {
  const code = `
    import { memoryStorage, replicate } from "quorate/raft";
    import { RaftClient } from "quorate/raft/client";
    import { z } from "zod";
    const run = (state) => (state.count += 1);
    const large = (state) => Buffer.alloc(2 ** 20, run(state) % 26 + 97).toString();
    const store = (state) => void (state.text = large(state));
    const commands = { any: run, large, store, numbers: { input: z.array(z.number()), run } };
    const v1 = { name: "test", initial: { count: 0 }, commands, query: (state) => state.text };
    const logger = { debug() {}, info() {}, warn() {}, error: console.error };
    const options = { storage: memoryStorage(), timeoutMs: 120_000, logger };
    const member = await replicate({ ...v1, version: 2, previous: v1, ...options });
    const codeOf = (call) => call.then(() => "ok", ({ code }) => code);
    const many = async (input) => {
      const stop = new AbortController();
      const calls = Array.from({ length: 1000 }, () => codeOf(member.propose("any", input, { signal: stop.signal })));
      stop.abort();
      return [...new Set(await Promise.all(calls))].join();
    };
    console.log(await (async () => { ${program} })(), await codeOf(member.propose("any")));
    await member.close();`;
  const flags = ["--max-old-space-size=128", "--input-type=module", "--eval", code];
  return (await promisify(execFile)(process.execPath, flags)).stdout.trim();
}

test.each([
  ["millions of dates", 'member.propose("any", Array(3e6).fill(new Date()))'],
  ["a million items that its schema refuses", 'member.propose("numbers", Array(1e6).fill("x"))'],
  [
    "millions of objects as text",
    'member.node.propose(Buffer.from(`+any\\t[${"{},".repeat(26e5)}0]`))',
  ],
])("an input with %s is too large", async (_, call) => {
  const output = await outputOf(`await member.ready(); return codeOf(${call});`);

  expect(output).toBe("RAFT_TOO_LARGE ok");
});

test.each(["await member.ready();", ""])(
  "1,000 calls of 1 MiB overload it after %j",
  async (start) => {
    const output = await outputOf(`${start} return many(Array(1000).fill("x".repeat(1000)));`);

    expect(output).toBe("RAFT_ABORTED,RAFT_OVERLOADED ok");
  },
);

test.each([
  ["return", "large"],
  ["store", "store"],
])(
  "1,000 calls that each %s 1 MiB succeed or have no effect, and small ones go on",
  async (_, name) => {
    const output = await outputOf(`
    await member.ready();
    const names = Array.from({ length: 2000 }, (_, n) => (n % 2 === 0 ? "${name}" : "any"));
    const codes = await Promise.all(names.map((name) => codeOf(member.propose(name))));
    const seen = new Set(codes.map((code, n) => names[n] + " " + code));
    const successes = codes.filter((code) => code === "ok").length;
    return [...seen, successes === (await member.read((state) => state.count))].join();`);

    expect(output).toBe(`${name} ok,any ok,${name} RAFT_OVERLOADED,true ok`);
  },
);

test.each([
  ["local", "member.watch((state) => state.text)"],
  ["remote", "client.watch()"],
])("200 %s watches do not keep answers of 1 MiB while they wait", async (_, watch) => {
  const output = await outputOf(`
    await member.propose("store");
    const endpoints = [member.node.status().members[0].address];
    await using client = RaftClient.connect({ endpoints, stateMachine: "test", timeoutMs: 120_000 });
    const lengthOfNext = (watch) => watch.next().then(({ value }) => (value.answer ?? value).length);
    const lengths = [];
    for (let count = 0; count < 200; count += 1) {
      const watch = ${watch};
      await lengthOfNext(watch);
      lengths.push(lengthOfNext(watch));
    }
    await member.propose("store");
    return [...new Set(await Promise.all(lengths))].join();`);

  expect(output).toBe(`${2 ** 20} ok`);
});
