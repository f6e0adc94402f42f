/** One PostgreSQL with default settings and without replicas, and a process that runs workflows of DBOS on it. */

import { execFile } from "node:child_process";
import { chownSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { removeScratch, scratchFolder } from "../../sim/simulator/util/scratch.ts";
import { Child, killServer, spawnServer } from "../child.ts";
import { measureWith } from "../system.ts";
import type { System } from "../system.ts";
import { unprivilegedUser } from "./postgres.ts";

const PATIENCE_MS = 30_000;

/** `programs` is the folder of PostgreSQL's programs. The server has no password, so it listens only on a socket in a private folder. */
export async function startDbos(programs: string): Promise<System> {
  const folder = scratchFolder("bench-dbos");
  const options = { ...unprivilegedUser(), cwd: folder };
  const run = (name: string, ...args: string[]) =>
    promisify(execFile)(join(programs, name), args, options);
  chownSync(folder, options.uid ?? -1, options.gid ?? -1);
  await run(
    "initdb",
    "-D",
    "data",
    "-U",
    "postgres",
    "-A",
    "trust",
    "-E",
    "UTF8",
    "-N",
    "--no-locale",
  );
  const args = ["-D", "data", "-k", folder, "-p", "5432", "--listen_addresses="];
  const server = spawnServer(join(programs, "postgres"), args, options);
  const stopServer = async (): Promise<void> => {
    // Unlike SIGKILL, this signal lets the server free its shared memory.
    await killServer(server, "SIGQUIT");
    removeScratch(folder);
  };
  try {
    const deadline = performance.now() + PATIENCE_MS;
    while (!(await run("pg_isready", "-h", folder, "-p", "5432").catch(() => false))) {
      if (performance.now() > deadline) throw new Error(`PostgreSQL does not start in ${folder}`);
      await sleep(50);
    }
    const url = `postgresql://postgres@localhost:5432/postgres?host=${encodeURIComponent(folder)}`;
    const load = await Child.node("load-process.js", "dbos", url);
    return {
      name: "DBOS",
      measure: (job) => measureWith(load, [server.pid ?? 0], job),
      stop: () => load.kill().then(stopServer),
    };
  } catch (error) {
    await stopServer();
    throw error;
  }
}
