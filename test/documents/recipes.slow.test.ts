/** Runs the programs in examples/recipes, and those that were written for docs/guides/choose.md. */

import { execFile } from "node:child_process";
import { readdirSync } from "node:fs";
import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, test } from "vitest";

const OUTPUTS: Readonly<Record<string, readonly string[]>> = {
  pages: [
    "orders 45 to 26",
    "orders 25 to 6",
    "orders 5 to 1",
    "with a forged cursor: 47",
    "with an empty cursor: 47",
  ],
  migration: ["{ cents: 700, plan: 'free' }", "to-cents done 1"],
  "schema-change": ["{ cents: 100, currency: 'EUR' }", "{ cents: 50, currency: 'NOK' }"],
  "delete-user": ["the user does not exist", "shop/orders/70/1", "shop/users/70"],
  live: ["data: []", 'data: ["A1"]', 'data: ["A1","A2"]'],
  lock: [
    "written: the first draft",
    "written: the final report",
    "refused: a late write of the first holder",
  ],
  discovery: ["the less loaded instance: 10.0.0.2:8080", "after its crash: 10.0.0.1:8080"],
  cqrs: ["the revenue of tea: 700"],
  outbox: ["the warehouse ships order 7", "the warehouse knows order 7 already"],
  events: ["welcome handles ann", "billing handles ann", "ann is online"],
  saga: [
    "booking a flight to Oslo",
    "booking a hotel in Oslo",
    "cancelling the hotel",
    "cancelling the flight",
    "the trip is undone",
  ],
  idempotent: [
    "the first request: 500",
    "its repeat at another instance: 500",
    "a new request: 1000",
  ],
};

const examples = fileURLToPath(new URL("../../examples", import.meta.url));
const programs = ["recipes", "patterns"].flatMap((folder) =>
  readdirSync(join(examples, folder)).map((name) => `${folder}/${name}`),
);

test.each(programs)("the example %s prints its results", async (path) => {
  const program = join(examples, path);
  const env = { ...process.env, FORCE_COLOR: "0" };

  const { stdout } = await promisify(execFile)(process.execPath, [program], { env });

  expect(stdout.trimEnd().split("\n")).toEqual(OUTPUTS[basename(path, ".ts")]);
});
