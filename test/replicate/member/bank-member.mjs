// A process of `banks.ts`: `bank-member.mjs CODE OPTIONS`. CODE names the mistake that this process has.

import { Metrics, Refusal, replicate } from "quorate/raft";

const [code, options] = [process.argv[2], JSON.parse(process.argv[3])];

const v1 = {
  name: "bank",
  initial: { total: 0, ids: new Set() },
  commands: {
    deposit(state, cents) {
      if (code === "refusing" || cents < 0) throw new Refusal("NOT_ALLOWED");
      return (state.total += cents);
    },
    fail: (state) => state.nothing.here,
    book: ({ ids }, id) => void ids.add(id),
    address: (state, address) => void (state.address = address),
    work(state, ms) {
      process.stderr.write(`works for ${ms} ms\n`);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
      return (state.total += 1);
    },
  },
};
const upgrade = ({ address }) => {
  throw new TypeError(`no mail for ${address}`);
};
const definition = code === "bad upgrade" ? { ...v1, version: 2, previous: v1, upgrade } : v1;

const metrics = new Metrics();
const bank = await replicate({ ...definition, ...options });
const server = bank.handler.listen(0, "127.0.0.1");
let electionsWon = 0;
bank.node.on("role", ({ role }) => role === "leader" && (electionsWon += 1));
const requests = {
  propose: bank.propose,
  ready: bank.ready,
  total: (given) => bank.read((state) => state.total, given),
  missing: (ids) => bank.read((state) => ids.filter((id) => !state.ids.has(id))),
  status: () => bank.node.status(),
  electionsWon: () => electionsWon,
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
