/** A cluster of quorate: one process and one data folder per member. */

import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { removeScratch, scratchFolder } from "../../sim/util/scratch.ts";
import { freeBasePort } from "../../src/cli/local-cluster/cluster.ts";
import type { KvClient } from "../../src/kv/index.ts";
import { Child } from "../child.ts";
import type { Job } from "../load/job.ts";
import type { Measured } from "../measured.ts";
import { usageOf } from "../process-usage.ts";
import { sum } from "../statistics.ts";
import { measureWith } from "../system.ts";
import type { SingleServer, System } from "../system.ts";
import { clientsOf, memberProgram, THIS_BUILD } from "./build.ts";
import type { Build } from "./build.ts";

export interface MemberOptions {
  /** `store` serves clients over TCP. `map` gets its load within the leader's process. */
  readonly machine: "store" | "map";
  /** Whether members take snapshots. */
  readonly snapshots?: boolean;
}

export interface ClusterOptions extends MemberOptions {
  /** Default: this build. */
  readonly build?: Build;
  /** Whether the members report how long their event loop was blocked. */
  readonly watchesBlocks?: boolean;
  /** Whether `memoryBytes` can be called. */
  readonly watchesMemory?: boolean;
  /** Whether the signal SIGUSR2 switches the metrics of a member on or off. */
  readonly switchesMetrics?: boolean;
}

export interface NewMember {
  readonly member: Child;
  /** Adds the member to the cluster. Resolves when it has all data. */
  readonly admit: () => Promise<void>;
}

const BLOCK_WATCH = fileURLToPath(new URL("block-watch.js", import.meta.url));
const MEMORY_WATCH = fileURLToPath(new URL("memory-watch.js", import.meta.url));
const METRICS_SWITCH = fileURLToPath(new URL("metrics-switch.js", import.meta.url));

/** Maximum time until a member leads. */
const PATIENCE_MS = 20_000;
/** Maximum time until a member has loaded or received many keys. */
const DATA_PATIENCE_MS = 20 * 60_000;

/** The members without a load process. */
export class QuorateCluster {
  readonly endpoints: readonly string[];
  readonly folder: string;
  readonly #options: ClusterOptions;
  readonly members: Map<string, Child> = new Map();

  private constructor(endpoints: readonly string[], options: ClusterOptions) {
    this.endpoints = endpoints;
    this.folder = scratchFolder("bench-quorate");
    this.#options = options;
  }

  /** Resolves when a member leads. */
  static async start(size: number, options: ClusterOptions): Promise<QuorateCluster> {
    const base = await freeBasePort(size);
    const endpoints = Array.from({ length: size }, (_, n) => `127.0.0.1:${base + n}`);
    const cluster = new QuorateCluster(endpoints, options);
    await Promise.all(endpoints.map((_, n) => cluster.launch(`n${n + 1}`)));
    await cluster.leader();
    return cluster;
  }

  get pids(): number[] {
    return [...this.members.values()].map(({ pid }) => pid);
  }

  launch(id: string): Promise<Child> {
    const peers = Object.fromEntries(this.endpoints.map((at, n) => [`n${n + 1}`, at]));
    return this.#run(id, { peers });
  }

  /** Starts another member with an empty disk. It gets no data before `admit` is called. */
  async launchNew(id: string): Promise<NewMember> {
    const address = `127.0.0.1:${await freeBasePort(1)}`;
    const member = await this.#run(id, { peers: { [id]: address }, seeds: this.endpoints });
    const admit = async (): Promise<void> => {
      await using client = await this.connect();
      await client.changeMembers({ add: [{ id, address }] }, { timeoutMs: DATA_PATIENCE_MS });
    };
    return { member, admit };
  }

