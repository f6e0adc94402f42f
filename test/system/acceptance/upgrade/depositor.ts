/** Remote clients of `ledger.mjs`, each of one build. */

import assert from "node:assert/strict";
import { onTestFinished } from "vitest";
import { importFrom } from "../../../../bench/quorate/build.ts";
import { Repeated } from "./repeated.ts";

interface Account {
  readonly balance: bigint;
  readonly at: Date;
}

/** Deposits into an account of its own. It fails at the first deposit that is lost or repeated, and at a fencing token that does not rise. */
export async function depositor(build: string, name: string, endpoints: readonly string[]) {
  const { RaftClient, jsonCommand } = await importFrom(build, "quorate/raft/client");
  const client = RaftClient.connect({ endpoints, stateMachine: "ledger", timeoutMs: 60_000 });
  onTestFinished(() => client.close());
  let [acknowledged, last]: [Account, number] = [{ balance: 0n, at: new Date(0) }, 0];
  const user = new Repeated(async () => {
    const expected = { balance: acknowledged.balance + 1n, at: new Date(last) };
    const { result } = await client.propose(jsonCommand("deposit", { name, at: expected.at }));
    const { token, ...account } = result as Account & { readonly token: number };
    assert.deepEqual(account, expected);
    assert(token > last, `the token ${token} follows ${last}`);
    [acknowledged, last] = [account, token];
    await assert.rejects(client.propose(jsonCommand("overdraw", name)), {
      code: "OVERDRAWN",
      fields: { balance: account.balance },
    });
  });
  return { client, user };
}
