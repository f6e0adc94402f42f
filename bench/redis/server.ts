/** One Redis on this host that syncs each write, without replicas. */

import { execFile, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { connect } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { removeScratch, scratchFolder } from "../../sim/simulator/util/scratch.ts";
import { Child, killServer, spawnServer } from "../child.ts";
import type { Job } from "../load/job.ts";
import type { Measured } from "../measured.ts";
import { freeBasePort } from "../ports.ts";
import { measureWith, type System } from "../system.ts";
import { Replies, requestOf } from "./replies.ts";

interface RedisTools {
  readonly version: string;
}

/** Returns a sentence if Redis is not installed. */
export async function prepareRedis(): Promise<RedisTools | string> {
  try {
    const { stdout } = await promisify(execFile)("redis-server", ["--version"]);
    return { version: /v=(\S+)/.exec(stdout)?.[1] ?? "" };
  } catch {
    return "To compare with Redis, install it: `apt install redis-server` or `brew install redis`.";
  }
}

export class RedisSystem implements System {
  readonly name = "Redis";
  readonly isNative = true;
  readonly #folder: string;
  readonly #port: number;
  readonly #server: ChildProcess;
  readonly #load: Child;

  private constructor(folder: string, port: number, server: ChildProcess, load: Child) {
    this.#folder = folder;
    this.#port = port;
    this.#server = server;
    this.#load = load;
  }

  static async start(): Promise<RedisSystem> {
    const folder = scratchFolder("bench-redis");
    const port = await freeBasePort(1);
    const server = serverOn(port, folder);
    await untilItAnswers(port);
    return new RedisSystem(folder, port, server, await loadOn(port));
  }

  get endpoint(): string {
    return `127.0.0.1:${this.#port}`;
  }

  get pid(): number {
    return this.#server.pid ?? 0;
  }

  async measure(job: Job): Promise<Measured> {
    return measureWith(this.#load, [this.pid], job);
  }

  async stop(): Promise<void> {
    await this.#load.stop();
    await killServer(this.#server);
    removeScratch(this.#folder);
  }
}

/** Uses default settings, except that the append-only file is synced in each turn, and there are no dumps. */
function serverOn(port: number, folder: string): ChildProcess {
  const flags = {
    port: String(port),
    bind: "127.0.0.1",
    dir: folder,
    appendonly: "yes",
    appendfsync: "always",
    save: "",
  };
  return spawnServer(
    "redis-server",
    Object.entries(flags).flatMap(([flag, value]) => [`--${flag}`, value]),
  );
}

function loadOn(port: number): Promise<Child> {
  return Child.node("load-process.js", "redis", `127.0.0.1:${port}`);
}

/** A server with many keys can take minutes to load them. */
const TIMEOUT_MS = 10 * 60_000;

/** Resolves when the server answers a read. While it loads its data, it answers with errors. */
async function untilItAnswers(port: number): Promise<void> {
  const timeout = AbortSignal.timeout(TIMEOUT_MS);
  while (!(await answers(port, timeout))) await sleep(5, undefined, { signal: timeout });
}

async function answers(port: number, signal: AbortSignal): Promise<boolean> {
  const socket = connect(port, "127.0.0.1");
  try {
    await once(socket, "connect", { signal });
    socket.write(requestOf("GET", "key-000001"));
    const [bytes] = (await once(socket, "data", { signal })) as [Buffer];
    let isAnswer = false;
    new Replies((error) => (isAnswer = error === undefined)).push(bytes);
    return isAnswer;
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}
