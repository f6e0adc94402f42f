/** Coordinators move money between two PostgreSQL servers, while the tests kill and pause processes at chosen steps. */

import { spawn, type ChildProcess } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test, vi } from "vitest";
import type { LocalCluster } from "../../../../src/tools/cli/local-cluster/cluster.ts";
import { Client } from "../../../../src/store/client/client.ts";
import { postgresParticipant, twoPhase } from "../../../../src/integrations/two-phase/index.ts";
import {
  freePorts,
  leaderAfter,
  quorate,
  runningCluster,
  startMember,
  temporaryFolder,
  TIMING,
} from "../../../tools/cli/support.ts";
import { seededRandom } from "../../../support/random.ts";
import { startPostgres, type PostgresServer } from "./server.ts";
import { seed } from "../../../support/seed.ts";

/**
 * `MINUTES=10 npm run test:separate -- postgres -t "every step"` repeats the faults for 10 minutes. `SEED=...` repeats their order, but not the timing
 * of the processes.
 */
const longMs = 60_000 * Number(process.env["MINUTES"] ?? 0);

const PROGRAM = fileURLToPath(new URL("coordinator.mjs", import.meta.url));
/** Maximum duration of each wait, also on a busy host. */
const LONG_TIMEOUT_MS = 60_000;
const ACCOUNTS = Array.from({ length: 100 }, (_, id) => id);

/** The places at which a coordinator can stop. At "beginning" and "deciding", its command to the store is in flight. */
const STEPS = [
  "beginning",
  "begun",
  "working",
  "one prepared",
  "both prepared",
  "deciding",
  "decided",
  "one committed",
  "both committed",
] as const;

type Step = (typeof STEPS)[number];
type Outcome = "resolved" | "rejected" | "unknown";

interface CoordinatorOptions {
  readonly timeoutMs: number;
  /** Time between rounds of recovery. Without it, the process does not recover. */
  readonly intervalMs?: number;
  readonly accounts: readonly number[];
}

/** A process of `coordinator.mjs`. It starts with the first call of `stopAt`, and again after a kill. */
class Coordinator {
  readonly #bank: Bank;
  readonly #options: CoordinatorOptions;
  readonly #events = new EventEmitter();
  #child: ChildProcess | undefined;
  #ended: Promise<unknown> = Promise.resolve();

  constructor(bank: Bank, options: CoordinatorOptions) {
    this.#bank = bank;
    this.#options = options;
    onTestFinished(() => this.kill());
  }

