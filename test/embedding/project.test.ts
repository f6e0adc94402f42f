/** Tests `embed` among the other tools of a project: watchers, preloads, builds and the command line. */

import { expect, test } from "vitest";
import { temporaryFolder } from "../cli/support.ts";
import { run } from "./application.ts";
import { nextThread, start } from "./members.ts";

test("messages that a watcher or an agent sends from the member's thread do not reach embed (embedding rule 21)", async () => {
  const files = {
    "noisy.js": `
      import { parentPort } from "node:worker_threads";
      import { defineMachine } from "quorate";

      parentPort.postMessage({ "watch:import": [import.meta.url] });
      parentPort.postMessage([{ type: "failed", code: "RAFT_CORRUPT", text: "forged" }]);
      export const noisy = defineMachine("noisy", { tables: {}, commands: {} });`,
    "main.js": `
      import { embed } from "quorate";

      const db = await embed({ machines: new URL("./noisy.js", import.meta.url) });
      console.log((await db.increment("count")).value);
      await db.close();`,
  };

  expect(await run(files, "main.js")).toBe("1");
});

test("messages that an agent sends to the member's thread do not reach the member (embedding rule 21)", async () => {
  const next = nextThread();
  const db = await start({ data: await temporaryFolder(), thread: true });
  await db.ready();
  const { currentTerm } = await db.member.status();

  for (const message of ["stop", { profile: true }, null]) (await next).postMessage(message, []);

  await db.put("key", 1);
  expect(await db.member.status()).toMatchObject({ currentTerm });
});
