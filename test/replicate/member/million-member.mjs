// A member of `million-rows.nightly.test.ts`: `million-member.mjs VERSION OPTIONS`. It writes all the time, and reports each acknowledged command.

import { setTimeout as sleep } from "node:timers/promises";
import { replicate } from "quorate/raft";

const v1 = {
  name: "bank",
  initial: { rows: new Map(), paid: new Map() },
  commands: {
    fill({ rows }, count) {
      for (let n = 0; n < count; n += 1) rows.set(`a${rows.size}`, { owner: "ann", euros: 1 });
    },
    pay: ({ paid }, id) => void paid.set(id, (paid.get(id) ?? 0) + 1),
  },
};
const upgrade = ({ rows }) => rows.forEach((row) => (row.cents = 100 * row.euros));
const definition = process.argv[2] === "1" ? v1 : { ...v1, version: 2, previous: v1, upgrade };
const bank = await replicate({ ...definition, ...JSON.parse(process.argv[3]), timeoutMs: 120_000 });

const requests = {
  ready: () => bank.ready(),
  version: () => bank.version(),
  leads: () => bank.node.isLeader,
  fill: (count) => bank.propose("fill", count),
  close: () => bank.close(),
  verify: async () => (await bank.node.verify()).members.map(({ result }) => result),
  replace: (member) => bank.node.changeMembers({ remove: [member.id], add: [member] }),
  audit: (ids) =>
    bank.read(({ rows, paid }) => ({
      rows: rows.size,
      cents: rows.get("a999999").cents,
      wrong: ids.filter((id) => paid.get(id) !== 1),
    })),
};
const serve = async ([name, value]) => process.send({ answer: await requests[name](value) });
process.on("message", (request) => void serve(request));
process.send({ answer: "started" });

for (let n = 0; ; n += 10) {
  const ids = Array.from({ length: 10 }, (_, at) => `${process.pid}/${n + at}`);
  const startedAt = performance.now();
  const ends = await Promise.allSettled(ids.map((id) => bank.propose("pay", id)));
  const paid = ids.filter((_, at) => ends[at].status === "fulfilled");
  process.send({ paid, waitedMs: paid.length > 0 ? performance.now() - startedAt : 0 });
  await sleep(20);
}
