// Four scripted failures: a lost write, a stale read, an interrupted transfer, and Figure 8 of the Raft paper.
// Run it: node examples/scenarios.ts

import assert from "node:assert/strict";
import { scenario } from "quorate/sim";
import type { ScenarioMember } from "quorate/sim";

const bank = {
  name: "bank",
  initial: { total: 0 },
  commands: { deposit: (state: { total: number }, amount: number) => (state.total += amount) },
};

await scenario({ stateMachine: bank, members: 3 }, async (cluster) => {
  const old = await cluster.leader();
  cluster.isolate(old);
  const lost = old.propose("deposit", 5).catch(() => "lost");
  await (await cluster.leader({ except: old })).propose("deposit", 7);
  await cluster.crash(old); // loses what was not synced
  cluster.heal();
  await cluster.restart(old);
  assert.equal(await lost, "lost");
  assert.equal(await old.read((state) => state.total), 7);
});
console.log("a leader that is cut off cannot commit");

const total = (state: { total: number }) => state.total;

await scenario({ stateMachine: bank }, async (cluster) => {
  const old = await cluster.leader();
  cluster.isolate(old);
  await (await cluster.leader({ except: old })).propose("deposit", 7);
  assert.equal(await old.read(total, { consistency: "local" }), 0);
  await assert.rejects(old.read(total), { code: "RAFT_NOT_LEADER" });
});
console.log("only a local read can be stale");

// The leader crashes while it hands over, and its message is late.
await scenario({ stateMachine: bank, members: 5 }, async (cluster) => {
  const old = await cluster.leader();
  await old.propose("deposit", 7);
  const transferee = cluster.members.find((member) => member !== old);
  assert(transferee);
  const held = cluster.hold({ from: old, to: transferee, type: "TimeoutNow" });
  const outcome = old.transferLeadership(transferee).catch((error) => error.outcome);
  await cluster.until(() => held.count > 0);
  cluster.isolate(transferee);
  await cluster.crash(old);
  assert.equal(await outcome, "unknown");

  const next = await cluster.leader();
  cluster.heal();
  await next.propose("deposit", 1);
  assert.equal(await transferee.read((state) => state.total), 8);
  await held.deliver(); // or held.drop()
  await cluster.advance(1000);
  assert.equal(await cluster.leader(), next); // the transferee has ignored the old message
});
console.log("an interrupted transfer loses no write");

// Entries travel one by one, so an old entry can arrive without the new leader's own.
const tuning = { maxAppendBytes: 1, maxInflightAppends: 1 };

await scenario({ stateMachine: bank, members: 5, tuning }, async (cluster) => {
  const leads = (member: ScenarioMember) => member.status().role === "leader";

  // (a) s1 copies a deposit only to s2.
  const s1 = await cluster.leader();
  await s1.propose("deposit", 0);
  await cluster.advance(100);
  const [s2, ...rest] = cluster.members.filter((member) => member !== s1);
  const before = s1.status().lastIndex;
  const hasDeposit = (member: ScenarioMember) => member.status().lastIndex > before;
  cluster.isolate(s1, s2);
  const outcome = s1.propose("deposit", 5).catch((error) => error.outcome);
  await cluster.advance(20);
  assert(hasDeposit(s2));
  await cluster.crash(s1);

  // (b) s5 wins, and stores another entry at the same index.
  await cluster.until(() => rest.some(leads));
  const s5 = rest.find(leads);
  assert(s5);
  const [s3, s4] = rest.filter((member) => member !== s5);
  cluster.isolate(s5);
  await cluster.advance(20);
  await cluster.crash(s5);

  // (c) s1 wins again. It learns that a majority has the deposit, but must not commit it.
  cluster.heal();
  cluster.isolate(s2);
  await cluster.restart(s1);
  await cluster.until(() => leads(s1));
  await Promise.all(
    [s3, s4].map(async (member) => {
      await cluster.until(() => hasDeposit(member));
      cluster.cut(s1, member);
    }),
  );
  await cluster.advance(20);
  assert.equal(await s1.read(total, { consistency: "local" }), 0);
  await cluster.crash(s1);

  // (d) s5 wins again, and overwrites the deposit.
  await cluster.restart(s5);
  assert.equal(await cluster.leader(), s5);
  assert.equal(await s3.read(total), 0);
  assert.equal(await outcome, "unknown");
});
console.log("an entry of an old term is not safe on a majority");
