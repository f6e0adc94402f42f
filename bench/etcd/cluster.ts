/** Members of etcd on this machine with default settings. */

import { execFile } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { removeScratch, scratchFolder } from "../../sim/simulator/util/scratch.ts";
import { freeBasePort } from "../../src/tools/cli/local-cluster/cluster.ts";
import { Child, killServer, spawnServer } from "../child.ts";
import { PACKAGE_FOLDER } from "../files.ts";
import type { Job } from "../load/job.ts";
import { placeAt } from "../long-line.ts";
import type { Place } from "../long-line.ts";
import type { Measured } from "../measured.ts";
import { measureWith } from "../system.ts";
import type { Leader, Replicated, SingleServer } from "../system.ts";
import { isLeader, untilReadable, writeToAny } from "./gateway.ts";

const SOURCES = join(PACKAGE_FOLDER, "bench/etcd/load");

/** Debian's packages that the load program needs. */
const GO_PACKAGES = "golang-go golang-etcd-server-dev";

/** Programs that all clusters share. */
export interface EtcdTools {
  readonly version: string;
  readonly loadProgram: string;
}

/** Builds the load program. Returns a sentence if etcd, Go or the sources of etcd's client are not installed. */
export async function prepareEtcd(): Promise<EtcdTools | string> {
  const run = promisify(execFile);
  let version: string;
  try {
    const { stdout } = await run("etcd", ["--version"]);
    version = stdout.split("\n", 1)[0]?.replace("etcd Version: ", "") ?? "";
  } catch {
    return `To compare with etcd, install it and Go for its load: \`apt install etcd-server ${GO_PACKAGES}\`.`;
  }
  const loadProgram = join(scratchFolder("bench-etcd-load"), "etcd-load");
  try {
    const env = { ...process.env, GO111MODULE: "off", GOPATH: "/usr/share/gocode" };
    await run("go", ["build", "-o", loadProgram, "."], { env, cwd: SOURCES });
  } catch {
    return `To compare with etcd, its load must be built with Go: \`apt install ${GO_PACKAGES}\`.`;
  }
  return { version, loadProgram };
}

export class EtcdSystem implements SingleServer, Replicated {
  readonly name = "etcd" as const;
  readonly isNative = true;
  readonly #tools: EtcdTools;
  readonly #folder: string;
  readonly #basePort: number;
  /** The places at which the members reach each other. Clients use other ports. */
  readonly #peers: readonly Place[];
  #members: ChildProcess[] = [];
  #load: Child | undefined;

  private constructor(tools: EtcdTools, folder: string, basePort: number, peers: readonly Place[]) {
    this.#tools = tools;
    this.#folder = folder;
    this.#basePort = basePort;
    this.#peers = peers;
  }

  /** `rttMs` is the round trip between the members. */
  static async start(tools: EtcdTools, size: number, rttMs?: number): Promise<EtcdSystem> {
    const folder = scratchFolder("bench-etcd");
    const base = await freeBasePort(2 * size);
    const peers = Array.from({ length: size }, (_, n) => placeAt(base + 2 * n + 1, rttMs));
    const system = new EtcdSystem(tools, folder, base, await Promise.all(peers));
    system.#spawn();
    await system.#startLoad();
    return system;
  }

  get pids(): number[] {
    return this.#members.flatMap(({ pid }) => pid ?? []);
  }

  async measure(job: Job): Promise<Measured> {
    if (this.#load === undefined) throw new Error("the load process is not running");
    return measureWith(this.#load, this.pids, job);
  }

  /** Starts a process with clients that watch a key; see `WatchJob`. */
  startWatchers(clients: number): Promise<Child> {
    return Child.start(this.#tools.loadProgram, ["watch", String(clients), ...this.#addresses]);
  }

  /** Returns the URL for the clients of the leader. */
  async leaderUrl(): Promise<string> {
    const urls = this.#urls;
    await writeToAny(urls);
    const url = urls[(await Promise.all(urls.map(isLeader))).indexOf(true)];
    if (url === undefined) throw new Error("no member of etcd leads");
    return url;
  }

  /** Later writes go to the other members, so that none waits for a connection to the dead one. */
  async findLeader(): Promise<Leader> {
    const urls = this.#urls;
    const at = urls.indexOf(await this.leaderUrl());
    const member = this.#members[at];
    if (member?.pid === undefined) throw new Error("the leader of etcd is not running");
    return {
      pid: member.pid,
      write: () => writeToAny(urls.toSpliced(at, 1)),
      restart: async () => {
        await killServer(member);
        this.#members[at] = this.#spawnMember(at);
        await untilReadable(this.#clientUrl(at));
      },
      [Symbol.asyncDispose]: () => Promise.resolve(),
    };
  }

  async restart(): Promise<number> {
    await this.#end();
    const startedAt = performance.now();
    this.#spawn();
    await untilReadable(this.#clientUrl(0));
    const tookMs = performance.now() - startedAt;
    await this.#startLoad();
    return tookMs;
  }

  async stop(): Promise<void> {
    await this.#end();
    for (const { line } of this.#peers) line?.[Symbol.dispose]();
    removeScratch(this.#folder);
  }

  #spawn(): void {
    this.#members = this.#peers.map((_, n) => this.#spawnMember(n));
  }

  #spawnMember(at: number): ChildProcess {
    const peers = this.#peers.map(({ address }, n) => `m${n}=http://${address}`);
    const flags = {
      name: `m${at}`,
      "data-dir": join(this.#folder, `m${at}`),
      "listen-client-urls": this.#clientUrl(at),
      "advertise-client-urls": this.#clientUrl(at),
      "listen-peer-urls": `http://${this.#peers[at]?.listen}`,
      "initial-advertise-peer-urls": `http://${this.#peers[at]?.address}`,
      "initial-cluster": peers.join(),
      "quota-backend-bytes": MAX_BYTES,
    };
    return spawnServer(
      "etcd",
      Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`),
    );
  }

  async #startLoad(): Promise<void> {
    this.#load = await Child.start(this.#tools.loadProgram, this.#addresses);
  }

  get #addresses(): string[] {
    return this.#urls.map((url) => url.replace("http://", ""));
  }

  get #urls(): string[] {
    return this.#members.map((_, n) => this.#clientUrl(n));
  }

  async #end(): Promise<void> {
    await this.#load?.stop();
    await Promise.all(this.#members.map((server) => killServer(server)));
  }

  #clientUrl(n: number): string {
    return `http://127.0.0.1:${this.#basePort + 2 * n}`;
  }
}

/** By default, etcd refuses writes after 2 GiB, which includes old versions of all keys. */
const MAX_BYTES = 16 * 2 ** 30;
