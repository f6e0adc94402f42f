import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { gapsIn, linesOf, uncalledIn } from "../../../sim/tools/coverage/lines.ts";
import { LISTED, mustBeCalled, NOT_SIMULATED } from "../../../sim/tools/coverage/scope.ts";
import { pathsIn } from "../../support/paths.ts";

const SCRIPT = ['import "a";', "if (x) {", "  one();", "  two();", "}", "three();"].join("\n");

/** Each line of the script comes from the next but one line of its source. */
const MAP = {
  version: 3,
  file: "a.js",
  sources: ["a.ts"],
  sourcesContent: [],
  sourceRoot: "",
  names: [],
  mappings: "AAAA;AAEA;AAEA;AAEA;AAEA;AAEA",
};

const WHOLE = { startOffset: 0, endOffset: SCRIPT.length, count: 1 };
const BLOCK = { startOffset: SCRIPT.indexOf("{"), endOffset: SCRIPT.indexOf("}") + 1, count: 0 };

test("only lines of code count, and the innermost range says whether they have run", () => {
  const lines = linesOf(SCRIPT, MAP, [[BLOCK, WHOLE]]);

  expect(lines.map(({ number }) => number)).toEqual([3, 5, 7, 11]);
  expect(gapsIn(lines)).toBe("5-7");
});

test("a line has run if any thread has run it, and not if no thread has loaded its file", () => {
  expect(gapsIn(linesOf(SCRIPT, MAP, [[WHOLE, BLOCK], [WHOLE]]))).toBe("");
  expect(gapsIn(linesOf(SCRIPT, MAP, []))).toBe("3-11");
});

test("the first line of an exported function has not run unless the function is called", () => {
  const script = "export function unused() {\n  one();\n}";
  const unused = { startOffset: script.indexOf("function"), endOffset: script.length, count: 0 };

  expect(gapsIn(linesOf(script, MAP, [[WHOLE, unused]]))).toBe("1-3");
});

test("all files that are said not to be simulated exist", () => {
  const paths = pathsIn("src");
  const starts = Object.values(NOT_SIMULATED).flat();

  expect(starts.filter((start) => !paths.some((path) => path.startsWith(start)))).toEqual([]);
});

/** Returns a script with these functions, and its coverage in a thread that has called some of them. */
function scriptOf(texts: Readonly<Record<string, string>>) {
  const script = Object.values(texts).join("\n");
  const thread = (...called: string[]) =>
    Object.entries(texts).map(([functionName, text]) => {
      const [startOffset, count] = [script.indexOf(text), Number(called.includes(functionName))];
      return {
        functionName,
        ranges: [{ startOffset, endOffset: startOffset + text.length, count }],
      };
    });
  return { script, thread };
}

test("a function is uncalled only if no thread has called it", () => {
  const { script, thread } = scriptOf({ a: "() => one()", b: "() => two()", c: "() => three()" });

  expect(uncalledIn(script, [thread("a"), thread("b")])).toEqual(["c"]);
});

test("functions without a name, and those that do nothing, are not reported as uncalled", () => {
  const { script, thread } = scriptOf({
    "": "() => one()",
    "<instance_members_initializer>": "field = two()",
    resolve: "(value) => undefined",
    ignore: "function ignore() { }",
    isDue: "() => true && three()",
  });

  expect(uncalledIn(script, [thread()])).toEqual(["isDue"]);
});

test("a function must be called unless its file is not simulated, or the list has it for this file", () => {
  expect(mustBeCalled("raft/transport/tcp.ts", "send")).toBe(false);
  expect(mustBeCalled("core/raft.ts", "clone")).toBe(false);
  expect(mustBeCalled("core/raft.ts", "cloneAll")).toBe(true);
  expect(mustBeCalled("core/log.ts", "clone")).toBe(true);
  expect(mustBeCalled("core/raft.ts", "*")).toBe(true);
});

test("all functions that need not be called exist", () => {
  const missing = LISTED.filter(([path, name]) => {
    const text = readFileSync(new URL(`../../../src/${path}`, import.meta.url), "utf8");
    return name !== "*" && !text.includes(name.replace("get ", ""));
  });

  expect(missing).toEqual([]);
});