  async #run(id: string, place: object): Promise<Child> {
    const {
      build = THIS_BUILD,
      watchesBlocks,
      watchesMemory,
      switchesMetrics,
      ...options
    } = this.#options;
    // Builds that could store their log in several ways need the name of a storage.
    const given = { id, folder: join(this.folder, id), storage: "journal", ...place, ...options };
    const flags = [
      watchesBlocks === true ? ["--import", BLOCK_WATCH] : [],
      watchesMemory === true ? ["--expose-gc", "--import", MEMORY_WATCH] : [],
      switchesMetrics === true ? ["--import", METRICS_SWITCH] : [],
    ].flat();
    const args = [...flags, memberProgram(build), JSON.stringify(given)];
    const member = await Child.start(process.execPath, args);
    this.members.set(id, member);
    return member;
  }

  /** Creates a client that retries so often that it hardly adds to the time until the cluster answers. */
  async connect(): Promise<KvClient> {
    const connect = await clientsOf(this.#options.build ?? THIS_BUILD);
    return connect({ endpoints: this.endpoints, retryBaseMs: 2, retryMaxMs: 10 });
  }

  /** Waits for a leader and returns it. */
  async leader(): Promise<Child> {
    const found = new AbortController();
    const signal = AbortSignal.any([found.signal, AbortSignal.timeout(PATIENCE_MS)]);
    try {
      return await Promise.any(
        [...this.members.values()].map(async (member) => {
          await member.untilLeader(signal);
          return member;
        }),
      );
    } finally {
      found.abort();
    }
  }

  /** Returns the memory of all members together, after they have collected their garbage. 0 on systems other than Linux. */
  async memoryBytes(): Promise<number> {
    await Promise.all([...this.members.values()].map((member) => member.collectGarbage()));
    return sum(this.pids.map((pid) => usageOf(pid)?.anonymousBytes ?? 0));
  }

  /** Waits for a leader and returns another member. */
  async follower(): Promise<Child> {
    const leader = await this.leader();
    const follower = [...this.members.values()].find((member) => member !== leader);
    if (follower === undefined) throw new Error("the cluster has only one member");
    return follower;
  }

  async stop(): Promise<void> {
    await Promise.all([...this.members.values()].map((member) => member.stop()));
    removeScratch(this.folder);
  }
}

export interface QuorateOptions extends Pick<
  ClusterOptions,
  "watchesBlocks" | "watchesMemory" | "switchesMetrics"
> {
  readonly form?: "tcp" | "embedded";
  /** Number of members. Default 3. */
  readonly size?: number;
  readonly build?: Build;
}

export class QuorateSystem implements SingleServer {
  readonly name: Build["name"];
  readonly cluster: QuorateCluster;
  /** The load process, if clients connect over TCP. */
  readonly #load: Child | undefined;

  private constructor(name: Build["name"], cluster: QuorateCluster, load: Child | undefined) {
    this.name = name;
    this.cluster = cluster;
    this.#load = load;
  }

  static async start(options: QuorateOptions): Promise<QuorateSystem> {
    const { form = "tcp", size = 3, build = THIS_BUILD, ...watches } = options;
    const machine = form === "tcp" ? "store" : "map";
    const cluster = await QuorateCluster.start(size, { machine, build, ...watches });
    const load =
      form === "tcp"
        ? await Child.node("load-process.js", "quorate", build.dist, ...cluster.endpoints)
        : undefined;
    return new QuorateSystem(build.name, cluster, load);
  }

  get pids(): number[] {
    return this.cluster.pids;
  }

  async measure(job: Job): Promise<Measured> {
    return measureWith(this.#load ?? (await this.cluster.leader()), this.pids, job);
  }

  /** Returns this embedded cluster with other reads: at a follower, or at the leader with its lease. */
  readingBy(name: "follower" | "lease"): System {
    const measure = async (job: Job): Promise<Measured> => {
      if (name === "lease") return this.measure({ ...job, consistency: "lease" });
      // The warm-up writes, which only the leader can do.
      if (job.operation === "put") return this.measure(job);
      return measureWith(await this.cluster.follower(), this.pids, job);
    };
    return { name, measure, stop: () => this.stop() };
  }

  /** Starts a process with clients that watch a key; see `WatchJob`. */
  startWatchers(clients: number): Promise<Child> {
    const args = [String(clients), ...this.cluster.endpoints];
    return Child.node("quorate/watch-process.js", ...args);
  }

  async restart(): Promise<number> {
    await using client = await this.cluster.connect();
    const member = await this.cluster.leader();
    await member.kill();
    const startedAt = performance.now();
    const answered = untilItAnswers(client).then(() => performance.now() - startedAt);
    const [tookMs] = await Promise.all([answered, this.cluster.launch("n1")]);
    return tookMs;
  }

  async stop(): Promise<void> {
    await this.#load?.stop();
    await this.cluster.stop();
  }
}

/** Repeats a read that has timed out, because the option for longer timeouts has different names in different builds. */
async function untilItAnswers(client: KvClient): Promise<void> {
  const endsAt = performance.now() + DATA_PATIENCE_MS;
  for (;;) {
    try {
      await client.get("key-000001");
      return;
    } catch (error) {
      if (performance.now() > endsAt) throw error;
    }
  }
}
