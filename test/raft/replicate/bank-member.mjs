// A process of `banks.ts`: `bank-member.mjs CODE OPTIONS`. CODE names the mistake that this process has.

import { Metrics, Refusal, replicate } from "quorate/raft";

const [code, options] = [process.argv[2], JSON.parse(process.argv[3])];

class Tally {
  #count = 0;
  add() {
    return (this.#count += 1);
  }
}

const v1 = {
  name: "bank",
  initial: { total: 0, ids: new Set() },
  commands: {
    deposit(state, cents) {
      if (code === "refusing" || cents < 0) throw new Refusal("NOT_ALLOWED");
      return (state.total += code === "late helper" ? checked(cents) : cents);
    },
    // Only the canary can apply it.
    pay: (state, cents) => (state.total += code === "canary" ? cents : cents.value.amount),
    charge: (state) => (state.total += code === "higher fee" ? 2 : 1),
    fail: (state) => state.nothing.here,
    mail(state, address) {
      if (code !== "canary") throw new Error(`no mail for ${address}`);
    },
    keep: (state, key) => void (state.kept = { [key]: new Tally() }),
    book: ({ ids }, id) => void ids.add(id),
    count: (state) => (state.tally ??= new Tally()).add(),
    forget: (state) => delete state.tally,
  },
};
const upgrade = (state) => {
  const { tally } = state;
  delete state.tally;
  if (code === "bad upgrade") throw new TypeError("a typo");
  state.total += tally.add() - 1;
};
const definition = code.endsWith("upgrade") ? { ...v1, version: 2, previous: v1, upgrade } : v1;

const metrics = new Metrics();
const bank = await replicate({ ...definition, ...options });
const server = bank.handler.listen(0, "127.0.0.1");
const requests = {
  propose: bank.propose,
  ready: bank.ready,
  total: (given) => bank.read((state) => state.total, given),
  missing: (ids) => bank.read((state) => ids.filter((id) => !state.ids.has(id))),
  status: () => bank.node.status(),
  metrics: () => metrics.text(),
  probe: async (path) => (await fetch(`http://127.0.0.1:${server.address().port}${path}`)).status,
  page: async (path) => (await fetch(`http://127.0.0.1:${server.address().port}${path}`)).text(),
  handOver: (to) => bank.node.transferLeadership(to),
  close: () => bank.close(),
};
async function answer({ number, name, args }) {
  try {
    process.send({ number, value: await requests[name](...args) });
  } catch (error) {
    process.send({ number, error: { code: error.code, message: error.message } });
  }
}
process.on("message", (request) => void answer(request));
process.send({ number: 0 });

await bank.ready().catch(() => undefined);
const checked = (cents) => cents;
