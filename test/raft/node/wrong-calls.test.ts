/**
 * Tests that calls with arguments that TypeScript would reject fail with their name and value, and that the node
 * continues.
 */

import { expect, onTestFinished, test } from "vitest";
import type { RaftNode } from "../../../src/raft/node/node.ts";
import { Cluster } from "../../support/cluster.ts";

/** The methods of a node without types, as a JavaScript program sees them. */
type Untyped = Record<
  keyof RaftNode<number, undefined, readonly string[]> & string,
  (...args: unknown[]) => unknown
>;

const BYTES = Uint8Array.of(1);

const WRONG: readonly (readonly [call: (node: Untyped) => unknown, ...mentions: string[]])[] = [
  [(node) => node.propose(BYTES, null), "options", "null"],
  [(node) => node.propose(BYTES, 500), "options", "500"],
  [(node) => node.propose(BYTES, { signal: 5 }), "signal", "not 5"],
  [(node) => node.propose(BYTES, { signal: {} }), "signal", "{}, which lacks"],
  [(node) => node.propose(BYTES, { signal: null }), "signal", "not null"],
  [(node) => node.read(undefined, null), "options", "null"],
  [(node) => node.read(undefined, "local"), "options", '"local"'],
  [(node) => node.read(undefined, { signal: 5 }), "signal", "not 5"],
  [(node) => node.read(undefined, { consistency: "eventual" }), "consistency", '"eventual"'],
  [(node) => node.waitForLeader(null), "options", "null"],
  [(node) => node.waitForLeader({ signal: 5 }), "signal", "not 5"],
  [(node) => node.waitForApplied(), "index", "undefined"],
  [(node) => node.waitForApplied("1"), "index", '"1"'],
  [(node) => node.waitForApplied(Number.NaN), "index", "NaN"],
  [(node) => node.waitForApplied(1000, { signal: {} }), "signal", "{}, which lacks"],
  [(node) => node.transferLeadership(null), "null is not a voter"],
  [(node) => node.transferLeadership(5n), "5n is not a voter"],
  [(node) => node.transferLeadership("n1", null), "options", "null"],
];

test.each(WRONG.map(([call, ...mentions]) => ({ call, mentions })))(
  "a call with an invalid argument is rejected: $mentions",
  async ({ call, mentions }) => {
    const cluster = await Cluster.start({ size: 1 });
    onTestFinished(() => cluster.stop());
    const leader = await cluster.leader();

    const error: unknown = await cluster.clock.settle(errorOf(call, leader as unknown as Untyped));

    expect(error).toMatchObject({ code: "RAFT_INVALID_OPTION", outcome: "rejected" });
    for (const mention of mentions) expect(String(error)).toContain(mention);
    await expect(cluster.clock.settle(leader.propose(BYTES))).resolves.toMatchObject({ result: 1 });
  },
);

/** Returns the error of a call, also if it is thrown: methods without a promise throw. */
async function errorOf(call: (node: Untyped) => unknown, node: Untyped): Promise<unknown> {
  try {
    return await call(node);
  } catch (error) {
    return error;
  }
}
