import { defineMachine, table } from "quorate";

export const seats = defineMachine("seats", {
  tables: { owners: table<string>() },
  commands: {
    reserve({ owners }, seat: string, user: string) {      // atomic, across all instances
      if (owners.get(seat) === undefined) owners.set(seat, user);
      return owners.get(seat);
    },
  },
});
