/** The size of the history for watches reaches the store, from `embed` and from `quorate node`. */

import { expect, test } from "vitest";
import { connect } from "../../../src/store/embed/connect.ts";
import { embed } from "../../../src/store/embed/embed.ts";
import type { Client } from "../../../src/store/client/client.ts";
import {
  freePorts,
  LONG_TIMEOUT_MS,
  startMember,
  temporaryFolder,
} from "../../tools/cli/support.ts";

const MIB = 2 ** 20;
const logger = { info() {}, warn() {}, error() {} };

/** Returns the type of the first event of a watch that is 2 MiB behind. With the default history, it is "changes". */
async function lateEvent(client: Client): Promise<string | undefined> {
  const { index: after } = await client.put("first", 1);
  for (const key of ["1", "2", "3", "4"]) await client.put(key, "x".repeat(MIB / 2));
  for await (const { type } of client.watch({ key: "1", after })) return type;
  return undefined;
}

test("a watch that is 2 MiB behind gets the state with watchHistoryBytes of 1 MiB", async () => {
  const options = {
    data: await temporaryFolder(),
    thread: false,
    logger,
    timeoutMs: LONG_TIMEOUT_MS,
  };
  await using db = await embed({ ...options, watchHistoryBytes: MIB });

  expect(await lateEvent(db)).toBe("state");
});

test("a watch that is 2 MiB behind gets the state with --watch-history-mib 1", async () => {
  const address = `127.0.0.1:${await freePorts()}`;
  const place = ["--id", "n1", "--peers", `n1=${address}`, "--data", await temporaryFolder()];
  startMember("node", ...place, "--watch-history-mib", "1");
  await using client = connect({ endpoints: [address], timeoutMs: LONG_TIMEOUT_MS });

  expect(await lateEvent(client)).toBe("state");
});
