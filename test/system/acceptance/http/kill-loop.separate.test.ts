/**
 * Python and Node processes share a queue and a lock, and a Python process copies a prefix. Python sends each request to a random one of
 * three HTTP servers, or to nginx. Meanwhile, the test kills and pauses leaders, servers and these processes.
 */

import { EventEmitter, once } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { expect, onTestFinished, test, vi } from "vitest";
import type { Client } from "../../../../src/store/client/client.ts";
import { seededRandom } from "../../../support/random.ts";
import { leaderAfter } from "../../../tools/cli/support.ts";
import { Applications } from "../applications.ts";
import { FileServer } from "../file-server.ts";
import { serve } from "../serve.ts";
import { preparePython, startNginx, startStore, type Store } from "./support.ts";
import { seed } from "../../../support/seed.ts";

/**
 * `MINUTES=10 npm run tool -- acceptance -t "Python and Node"` runs each test for 10 minutes. `SEED=...` repeats the order of the faults, but not
 * the timing of the processes.
 */
const longMs = 60_000 * Number(process.env["MINUTES"] ?? 0);

const TTL_MS = 3000;
/** Long enough to lose a lease. */
const PAUSE_MS = TTL_MS + 1000;
/** Maximum duration of each step, also on a busy host. */
const LONG_TIMEOUT_MS = 60_000;
/** Duration of a job, and the time between two new ones. So workers are often interrupted in a job, but keep up. */
const JOB_MS = 100;

/** The program, the task and the numbers of each kind of process. */
const PROCESSES = {
  "Python worker": ["application.py", "work", [1, 2]],
  "Node worker": ["../worker.mjs", "work", [3]],
  "Python holder": ["application.py", "count", [4]],
  "Node holder": ["../application.mjs", "count", [5]],
  watcher: ["application.py", "watch", [6]],
} as const;

type Kind = keyof typeof PROCESSES;
const KINDS = Object.keys(PROCESSES) as Kind[];

interface Fault {
  readonly victim: Kind | "leader" | "server";
  readonly signal: "SIGKILL" | "SIGSTOP";
}

/** Returns all faults in random order, again and again until the time is over. */
function* faults(random: () => number): Generator<Fault> {
  const end = performance.now() + longMs;
  do {
    const left = [...KINDS, "leader" as const, "server" as const].flatMap((victim): Fault[] => [
      { victim, signal: "SIGKILL" },
      { victim, signal: "SIGSTOP" },
    ]);
    while (left.length > 0) yield* left.splice(Math.floor(random() * left.length), 1);
  } while (performance.now() < end);
}

/** The keys with the prefix `copy/` after a log index. */
interface Copy {
  readonly index: number;
  readonly copy: Readonly<Record<string, number>>;
}

/** Adds jobs, and changes the keys of the watcher. It is their only writer, so it knows them at each index without a watch. */
class Producer {
  orders = 0;
  readonly history: Copy[] = [{ index: 0, copy: {} }];
  #isStopping = false;
  readonly #ended: Promise<void>;

  constructor(client: Client) {
    this.#ended = this.#run(client);
    // `stop` reports the error.
    this.#ended.catch(() => undefined);
    onTestFinished(() => void (this.#isStopping = true));
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#ended;
  }

  /** Returns whether the store had this copy at its index. */
  had({ index, copy }: Copy): boolean {
    return isDeepStrictEqual(this.history.findLast((each) => each.index <= index)?.copy, copy);
  }

  async #run(client: Client): Promise<void> {
    const random = seededRandom(seed);
    const anyKey = (): string => `copy/${Math.floor(random() * 20)}`;
    const mail = client.queue("mail");
    await mail.configure({ maxAttempts: 100, backoff: { baseMs: 50, maxMs: 200 } });
    while (!this.#isStopping) {
      const [order, gone, key] = [this.orders++, anyKey(), anyKey()];
      await mail.enqueue({ order });
      const { index } = await client.transaction({
        then: [
          { type: "delete", key: gone },
          { type: "put", key, value: order },
        ],
      });
      const { [gone]: _, ...kept } = this.history.at(-1)?.copy ?? {};
      this.history.push({ index, copy: { ...kept, [key]: order } });
      await delay(JOB_MS);
    }
  }
}

/** The processes, and the services that they call. */
class Processes {
  readonly files: FileServer;
  readonly groups = new Map<Kind, Applications>();
  /** Emits the number of each process that has begun a job or has read the counter. */
  readonly #activity = new EventEmitter();

