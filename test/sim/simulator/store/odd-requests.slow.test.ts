import { expect, test } from "vitest";
import {
  oddCommand,
  oddQuery,
} from "../../../../sim/simulator/store/features/hostile/odd-requests.ts";
import { runSchedule } from "../../../../sim/simulator/store/run.ts";
import { generate } from "../../../../sim/simulator/profiles/generate.ts";
import { Rng } from "../../../../sim/simulator/util/random.ts";
import { decode } from "../../../../src/raft/codec/msgpack.ts";
import { commands, decodeCommand } from "../../../../src/store/protocol/commands.ts";
import { machineQueryFrom, queries } from "../../../../src/store/protocol/queries.ts";

const material = {
  rng: new Rng(1, "test"),
  leases: [1],
  workers: [],
  names: ["a"],
  maxLength: 500,
};

test("odd requests include a valid one for each declared command and query", () => {
  const [commandTypes, queryTypes] = [new Set<string | undefined>(), new Set<string>()];

  for (let count = 0; count < 2000; count += 1) {
    commandTypes.add(decodeCommand(oddCommand(material), 2)?.type);
    const query = oddQuery(material);
    try {
      queryTypes.add(machineQueryFrom(decode(query)).type);
    } catch {
      queryTypes.add("invalid");
    }
  }

  expect(commandTypes).toEqual(new Set([...Object.keys(commands), undefined]));
  expect(queryTypes).toEqual(new Set([...Object.keys(queries), "invalid"]));
});

test("hostile clients of each role violate no property while changes are staged", async () => {
  const calm = generate(1, { profile: "calm", nodes: 3, durationMs: 3000, operationsPerSecond: 0 });
  const operations = [0, 1, 2, 3, 4, 5].map((id) => {
    return {
      id,
      atMs: id < 3 ? 1000 : 2200,
      client: 0,
      type: "hostile",
      key: id,
      deadlineMs: 2000,
    } as const;
  });

  const { violation, history } = await runSchedule({
    ...calm,
    operations,
    stateOnDisk: {},
    limits: { changedBytes: 500 },
  });

  expect(violation).toBeUndefined();
  expect(history.filter(({ answer }) => answer === "leaves")).toHaveLength(6);
});
