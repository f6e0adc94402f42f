/** A member of `replicate` that both builds can run. */

import { Refusal, replicate } from "quorate/raft";

const ledger = await replicate({
  name: "ledger",
  initial: { accounts: new Map() },
  commands: {
    deposit({ accounts }, { name, at }, { index }) {
      const account = accounts.get(name) ?? { balance: 0n };
      accounts.set(name, Object.assign(account, { balance: account.balance + 1n, at }));
      return { ...account, token: index };
    },
    overdraw({ accounts }, name) {
      throw new Refusal("OVERDRAWN", { balance: accounts.get(name).balance });
    },
  },
});
process.once("SIGTERM", () => void ledger.close());
ledger.on("error", (error) => {
  process.stderr.write(`${error.code}: ${error.message}\n`);
  process.exit(1);
});
