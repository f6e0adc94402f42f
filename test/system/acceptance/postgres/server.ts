/** Runs real PostgreSQL servers in temporary folders. They listen only on a Unix socket in their folder. */

import { execFile, spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { chownSync, mkdtempSync, readFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import type { Pool, PoolConfig } from "pg";
import { pg } from "./pg.ts";
import { onTestFinished } from "vitest";
import { findPostgres, unprivilegedUser } from "../../../../bench/dbos/postgres.ts";

type Settings = Readonly<Record<string, string | number>>;

const LAUNCH_ATTEMPTS = 100;

/** The tests kill processes and not the host, so nothing is lost without `fsync`. */
const DEFAULTS: Settings = {
  listen_addresses: "",
  max_prepared_transactions: 100,
  shared_buffers: "16MB",
  dynamic_shared_memory_type: "mmap",
  fsync: "off",
};

/** Starts a server that runs until the end of the test. */
export async function startPostgres(settings: Settings = {}): Promise<PostgresServer> {
  const server = new PostgresServer(settings);
  onTestFinished(() => server.stop());
  await server.start();
  return server;
}

export class PostgresServer {
  readonly #programs = findPrograms();
  // TMPDIR can be too long for the path of a socket, or closed to the user of the server.
  readonly #folder = mkdtempSync("/tmp/quorate-postgres-");
  readonly data = join(this.#folder, "data");
  readonly #options = { ...unprivilegedUser(), cwd: this.#folder };
  readonly #settings: Settings;
  readonly #pools: Pool[] = [];
  #child: ChildProcess | undefined;
  #exited: Promise<unknown> = Promise.resolve();
  #databases = 0;
  #isStopped = false;

  constructor(settings: Settings = {}) {
    this.#settings = { ...DEFAULTS, unix_socket_directories: this.#folder, ...settings };
  }

  /** Creates the data folder and launches the server. */
  async start(): Promise<void> {
    const { uid, gid } = this.#options;
    if (uid !== undefined && gid !== undefined) chownSync(this.#folder, uid, gid);
    const args = ["-D", this.data, "-U", "postgres", "-A", "trust", "--no-sync", "--no-locale"];
    await promisify(execFile)(join(this.#programs, "initdb"), args, this.#options);
    await this.launch();
  }

  /** Starts the process, and resolves when it accepts connections. */
  async launch(): Promise<void> {
    const settings = Object.entries(this.#settings).map(([name, value]) => `--${name}=${value}`);
    const args = ["-D", this.data, "-p", "5432", ...settings];
    for (let attempt = 1; !this.#isStopped; attempt += 1) {
      const child = spawn(join(this.#programs, "postgres"), args, this.#options);
      this.#child = child;
      this.#exited = once(child, "exit");
      let log = "";
      const isReady = await new Promise<boolean>((resolve) => {
        const lines = createInterface(child.stderr).on("close", () => resolve(false));
        lines.on("line", (line) => {
          log = `${log.slice(-2000)}\n${line}`;
          if (line.includes("ready to accept")) resolve(true);
        });
      });
      if (isReady) return;
      // Processes of a killed server can still be ending.
      if (attempt === LAUNCH_ATTEMPTS || !log.includes("pre-existing shared memory"))
        throw new Error(`PostgreSQL does not start:${log}`);
      await delay(100);
    }
  }

  url(database = "postgres"): string {
    return `postgresql://postgres@localhost:5432/${database}?host=${this.#folder}`;
  }

  /** Returns a pool that ends with the server. */
  pool(config: PoolConfig = {}): Pool {
    const defaults = { host: this.#folder, port: 5432, user: "postgres", database: "postgres" };
    const pool = new pg.Pool({ ...defaults, ...config });
    this.#pools.push(pool);
    return pool;
  }

  /** Runs statements on a new connection, and returns the first column if there is only one statement. */
  async column(text: string, database = "postgres"): Promise<unknown[]> {
    const pool = new pg.Pool({ connectionString: this.url(database) }).on("error", () => undefined);
    try {
      const result = await pool.query<unknown[]>({ text, rowMode: "array" });
      return Array.isArray(result) ? [] : result.rows.map(([first]) => first);
    } finally {
      await pool.end();
    }
  }

  /** Creates an empty database, and returns its name. */
  async createDatabase(): Promise<string> {
    const name = `database${++this.#databases}`;
    await this.column(`create database ${name}`);
    return name;
  }

  /** Sends a signal to all processes of the server. Each of them has a process group of its own. */
  signal(name: NodeJS.Signals): void {
    const child = this.#child;
    // A paused server starts no further processes.
    if (child?.kill("SIGSTOP") !== true) return;
    const children = readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, "utf8");
    for (const pid of children.match(/\d+/g) ?? []) {
      try {
        process.kill(Number(pid), name);
      } catch {
        // The process has ended meanwhile.
      }
    }
    child.kill(name);
  }

  async kill(): Promise<void> {
    this.signal("SIGKILL");
    await this.#exited;
  }

  /** Ends the pools and the server, and deletes its folder. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const pool of this.#pools.filter(({ ending }) => !ending))
      void pool.on("error", () => undefined).end();
    // Unlike SIGKILL, this signal lets the server free its shared memory.
    this.#child?.kill("SIGQUIT");
    this.#child?.kill("SIGCONT");
    await this.#exited;
    await rm(this.#folder, { recursive: true, force: true });
  }
}

/** Throws if PostgreSQL is missing, so that the test fails instead of being skipped. */
function findPrograms(): string {
  const folder = findPostgres();
  if (folder !== undefined) return folder;
  throw new Error(
    'this test needs initdb and postgres on the PATH: run "apt-get install postgresql"',
  );
}
