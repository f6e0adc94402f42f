/** A cluster of `quorate node` with default settings, and a process that sends load to it over TCP. */

import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { removeScratch, scratchFolder } from "../../sim/simulator/util/scratch.ts";
import { Child } from "../child.ts";
import { programPath } from "../files.ts";
import type { Job } from "../load/job.ts";
import { placeAt, type Place } from "../long-line.ts";
import type { Measured } from "../measured.ts";
import { freeBasePort } from "../ports.ts";
import { measureWith, type Leader, type Replicated } from "../system.ts";
import { clientsFor, type Access, type NewClient } from "./access.ts";
import { commandOf, type Build } from "./build.ts";

const PROBE = pathToFileURL(programPath("quorate/probe.js")).href;

/** Maximum time until a member has started and follows a leader. */
const TIMEOUT_MS = 30_000;

export class QuorateSystem implements Replicated {
  readonly name: Build["name"];
  /** Creates a client, which reaches the members without a delay. */
  readonly connect: NewClient;
  readonly #build: Build;
  readonly #access: Access;
  readonly #folder = scratchFolder("bench-quorate");
  /** The place of each member. */
  readonly #peers: ReadonlyMap<string, Place>;
  readonly #members = new Map<string, Child>();
  #load: Child | undefined;

  private constructor(
    build: Build,
    access: Access,
    connect: NewClient,
    peers: ReadonlyMap<string, Place>,
  ) {
    this.name = build.name;
    this.#build = build;
    this.#access = access;
    this.connect = connect;
    this.#peers = peers;
  }

  /** Resolves when all members follow a leader. `rttMs` is the round trip between them. */
  static async start(build: Build, size: number, rttMs?: number): Promise<QuorateSystem> {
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
      credentials: {},
      shortcuts: rttMs === undefined ? undefined : shortcuts,
    };
    const system = new QuorateSystem(build, access, await clientsFor(access), peers);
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

  /** Starts a member. It does not listen yet when this resolves. */
  async #launch(id: string): Promise<void> {
    const peers = [...this.#peers].map(([name, { address }]) => `${name}=${address}`).join();
    const place = ["--peers", peers, "--listen", this.#peers.get(id)?.listen ?? ""];
    const node = ["node", "--id", id, "--data", join(this.#folder, id), ...place];
    const args = ["--expose-gc", "--import", PROBE, commandOf(this.#build), ...node];
    this.#members.set(id, await Child.start(process.execPath, args));
  }

  /** Resolves when a member knows the leader and has applied its log. */
  async #untilCaughtUp(id: string): Promise<void> {
    const endsAt = performance.now() + TIMEOUT_MS;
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
      `member ${id} of ${this.name} is not ready after ${TIMEOUT_MS} ms\n${errorOutput}`,
    );
  }

  async measure(job: Job): Promise<Measured> {
    this.#load ??= await Child.withAccess(this.#access, "load-process.js", "quorate");
    return measureWith(this.#load, this.pids, job);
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

  async stop(): Promise<void> {
    await this.#load?.kill();
    await Promise.all(this.members.map((member) => member.kill()));
    for (const { line } of this.#peers.values()) line?.[Symbol.dispose]();
    removeScratch(this.#folder);
  }
}
