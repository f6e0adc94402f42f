/** Tests of the model checker with the real core, and with known bugs in the core. */

import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { explore } from "../../../sim/tools/model-checker/explore.ts";
import { fingerprintOf } from "../../../sim/tools/model-checker/fingerprint.ts";
import { afterMove, type Move, type Server } from "../../../sim/tools/model-checker/server.ts";
import { Visited } from "../../../sim/tools/model-checker/visited.ts";
import { Worlds, type World } from "../../../sim/tools/model-checker/world.ts";
import { beginningOf, type Setup } from "../../../sim/tools/model-checker/beginning.ts";
import type { Message } from "../../../src/core/message.ts";
import { readMutants } from "../../../sim/tools/mutants/mutant.ts";
import { setupOf, copyWith } from "./model-checker.support.ts";
import { ROOT } from "../../support/paths.ts";

describe("no property is violated", () => {
  test.each([
    [
      "an election, a command and a crash with slow disks",
      setupOf(3, { timeouts: 1, proposals: 1, crashes: 1, slowWrites: 1 }),
    ],
    [
      "two elections of two nodes",
      setupOf(2, { timeouts: 2, proposals: 1, crashes: 1, slowWrites: 1 }),
    ],
    [
      "a snapshot",
      setupOf(2, { timeouts: 1, heartbeats: 1, proposals: 1, crashes: 1, snapshots: 1 }),
    ],
  ])("no property is violated by %s", (_, setup) => {
    const { isWhole, found, states } = explore(setup);
    expect(found).toBeUndefined();
    expect(isWhole).toBe(true);
    expect(states).toBeGreaterThan(200);
  });
});

describe("no property is violated by a change of the voters", () => {
  test.each([
    ["1 to 1, 2", { before: [0], after: [0, 1] }, {}],
    ["1, 2 to 2", { before: [0, 1], after: [1] }, {}],
    ["1, 2 to 2, with a cancellation", { before: [0, 1], after: [1] }, { cancels: 1 }],
    ["1, 2, 3 to 1, 2, 4", { before: [0, 1, 2], after: [0, 1, 3] }, { timeouts: 0 }],
  ])("no property is violated by a change from %s", (_, change, more) => {
    const nodes = Math.max(...change.before, ...change.after) + 1;
    const setup = { ...setupOf(nodes, { timeouts: 1, crashes: 1, ...more }), change };
    const { isWhole, found } = explore(setup);
    expect(found).toBeUndefined();
    expect(isWhole).toBe(true);
  });
});

test("rule 109: the news that a leader is gone violates no property, unless a follower then forgets its vote", async () => {
  const setup = { ...setupOf(2, { timeouts: 3 }), options: { preVote: true, checkQuorum: true } };
  const find = "  state.stickyUntil = state.promisedUntil;";
  const changed = await copyWith("gone", [
    { file: "src/core/election.ts", find, replace: `${find} state.votedFor = undefined;` },
  ]);
  const { found } = changed.explore(setup);
  expect(found && changed.storyOf(setup, found)).toMatch(
    /n\d is told that n\d is gone\n +Then no-unexpected-stop/,
  );
  expect(explore(setup)).toMatchObject({ isWhole: true, found: undefined });
});

test("two explorations with the same bounds give the same result", () => {
  const setup = setupOf(3, { timeouts: 1, proposals: 1, slowWrites: 1 });
  expect(explore(setup)).toEqual(explore(setup));
});

test.each([
  ["a new voter", { before: [0], after: [0, 1] }],
  ["a removed voter", { before: [0, 1], after: [1] }],
])("explore reaches all combinations of servers that a simple search reaches: %s", (_, change) => {
  const setup = { ...setupOf(2, { timeouts: 1 }), change };
  const found = new Set<string>();
  for (const { sites, left } of worldsOf(setup)) {
    // Moves that the other server does not notice are explored only together with the next one.
    const [ones = [], others = []] = sites.map(({ ways }) => ways.get(left));
    for (const { site: one } of ones)
      for (const { site: other } of others)
        found.add(nameOf([one.member.value, other.member.value]));
  }
  const all = [...bySimpleSearch(setup)];
  expect(all.length).toBeGreaterThan(20);
  expect(all.filter((name) => !found.has(name))).toEqual([]);
});

test.each([
  ["a removed leader and a cancellation", [1], { crashes: 1, cancels: 1 }],
  ["a removed leader and a transfer", [1], { crashes: 1, transfers: 1 }],
  ["a replaced voter and a cancellation", [0, 2], { cancels: 1 }],
])("eager leaders lead to the same combinations of logs: %s", (_, after, more) => {
  const nodes = Math.max(1, ...after) + 1;
  const setup = { ...setupOf(nodes, { timeouts: 1, ...more }), change: { before: [0, 1], after } };
  const all = logsIn(worldsOf(setup));
  expect(all.size).toBeGreaterThan(20);
  expect(logsIn(worldsOf({ ...setup, isEager: true }))).toEqual(all);
});