  /** Resolves when the process is blocked at this step. */
  async stopAt(step: Step): Promise<void> {
    if (this.#child === undefined) this.#start(step);
    else this.#child.send(step);
    await once(this.#events, step, { signal: AbortSignal.timeout(LONG_TIMEOUT_MS) }).catch(
      (cause) => {
        throw new Error(`no transfer reaches "${step}"`, { cause });
      },
    );
  }

  resume(): void {
    this.#child?.stdin?.write(".");
  }

  async kill(): Promise<void> {
    this.#child?.kill("SIGKILL");
    this.#child = undefined;
    await this.#ended;
  }

  /** Lets the process finish its transfer. */
  async stop(): Promise<void> {
    if (this.#child?.connected === true) this.#child.disconnect();
    await this.#ended;
  }

  #start(step: Step): void {
    const { cluster, servers, outcomes, problems } = this.#bank;
    const urls = servers.map((server) => server.url());
    const options = JSON.stringify({ ...this.#options, endpoints: cluster.endpoints, urls });
    const child = spawn(process.execPath, [PROGRAM, options, step], {
      stdio: ["pipe", "pipe", "inherit", "ipc"],
    });
    const lines = createInterface(child.stdout as Readable).on("line", (line) => {
      const message = JSON.parse(line) as { step: Step } | { id: string; outcome: Outcome };
      if ("step" in message) this.#events.emit(message.step);
      else outcomes[message.outcome].push(message.id);
    });
    child.once("exit", (code) => {
      if (code !== null && code !== 0) problems.push(`a coordinator has ended with ${code}`);
    });
    this.#child = child;
    this.#ended = Promise.all([once(child, "exit"), once(lines, "close")]);
  }
}

/** Three members and two servers. */
class Bank {
  readonly cluster: LocalCluster;
  readonly servers: readonly [PostgresServer, PostgresServer];
  readonly client: Client;
  /** The ids of the transfers whose `run` has settled. */
  readonly outcomes: Record<Outcome, string[]> = { resolved: [], rejected: [], unknown: [] };
  readonly problems: string[] = [];

  constructor(cluster: LocalCluster, servers: Bank["servers"]) {
    this.cluster = cluster;
    this.servers = servers;
    this.client = Client.connect({ endpoints: cluster.endpoints, timeoutMs: LONG_TIMEOUT_MS });
    onTestFinished(() => this.client.close());
  }

  static async start(): Promise<Bank> {
    const servers = await Promise.all([startPostgres(), startPostgres()]);
    const cluster = await runningCluster(await temporaryFolder(), TIMING);
    onTestFinished(() => cluster.stop());
    const bank = new Bank(cluster, servers);
    await bank.inBoth(`create table transfers (id text primary key, cents int);
      create table accounts as select unnest(array[${ACCOUNTS.join()}]) as id, 0 as cents`);
    await bank.client.waitForLeader();
    return bank;
  }

  inBoth(text: string): Promise<unknown[][]> {
    return Promise.all(this.servers.map((server) => server.column(text)));
  }

  /** Runs recovery in this process, until the client is closed. */
  recover(intervalMs: number, client = this.client): void {
    const [from, to] = this.servers;
    const participants = {
      from: postgresParticipant(from.pool()),
      to: postgresParticipant(to.pool()),
    };
    void twoPhase(client, "bank", participants).recover({ intervalMs });
  }
}

/** Waits until recovery has finished everything, and checks that each transfer has all of its effects or none. Returns their number. */
async function audit(bank: Bank): Promise<number> {
  await vi.waitFor(async () => {
    expect((await bank.client.range({ start: "_two-phase/", end: "_two-phase0" })).entries).toEqual(
      [],
    );
    expect(await bank.inBoth("select gid from pg_prepared_xacts")).toEqual([[], []]);
  }, LONG_TIMEOUT_MS);
  const [from = new Set(), to = new Set()] = (await bank.inBoth("select id from transfers")).map(
    (ids) => new Set(ids),
  );
  const halfDone = [...from, ...to].filter((id) => from.has(id) !== to.has(id));
  expect({
    problems: bank.problems,
    halfDone,
    lost: bank.outcomes.resolved.filter((id) => !from.has(id)),
    doneAlthoughRejected: bank.outcomes.rejected.filter((id) => from.has(id)),
  }).toEqual({ problems: [], halfDone: [], lost: [], doneAlthoughRejected: [] });
  expect((await bank.client.get("transfers")).value ?? 0).toBe(from.size);
  const sums = await bank.inBoth("select sum(cents) from accounts");
  expect(sums.flat().reduce((total: number, sum) => total + Number(sum), 0)).toBe(0);
  return from.size;
}

const TIMEOUT_MS = 800;
const INTERVAL_MS = 150;

/** Happens while the coordinator is blocked at a step. Afterwards, the victim works again. */
type Fault = (coordinator: Coordinator) => Promise<void>;

const pause: Fault = async (coordinator) => {
  await delay(TIMEOUT_MS + 3 * INTERVAL_MS);
  coordinator.resume();
};

/** Returns three groups of faults. Faults of different groups have different victims, so they can overlap. */
function faultsOf({ cluster, servers }: Bank, random: () => number): readonly (readonly Fault[])[] {
  const downtime = () => delay(longMs > 0 ? 2 * TIMEOUT_MS * random() ** 2 : 0);
  const killLeader: Fault = async (coordinator) => {
    const { id, term } = await leaderAfter(cluster, 0, LONG_TIMEOUT_MS);
    await cluster.member(id).kill();
    coordinator.resume();
    await downtime();
    await cluster.launch(id);
    await leaderAfter(cluster, term, LONG_TIMEOUT_MS);
  };
  const killServers = servers.map((server): Fault => async (coordinator) => {
    await server.kill();
    coordinator.resume();
    await downtime();
    await server.launch();
  });
  return [[(coordinator) => coordinator.kill()], [killLeader], [...killServers, pause]];
}

test(
  `each transfer is in both databases or in none, although each fault hits every step (seed ${seed})`,
  { timeout: 5 * LONG_TIMEOUT_MS + longMs },
  async () => {
    const bank = await Bank.start();
    const options = { timeoutMs: TIMEOUT_MS, intervalMs: INTERVAL_MS, accounts: ACCOUNTS };
    const lanes = faultsOf(bank, seededRandom(seed)).map((faults, at) => ({
      faults,
      coordinator: new Coordinator(bank, options),
      random: seededRandom(seed + at + 1),
    }));
    const end = performance.now() + longMs;
    let hits = 0;

    do {
      await Promise.all(
        lanes.map(async ({ faults, coordinator, random }) => {
          const left = faults.flatMap((fault) => STEPS.map((step) => ({ fault, step })));
          while (left.length > 0) {
            for (const { fault, step } of left.splice(Math.floor(random() * left.length), 1)) {
              await coordinator.stopAt(step);
              await fault(coordinator);
              hits += 1;
            }
          }
        }),
      );
    } while (performance.now() < end);
    await Promise.all(lanes.map(({ coordinator }) => coordinator.stop()));

    bank.recover(INTERVAL_MS);
    const transfers = await audit(bank);
    const counts = Object.entries(bank.outcomes).map(([name, ids]) => `${ids.length} ${name}`);
    process.stdout.write(
      `seed ${seed}: ${hits} faults, ${transfers} transfers; ${counts.join(", ")}\n`,
    );
    expect(bank.outcomes.resolved).not.toHaveLength(0);
    expect(bank.outcomes.rejected).not.toHaveLength(0);
  },
);

test("the rows of killed and paused coordinators are free within timeoutMs and two rounds of recovery", async () => {
  const [timeoutMs, intervalMs] = [1500, 2500];
  const bank = await Bank.start();
  bank.recover(intervalMs);
  const steps = ["working", "one prepared", "both prepared", "decided", "one committed"] as const;

  const durations = await Promise.all(
    steps.map(async (step, account) => {
      const coordinator = new Coordinator(bank, { timeoutMs, accounts: [account] });
      await coordinator.stopAt(step);
      // At this step, a kill would close the connection, which frees the rows at once.
      if (step !== "working") await coordinator.kill();
      const since = performance.now();
      await bank.inBoth(`select id from accounts where id = ${account} for update`);
      return performance.now() - since;
    }),
  );

  expect(Math.max(...durations)).toBeLessThan(timeoutMs + 2 * intervalMs);
  expect(await audit(bank)).toBeGreaterThanOrEqual(2);
});

test("after a backup is restored, recovery leaves a change of the old cluster prepared, and reports the command that ends it", async () => {
  const bank = await Bank.start();
  const folder = await temporaryFolder();
  const file = join(folder, "backup");
  const endpoints = bank.cluster.endpoints.join();
  expect(await quorate("backup", file, "--endpoints", endpoints)).toMatchObject({ code: 0 });
  const coordinator = new Coordinator(bank, { timeoutMs: LONG_TIMEOUT_MS, accounts: ACCOUNTS });
  await coordinator.stopAt("one committed");
  await coordinator.kill();
  await bank.cluster.stop();

  const address = `127.0.0.1:${await freePorts()}`;
  const member = ["--id", "n1", "--data", join(folder, "n1")];
  expect(
    await quorate("bootstrap", "--backup", file, ...member, "--address", address),
  ).toMatchObject({
    code: 0,
  });
  await startMember("node", ...member, "--peers", `n1=${address}`, ...TIMING).shows(
    / leader in term /,
  );
  const warnings: string[] = [];
  const log = (line: string): void => void warnings.push(line);
  const client = Client.connect({
    endpoints: [address],
    logger: { info: log, warn: log, error: log },
  });
  onTestFinished(() => client.close());
  bank.recover(INTERVAL_MS, client);

  const pattern = /COMMIT PREPARED '[^']+'/;
  await vi.waitFor(() => expect(warnings.join()).toMatch(pattern), LONG_TIMEOUT_MS);
  await client.close();
  const count = "select count(*)::int from transfers";
  expect(await bank.inBoth(count)).toEqual([[1], [0]]);
  await bank.servers[1].column(pattern.exec(warnings.join())?.[0] ?? "");
  expect(await bank.inBoth(count)).toEqual([[1], [1]]);
});
