import { defineModule, defineQueue, table } from "quorate";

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
