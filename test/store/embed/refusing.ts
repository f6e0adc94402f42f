/** A module whose command writes, and then throws a subclass of `Refusal`. */

import { defineModule, Refusal, table } from "../../../src/index.ts";

class Taken extends Refusal {
  override readonly name = "Taken";
}

export const refusing = defineModule("refusing", {
  tables: { seats: table<number>() },
  commands: {
    reserve({ seats }) {
      seats.set("A1", 1);
      throw new Taken("TAKEN", { owner: "ann" });
    },
  },
});
