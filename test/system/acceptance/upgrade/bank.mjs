/** A machine that both builds can run. */

import { defineMachine, table } from "quorate";

export const bank = defineMachine("bank", {
  tables: { accounts: table() },
  commands: {
    deposit({ accounts }, name) {
      accounts.set(name, (accounts.get(name) ?? 0) + 1);
      return accounts.get(name);
    },
  },
  queries: { balance: ({ accounts }, name) => accounts.get(name) },
});
