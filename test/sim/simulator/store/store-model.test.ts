/** Tests that the simulator's model knows each command of the store. The compiler does not ask for that. */

import { expect, test } from "vitest";
import { StoreModel } from "../../../../sim/simulator/store/model/store-model.ts";
import { commands, type CommandType } from "../../../../src/store/protocol/commands.ts";
import type { StoreCommand } from "../../../../src/store/protocol/commands.ts";
import { EXAMPLES } from "../../../store/support/example-commands.ts";

const MOMENT = { index: 1, time: 0 };

test.each(Object.keys(commands) as CommandType[])("the model executes the command %s", (type) => {
  const advice = `add an example of "${type}" to test/store/support/example-commands.ts, and its effect to sim/simulator/store/model/store-model.ts`;
  expect(EXAMPLES[type]?.[0], advice).toBeDefined();

  for (const [example] of EXAMPLES[type])
    expect(new StoreModel().apply(example, MOMENT)).toHaveProperty("status");
});

test("the model throws for a command that it does not know, and says where to add it", () => {
  const command = { type: "unknown" } as unknown as StoreCommand;

  expect(() => new StoreModel().apply(command, MOMENT)).toThrow(
    'no model of the command "unknown": add a case to #execute in sim/simulator/store/model/store-model.ts',
  );
});
