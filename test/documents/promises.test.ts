/** Keeps the table of promises complete, so that no feature is documented without a decision about its checks. */

import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";

const urlOf = (path: string): URL => new URL(`../../${path}`, import.meta.url);
const read = (path: string): string => readFileSync(urlOf(path), "utf8");

const rows = read("test/sim/PROMISES.md")
  .split("\n")
  .filter((line) => line.startsWith("|"))
  .slice(2)
  .map((line) => line.split("|").map((cell) => cell.trim()));

test("the table of promises names all guides and pages of the reference, and no others", () => {
  const documents = ["guides", "reference"].flatMap((folder) =>
    readdirSync(urlOf(`docs/${folder}`)).map((name) => `${folder}/${name.replace(".md", "")}`),
  );

  const named = rows.flatMap(([, cell = ""]) => cell.match(/[\w/-]+/g) ?? []);

  expect(new Set(named)).toEqual(new Set(documents));
});

test("each promise has a reason, or properties that the reference lists and the simulator reports", () => {
  const listed = new Set(read("docs/reference/simulator.md").match(/(?<=^\| `)[a-z-]+(?=`)/gm));
  const code = readdirSync(urlOf("sim/simulator"), { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".ts"))
    .map((name) => read(`sim/simulator/${name}`))
    .join();

  const named = rows.flatMap(([, , , cell = ""]) =>
    cell.startsWith("No: ") ? [] : cell.split(" "),
  );

  expect(named.filter((name) => !listed.has(name) || !code.includes(`"${name}"`))).toEqual([]);
  expect(code.match(/"[SL]\d+"/g), "a property needs a name, not a number").toBeNull();
});
