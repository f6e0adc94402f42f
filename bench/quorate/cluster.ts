/** A cluster of `quorate node` with default settings, and a process that sends load to it over TCP. */

import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { removeScratch, scratchFolder } from "../../sim/simulator/util/scratch.ts";
import { freeBasePort } from "../../src/tools/cli/local-cluster/cluster.ts";
import { Child } from "../child.ts";
import { programPath } from "../files.ts";
import type { Job } from "../load/job.ts";
import { placeAt } from "../long-line.ts";
import type { LongLine, Place } from "../long-line.ts";
import type { Measured } from "../measured.ts";
import { measureWith } from "../system.ts";
import type { Leader, Replicated, SingleServer } from "../system.ts";
import { clientsFor } from "./access.ts";
import type { Access, NewClient } from "./access.ts";
import { commandOf } from "./build.ts";
import type { Build } from "./build.ts";
import { UNPROTECTED } from "./protection.ts";
import type { Protection } from "./protection.ts";

const PROBE = pathToFileURL(programPath("quorate/probe.js")).href;

/** Maximum time until a member has started and follows a leader. */
const PATIENCE_MS = 30_000;
/** Maximum time until a member has loaded or received many keys. */
const DATA_PATIENCE_MS = 20 * 60_000;

/** Settings of a client that retries so often that it hardly adds to the time until a member answers. */
const IMPATIENT = { retryBaseMs: 2, retryMaxMs: 10 };

export interface ClusterSettings {
  readonly protection?: Protection;
  /** Round trip between the first members, in milliseconds. */
  readonly rttMs?: number | undefined;
}

export class QuorateSystem implements SingleServer, Replicated {
  readonly name: Build["name"];
  readonly build: Build;
  /** Creates a client, which reaches the members without a delay. */
  readonly connect: NewClient;
  readonly #access: Access;
  readonly #protection: Protection;
  readonly #folder = scratchFolder("bench-quorate");
  /** The place of each of the first members. */
  readonly #peers: ReadonlyMap<string, Place>;
  readonly #members = new Map<string, Child>();
  #load: Child | undefined;

  private constructor(
    build: Build,
    access: Access,
    connect: NewClient,
    peers: ReadonlyMap<string, Place>,
    protection: Protection,
  ) {
    this.#protection = protection;
    this.name = build.name;
    this.build = build;
    this.#access = access;
    this.connect = connect;
    this.#peers = peers;
  }

