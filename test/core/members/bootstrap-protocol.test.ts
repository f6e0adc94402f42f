/** The protocol that bootstraps a cluster. `test/sim/tools/bootstrap.slow.test.ts` explores all its states. */

import { expect, test } from "vitest";
import {
  forget,
  hear,
  MAX_LISTED_MEMBERS,
  nextStep,
  recorded,
  startBootstrap,
} from "../../../src/core/bootstrap.ts";
import type { Bootstrap, BootstrapRecord, BootstrapStep } from "../../../src/core/bootstrap.ts";

/** Starts a member with a list in which each letter is a name. */
function member(id: string, list: string, record?: BootstrapRecord): Bootstrap {
  const addresses = new Map(list.split("").map((name) => [name, `${name}:1`]));
  return startBootstrap(id, addresses, record);
}

function hearAll(bootstrap: Bootstrap, ...others: readonly Bootstrap[]): Bootstrap {
  return others.reduce((before, { own }) => hear(before, own), bootstrap);
}

function next(bootstrap: Bootstrap): BootstrapStep {
  return nextStep(bootstrap, () => "u1");
}

function recordOf(attempt: number, ...ids: readonly string[]): BootstrapRecord {
  const members = ids.map((id) => ({ id, address: `${id[0]}:1` }));
  return { clusterUid: `u${attempt}`, attempt, members };
}

const [a, b, c] = [member("a/1", "abc"), member("b/1", "abc"), member("c/1", "abc")];
const record = recordOf(1, "a/1", "b/1", "c/1");
const configuration = {
  clusterUid: "u1",
  voters: record.members,
  votersOutgoing: [],
  learners: [],
};

test("rule 74: the coordinator makes a record when it has heard from all members", () => {
  const text = "the first start needs all members: no answer yet from c at c:1";
  expect(next(hearAll(a, b))).toEqual({ type: "wait", reason: "members", text });
  expect(next(hearAll(a, b, c))).toEqual({ type: "record", record });
  expect(next(forget(hearAll(a, b, c), "c"))).toMatchObject({ type: "wait", text });
});

test("rule 74: the coordinator bootstraps the cluster when all members have confirmed its record", () => {
  const ready = recorded(hearAll(a, b, c), record);
  const text = "c must confirm the members of the new cluster";
  expect(next(hearAll(ready, recorded(b, record)))).toMatchObject({ reason: "members", text });
  const all = hearAll(ready, recorded(b, record), recorded(c, record));
  expect(next(all)).toEqual({ type: "bootstrap", configuration });
});

test("a prepared member bootstraps its cluster as soon as another member has done so", () => {
  const coordinator = { ...recorded(a, record).own, clusterUid: "u1" };
  expect(next(hear(recorded(b, record), coordinator))).toEqual({
    type: "bootstrap",
    configuration,
  });
  expect(next(hear(b, coordinator))).toMatchObject({
    reason: "admission",
    text: "there is already a cluster with a at a:1: add b to the cluster, or replace b if it was a member and has lost its data; if that is an old cluster that you no longer need, stop its processes",
  });
});

test("a member with a list of one bootstraps a cluster without waiting", () => {
  const alone = member("a/1", "a");
  const own = recordOf(1, "a/1");
  expect(next(alone)).toEqual({ type: "record", record: own });
  expect(next(recorded(alone, own))).toMatchObject({ type: "bootstrap" });
});

test("a member that joins a cluster never bootstraps one", () => {
  const joining = member("c/1", "");
  expect(next(hearAll(joining, recorded(a, record)))).toMatchObject({ reason: "admission" });
  expect(next(hearAll(a, b, joining))).toMatchObject({
    reason: "lists",
    text: expect.stringContaining("a has a, b, c, but c joins a cluster") as string,
  });
});

test("rule 74: members with different lists bootstrap no cluster, and all say why", () => {
  const other = member("c/1", "ac");
  const all = [a, b, other];
  for (const each of all) {
    expect(next(hearAll(each, ...all))).toMatchObject({ reason: "lists" });
  }
});

test("rule 74: a disk exchanges its record only for a later one from the same coordinator", () => {
  const second = recordOf(2, "a/1", "b/1", "c/2");
  const first = member("a/1", "abc", record);
  const prepared = recorded(b, record);
  expect(next(hear(prepared, member("a/1", "abc", second).own))).toEqual({
    type: "record",
    record: second,
  });
  expect(next(hear(recorded(b, second), first.own))).toMatchObject({ type: "wait" });
  const foreign = recordOf(2, "a/2", "b/1", "c/1");
  expect(next(hear(prepared, member("a/2", "abc", foreign).own))).toMatchObject({ type: "wait" });
});

test("the coordinator makes a new record if a member has lost its disk", () => {
  const wiped = member("c/2", "abc");
  const step = next(hearAll(recorded(a, record), recorded(b, record), wiped));
  expect(step).toEqual({
    type: "record",
    record: { ...recordOf(2, "a/1", "b/1", "c/2"), clusterUid: "u1" },
  });
});

test("members report that the coordinator has lost its disk", () => {
  const all = [member("a/2", "abc"), recorded(b, record), recorded(c, record)];
  for (const each of all) {
    expect(next(hearAll(each, ...all))).toMatchObject({
      reason: "coordinator",
      text: expect.stringMatching(/with a\/1, but the data of a is from a\/2.* delete/) as string,
    });
  }
});

test("a member that had confirmed another list asks for that list", () => {
  const all = [member("b/1", "bc", record), member("c/1", "bc")];
  for (const each of all) {
    const text = "b had agreed to bootstrap a cluster of a, b, c: start all members with that list";
    expect(next(hearAll(each, ...all))).toMatchObject({ reason: "lists", text });
  }
});

test.each(["d/1", "a/0"])("rule 74: %s has a cluster, and keeps a from bootstrapping one", (id) => {
  const objector = { id, names: [], record: undefined, clusterUid: "old" };
  const bootstrap = hear(hearAll(a, b, c), objector);
  expect(next(bootstrap)).toMatchObject({ type: "wait", reason: "admission" });
  expect(next(forget(bootstrap, id.slice(0, 1)))).toMatchObject({ type: "record" });
});

test("a member ignores states that exceed a limit, or come from blank members outside its list", () => {
  const names = Array.from({ length: MAX_LISTED_MEMBERS + 1 }, (_, at) => `n${at}`);
  expect(hear(a, { ...b.own, names })).toBe(a);
  expect(hear(a, { ...b.own, names: ["x".repeat(65)] })).toBe(a);
  expect(hear(a, { ...b.own, clusterUid: "x".repeat(129) })).toBe(a);
  expect(hear(a, member("d/1", "abcd").own)).toBe(a);
  expect(hear(a, member("a/2", "abc").own)).toBe(a);
});
