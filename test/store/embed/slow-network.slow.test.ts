/** The client of `embed` adapts to the election timeout by itself, and gets the news of a leader from its member. */

import { expect, onTestFinished, test, vi } from "vitest";
import { embed } from "../../../src/store/embed/embed.ts";
import { Client, type ClientOptions } from "../../../src/store/client/client.ts";
import { temporaryFolder } from "../../tools/cli/support.ts";

const logger = { info() {}, warn() {}, error() {} };

test.each([
  [3000, 6000],
  [200, 1000],
])(
  "with an electionTimeoutMs of %s, the client has an attemptTimeoutMs of %s",
  async (electionTimeoutMs, attemptTimeoutMs) => {
    const connect = vi.spyOn(Client, "connect");
    onTestFinished(() => connect.mockRestore());
    const data = await temporaryFolder();

    const db = await embed({ data, thread: false, logger, electionTimeoutMs });
    await db.close();

    expect(connect.mock.calls).toMatchObject([[{ attemptTimeoutMs }]]);
  },
);

test("the client of embed learns of a new leader from its own member", async () => {
  const connect = vi.spyOn(Client, "connect");
  onTestFinished(() => connect.mockRestore());
  const db = await embed({ data: await temporaryFolder(), thread: false, logger });
  onTestFinished(() => db.close());
  const { leaderAfter } = (connect.mock.calls[0]?.[0] ?? {}) as ClientOptions;
  const stop = new AbortController();

  const first = await leaderAfter?.(0, stop.signal);
  const next = leaderAfter?.(first?.term ?? 0, stop.signal);
  stop.abort();

  expect(first?.leader.id).toBe("n1");
  await expect(next).rejects.toMatchObject({ name: "AbortError" });
});
