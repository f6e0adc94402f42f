/**
 * Makes the picture in `docs/guides/test-state-machine.md`, which shows how the simulator finds a bug in a state machine:
 *
 *     PICTURE=docs/images/simulation-report.png npx vitest run test/sim/user-code/picture.slow.test.ts
 *     pngquant --nofs --strip --force --ext .png docs/images/simulation-report.png
 */

import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { chromium } from "playwright-core";
import { expect, onTestFinished, test } from "vitest";
import { scenario } from "../../../sim/user-code/index.ts";
import type { AppliedCommand, StateMachine } from "../../../src/raft/index.ts";
import { CHROMIUM, CHROMIUM_OPTIONS, WHY_NOT } from "../../support/chromium.ts";
import { temporaryFolder } from "../../tools/cli/support.ts";

const path = process.env["PICTURE"];

/** Gives everybody a number, but a repeated request gets the same one. A bug: its snapshots leave out who was last. */
class Tickets implements StateMachine<number, undefined, number> {
  #next = 1;
  #last = "";

  apply(commands: readonly AppliedCommand[]): readonly number[] {
    return commands.map(({ payload }) => {
      const who = Buffer.from(payload).toString();
      const isRepeated = who === this.#last;
      this.#last = who;
      return isRepeated ? this.#next - 1 : this.#next++;
    });
  }

  query(): number {
    return this.#next;
  }

  async *snapshot(): AsyncGenerator<Uint8Array> {
    yield Buffer.from(String(this.#next));
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    let text = "";
    for await (const chunk of chunks) text += Buffer.from(chunk).toString();
    this.#next = Number(text);
  }
}

test("the picture shows a member that returns a wrong result after a restart from its snapshot", async ({
  skip,
}) => {
  skip(path === undefined, "only makes a picture if PICTURE names the file");
  skip(CHROMIUM === undefined, WHY_NOT);
  const folder = await temporaryFolder();
  const report = join(folder, "run.html");
  const options = { stateMachine: () => new Tickets(), snapshot: { everyEntries: 5 }, report };
  const run = scenario(options, async (cluster) => {
    const old = await cluster.leader();
    cluster.isolate(old);
    const leader = await cluster.leader({ except: old });
    cluster.heal();
    await cluster.advance(100);
    while (old.status().snapshotIndex === 0) await leader.propose(Buffer.from("Ann"));
    await cluster.crash(old);
    await cluster.advance(100);
    await cluster.restart(old);
    await leader.propose(Buffer.from("Ann"));
  });
  await expect(run).rejects.toThrow("same-state");
  const browser = await chromium.launch(CHROMIUM_OPTIONS);
  onTestFinished(() => browser.close());
  const page = await browser.newPage({ viewport: { width: 1120, height: 646 } });
  await page.goto(pathToFileURL(report).href);
  await page.screenshot({ path: path ?? "" });
});
