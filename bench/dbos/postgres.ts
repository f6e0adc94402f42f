/** Finds the programs of PostgreSQL, and starts a server with default settings, alone or with standbys. */

import { execFile, spawnSync, type ChildProcess } from "node:child_process";
import { chownSync, existsSync, readdirSync, realpathSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { removeScratch, scratchFolder } from "../../sim/simulator/util/scratch.ts";
import { killServer, spawnServer } from "../child.ts";

const TIMEOUT_MS = 30_000;

const DEBIAN = "/usr/lib/postgresql";

/** The id of the user and the group without any rights on Linux. */
const UNPRIVILEGED = 65_534;

/** Returns the folder of the programs, if they are installed. */
export function findPostgres(): string | undefined {
  const versions = existsSync(DEBIAN) ? readdirSync(DEBIAN) : [];
  const folder = [
    ...(process.env["PATH"] ?? "").split(delimiter),
    ...versions.toSorted((a, b) => Number(b) - Number(a)).map((each) => join(DEBIAN, each, "bin")),
    String(spawnSync("pg_config", ["--bindir"]).stdout).trim(),
  ].find((each) => ["initdb", "postgres"].every((name) => existsSync(join(each, name))));
  // The PATH may have links to only some of the programs.
  return folder && dirname(realpathSync(join(folder, "initdb")));
}

/** PostgreSQL refuses to run as root. */
export function unprivilegedUser(): { readonly uid?: number; readonly gid?: number } {
  return process.getuid?.() === 0 ? { uid: UNPRIVILEGED, gid: UNPRIVILEGED } : {};
}

/** `programs` is the folder of PostgreSQL's programs. The server has no password, so it listens only on a socket in a private folder. With `standbys`, each commit waits until one of them has synced it. */
export async function startPostgres(
  programs: string,
  standbys = 0,
): Promise<{
  readonly url: string;
  readonly pid: number;
  readonly pids: number[];
  stop(): Promise<void>;
}> {
  const folder = scratchFolder("bench-postgres");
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
  const servers: ChildProcess[] = [];
  const start = async (data: string, ...more: string[]): Promise<void> => {
    const port = `${5432 + servers.length}`;
    const args = ["-D", data, "-k", folder, "-p", port, "--listen_addresses=", ...more];
    servers.push(spawnServer(join(programs, "postgres"), args, options));
    const deadline = performance.now() + TIMEOUT_MS;
    while (!(await run("pg_isready", "-h", folder, "-p", port).catch(() => false))) {
      if (performance.now() > deadline) throw new Error(`PostgreSQL does not start in ${folder}`);
      await sleep(50);
    }
  };
  const stop = async (): Promise<void> => {
    // Unlike SIGKILL, this signal lets a server free its shared memory.
    await Promise.all(servers.map((server) => killServer(server, "SIGQUIT")));
    removeScratch(folder);
  };
  try {
    await start("data", `--synchronous_standby_names=${standbys > 0 ? "ANY 1 (*)" : ""}`);
    for (let n = 1; n <= standbys; n += 1) {
      // The slot keeps the log for a standby that falls behind.
      const copy = `-p 5432 -U postgres -c fast -N -R -C -S standby${n} -D standby${n}`;
      await run("pg_basebackup", "-h", folder, ...copy.split(" "));
      await start(`standby${n}`);
    }
    const url = `postgresql://postgres@localhost:5432/postgres?host=${encodeURIComponent(folder)}`;
    const pids = servers.map(({ pid = 0 }) => pid);
    return { url, pid: pids[0] ?? 0, pids, stop };
  } catch (error) {
    await stop();
    throw error;
  }
}
