import { defineModule, defineQueue, table } from "quorate";

export const mail = defineQueue<{ seat: string; user: string }>("mail");

export const seats = defineModule("seats", {
  tables: { owners: table<string>() },
  commands: {
    reserve({ owners, enqueue }, seat: string, user: string) {
      if (!owners.has(seat)) {
        owners.set(seat, user);
        enqueue(mail, { seat, user });
      }
      return `${seat} belongs to ${owners.get(seat)}`;
    },
  },
});
