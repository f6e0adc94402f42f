/** Bad releases, late successors and unhealthy voters in a cluster with `discover`, with real nodes in virtual time. */

import { afterEach, describe, expect, test } from "vitest";
import type { ClusterOptions, JournalOptions } from "../../../support/cluster.ts";
import { Disks, FULL, LOW, ROOMY } from "../../../support/disks.ts";
import { Journal } from "../../../support/journal.ts";
import {
  close,
  cluster,
  commands,
  bootstrapped,
  kill,
  listed,
  roles,
  separate,
  start,
  voters,
  write,
} from "./instances.ts";

afterEach(() => cluster.stop());

/** Few heartbeats make long waits cheap. */
const using = (node: JournalOptions = {}): ClusterOptions => ({
  node: { heartbeatIntervalMs: 160, ...node },
});
const pass = (seconds: number) => cluster.clock.advance(1000 * seconds);
const running = () => cluster.running.map(({ id }) => id).join("");
const learners = async () => (await roles()).split("+")[1] ?? "";

/** Lets instances leave in the background. Each one ends as soon as it may. */
function terminate(ids: string): void {
  for (const id of ids) {
    const server = cluster.server(id);
    void server.node.leave().then(async () => {
      if (!server.isUp) return;
      server.isUp = false;
      await server.node.stop();
      listed.delete(id);
    });
  }
}

/** Writes, and returns the commands that all instances have then. */
async function writeAgain(): Promise<unknown> {
  await pass(2);
  await write("second");
  return await commands();
}

describe("rule 135: the majority stays with the oldest instances", () => {
  test("the rollback of new instances in other zones leaves a majority", async () => {
    await bootstrapped("abc", "xxx", using());
    await start("d", { zone: "y" });
    await start("e", { zone: "z" });
    await pass(15);
    for (const id of "de") kill(id);
    expect(await writeAgain()).toEqual(["first", "second"]);
  });

  test("instances in a crash loop get no votes while older ones can take them", async () => {
    await bootstrapped("abcdef", "", using());
    await start("gh");
    await pass(4);
    await close((await voters()).slice(1));
    expect(await voters()).toMatch(/^[a-f]{3}$/);
  });

  test("voters that have restarted together give the majority to older learners", async () => {
    await bootstrapped("abcd", "", using());
    await pass(20);
    const restarted = (await voters()).slice(1);
    for (const id of restarted) kill(id);
    await start(restarted);
    await pass(7);
    for (const id of restarted) kill(id);
    expect(await writeAgain()).toEqual(["first", "second"]);
  });
});

test("a voter that was replaced during a slow restart does not count as unhealthy afterwards", async () => {
  await bootstrapped("abc", "zxy", using());
  kill("a");
  await pass(13);
  await start("d", { zone: "x" });
  await pass(6);
  expect(await voters()).toBe("bcd");

  await start("a", { zone: "z" });
  await pass(8);

  expect(await voters()).toBe("abc");
});

describe("rule 132: a needed voter waits", () => {
  test("one voter stops at once, and the next one serves until it has a successor", async () => {
    await bootstrapped("abc", "", using());
    expect((await close("c"))[0]).toBeLessThan(1_000);
    terminate("b");
    await pass(30);
    expect(await writeAgain()).toEqual(["first", "second"]);
    expect(cluster.node("b").status().waitingFor).toContain("takes over its vote");

    await start("de");
    await pass(3);

    expect([running(), await roles()]).toEqual(["ade", "ade+"]);
  });

  test("voters that restart in place at the same time take turns", async () => {
    await bootstrapped("abc", "", using());
    terminate("bc");
    await pass(12);
    expect(running()).toBe("ab");
    await start("c");
    await pass(3);
    expect(running()).toBe("ac");
  });

  test.each([0, 2])(
    "all voters wait for successors that are cut off after %i s",
    async (seconds) => {
      await bootstrapped("abc", "", using());
      if (seconds === 0) separate("abc", "def");
      await start("def");
      await pass(seconds);
      separate("abc", "def");
      terminate("abc");
      await pass(25);
      cluster.network.healAll();
      await pass(5);
      expect(running()).toBe("def");
      expect(await writeAgain()).toEqual(["first", "second"]);
    },
  );

  test("without a leader, a learner stops, and a voter only when all instances are leaving", async () => {
    await bootstrapped("abcde", "", using());
    const [[voter = "", ...others], [first = "", second = ""]] = [await voters(), await learners()];
    for (const id of others) kill(id);
    terminate(voter + first);
    await pass(25);
    expect(running()).toBe(voter + second);
    terminate(second);
    await pass(12);
    expect(running()).toBe("");
  });

  test("a stale address delays the stop of all instances for three minutes", async () => {
    await bootstrapped("abc", "", using());
    listed.set("z", "z:1");
    for (const ms of await close("abc")) expect(ms).toBeCloseTo(190_000, -4);
    expect(cluster.log.join()).toContain("waits for z:1");
  });

  test("the first two voters that have stopped restart the cluster with their disks", async () => {
    await bootstrapped("abc", "", using());
    terminate("ab");
    await pass(20);
    for (const id of running()) kill(id);
    await start("ab");
    expect(await writeAgain()).toEqual(["first", "second"]);
  });
});

