/** `embed` has no option `attemptTimeoutMs`, so its client must adapt to the election timeout by itself. */

import { expect, onTestFinished, test, vi } from "vitest";
import { embed } from "../../src/store/embed/embed.ts";
import { KvClient } from "../../src/store/client/client.ts";
import { temporaryFolder } from "../cli/support.ts";

const logger = { info() {}, warn() {}, error() {} };

test.each([
  [3000, 6000],
  [200, 1000],
])(
  "with an electionTimeoutMs of %s, the client has an attemptTimeoutMs of %s",
  async (electionTimeoutMs, attemptTimeoutMs) => {
    const connect = vi.spyOn(KvClient, "connect");
    onTestFinished(() => connect.mockRestore());
    const data = await temporaryFolder();

    const db = await embed({ data, thread: false, logger, electionTimeoutMs });
    await db.close();

    expect(connect.mock.calls).toMatchObject([[{ attemptTimeoutMs }]]);
  },
);
