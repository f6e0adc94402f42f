/** Tests of the queue of inputs for the next turn. */

import { expect, test } from "vitest";
import type { Message } from "../../../src/core/message.ts";
import type { CommandEntry } from "../../../src/core/types.ts";
import { Inbox } from "../../../src/raft/node/inbox.ts";
import { defaultNodeLimits } from "../../../src/raft/node/options.ts";

function append(size: number): Message {
  const entry: CommandEntry = {
    kind: "command",
    term: 1,
    index: 1,
    time: 0,
    payload: Buffer.alloc(size),
    encoded: undefined,
  };
  return {
    type: "AppendEntries",
    from: "a",
    to: "b",
    term: 1,
    prevLog: { term: 0, index: 0 },
    leaderCommit: 0,
    entries: [entry],
  };
}

test("rule 70: messages above the maximum number are dropped until the next turn", () => {
  const inbox = new Inbox({ ...defaultNodeLimits, maxMessages: 2 });
  expect([1, 1, 1].map((size) => inbox.receive(append(size)))).toEqual([true, true, false]);
  expect(inbox.take()).toHaveLength(2);
  expect(inbox.receive(append(1))).toBe(true);
});

test("rule 70: messages above the maximum number of bytes are dropped, but a single message always fits", () => {
  const inbox = new Inbox({ ...defaultNodeLimits, maxMessageBytes: 10 });
  expect([15, 1].map((size) => inbox.receive(append(size)))).toEqual([true, false]);
  expect(inbox.take()).toHaveLength(1);
  expect([6, 4, 1].map((size) => inbox.receive(append(size)))).toEqual([true, true, false]);
});

test("inputs from the node itself are never dropped", () => {
  const inbox = new Inbox({ ...defaultNodeLimits, maxMessages: 1 });
  inbox.receive(append(1));
  for (let index = 1; index <= 100; index += 1) inbox.report({ type: "applied", index });
  expect(inbox.take()).toHaveLength(101);
});
