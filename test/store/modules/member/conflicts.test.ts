/** A command whose reads other writes keep changing. */

import { expect, onTestFinished, test } from "vitest";
import { defineModule, table } from "../../../../src/index.ts";
import { Client } from "../../../../src/store/client/client.ts";
import { storeOfBuild } from "../../../../src/store/member/kv-store.ts";
import { STORE_BOUNDS } from "../../../../src/store/protocol/bounds.ts";
import { Cluster, type JournalOptions } from "../../../support/cluster.ts";
import { seededRandom } from "../../../support/random.ts";

const shop = defineModule("shop", {
  tables: { counts: table<number>() },
  commands: { copy: ({ counts }) => counts.set("copy", counts.get("hot") ?? 0) },
});

test("a command that conflicts until its time limit rejects with RAFT_CONFLICT, and has no effect", async () => {
  const cluster = Cluster.prepare({ size: 1, diskMs: () => 5 });
  const { clock, network } = cluster;
  const store = storeOfBuild(1, { clock, modules: [shop] }, { ...STORE_BOUNDS, conflicts: 0 });
  await cluster.boot("n1", undefined, store as unknown as JournalOptions);
  const db = Client.connect({
    endpoints: ["n1:1"],
    link: network.clientLink("a"),
    clock,
    random: seededRandom(1),
  });
  onTestFinished(() => clock.settle(db.close()).then(() => cluster.stop()));
  await clock.settle(db.put("shop/counts/hot", 0));
  for (let ms = 0; ms < 300; ms += 2)
    clock.setTimer(ms, () => void db.increment("shop/counts/hot"));
  await clock.advance(10);

  const error = await clock.settle(
    db
      .use(shop, { timeoutMs: 250 })
      .copy()
      .catch((each: unknown) => each),
  );
  await clock.advance(500);

  expect(error).toMatchObject({ code: "RAFT_CONFLICT", outcome: "rejected" });
  expect((await clock.settle(db.get("shop/counts/copy"))).value).toBeUndefined();
});
