import { expect, test } from "vitest";
import { gapsIn, linesOf } from "../../../sim/tools/coverage/lines.ts";
import { NOT_SIMULATED } from "../../../sim/tools/coverage/scope.ts";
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
