/**
 * Pauses and kills three services, and moves their leader, while all of them write and read. After each acknowledged write, a service notes its
 * number in a file. No read that begins later may show a lower one.
 */

import { fork, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import { pause } from "../../../src/raft/util/scope.ts";
import { application } from "../../store/embed/application.ts";
import { threeMembers } from "../../store/embed/members.ts";
import { seededRandom } from "../../support/random.ts";
import { seed } from "../../support/seed.ts";

/** `SEED=...` repeats the faults, but not the timing of the processes. With `MINUTES=...`, the faults go on for so long. */
const longMs = 60_000 * Number(process.env["MINUTES"] ?? 0);

const MIN_FAULTS = 4;

const MODULE = `
  import { defineModule, table } from "quorate";

  export const counts = defineModule("counts", {
    tables: { of: table() },
    queries: { count: ({ of }, n) => of.get(String(n)) ?? 0 },
  });`;

const SERVICE = `
  import { constants, openSync, readSync, writeSync } from "node:fs";
  import { setTimeout as sleep } from "node:timers/promises";
  import { embed } from "quorate";
  import { counts } from "./counts.js";

  const [own, options] = JSON.parse(process.argv[2]);
  const logger = { info() {}, warn() {}, error() {} };
  const modules = new URL("./counts.js", import.meta.url);
  const db = await embed({ ...options, modules, logger });
  const file = openSync("acknowledged", constants.O_RDWR | constants.O_CREAT);
  const noted = (n) => {
    const word = new Uint32Array(1);
    readSync(file, word, 0, 4, 4 * n);
    return word[0];
  };
  process.on("message", () => db.transferLeadership().catch(() => {}));
  process.on("disconnect", () => process.exit());

  async function write() {
    const { value } = await db.increment("counts/of/" + own);
    writeSync(file, new Uint32Array([value]), 0, 4, 4 * own);
    await sleep(Math.random() * 20);
  }

  async function read() {
    const seen = { reads: 0, fromMemory: 0, stale: [] };
    for (; seen.reads < (options.consistency === "lease" ? 300 : 30); seen.reads += 1) {
      const n = seen.reads % 3;
      // The first reading of the file could be torn by a write.
      const floor = Math.min(noted(n), noted(n));
      let hasWaited = false;
      process.nextTick(() => (hasWaited = true));
      const value = seen.reads % 2
        ? await db.use(counts).count(n)
        : ((await db.get("counts/of/" + n)).value ?? 0);
      if (value < floor) seen.stale.push({ own, n, value, floor });
      if (!hasWaited) seen.fromMemory += 1;
      if (seen.reads % 6 === 5) await sleep(1);
    }
    process.send(seen);
  }

  for (const step of [write, read])
    void (async () => {
      for (;;) await step().catch((error) => { if (error.code !== "RAFT_TIMEOUT") throw error; });
    })();`;

interface Seen {
  reads: number;
  fromMemory: number;
  readonly stale: unknown[];
}

test.for(["lease", "linearizable"])(
  `no %s read is stale while services are paused and killed (SEED=${seed})`,
  { timeout: longMs + 120_000 },
  async (consistency) => {
    const cwd = await application({ "counts.js": MODULE, "main.js": SERVICE });
    const { optionsOf } = await threeMembers();
    const random = seededRandom(seed);
    const total: Seen = { reads: 0, fromMemory: 0, stale: [] };
    const launch = (n: number): ChildProcess =>
      fork(join(cwd, "main.js"), [JSON.stringify([n, { ...optionsOf(n + 1), consistency }])], {
        cwd,
        execArgv: [],
      }).on("message", ({ reads, fromMemory, stale }: Seen) => {
        total.reads += reads;
        total.fromMemory += fromMemory;
        total.stale.push(...stale);
      });
    const services = [0, 1, 2].map(launch);
    onTestFinished(async () => {
      await Promise.all(services.map(kill));
    });
    const untilAllRead = () => Promise.all(services.map(untilItReads));

    let faults = 0;
    for (const end = systemClock.now() + longMs; faults < MIN_FAULTS || systemClock.now() < end;) {
      await untilAllRead();
      const n = Math.floor(3 * random());
      const victim = services[n] as ChildProcess;
      faults += 1;
      if (faults % 3 === 0) services[(n + 1) % 3]?.send("move the leader");
      victim.kill("SIGSTOP");
      // Leases and promises end within this time.
      await pause(systemClock, 600 * random());
      if (faults % 4 === 0) services[n] = await kill(victim).then(() => launch(n));
      else victim.kill("SIGCONT");
    }
    await untilAllRead();

    if (longMs > 0) process.stdout.write(`${JSON.stringify({ faults, ...total })}\n`);
    expect(total.stale).toEqual([]);
    if (consistency === "lease") expect(total.fromMemory).toBeGreaterThan(0);
  },
);

async function untilItReads(service: ChildProcess): Promise<void> {
  const done = new AbortController();
  const events = ["message", "exit"].map((name) => once(service, name, { signal: done.signal }));
  await Promise.race(events).finally(() => done.abort());
  await Promise.allSettled(events);
  expect(service.exitCode).toBeNull();
}

async function kill(service: ChildProcess): Promise<void> {
  if (service.kill("SIGKILL")) await once(service, "exit");
}
