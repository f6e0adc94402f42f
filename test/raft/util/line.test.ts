import { expect, test } from "vitest";
import { Line, Shares } from "../../../src/raft/util/load-shedding.ts";

function lineOf(calls: string): Line<string> {
  const line = new Line<string>();
  for (const call of calls.split(" ")) line.add(call, call[0]);
  return line;
}

test("the senders of a line take turns, and the calls of each keep their order", () => {
  expect([...lineOf("a1 a2 a3 b1 c1 b2")].join(" ")).toBe("a1 b1 c1 a2 b2 a3");
});

test("a sender loses its turn if its call is served, but not if the call is refused", () => {
  const line = lineOf("a1 a2 b1 b2 c1");

  line.serve("a1");
  line.delete("b1");

  expect([...line].join(" ")).toBe("b2 c1 a2");
});

test("beyond a shared limit, only senders that use little get more, and only a quarter in total", () => {
  const shares = new Shares();
  for (const sender of "abcd") shares.add(sender, 25);
  expect([shares.isFullFor("a", 100), shares.isFullFor("quiet", 100)]).toEqual([true, false]);

  for (let sender = 0; !shares.isFullFor(sender, 100); sender += 1) shares.add(sender, 1);

  expect(shares.total).toBe(125);
});