describe("rule 136: ephemeral disks", () => {
  test("a learner that stays alone makes backups, acknowledges nothing, and admits new instances", async () => {
    await bootstrapped("abcdef", "", using({ ephemeralDisk: true }));
    const [last = ""] = await learners();

    expect(Math.max(...(await close("abcdef".replace(last, ""))))).toBeLessThan(10_000);

    await expect(write("lost")).rejects.toMatchObject({
      code: "RAFT_UNAVAILABLE",
      outcome: "rejected",
      message: expect.stringContaining("only one voter"),
    });
    const { index } = await cluster.clock.settle(cluster.node(last).capture());
    expect(index).toBe(cluster.node(last).status().commitIndex);
    await start("gh");
    await pass(4);
    expect(await writeAgain()).toEqual(["first", "second"]);
  });

  test("two of five voters acknowledge nothing, and keep their leader", async () => {
    await bootstrapped("abcde", "", using({ ephemeralDisk: true, voters: 5 }));
    await close("cde");
    const { currentTerm } = (await cluster.leader()).status();
    await pass(3);
    await expect(write("lost")).rejects.toThrow("only 2 voters");
    expect((await cluster.leader()).status().currentTerm).toBe(currentTerm);
  });

  test("an instance that stays gets the votes even if it is slow to apply entries", async () => {
    await bootstrapped("abc", "", using({ ephemeralDisk: true }));
    await start("d", { stateMachine: new Journal({ clock: cluster.clock, applyMs: 30_000 }) });
    await pass(11);
    expect(Math.max(...(await close("abc")))).toBeLessThan(10_000);
    expect(await roles()).toBe("d+");
  });

  test("the last instances wait three minutes for new ones", async () => {
    await bootstrapped("abc", "", using({ ephemeralDisk: true }));
    for (const ms of await close("abc")) expect(ms).toBeCloseTo(180_000, -4);
  });
});

async function withDisks(): Promise<Disks> {
  const disks = new Disks();
  await bootstrapped("abcd", "", { ...using(), storage: disks.storage });
  return disks;
}

describe("rule 137: unhealthy voters", () => {
  test.each(["a", "b"])(
    "the voter %s becomes a learner if its disk is full, and stays ready",
    async (id) => {
      (await withDisks()).set(FULL, id);
      await pass(12);
      expect(await learners()).toBe(id);
      await cluster.clock.settle(cluster.node(id).ready());
      expect(await writeAgain()).toEqual(["first", "second"]);
    },
  );

  test("a voter whose state machine hangs becomes a learner", async () => {
    await bootstrapped("abcd", "", using());
    kill("b");
    await start("b", { stateMachine: new Journal({ clock: cluster.clock, applyMs: 15_000 }) });
    await pass(12);
    expect(await learners()).toBe("b");
  });

  test("a vote does not return at once to an instance that was unhealthy", async () => {
    const disks = await withDisks();
    disks.set(FULL, "b");
    await pass(12);
    disks.set(ROOMY, "b");
    disks.set(FULL, "c");
    await pass(15);
    expect(await learners()).toBe("b");
    expect((await cluster.leader()).status().waitingFor).toContain("the voter c has a full disk");
  });

  test.each([LOW, FULL])(
    "if all disks are short of space, only a deployment moves the votes",
    async (usage) => {
      (await withDisks()).set(usage, ..."abcdefg".split(""));
      const { lastIndex } = cluster.node("a").status();
      await pass(15);
      expect(cluster.node("a").status().lastIndex).toBe(lastIndex);
      await start("efg");
      await pass(2);
      await close("abcd");
      expect(await roles()).toBe("efg+");
    },
  );
});

describe("a leader prefers to hand over to a member that stays (rule 148)", () => {
  test.each([0, 1])("if the follower %i is leaving", async (at) => {
    await bootstrapped("abc");
    const leader = await cluster.leader();
    const followers = ["a", "b", "c"].filter((id) => id !== leader.id);
    void cluster.node(followers[at] ?? "").leave();
    await cluster.clock.advance(100);

    await cluster.clock.settle(leader.transferLeadership());

    expect((await cluster.leader()).id).toBe(followers[1 - at]);
  });
});
