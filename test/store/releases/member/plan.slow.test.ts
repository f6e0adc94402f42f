/** A canary begins no migration, whatever the other instances do. */

import { expect, test } from "vitest";
import { defineModule, table } from "../../../../src/index.ts";
import { successorsIn } from "../../../../src/store/releases/member/plan.ts";
import { releaseOf, type Release } from "../../../../src/store/releases/protocol.ts";
import { start } from "../../support/rollouts.ts";

const webOf = (version: number, rows = table<number>()) =>
  releaseOf([defineModule("web", { version, tables: { rows }, commands: { buy: () => 1 } })]);
const [old, fix, workers] = [webOf(1), webOf(2), releaseOf([defineModule("workers", {})])];
const canary = webOf(
  3,
  table<number>().migrate("cents", (row: number) => 100 * row),
);

function successorsOf(
  active: Release,
  ready: readonly Release[],
  starting: readonly Release[],
  findings: readonly string[] = [],
) {
  const instances = [...ready, ...starting].map((release, at) => ({
    release,
    isReady: at < ready.length,
    isUnreachable: false,
    findings: at < ready.length ? [] : findings,
  }));
  const view = {
    active,
    begun: [],
    time: 0,
    instances,
    called: ["web/buy"],
    promoted: undefined,
    isStuck: false,
  };
  return successorsIn(view).map(({ release }) => release);
}

test("instances that restart with a fix count against a migration", () => {
  expect(successorsOf(old, [canary], [fix, fix])).toEqual([]);
  expect(successorsOf(old, [old, canary, canary], [fix, fix])).toEqual([]);
  expect(successorsOf(old, [canary], [canary, canary])).toEqual([canary]);
});

test("a call does not choose a release whose migration would break another instance", () => {
  expect(successorsOf(workers, [workers, workers, canary, old], [])).toEqual([old]);
});

test("a migration does not begin behind the back of an instance that checks it or is held", () => {
  expect(successorsOf(old, [old, canary, canary], [canary])).toEqual([]);
  expect(successorsOf(old, [canary, canary], [canary], ["a duplicate"])).toEqual([]);
});

const withBilling = (release: Release): Release => ({
  ...release,
  id: `${release.id}+`,
  modules: [...release.modules, { name: "billing", version: "" }],
});

test("a subset of the modules yields to the whole, in each order of deployments", () => {
  const [before, after] = [withBilling(old), withBilling(canary)];

  expect(successorsOf(before, [before, canary, canary], [])).toEqual([]);
  expect(successorsOf(old, [before, canary, canary], [])).toEqual([before]);
  expect(successorsOf(before, [after, old, old], [])).toEqual([after]);
  expect(successorsOf(before, [old, old], [])).toEqual([old]);
});

test("the leader warns once if no instance loads all modules", async () => {
  const shop = defineModule("shop", { commands: { buy: () => "bought" } });
  const billing = defineModule("billing", { commands: { pay: () => "paid" } });
  const { cluster, db, done, deploy } = await start([shop]);
  const warnings = () => cluster.log.filter((line) => line.includes("no instance loads all"));
  await deploy("n3", [shop, billing]);
  expect(warnings()).toEqual([]);

  await deploy("n3", [billing]);

  expect(warnings()).toEqual([expect.stringContaining("billing, shop")]);
  await deploy("n3", [shop, billing]);
  expect(await done(db.use(billing).pay())).toBe("paid");
  expect(await done(db.use(shop).buy())).toBe("bought");
});
