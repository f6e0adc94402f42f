/** Members refuse a runtime whose `JSON.parse` returns wrong field names, and clients warn of it. */

import { expect, test } from "vitest";
import { run } from "../../store/embed/application.ts";

/** Imitates the bug, which needs an earlier call with a backslash. The member's thread loads this as the file of its modules. */
const runtimeWith = (hasBug: boolean): string => String.raw`
  import { defineModule } from "quorate";

  export const idle = defineModule("idle", { tables: {} });
  const { parse } = JSON;
  const seen = new Set();
  if (${String(hasBug)})
    JSON.parse = (text, ...rest) => {
      const wrong = String(text).replace('"\\n":', '"\\\\":');
      seen.add(text);
      return parse(seen.has(wrong) ? wrong : text, ...rest);
    };`;

const MEMBERS = {
  embed: `embed({ logger, modules: new URL("./runtime.js", import.meta.url) })`,
  "embed without a thread": `embed({ logger, thread: false })`,
  replicate: `replicate({ name: "test", initial: {}, commands: {}, logger })`,
};

const CLIENTS = {
  connect: `for (const _ of [1, 2]) await connect({ endpoints: ["127.0.0.1:1"], logger }).close();`,
  RaftClient: `console.warn = console.log; await RaftClient.connect("127.0.0.1:1").close();`,
};

const programOf = (member: string): string => `
  await ${member}.then(
    (started) => started.close().then(() => console.log("started")),
    (error) => console.log("refused:", error.code, error.message),
  );`;

function warningsOf(program: string, hasBug: boolean): Promise<string> {
  const main = `
    import "./runtime.js";
    import { connect, embed } from "quorate";
    import { RaftClient } from "quorate/raft/client";
    import { replicate } from "quorate/raft";

    const logger = { info() {}, warn: console.log, error: console.log };
    ${program}`;
  return run({ "runtime.js": runtimeWith(hasBug), "main.js": main }, "main.js");
}

test.each(Object.entries(MEMBERS))(
  "%s refuses to start, and says which Node to install",
  async (_, member) => {
    expect(await warningsOf(programOf(member), true)).toMatch(
      /refused: RAFT_UNSUPPORTED JSON.parse .* Install Node 26.13/,
    );
  },
);

test.each(Object.entries(CLIENTS))("%s logs once which Node to install", async (_, program) => {
  expect((await warningsOf(program, true)).match(/JSON.parse .* Install Node 26.13/g)).toHaveLength(
    1,
  );
});

test("the real runtime is refused only if it has the bug, and the probe changes no other object", async () => {
  const program = String.raw`
    ${programOf(MEMBERS.embed)}
    const hasLineFeed = (first) => "\n" in JSON.parse(JSON.stringify({ [first]: 0, "\n": 0 }));
    const kept = JSON.parse('{"a":0,"\\\\":0}');
    console.log("has the bug:", !hasLineFeed("a"), "harmless:", hasLineFeed("b"));`;

  const output = await warningsOf(program, false);

  expect(output).toContain(`has the bug: ${!output.includes("started")} harmless: true`);
});
