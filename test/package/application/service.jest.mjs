// The tests of a service, for Jest. It runs them in a context of `node:vm`, where the errors of Node are no instances of `Error`.

import { join } from "node:path";
import { embed } from "quorate";
import { scenario } from "./scenario.mjs";

test("the scenario runs", async () => {
  expect(await scenario()).toEqual([1, 2]);
});

test.each([true, false])("embed creates its data folder (thread: %s)", async (thread) => {
  const db = await embed({ data: join(process.env.DATA, `thread-${thread}`), thread });
  await db.put("key", 1);
  expect((await db.get("key")).value).toBe(1);
  await db.close();
});
