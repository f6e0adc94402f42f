/** Tests of the queue of proposals, with numbers of commands that are too large for a test cluster. */

import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { Entry } from "../../../src/core/types.ts";
import { RaftError } from "../../../src/raft/errors.ts";
import type { CompletionHandler } from "../../../src/raft/interfaces/results.ts";
import { defaultNodeLimits, type NodeLimits } from "../../../src/raft/node/options.ts";
import { Proposals } from "../../../src/raft/node/proposals.ts";

/** Counts the outcomes of commands. */
class OutcomeCounter {
  readonly outcomes: Record<string, number> = {};

  completed(): void {
    this.#add("applied");
  }

  failed(_token: number, { code, outcome }: RaftError): void {
    this.#add(`${outcome} ${code}`);
  }

  #add(outcome: string): void {
    this.outcomes[outcome] = (this.outcomes[outcome] ?? 0) + 1;
  }
}

function proposalsWith(limits: Partial<NodeLimits> = {}): Proposals<number> {
  return new Proposals({ ...defaultNodeLimits, maxProposals: 1_000_000, ...limits });
}

/** Appends `count` commands to the log in one turn. */
function appendAll(
  proposals: Proposals<number>,
  { count, term, index }: { count: number; term: number; index: number },
  handler: OutcomeCounter,
): void {
  for (let token = 0; token < count; token += 1) proposals.add(Buffer.alloc(0), handler, token);
  // `expect` would take most of the time of the tests with many turns.
  if (proposals.take().length !== count) throw new Error("the turn has not taken all commands");
  const answer = { first: { term, index }, accepted: count, refusal: undefined };
  proposals.onProposed(answer, () => undefined);
}

/** Appends `count` commands to the log of term 1, one per turn. */
function appendOneByOne(
  proposals: Proposals<number>,
  count: number,
  handler: OutcomeCounter,
): void {
  for (let index = 1; index <= count; index += 1) {
    appendAll(proposals, { count: 1, term: 1, index }, handler);
  }
}

/** Adds a command of each size. Returns the error code for refused commands and `undefined` for queued ones. */
function addAll(proposals: Proposals<number>, sizes: readonly number[]): unknown[] {
  return sizes.map((size) => {
    const ticket = proposals.add(Buffer.alloc(size), new OutcomeCounter(), 0);
    return ticket instanceof RaftError ? ticket.code : undefined;
  });
}

test("rule 70: commands above the maximum number are refused, and commands in the log count", () => {
  const proposals = proposalsWith({ maxProposals: 3 });
  appendAll(proposals, { count: 1, term: 1, index: 1 }, new OutcomeCounter());
  expect(addAll(proposals, [1, 1, 1])).toEqual([undefined, undefined, "RAFT_OVERLOADED"]);
});

test("rule 70: commands above the maximum number of bytes are refused, but a single command always fits", () => {
  const proposals = proposalsWith({ maxProposalBytes: 10 });
  expect(addAll(proposals, [15, 1])).toEqual([undefined, "RAFT_OVERLOADED"]);
  proposals.take();
  expect(addAll(proposals, [9, 2])).toEqual([undefined, "RAFT_OVERLOADED"]);
});

interface Queued {
  readonly command: Uint8Array;
  readonly token: number;
  readonly ticket: number | RaftError;
}

test("a turn takes commands in call order without withdrawn ones, which free their space at once", async () => {
  const step = fc.record({
    action: fc.constantFrom("add", "add", "add", "withdraw", "withdraw", "take"),
    pick: fc.nat(),
    size: fc.nat(3),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
      const proposals = proposalsWith({ maxProposals: 12, maxProposalBytes: 15 });
      const refused: number[] = [];
      const handler: CompletionHandler<number> = {
        completed: () => undefined,
        failed: (token) => void refused.push(token),
      };
      const seen: Queued[] = [];
      let queue: Queued[] = [];
      for (const [token, { action, pick, size }] of steps.entries()) {
        const bytes = queue.reduce((sum, { command }) => sum + command.length, 0);
        if (action === "add") {
          const command = Buffer.alloc(size);
          const isFull = queue.length >= 12 || (bytes > 0 && bytes + size > 15);
          const each = { command, token, ticket: proposals.add(command, handler, token) };
          expect(each.ticket instanceof RaftError).toBe(isFull);
          if (isFull) continue;
          seen.push(each);
          queue.push(each);
        } else if (action === "withdraw" && seen.length > 0) {
          const each = seen[pick % seen.length];
          if (typeof each?.ticket !== "number") continue;
          expect(proposals.withdraw(each.ticket)).toBe(queue.includes(each));
          queue = queue.filter((other) => other !== each);
        } else if (action === "take") {
          expect(proposals.take()).toEqual(queue.map(({ command }) => command));
          // Refuses all commands, which shows the tokens that the turn has taken.
          const answer = { first: { term: 1, index: 1 }, accepted: 0 } as const;
          proposals.onProposed({ ...answer, refusal: "not leader" }, () => undefined);
          expect(refused.splice(0)).toEqual(queue.map((each) => each.token));
          queue = [];
        }
      }
    }),
    { numRuns: 300 },
  );
});

function noOps(count: number, term: number): Entry[] {
  return Array.from({ length: count }, (_, at) => ({
    kind: "no-op",
    term,
    index: at + 1,
    time: 0,
    encoded: undefined,
  }));
}

test("rule 60: all 150,000 commands of a past leadership end as unknown at the deadline", () => {
  const [proposals, handler] = [proposalsWith(), new OutcomeCounter()];
  appendOneByOne(proposals, 150_000, handler);
  proposals.onLeadershipEnded(500);
  proposals.onTime(500);
  expect(handler.outcomes).toEqual({ "unknown RAFT_LEADERSHIP_LOST": 150_000 });
  expect(proposals.size).toBe(0);
});

test("replacing 30,000 commands of a past leadership takes linear time", () => {
  const [proposals, handler] = [proposalsWith(), new OutcomeCounter()];
  appendOneByOne(proposals, 30_000, handler);
  proposals.onLeadershipEnded(500);
  proposals.onApplied(noOps(30_000, 2), []);
  expect(handler.outcomes).toEqual({ "rejected RAFT_PROPOSAL_DROPPED": 30_000 });
  expect(proposals.size).toBe(0);
});

test("applying 100,000 commands of as many turns takes linear time", () => {
  const [proposals, handler] = [proposalsWith(), new OutcomeCounter()];
  appendOneByOne(proposals, 100_000, handler);
  proposals.onApplied(noOps(100_000, 1), []);
  expect(handler.outcomes).toEqual({ applied: 100_000 });
  expect(proposals.size).toBe(0);
});

test("commands of two past leaderships at the same index are distinguished by their terms", () => {
  const [proposals, first, second] = [proposalsWith(), new OutcomeCounter(), new OutcomeCounter()];
  appendOneByOne(proposals, 3, first);
  proposals.onLeadershipEnded(500);
  appendAll(proposals, { count: 2, term: 3, index: 2 }, second);
  proposals.onLeadershipEnded(500);
  const command = {
    kind: "command",
    time: 0,
    payload: Buffer.alloc(0),
    encoded: undefined,
  } as const;
  const entries: Entry[] = [1, 3, 4].map((term, at) => ({ ...command, term, index: at + 1 }));
  proposals.onApplied(entries, [1, 2, 3]);
  expect(first.outcomes).toEqual({ applied: 1, "rejected RAFT_PROPOSAL_DROPPED": 2 });
  expect(second.outcomes).toEqual({ applied: 1, "rejected RAFT_PROPOSAL_DROPPED": 1 });
});
