/** Starts `quorate http`, nginx and Python programs. Only `npm run tool -- acceptance` runs the tests of this folder. */

import { spawn, spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { onTestFinished, vi } from "vitest";
import { freeBasePort } from "../../../../bench/ports.ts";
import type { LocalCluster } from "../../../../src/tools/cli/local-cluster/cluster.ts";
import { Client } from "../../../../src/store/client/client.ts";
import {
  LONG_TIMEOUT_MS,
  Program,
  runningCluster,
  temporaryFolder,
  TIMING,
} from "../../../tools/cli/support.ts";
import { Running } from "../../../support/example.ts";
import { ROOT } from "../../../support/paths.ts";

const TOKEN = "a-token-for-the-tests-of-python-and-nginx";

/** Debian puts nginx into a folder that is not in the PATH of normal users. */
const PATH = `${process.env["PATH"]}:/usr/sbin`;

/** Throws if a program is missing, so that the test fails instead of being skipped. */
function mustHave(program: "nginx" | "python3", versionFlag: string): void {
  if (spawnSync(program, [versionFlag], { env: { ...process.env, PATH } }).status !== 0)
    throw new Error(`this test needs ${program}: run "apt-get install ${program}"`);
}

/** A `quorate http` process, which keeps its port when it is started again. */
class Server {
  readonly port: number;
  readonly #args: readonly string[];
  #program: Program | undefined;

  constructor(port: number, args: readonly string[]) {
    this.port = port;
    this.#args = ["http", "--listen", `127.0.0.1:${port}`, ...args];
  }

  async start(): Promise<void> {
    await this.#program?.ended;
    this.#program = new Program(...this.#args);
    await this.#program.shows(/Listening on /);
  }

  signal(name: NodeJS.Signals): void {
    this.#program?.signal(name);
  }
}

export interface Store {
  readonly folder: string;
  readonly cluster: LocalCluster;
  readonly client: Client;
  readonly servers: readonly Server[];
  /** The ports of the servers. */
  readonly ports: readonly number[];
}

/** Starts three members and `count` HTTP servers, which run until the end of the test. */
export async function startStore(count: number, { hasToken = true } = {}): Promise<Store> {
  const folder = await temporaryFolder();
  const cluster = await runningCluster(folder, TIMING);
  onTestFinished(() => cluster.stop());
  const client = Client.connect({ endpoints: cluster.endpoints, timeoutMs: 3 * LONG_TIMEOUT_MS });
  onTestFinished(() => client.close());
  const file = join(folder, "token");
  writeFileSync(file, TOKEN, { mode: 0o600 });
  const args = [
    "--endpoints",
    cluster.endpoints.join(),
    ...(hasToken ? ["--bearer-file", file] : []),
  ];
  const first = await freeBasePort(count);
  const ports = Array.from({ length: count }, (_, offset) => first + offset);
  const servers = ports.map((port) => new Server(port, args));
  await Promise.all([client.waitForLeader(), ...servers.map((server) => server.start())]);
  return { folder, cluster, client, servers, ports };
}

export interface Nginx {
  readonly port: number;
  /** Returns the status of each request so far. */
  readonly statuses: () => readonly number[];
}

/** Starts nginx with the configuration of the guide, in front of these ports. */
export async function startNginx(folder: string, ports: readonly number[]): Promise<Nginx> {
  mustHave("nginx", "-v");
  const guide = readFileSync(join(ROOT, "docs/guides/http.md"), "utf8");
  const [, documented = ""] = /```nginx\n([^]*?)```/.exec(guide) ?? [];
  const port = await freeBasePort(1);
  const site = documented
    .replace(/(?: +server [\d.:]+;\n)+/, ports.map((each) => `server 127.0.0.1:${each};`).join(""))
    .replace(/listen [\d.:]+/, `listen 127.0.0.1:${port}`);
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
    (name) => `${name}_temp_path nginx-${name};`,
  );
  writeFileSync(
    join(folder, "nginx.conf"),
    `daemon off; master_process off; pid nginx.pid; error_log stderr notice; events {}
     http { log_format statuses $status; access_log statuses.log statuses; ${paths.join(" ")} ${site} }`,
  );
  const args = ["-p", folder, "-c", "nginx.conf", "-e", "stderr"];
  const nginx = new Running(
    spawn("nginx", args, { env: { ...process.env, PATH }, detached: true }),
  );
  // It prints this line after it has opened its port.
  await nginx.shows(/using the "\w+" event method/g);
  const log = (): string => readFileSync(join(folder, "statuses.log"), "utf8");
  return { port, statuses: () => (log().match(/\d+/g) ?? []).map(Number) };
}

/** Sets the environment of the Python programs of this test. */
export function preparePython(ports: readonly number[], ttlMs: number): void {
  mustHave("python3", "--version");
  const variables = {
    QUORATE_URLS: ports.map((port) => `http://127.0.0.1:${port}`).join(),
    QUORATE_HTTP_TOKEN: TOKEN,
    QUORATE_LEASE_SECONDS: String(ttlMs / 1000),
    PYTHONPATH: join(ROOT, "examples/python"),
    PYTHONDONTWRITEBYTECODE: "1",
    no_proxy: "*",
  };
  for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value);
  onTestFinished(() => void vi.unstubAllEnvs());
}

/** Runs Python in the folder of the examples. */
export function python(...args: readonly string[]): Running {
  const cwd = join(ROOT, "examples/python");
  return new Running(spawn("python3", args, { cwd, detached: true }));
}