  constructor(folder: string) {
    this.files = new FileServer(folder);
    this.files.counter.on("GET", ({ application }) => this.#activity.emit(String(application)));
  }

  get reports(): readonly Copy[] {
    return (this.groups.get("watcher")?.messages ?? []) as Copy[];
  }

  get problems(): readonly string[] {
    return [...this.groups.values()].flatMap(({ problems }) => problems);
  }

  async start(endpoints: readonly string[]): Promise<void> {
    const server = await serve((request, response) => {
      const { pathname, searchParams } = new URL(request.url ?? "", "http://server");
      if (pathname !== "/mail") return this.files.listener(request, response);
      this.#activity.emit(searchParams.get("application") ?? "");
      setTimeout(() => response.end(), JOB_MS);
    });
    for (const kind of KINDS) {
      const [program, task, numbers] = PROCESSES[kind];
      const options = { server, ttlMs: TTL_MS, endpoints, task, concurrency: 1 };
      const group = new Applications(new URL(program, import.meta.url), options);
      this.groups.set(kind, group);
      for (const number of numbers) group.start(number);
    }
  }

  /** Waits until a process of this kind is in the middle of its work. Returns its number. */
  async untilBusy(kind: Kind): Promise<number> {
    const [, , numbers] = PROCESSES[kind];
    if (kind === "watcher") {
      const { length } = this.reports;
      await vi.waitUntil(() => this.reports.length > length, LONG_TIMEOUT_MS);
      return numbers[0];
    }
    const done = new AbortController();
    const timer = setTimeout(() => done.abort(), LONG_TIMEOUT_MS);
    try {
      const { signal } = done;
      const waits = numbers.map((n) => once(this.#activity, String(n), { signal }).then(() => n));
      return await Promise.any(waits);
    } catch (cause) {
      throw new Error(`no ${kind} makes progress. ${this.problems.join()}`, { cause });
    } finally {
      clearTimeout(timer);
      done.abort();
    }
  }

  async untilAllWork(): Promise<void> {
    await Promise.all(KINDS.map((kind) => this.untilBusy(kind)));
  }
}

/** Kills a process and starts it again, or pauses it for a while. `choice` is a random number below 1. */
async function disturb(
  { cluster, servers }: Store,
  processes: Processes,
  { victim, signal }: Fault,
  choice: number,
): Promise<void> {
  const interrupt = async (send: (name: NodeJS.Signals) => void): Promise<void> => {
    send(signal);
    if (signal === "SIGKILL") return;
    await delay(PAUSE_MS);
    send("SIGCONT");
  };
  if (victim === "leader") {
    const { id, term } = await leaderAfter(cluster, 0, LONG_TIMEOUT_MS);
    const { pid = NaN } = cluster.member(id);
    await interrupt((name) => process.kill(pid, name));
    await leaderAfter(cluster, term, LONG_TIMEOUT_MS);
    if (signal === "SIGKILL") await cluster.launch(id);
  } else if (victim === "server") {
    const server = servers[Math.floor(choice * servers.length)];
    await interrupt((name) => server?.signal(name));
    if (signal === "SIGKILL") await server?.start();
  } else {
    const number = await processes.untilBusy(victim);
    await interrupt((name) => processes.groups.get(victim)?.signal(number, name));
  }
}

/** Returns the counters of all jobs, after the last one has ended. */
async function countersOf(client: Client): Promise<readonly unknown[]> {
  await vi.waitFor(async () => {
    const status = await client.queue("mail").status();
    expect(status).toMatchObject({ waiting: 0, delayed: 0, running: 0, dead: 0 });
  }, LONG_TIMEOUT_MS);
  for await (const { changes } of client.watch({ prefix: "done/mail/" }))
    return changes.map(({ value }) => value);
  return [];
}

test.for(["directly", "through nginx"])(
  `Python and Node share jobs, a lock and keys %s while processes are killed and paused (seed ${seed})`,
  { timeout: 5 * LONG_TIMEOUT_MS + 2 * longMs },
  async (way) => {
    const store = await startStore(3);
    const nginx = way === "directly" ? undefined : await startNginx(store.folder, store.ports);
    preparePython(nginx === undefined ? store.ports : [nginx.port], TTL_MS);
    const processes = new Processes(store.folder);
    await processes.start(store.cluster.endpoints);
    const producer = new Producer(store.client);
    for (let round = 0; round < 10; round += 1) await processes.untilAllWork();
    // The thread of a lease stops when it has tried to renew the ended lease, and gets 410.
    const statuses = nginx?.statuses().filter((status) => status !== 410);
    if (statuses !== undefined) expect(new Set(statuses)).toEqual(new Set([200]));

    const random = seededRandom(seed);
    let count = 0;
    for (const fault of faults(random)) {
      await disturb(store, processes, fault, random());
      await processes.untilAllWork();
      expect(processes.problems).toEqual([]);
      count += 1;
    }
    await producer.stop();
    const counters = await countersOf(store.client);
    const last = producer.history.at(-1)?.index ?? 0;
    await vi.waitUntil(() => (processes.reports.at(-1)?.index ?? 0) >= last, LONG_TIMEOUT_MS);
    await Promise.all([...processes.groups.values()].map((group) => group.stop(LONG_TIMEOUT_MS)));

    const { reports, problems, files } = processes;
    process.stdout.write(
      `seed ${seed}, ${way}: ${count} faults, ${producer.orders} jobs, ${files.counter.writes} increments under the lock, ` +
        `${files.counter.rejected} outdated tokens rejected, ${reports.length} copies compared\n`,
    );
    expect(problems).toEqual([]);
    expect(counters).toEqual(Array.from({ length: producer.orders }, () => 1));
    expect(Number(files.counter.read())).toBe(files.counter.writes);
    // A paused holder tries to write the counter when it continues.
    expect(files.counter.rejected).toBeGreaterThan(0);
    expect(reports.filter((report) => !producer.had(report))).toEqual([]);
  },
);
