/** Stale records among the addresses of a name, in virtual time. */

import { expect, test } from "vitest";
import { RaftError } from "../../../src/raft/errors.ts";
import { chooseAddress } from "../../../src/raft/transport/host-names.ts";
import type { DialOptions } from "../../../src/raft/transport/dial.ts";
import { pause } from "../../../src/raft/util/scope.ts";
import { ManualClock } from "../../support/manual-clock.ts";

/** The first address refuses the client, and the others accept it after `delayMs`. */
function choose(families: readonly number[], delayMs: number): Promise<unknown> {
  const clock = new ManualClock();
  const addresses = families.map((family, at) => ({ family, address: String(at) }));
  const options: Partial<DialOptions> = { clock, controller: new AbortController() };
  const chosen = chooseAddress(
    "shop",
    addresses,
    "",
    options as DialOptions,
    async ({ address }) => {
      if (address === "0") throw new RaftError("RAFT_HANDSHAKE_REFUSED", "another secret");
      await pause(clock, delayMs);
      return { clusterUid: "right" };
    },
  );
  return clock.settle(chosen);
}

test("a stale record of the other family does not fail a client whose members are slow", async () => {
  expect(await choose([6, 4, 4], 800)).toEqual({ clusterUid: "right" });
});

test("a silent address does not hide a refusal", async () => {
  await expect(choose([4, 4], 30_000)).rejects.toThrow("another secret");
});
