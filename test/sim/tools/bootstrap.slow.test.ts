/** Explores the bootstrap of a cluster with the real protocol, and with a bug in it. */

import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, test } from "vitest";
import {
  exploreBootstrap,
  type BootstrapSetup,
} from "../../../sim/tools/model-checker/bootstrap.ts";
import { copyMutated } from "./mutated.ts";
import { ROOT } from "../../support/paths.ts";
import { temporaryFolder } from "../../tools/cli/support.ts";

const three = [["abc"], ["abc"], ["abc"]];

test.each([
  ["three members and a crash", { lists: three, crashes: 1, wipes: 0, attempts: 2 }],
  [
    "two members, a crash and a lost disk",
    { lists: [["ab"], ["ab"]], crashes: 1, wipes: 1, attempts: 2 },
  ],
  ["a member alone and a crash", { lists: [["a"]], crashes: 1, wipes: 0, attempts: 2 }],
  [
    "a restart with another list",
    {
      lists: [["ab", "abc"], ["abc"], ["abc"]],
      crashes: 1,
      wipes: 0,
      attempts: 2,
    },
  ],
])("rule 74: %s bootstrap one cluster or say why not", (_, setup) => {
  const { isWhole, bootstrapped, found } = exploreBootstrap(setup);
  expect(found).toBeUndefined();
  expect(isWhole).toBe(true);
  expect(bootstrapped).toBeGreaterThan(0);
});

test("rule 74: three members with different lists bootstrap no cluster", () => {
  const lists = [["abc"], ["abc"], ["ac"]];
  const { isWhole, bootstrapped, found } = exploreBootstrap({
    lists,
    crashes: 1,
    wipes: 1,
    attempts: 2,
  });
  expect({ isWhole, bootstrapped, found }).toEqual({
    isWhole: true,
    bootstrapped: 0,
    found: undefined,
  });
});

/** Returns the setup in which requests with these lists race. */
function requests(lists: readonly string[], attempts: number, wipes = 0): BootstrapSetup {
  const names = [...new Set(lists.join(""))].toSorted();
  const listsOf = (name: string) => lists.filter((list) => list.includes(name));
  return { lists: names.map(listsOf), crashes: 0, wipes, attempts, discover: true };
}

test.each([
  ["two requests with other coordinators race", requests(["abc", "bcd"], 3)],
  ["two requests with one common instance race", requests(["abc", "cde"], 2)],
  ["a request is repeated after a member was replaced", requests(["abc", "abd"], 3)],
  ["a request is repeated after a disk was lost", requests(["abc"], 2, 1)],
])("rule 130: at most one cluster gets a majority if %s", (_, setup) => {
  const { isWhole, bootstrapped, found } = exploreBootstrap(setup);
  expect({ isWhole, found }).toEqual({ isWhole: true, found: undefined });
  expect(bootstrapped).toBeGreaterThan(0);
});

async function exploreMutated(find: string, replace: string, setup: BootstrapSetup) {
  const folder = await temporaryFolder();
  copyMutated(ROOT, folder, [{ file: "src/core/bootstrap.ts", find, replace }]);
  const url = pathToFileURL(join(folder, "sim", "tools", "model-checker", "bootstrap.ts")).href;
  const changed = (await import(url)) as { exploreBootstrap: typeof exploreBootstrap };
  return changed.exploreBootstrap(setup).found?.violation;
}

test.each([
  ["any later record", "true", ["abc", "cde"], "one-cluster"],
  ["no record of another coordinator", "false", ["abc", "bcd"], "discovery-settles"],
])("explore finds a violation if an instance takes %s", async (_, replace, lists, name) => {
  const find = "(common[0] === old.members[0] || 2 * common.length > old.members.length)";
  expect((await exploreMutated(find, replace, requests(lists, 2)))?.property).toBe(name);
});

test.each([
  ["any other record", "old.clusterUid !== record.clusterUid", 1],
  ["a later record of another coordinator's disk", "record.attempt > old.attempt", 2],
])("explore finds two clusters if a disk takes %s", async (_, replace, wipes) => {
  const find =
    "record.attempt > old.attempt &&\n    (hasSameCoordinator || outweighs(bootstrap, record.members, old))";
  const setup = { lists: [["ab"], ["ab"]], crashes: 0, wipes, attempts: 2 };
  expect(exploreBootstrap(setup).found).toBeUndefined();
  const violation = await exploreMutated(find, replace, setup);
  expect(violation?.property).toBe("one-cluster");
  expect(violation?.message).toMatch(/^b.* is in two clusters: a.1#. and a.2#.$/);
});
