/** Tests members in processes with a heap of 256 MiB. `npm run test:separate -- acceptance/memory` has many more attacks. */

import { expect, test } from "vitest";
import { harmfulCommands, largeValues } from "./attacks.ts";
import { manyParts, manyQueries } from "./greedy-calls.ts";
import { Clients, forEach, SmallMember, times } from "./small-heap.ts";

const timeout = 300_000;

test(
  "a member refuses harmful commands, and survives many calls for large values",
  { timeout },
  async () => {
    const [member] = await SmallMember.cluster("n1");
    const clients = new Clients(member);
    const puts = largeValues();
    const keyOf = (n: number): string => `large/${n % puts.length}`;
    await member.start();
    const attack = async (): Promise<void> => {
      await forEach(puts.length, (n) => clients.send(puts[n] ?? { type: "tick" }), 8);
      const refusals = await Promise.allSettled(
        harmfulCommands().map((each) => clients.raw.propose(each)),
      );
      expect(refusals).toMatchObject(
        ["TOO_LARGE", "TOO_LARGE", "INVALID_COMMAND", "INVALID_COMMAND"].map((code) => ({
          reason: { code: `RAFT_${code}`, outcome: "rejected" },
        })),
      );

      await clients.floodDeaf(
        1,
        times(1000, (n) => ({ type: "read", query: keyOf(n) })),
      );
      const ranges = puts.map((_, n) => clients.kv.range({ start: keyOf(n) }).then(() => n));
      await Promise.all(ranges);
      const deletes = puts.map((_, n) => clients.kv.delete(keyOf(n), { previous: true }));
      for (const { previous } of await Promise.all(deletes)) expect(previous).toBeDefined();
    };

    await member.survives(attack());
  },
);

test.each([
  ["commands", manyParts, 80],
  ["queries", manyQueries, 64],
])("a member survives many %s with small parts", { timeout }, async (_, attack, count) => {
  const [member] = await SmallMember.cluster("n1");
  const clients = new Clients(member);
  await member.start();

  await member.survives(attack(clients, count));

  expect(await member.survives(clients.kv.put("k", 1))).toMatchObject({ status: "ok" });
});
