/** A process that calls `replicate` for a small state: `replicated-member.js counter|bank OPTIONS`, where OPTIONS is a `MemberOptions` as JSON. */

import { runLoad, serveJobs, tellParent } from "../load/serve-jobs.ts";
import { settle } from "../load/target.ts";
import type { Target } from "../load/target.ts";
import { importFrom } from "./build.ts";
import type { MemberOptions } from "./embedded-cluster.ts";

interface Transfer {
  readonly type: "transfer";
  readonly id: string;
  readonly from: string;
  readonly to: string;
  readonly amount: number;
}

const ACCOUNTS = 1000;

const { build, id, members, folder } = JSON.parse(process.argv[3] ?? "") as MemberOptions;
const { replicate } = await importFrom(build, "quorate/raft");
const options = {
  id,
  peers: members.map((member) => `${member.id}=${member.address}`).join(),
  data: folder,
};
const { replica, propose, read } = await (process.argv[2] === "bank"
  ? startBank()
  : startCounter());
const target: Target = {
  prepare: () => replica.ready(),
  put: (token, _key, _value, outcome) => settle(propose(), token, outcome),
  get: (token, _key, outcome) => settle(read(), token, outcome),
};
replica.node.on("role", ({ role }) => tellParent({ type: "role", role }));
serveJobs(
  (job) => runLoad(target, job),
  () => process.exit(0),
);
tellParent({ type: "ready" });

async function startCounter() {
  const counter = await replicate({
    name: "counter",
    initial: { total: 0 },
    apply: (state, add: number) => (state.total += add),
    ...options,
  });
  return { replica: counter, read: () => counter.read(), propose: () => counter.propose(1) };
}

async function startBank() {
  const accounts = new Map(
    Array.from({ length: ACCOUNTS }, (_, n) => [accountOf(n), { balance: 1_000_000 }]),
  );
  const bank = await replicate({
    name: "bank",
    initial: { accounts },
    apply(state, transfer: Transfer) {
      const [from, to] = [state.accounts.get(transfer.from), state.accounts.get(transfer.to)];
      if (from === undefined || to === undefined || from.balance < transfer.amount)
        return { ok: false };
      from.balance -= transfer.amount;
      to.balance += transfer.amount;
      return { ok: true, balance: from.balance };
    },
    ...options,
  });
  let count = 0;
  const transfer = () => {
    count += 1;
    const [from, to] = [accountOf(count), accountOf(7 * count + 1)];
    return bank.propose({ type: "transfer", id: `t${count}`, from, to, amount: 5 });
  };
  return { replica: bank, read: () => bank.read(), propose: transfer };
}

function accountOf(number: number): string {
  return `account-${number % ACCOUNTS}`;
}