/** Returns the combinations of logs in these worlds. */
function logsIn(worlds: readonly World[]): ReadonlySet<string> {
  return new Set(worlds.map(({ sites }) => sites.map(({ member }) => member.trace).join("\n")));
}

/** Returns all worlds that `explore` reaches. */
function worldsOf(setup: Setup): readonly World[] {
  const worlds = new Worlds(setup);
  const visited = new Visited(worlds.orders);
  visited.add(worlds.first, { parent: 0, position: 0 });
  const all: World[] = [];
  for (let number = 0; number < visited.count; number += 1) {
    const world = visited.get(number);
    all.push(world);
    for (const { after } of worlds.after(world)) {
      if (after instanceof Error) throw after;
      visited.add(after, { parent: number, position: 0 });
    }
  }
  return all;
}

/** Returns the names of all combinations of servers that a simple search reaches. It creates each world anew and forgets no message. */
function bySimpleSearch(setup: Setup): ReadonlySet<string> {
  interface Plain {
    readonly servers: readonly Server[];
    readonly sent: ReadonlyMap<string, Message>;
    readonly timeouts: number;
  }
  const { servers, sent: first } = beginningOf(setup);
  const sent = new Map(first.map((each) => [JSON.stringify(each), each]));
  const todo: Plain[] = [{ servers, sent, timeouts: setup.budget.timeouts }];
  const seen = new Set<string>();
  const found = new Set<string>();
  for (let world = todo.pop(); world !== undefined; world = todo.pop()) {
    const messages = [...world.sent.keys()].toSorted();
    const own = [nameOf(world.servers), world.timeouts, ...messages].join("\n");
    if (seen.has(own)) continue;
    seen.add(own);
    found.add(nameOf(world.servers));
    for (const [slot, server] of world.servers.entries()) {
      const moves: Move[] = [...world.sent.values()]
        .filter(({ to }) => to === server.id)
        .map((message) => ({ type: "message", message }));
      if (!server.isLeader && world.timeouts > 0) moves.push({ type: "timer" });
      for (const move of moves) {
        const after = afterMove(server, move, false);
        const all = new Map(world.sent);
        for (const message of after.sent) all.set(JSON.stringify(message), message);
        todo.push({
          servers: world.servers.with(slot, after.server),
          sent: all,
          timeouts: world.timeouts - (move.type === "timer" ? 1 : 0),
        });
      }
    }
  }
  return found;
}

describe("known bugs of the core", () => {
  const mutants = readMutants(join(ROOT, "test", "mutants"));
  const elections = setupOf(3, { timeouts: 2 });
  const crashes = setupOf(3, { timeouts: 2, crashes: 1 });
  const slowDisks = setupOf(3, { timeouts: 1, slowWrites: 1 });

  test.each([
    ["E05", elections, "no-unexpected-stop", 3],
    ["E06", crashes, "one-vote-per-term", 4],
    ["E21", elections, "timely-step-down", 5],
    ["R08", slowDisks, "store-before-send", 4],
    ["R10", crashes, "commit-rule", 10],
  ])("explore finds the known bug %s", async (id, setup, property, moves) => {
    const core = await copyWith(id, mutants.find((mutant) => mutant.id === id)?.changes ?? []);
    const { found } = core.explore(setup);
    expect(found?.violation.property).toBe(property);
    expect(found?.steps).toHaveLength(moves);

    // An eager leader needs no refusal to send earlier entries.
    const eager = core.explore({ ...setup, isEager: true }).found;
    expect(eager?.violation.property).toBe(property);
    expect(eager?.steps.length).toBeLessThanOrEqual(moves);
  });

  test("explore finds the known bug E03, and storyOf describes the path to the violation", async () => {
    const core = await copyWith("story", mutants.find(({ id }) => id === "E03")?.changes ?? []);
    const { found } = core.explore(elections);
    const lines = (found && core.storyOf(elections, found))?.split("\n") ?? [];
    expect(lines[0]).toBe("3 nodes, 8 moves:");
    expect(lines[1]).toBe("   1  the election timer of n1 expires: becomes a candidate in term 1");
    expect(lines[8]).toMatch(
      /receives n\d's RequestVoteResponse of term 2 \(granted\): wins term 2/,
    );
    expect(lines.slice(9)).toEqual([
      "      Then leader-completeness is violated:",
      expect.stringMatching(/n\d leads term 2 without entry 1\.1, which was committed in term 1/),
    ]);
  });
});

function nameOf(servers: readonly Server[]): string {
  return servers.map((server) => fingerprintOf(server, new Map())).join("\n");
}
