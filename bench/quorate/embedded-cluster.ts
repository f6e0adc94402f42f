/** A cluster of processes that each embed a member, and create the load themselves. */

import { readdirSync } from "node:fs";
import { join } from "node:path";
import { removeScratch, scratchFolder } from "../../sim/simulator/util/scratch.ts";
import { Child } from "../child.ts";
import { programPath } from "../files.ts";
import { UNLIMITED_MS, type Job, type LargeStateJob, type LoadResult } from "../load/job.ts";
import type { OwnStateJob } from "../load/job.ts";
import type { Measured } from "../measured.ts";
import { freeBasePort } from "../ports.ts";
import { usageOf } from "../process-usage.ts";
import { measureWith, measureWithAll, type Leader, type Replicated } from "../system.ts";
import type { Build } from "./build.ts";

/** The argument of `service-member.ts`, or of another program. */
export interface MemberOptions {
  /** Folder of the build. */
  readonly build: string;
  readonly id: string;
  readonly members: readonly { readonly id: string; readonly address: string }[];
  readonly folder: string;
  /** Another program for the members, with its first arguments. */
  readonly command?: readonly string[];
  /** The option of `embed`. */
  readonly consistency?: "lease";
}

type ClusterOptions = Omit<MemberOptions, "id" | "folder">;

/** Maximum time until a member leads. */
const TIMEOUT_MS = 30_000;

const ONE_WRITE: Job = {
  operation: "put",
  operations: 1,
  concurrency: 1,
  connections: 1,
  valueBytes: 128,
  warmUpMs: 0,
  measureMs: UNLIMITED_MS,
};

export class EmbeddedSystem implements Replicated {
  readonly name: Build["name"];
  readonly #folder = scratchFolder("bench-embedded");
  readonly #options: ClusterOptions;
  readonly #members = new Map<string, Child>();
  #spare: Child | undefined;

  private constructor(name: Build["name"], options: ClusterOptions) {
    this.name = name;
    this.#options = options;
  }

  /** Resolves when a member leads. */
  static async start(
    build: Build,
    size: number,
    options: Omit<ClusterOptions, "build" | "members"> = {},
  ): Promise<EmbeddedSystem> {
    const base = await freeBasePort(size);
    const members = Array.from({ length: size }, (_, n) => ({
      id: `n${n + 1}`,
      address: `127.0.0.1:${base + n}`,
    }));
    const system = new EmbeddedSystem(build.name, { build: build.folder, members, ...options });
    const launches = members.map(({ id }) => system.#launch(id));
    try {
      await Promise.all(launches);
      await system.#leader();
    } catch (error) {
      await Promise.allSettled(launches);
      await system.stop();
      throw error;
    }
    return system;
  }

  /** Starts a process that waits to be added to the cluster. It gets no jobs. */
  async startSpare(): Promise<MemberOptions["members"][number]> {
    const spare = { id: "spare", address: `127.0.0.1:${await freeBasePort(1)}` };
    this.#spare = await this.#launch(spare.id, [...this.#options.members, spare]);
    this.#members.delete(spare.id);
    return spare;
  }

  async #launch(id: string, members = this.#options.members): Promise<Child> {
    const options: MemberOptions = {
      ...this.#options,
      members,
      id,
      folder: join(this.#folder, id),
    };
    const [program = "", ...args] = options.command ?? [
      process.execPath,
      programPath("quorate/service-member.js"),
    ];
    const member = await Child.start(program, [...args, JSON.stringify(options)]);
    this.#members.set(id, member);
    return member;
  }

  /** Waits for a leader and returns it. */
  async #leader(): Promise<Child> {
    const found = new AbortController();
    const signal = AbortSignal.any([found.signal, AbortSignal.timeout(TIMEOUT_MS)]);
    try {
      return await Promise.race(
        [...this.#members.values()].map(async (member) => {
          await member.untilLeader(signal);
          return member;
        }),
      );
    } finally {
      found.abort();
    }
  }

  /** The client is that of a follower. */
  async findLeader(): Promise<Leader> {
    const leader = await this.#leader();
    const members = [...this.#members];
    const [id = ""] = members.find(([, member]) => member === leader) ?? [];
    const [, follower = leader] = members.find(([, member]) => member !== leader) ?? [];
    const restart = async (): Promise<void> => {
      await leader.kill();
      await writeAt(await this.#launch(id));
    };
    const write = (): Promise<void> => writeAt(follower);
    await write();
    return { pid: leader.pid, write, restart, [Symbol.asyncDispose]: () => Promise.resolve() };
  }

  /** Kills a follower and starts it again. Measures it when its first write is acknowledged. */
  async restartFollower(): Promise<{ afterMs: number; residentBytes: number | undefined }> {
    const leader = await this.#leader();
    const [id = "", follower] = [...this.#members].find(([, member]) => member !== leader) ?? [];
    await follower?.kill();
    const startedAt = performance.now();
    const member = await this.#launch(id);
    await writeAt(member);
    const afterMs = performance.now() - startedAt;
    return { afterMs, residentBytes: usageOf(member.pid)?.residentBytes };
  }

  async measure(job: Job): Promise<Measured> {
    const members = [...this.#members.values()];
    if (job.turnMs !== undefined) {
      const block = (turnMs: number) =>
        Promise.all(members.map((member) => member.run({ probe: "block", turnMs })));
      await block(job.turnMs);
      const measured = await this.measure({ ...job, turnMs: undefined });
      await block(0);
      return measured;
    }
    const leader = await this.#leader();
    const follower = members.find((member) => member !== leader);
    const pids = members.map(({ pid }) => pid);
    if (job.atAll === true) return measureWithAll(members, pids, job);
    return measureWith((job.atFollower === true ? follower : undefined) ?? leader, pids, job);
  }

  /** Whether each member has written to its folder. */
  get hasFiles(): boolean {
    return [...this.#members.keys()].every((id) => readdirSync(join(this.#folder, id)).length > 0);
  }

  async runAtLeader(job: OwnStateJob): Promise<LoadResult> {
    return (await this.#leader()).run(job);
  }

  runAtAll(job: LargeStateJob | OwnStateJob): Promise<LoadResult[]> {
    return Promise.all([...this.#members.values()].map((member) => member.run(job)));
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#members.values(), this.#spare].map(async (each) => each?.kill()));
    removeScratch(this.#folder);
  }
}

async function writeAt(member: Child): Promise<void> {
  const { failed, failure } = await member.run(ONE_WRITE);
  if (failed > 0) throw new Error(failure);
}
