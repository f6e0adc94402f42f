/** Compares the Python programs of the guide with their files, which `npm run tool -- acceptance` runs. */

import { readFileSync } from "node:fs";
import { expect, test } from "vitest";

const textOf = (path: string): string =>
  readFileSync(new URL(`../../../${path}`, import.meta.url), "utf8");
const programOf = (name: string): string => textOf(`examples/python/${name}.py`);

test("the guide quotes the Python lock in full", () => {
  const blocks = [...textOf("docs/guides/http.md").matchAll(/^```python\n([^]*?)^```/gm)];

  expect(blocks.map(([, text]) => text)).toEqual([programOf("lock")]);
});

test.each(["worker", "lock"])("%s.py and store.py have at most 60 lines of code", (name) => {
  const lines = (programOf("store") + programOf(name)).match(/^ *[^\s#]/gm);

  expect(lines?.length).toBeLessThanOrEqual(60);
});