  /** Resolves when all members follow a leader. */
  static async start(
    build: Build,
    size: number,
    { protection = UNPROTECTED, rttMs }: ClusterSettings = {},
  ): Promise<QuorateSystem> {
    const base = await freeBasePort(size);
    const places = await Promise.all(
      Array.from({ length: size }, (_, n) => placeAt(base + n, rttMs)),
    );
    const peers = new Map(places.map((place, n) => [`n${n + 1}`, place]));
    const ids = [...peers.keys()];
    const shortcuts = Object.fromEntries(places.map(({ address, listen }) => [address, listen]));
    const access: Access = {
      folder: build.folder,
      endpoints: places.map(({ listen }) => listen),
      credentials: protection.clientCredentials,
      shortcuts: rttMs === undefined ? undefined : shortcuts,
    };
    const system = new QuorateSystem(build, access, await clientsFor(access), peers, protection);
    try {
      await Promise.all(ids.map((id) => system.#launch(id)));
      await Promise.all(ids.map((id) => system.#untilCaughtUp(id)));
    } catch (error) {
      await system.stop();
      throw error;
    }
    return system;
  }

  /** The processes of the members, in the order in which they were first started. They run each `ProbeJob`. */
  get members(): Child[] {
    return [...this.#members.values()];
  }

  get pids(): number[] {
    return this.members.map(({ pid }) => pid);
  }

  #member(id: string): Child {
    const member = this.#members.get(id);
    if (member === undefined) throw new Error(`there is no member ${JSON.stringify(id)}`);
    return member;
  }

  /** Starts one of the first members. It does not listen yet when this resolves. */
  #launch(id: string): Promise<void> {
    const peers = [...this.#peers].map(([name, { address }]) => `${name}=${address}`).join();
    return this.#run(id, ["--peers", peers, "--listen", this.#peers.get(id)?.listen ?? ""]);
  }

  /**
   * Starts another member with an empty disk, behind `line` if there is one. Returns a function that adds it to the cluster, and resolves
   * when it has all data.
   */
  async launchNew(id: string, line?: LongLine): Promise<() => Promise<void>> {
    const port = await freeBasePort(1);
    const listen = `127.0.0.1:${port}`;
    const address = (await line?.leadTo(port)) ?? listen;
    await this.#run(id, [
      "--join",
      this.endpoints.join(),
      "--address",
      address,
      "--listen",
      listen,
    ]);
    await using newcomer = this.connect({ endpoints: [listen] });
    // Its start must not count as a block of its event loop.
    await newcomer.status({ timeoutMs: PATIENCE_MS });
    return async () => {
      await using client = this.connect();
      await client.changeMembers({ add: [{ id, address }] }, { timeoutMs: DATA_PATIENCE_MS });
    };
  }

  /** Resolves when a member knows the leader and has applied its log. */
  async #untilCaughtUp(id: string): Promise<void> {
    const endsAt = performance.now() + PATIENCE_MS;
    while (performance.now() < endsAt) {
      this.#member(id).throwIfEnded();
      await using client = this.connect({
        endpoints: [this.#peers.get(id)?.listen ?? ""],
        retryMaxMs: 100,
      });
      const status = await client.status({ timeoutMs: 1000 }).catch(() => undefined);
      if (status?.leaderHint !== undefined && status.lastApplied === status.lastIndex) return;
      await sleep(50);
    }
    const { errorOutput } = this.#member(id);
    throw new Error(
      `member ${id} of ${this.name} is not ready after ${PATIENCE_MS} ms\n${errorOutput}`,
    );
  }

  async measure(job: Job): Promise<Measured> {
    this.#load ??= await Child.withAccess(this.#access, "load-process.js", "quorate");
    return measureWith(this.#load, this.pids, job);
  }

  /** Starts a process with clients that watch a key; see `WatchJob`. */
  startWatchers(clients: number): Promise<Child> {
    return Child.withAccess(this.#access, "quorate/watch-process.js", String(clients));
  }

  /** The client has default settings. */
  async findLeader(): Promise<Leader> {
    const client = this.connect();
    const write = (): Promise<unknown> => client.put("trial", "value");
    try {
      await write();
      const { id } = await client.waitForLeader();
      const restart = async (): Promise<void> => {
        await this.#member(id).kill();
        await this.#launch(id);
        await this.#untilCaughtUp(id);
      };
      const { pid } = this.#member(id);
      return { pid, write, restart, [Symbol.asyncDispose]: () => client.close() };
    } catch (error) {
      await client.close();
      throw error;
    }
  }

  async restart(): Promise<number> {
    await using client = this.connect(IMPATIENT);
    await this.#member("n1").kill();
    const startedAt = performance.now();
    await Promise.all([
      client.get("key-000001", { timeoutMs: DATA_PATIENCE_MS }),
      this.#launch("n1"),
    ]);
    return performance.now() - startedAt;
  }

  async stop(): Promise<void> {
    await this.#load?.kill();
    await Promise.all(this.members.map((member) => member.kill()));
    for (const { line } of this.#peers.values()) line?.[Symbol.dispose]();
    removeScratch(this.#folder);
  }

  get endpoints(): readonly string[] {
    return this.#access.endpoints;
  }

  async #run(id: string, options: readonly string[]): Promise<void> {
    const node = ["node", "--id", id, "--data", join(this.#folder, id), ...options];
    node.push(...this.#protection.memberArguments);
    const args = ["--expose-gc", "--import", PROBE, commandOf(this.build), ...node];
    this.#members.set(id, await Child.start(process.execPath, args));
  }
}
