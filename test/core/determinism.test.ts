/** The core is deterministic, and its copies are independent. */

import { expect, test } from "vitest";
import type { Input } from "../../src/core/ready.ts";
import { Raft } from "../../src/core/raft.ts";
import { Network } from "./support/network.ts";
import { from } from "./support/say.ts";
import { Server } from "./support/server.ts";
import { leaderInAgreement } from "./support/story.ts";

interface Recorded {
  readonly now: number;
  readonly input: Input;
}

/** Records the inputs of one server while a cluster runs. */
function record(): { server: Server; inputs: Recorded[] } {
  const network = new Network();
  const server = network.server("b");
  const inputs: Recorded[] = [];
  const step = server.step.bind(server);
  server.step = (input) => {
    inputs.push({ now: server.now, input: structuredClone(input) });
    return step(input);
  };
  network.elect("a").server("a").propose("x", "y");
  network.settle().elect("b").server("b").propose("z").read();
  network.settle().beat("b").server("b").snapshot();
  network.elect("c").advance(50);
  return { server, inputs };
}

/** Passes the inputs to a new core and returns all its outputs as text. */
function replay({ server, inputs }: ReturnType<typeof record>): string {
  const raft = Raft.open(server.options, new Server({ id: "b" }).disk.reopen(), 1000);
  const readies = [raft.takeReady()];
  for (const { now, input } of inputs) {
    raft.step(now, input);
    readies.push(raft.takeReady());
  }
  return JSON.stringify(readies);
}

test("two cores with the same inputs have identical outputs", () => {
  const recorded = record();
  expect(recorded.inputs.length).toBeGreaterThan(50);
  expect(replay(recorded)).toBe(replay(recorded));
});

test("a copy of a core reacts to an input like the original", () => {
  const a = leaderInAgreement().propose("x");
  const copy = a.raft.clone();
  expect(copy.state).toEqual(a.state);
  for (const raft of [copy, a.raft]) {
    raft.step(a.now, { type: "message", message: from("b", 1).agrees(2) });
  }
  expect(copy.takeReady()).toEqual(a.raft.takeReady());
  expect(copy.state).toEqual(a.state);
});

test("inputs of a copy do not change the original, and the reverse", () => {
  const a = leaderInAgreement().hold("writes").propose("x");
  a.read();
  const before = JSON.stringify(plain(a.raft));
  const copy = a.raft.clone();
  copy.step(a.now + 5000, { type: "tick" });
  copy.step(a.now + 5000, { type: "message", message: from("b", 9).requestVote([9, 9], true) });
  copy.step(a.now + 5000, { type: "message", message: from("b", 9).append({ terms: [9, 9, 9] }) });
  copy.takeReady();
  expect(JSON.stringify(plain(a.raft))).toBe(before);

  const frozen = JSON.stringify(plain(copy));
  a.receive(from("b", 1).agrees(2)).advance(500);
  expect(JSON.stringify(plain(copy))).toBe(frozen);
});

test("takeReady returns each output once", () => {
  const a = leaderInAgreement().hold("turns");
  a.propose("x");
  a.raft.takeReady();
  const again = a.raft.takeReady();
  expect(again).toMatchObject({ messages: [], write: undefined, proposed: [], reads: [] });
});

test("step throws if the time decreases", () => {
  const a = new Server();
  expect(() => a.raft.step(a.now - 1, { type: "tick" })).toThrow(
    "time passed to step never decreases",
  );
});

test("step throws on a message to another server", () => {
  expect(() => new Server().receive(from("b", 1, "c").heartbeat())).toThrow("`to` field");
});

test("a tick before the deadline changes nothing", () => {
  const a = new Server();
  const before = JSON.stringify(plain(a.raft));
  a.step({ type: "tick" });
  expect(JSON.stringify(plain(a.raft))).toBe(before);
});

/** Converts a state to plain data, including its maps and sets. */
function plain(raft: Raft): unknown {
  return JSON.parse(JSON.stringify(raft.state, toPlain)) as unknown;
}

function toPlain(_: string, value: unknown): unknown {
  return value instanceof Map || value instanceof Set ? [...value] : value;
}
