/** A machine whose command writes, and then throws a subclass of `Refusal`. */

import { defineMachine, Refusal, table } from "../../../src/index.ts";

class Taken extends Refusal {
  override readonly name = "Taken";
}

export const refusing = defineMachine("refusing", {
  tables: { seats: table<number>() },
  commands: {
    reserve({ seats }) {
      seats.set("A1", 1);
      throw new Taken("TAKEN", { owner: "ann" });
    },
  },
});
