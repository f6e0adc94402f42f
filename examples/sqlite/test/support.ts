/** Temporary folders, and clusters of real processes. */

import { execFile, spawn } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { connect } from "../client.ts";

const scratch = mkdtempSync(join(tmpdir(), "sqlite-test-"));
process.on("exit", () => rmSync(scratch, { recursive: true, force: true }));

export const newFolder = (): string => mkdtempSync(join(scratch, "t"));

/** Only ends a test that hangs. */
export const LONG_TIMEOUT = { timeoutMs: 120_000 };

/** Calls `attempt` until it neither throws nor returns false. */
export async function until(attempt: () => unknown): Promise<void> {
  const deadline = Date.now() + LONG_TIMEOUT.timeoutMs;
  for (; ; await setTimeout(100)) {
    try {
      if ((await attempt()) === false) throw new Error(`still false: ${attempt}`);
      return;
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

/** Below the ports of outgoing connections, so that none of these takes the port of a killed member. */
let nextPort = 10_000 + (process.pid % 200) * 100;

export async function freePort(): Promise<number> {
  for (;;) {
    const port = nextPort++;
    const server = createServer().listen(port, "127.0.0.1");
    if (await once(server, "listening").catch(() => false)) return once(server.close(), "close").then(() => port);
  }
}

export interface Probe {
  readonly applied: number;
  readonly rss: number;
  /** The highest resident memory since the last probe. */
  readonly peak: number;
  readonly index: number;
}

export class Cluster {
  readonly folder = newFolder();
  readonly ids: readonly string[];
  readonly addresses: Readonly<Record<string, string>>;
  readonly processes = new Map<string, ChildProcess>();
  readonly db;
  log = "";

  /** Starts no member. n4 has an address, but is not an initial member. */
  static async create(t: TestContext, ids = ["n1", "n2", "n3"]): Promise<Cluster> {
    const addresses: Record<string, string> = {};
    for (const id of [...ids, "n4"]) addresses[id] = `127.0.0.1:${await freePort()}`;
    const cluster = new Cluster(ids, addresses);
    t.after(async () => {
      await cluster.db.close();
      for (const id of cluster.processes.keys()) await cluster.kill(id);
      rmSync(cluster.folder, { recursive: true });
      if (process.env.SHOW_LOG) console.log(cluster.log);
    });
    return cluster;
  }

  private constructor(ids: readonly string[], addresses: Readonly<Record<string, string>>) {
    [this.ids, this.addresses] = [ids, addresses];
    this.db = connect(Object.values(addresses));
  }

  /** Each member has another time zone. `MAX_FILE_MIB` makes writes beyond that size fail. */
  start(id: string, env: Readonly<Record<string, string>> = {}, program = "probed-member.js"): void {
    const PEERS = [...new Set([...this.ids, id])].map((each) => `${each}=${this.addresses[each]}`).join();
    const TZ = { n1: "Asia/Tokyo", n2: "America/Lima" }[id] ?? "UTC";
    const limit = env.MAX_FILE_MIB ? `ulimit -f ${2048 * Number(env.MAX_FILE_MIB)};` : "";
    const child = spawn("sh", ["-c", `${limit} exec "$0" "$1"`, process.execPath, join(import.meta.dirname, program)], {
      env: { ...process.env, ID: id, PEERS, TZ, DATA: join(this.folder, id), ...env },
      stdio: ["ignore", "pipe", "pipe", "ipc"],
    });
    for (const output of [child.stdout, child.stderr]) output?.on("data", (text) => (this.log += `${id}: ${text}`));
    this.processes.set(id, child);
  }

  isRunning(id: string): boolean {
    const child = this.processes.get(id);
    return child?.exitCode === null && child.signalCode === null;
  }

  async kill(id: string): Promise<void> {
    const child = this.processes.get(id);
    if (child && this.isRunning(id)) await Promise.all([once(child, "exit"), child.kill("SIGKILL")]);
  }

  async probe(id: string): Promise<Probe> {
    const child = this.processes.get(id) as ChildProcess;
    child.send("probe");
    return (await once(child, "message"))[0];
  }

  /** Runs the program `quorate`, and returns its output. */
  async quorate(...args: string[]): Promise<string> {
    const env = {
      ...process.env,
      QUORATE_ENDPOINTS: Object.keys(this.addresses)
        .filter((id) => this.isRunning(id))
        .map((id) => this.addresses[id])
        .join(),
    };
    return (await promisify(execFile)(join(import.meta.dirname, "../../node_modules/.bin/quorate"), args, { env })).stdout;
  }

  /** Returns the result of `quorate verify` for each member. */
  async verify(): Promise<string[]> {
    const { members } = JSON.parse(await this.quorate("verify", "--json", "--timeout", "600000"));
    return members.map(({ result }: { result: string }) => result);
  }
}
