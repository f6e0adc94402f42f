/** Members of etcd on this host with default settings. */

import { execFile, type ChildProcess } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { removeScratch, scratchFolder } from "../../sim/simulator/util/scratch.ts";
import { Child, killServer, spawnServer } from "../child.ts";
import { PACKAGE_FOLDER } from "../files.ts";
import type { Job } from "../load/job.ts";
import { placeAt, type Place } from "../long-line.ts";
import type { Measured } from "../measured.ts";
import { freeBasePort } from "../ports.ts";
import { measureWith, type Leader, type Replicated } from "../system.ts";
import { isLeader, untilReadable, writeToAny } from "./gateway.ts";

const MEMBERS = 3;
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

export class EtcdSystem implements Replicated {
  readonly name = "etcd" as const;
  readonly isNative = true;
  readonly #folder: string;
  readonly #basePort: number;
  /** The places at which the members reach each other. Clients use other ports. */
  readonly #peers: readonly Place[];
  #members: ChildProcess[] = [];
  #load: Child | undefined;

  private constructor(folder: string, basePort: number, peers: readonly Place[]) {
    this.#folder = folder;
    this.#basePort = basePort;
    this.#peers = peers;
  }

  /** `rttMs` is the round trip between the members. */
  static async start(tools: EtcdTools, rttMs?: number): Promise<EtcdSystem> {
    const folder = scratchFolder("bench-etcd");
    const base = await freeBasePort(2 * MEMBERS);
    const peers = Array.from({ length: MEMBERS }, (_, n) => placeAt(base + 2 * n + 1, rttMs));
    const system = new EtcdSystem(folder, base, await Promise.all(peers));
    system.#members = system.#peers.map((_, n) => system.#spawnMember(n));
    const addresses = system.#urls.map((url) => url.replace("http://", ""));
    system.#load = await Child.start(tools.loadProgram, addresses);
    return system;
  }

  get pids(): number[] {
    return this.#members.flatMap(({ pid }) => pid ?? []);
  }

  async measure(job: Job): Promise<Measured> {
    if (this.#load === undefined) throw new Error("the load process is not running");
    return measureWith(this.#load, this.pids, job);
  }

  /** Later writes go to the other members, so that none waits for a connection to the dead one. */
  async findLeader(): Promise<Leader> {
    const urls = this.#urls;
    await writeToAny(urls);
    const at = (await Promise.all(urls.map(isLeader))).indexOf(true);
    const member = this.#members[at];
    if (member?.pid === undefined) throw new Error("no running member of etcd leads");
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

  async stop(): Promise<void> {
    await this.#load?.stop();
    await Promise.all(this.#members.map((server) => killServer(server)));
    for (const { line } of this.#peers) line?.[Symbol.dispose]();
    removeScratch(this.#folder);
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

  get #urls(): string[] {
    return this.#members.map((_, n) => this.#clientUrl(n));
  }

  #clientUrl(n: number): string {
    return `http://127.0.0.1:${this.#basePort + 2 * n}`;
  }
}

/** By default, etcd refuses writes after 2 GiB, which includes old versions of all keys. */
const MAX_BYTES = 16 * 2 ** 30;
