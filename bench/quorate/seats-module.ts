/** The module of the README: its command writes a row with an index, and adds a job. */

import { importFrom, THIS_BUILD } from "./build.ts";

const build = process.env["BENCH_BUILD"] ?? THIS_BUILD.folder;
const { defineModule, defineQueue, table } = await importFrom(build, "quorate");

export const orders = defineQueue<string>("orders");

export const seats = defineModule("seats", {
  tables: { owners: table<{ user: string }>().index("byUser", "user") },
  commands: {
    reserve({ owners, enqueue }, seat: string, user: string) {
      if (owners.has(seat)) return owners.get(seat)?.user;
      owners.set(seat, { user });
      enqueue(orders, user);
      return user;
    },
  },
});
