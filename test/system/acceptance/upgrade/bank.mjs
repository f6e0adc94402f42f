/** A module that both builds can run. */

import { defineModule, table } from "quorate";

export const bank = defineModule("bank", {
  tables: { accounts: table() },
  commands: {
    deposit({ accounts }, name) {
      accounts.set(name, (accounts.get(name) ?? 0) + 1);
      return accounts.get(name);
    },
  },
  queries: { balance: ({ accounts }, name) => accounts.get(name) },
});
