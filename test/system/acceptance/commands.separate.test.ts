/** Tests commands that share log entries with three real services. The test waits for progress, so it passes at any speed. */

import { fork, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { expect, onTestFinished, test, vi } from "vitest";
import { connect, defineModule, table } from "../../../src/index.ts";
import { IDS, memberEnvironment } from "../../support/example.ts";
import { endpointsFrom, freePorts, temporaryFolder } from "../../tools/cli/support.ts";

vi.setConfig({ testTimeout: 600_000 });

const LONG_TIMEOUT = { timeout: 180_000, interval: 20 };
const [CALLERS, KEYS] = [300, 200];

/** The same as `counter-module.mjs`, with types. A client does not run the functions. */
const counter = defineModule("counter", {
  tables: { counts: table<number>() },
  commands: { add: (_tables, key: string, padding: string) => ({ key, count: 0, padding }) },
});

async function kill(child: ChildProcess): Promise<void> {
  if (child.kill("SIGKILL")) await once(child, "exit");
}

async function services() {
  const [cwd, port] = [await temporaryFolder(), await freePorts()];
  const running = new Map<string, ChildProcess>();
  const start = async (id: string): Promise<void> => {
    const env = { ...process.env, ...memberEnvironment(id, port) };
    const program = new URL("counter-service.mjs", import.meta.url);
    const child = fork(program, { cwd, env, execArgv: [], stdio: "ignore" });
    running.set(id, child);
    await once(child, "message");
  };
  const killAll = () => Promise.all([...running.values()].map(kill));
  const startAll = () => Promise.all(IDS.map(start));
  const db = connect({ endpoints: endpointsFrom(port), timeoutMs: LONG_TIMEOUT.timeout });
  onTestFinished(async () => {
    await Promise.all([db.close(), killAll()]);
  });
  await startAll();
  return { db, running, killAll, startAll };
}

test("commands count exactly once under frozen leaders and a restart of all members (not Windows: needs SIGSTOP)", async () => {
  const { db, running, killAll, startAll } = await services();
  const { add } = db.use(counter);
  const counts = new Map<string, number[]>();
  const [over, unexpected] = [new AbortController(), [] as unknown[]];
  let [sent, answered] = [0, 0];
  const callers = Array.from({ length: CALLERS }, async () => {
    while (!over.signal.aborted) {
      // Sessions keep large results in another way than small ones.
      const [key, padding] = [`${(sent += 1) % KEYS}`, sent % 3 === 0 ? ".".repeat(100) : ""];
      const result = await add(key, padding);
      if (result.key !== key || result.padding !== padding) unexpected.push(result);
      counts.set(key, [...(counts.get(key) ?? []), result.count]);
      answered += 1;
    }
  }).map((caller) => caller.catch((error: unknown) => unexpected.push(error)));
  const progress = (target = answered + 10 * CALLERS) =>
    expect.poll(() => answered >= target || unexpected.length > 0, LONG_TIMEOUT).toBe(true);

  for (let round = 0; round < 2; round += 1) {
    for (let freezes = 0; freezes < 3; freezes += 1) {
      await progress();
      const leader = running.get((await db.waitForLeader()).id);
      leader?.kill("SIGSTOP");
      await progress();
      leader?.kill("SIGCONT");
    }
    await killAll();
    await startAll();
  }
  await progress();
  over.abort();
  await Promise.all(callers);

  expect(unexpected).toEqual([]);
  const { entries } = await db.table(counter, "counts").range({ limit: KEYS });
  expect(entries).toHaveLength(KEYS);
  for (const { key, value } of entries)
    expect(counts.get(key)?.toSorted((a, b) => a - b)).toEqual(
      Array.from({ length: value }, (_, at) => at + 1),
    );
  // Otherwise the last commands have not shared an entry.
  expect(new Set(entries.map(({ modifiedIndex }) => modifiedIndex)).size).toBeLessThan(KEYS);
});
