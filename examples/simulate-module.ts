// Tests a module in simulated clusters. It fails on purpose, because two buyers can both see a free seat.
// Run it: node examples/simulate-module.ts

import assert from "node:assert/strict";
import { defineModule, table } from "quorate";
import { simulate } from "quorate/sim";

const seats = defineModule("seats", {
  tables: { holds: table<string>(), tickets: table<number>() },
  commands: {
    reserve({ holds, tickets }, seat: string, user: string) {
      holds.set(seat, user);
      tickets.set(`${seat}/${user}`, Date.now());
    },
  },
  queries: { isFree: ({ holds }, seat: string) => !holds.has(seat) },
});

await simulate({
  modules: [seats],
  async workload({ db, random }) {
    const [shop, seat] = [db.use(seats), `A${random.below(3)}`];
    if (await shop.isFree(seat)) await shop.reserve(seat, `user${random.below(100)}`);
  },
  invariant({ tables }) {
    assert.ok(tables(seats).tickets.size === tables(seats).holds.size, "a seat was sold twice");
  },
});
