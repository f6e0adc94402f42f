import { defineMachine, defineQueue, table } from "quorate";

export const orders = defineQueue<string>("orders");

export const seats = defineMachine("seats", {
  tables: { owners: table<string>() },
  commands: {
    reserve({ owners, enqueue }, seat: string, user: string) {
      if (owners.has(seat)) return owners.get(seat);
      owners.set(seat, user);
      enqueue(orders, user);
      return user;
    },
  },
});
