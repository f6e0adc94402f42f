/** Tests the adapters with many broadcasts. */

import { Keyv } from "keyv";
import { expect, test } from "vitest";
import { keyvStore } from "../../../src/integrations/adapters/index.ts";
import { chats, untilEnd, type Chat } from "../../integrations/adapters/support.ts";
import { setUp } from "./adapters.support.ts";

test("10,000 broadcasts arrive once and in order, and Keyv keeps its entries", async () => {
  const { first, second, remote, kill } = await setUp();
  const [a, b, c] = (await chats([remote, first, second])) as [Chat, Chat, Chat];
  const received = (await Promise.all([a.join(), b.join(), c.join()])).map(untilEnd);
  const [writer, reader] = [remote, first].map((db) => new Keyv({ store: keyvStore(db) }));

  for (let n = 0; n < 10_000; n += 1) {
    a.io.emit("count", n);
    if (n === 5050) await kill();
    if (n % 200 !== 0) continue;
    await writer?.set("count", n);
    expect(await reader?.get("count")).toBe(n);
  }
  a.io.emit("end");

  for (const events of await Promise.all(received))
    expect(events.map(([, n]) => n)).toEqual([...Array(10_000).keys()]);
});
