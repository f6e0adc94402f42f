/** Builds the members of the Raft libraries in Go that the section `library` compares with. */

import { execFile } from "node:child_process";
import { cp } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { scratchFolder } from "../sim/simulator/util/scratch.ts";
import { messageOf } from "../src/raft/errors.ts";
import type { Clusters } from "./clusters.ts";
import { PACKAGE_FOLDER } from "./files.ts";

export interface GoPeer {
  readonly name: "etcd-io/raft" | "hashicorp/raft";
  readonly program: string;
}

type Versions = Record<string, string>;

/** The folder of each peer, and its packages in Debian by their names in the report. */
const PEERS = [
  {
    name: "etcd-io/raft",
    sources: "bench/etcd/member",
    packages: { "etcd-io/raft": "golang-etcd-server-dev" },
  },
  {
    name: "hashicorp/raft",
    sources: "bench/hashicorp/member",
    packages: {
      "hashicorp/raft": "golang-github-hashicorp-raft-dev",
      "raft-boltdb": "golang-github-hashicorp-raft-boltdb-dev",
    },
  },
] as const;

const CALLERS = "bench/hashicorp/member/callers.go";
const ETCD_MODULE = "go.etcd.io/raft/v3";

/** Returns the peers that can be built, and adds their versions to the report. Adds a hint for each other peer. */
export async function buildGoPeers({ versions, hints }: Clusters): Promise<GoPeer[]> {
  const peers: GoPeer[] = [];
  for (const { name, sources, packages } of PEERS) {
    const folder = scratchFolder("bench-go");
    // Only this variable lets the benchmark download anything.
    const release = name === "etcd-io/raft" ? process.env["BENCH_ETCD_RAFT"] : undefined;
    try {
      await cp(join(PACKAGE_FOLDER, sources), folder, { recursive: true });
      await cp(join(PACKAGE_FOLDER, CALLERS), join(folder, "callers.go"));
      const built = await (release ? fromRelease(folder, release) : fromDebian(folder, packages));
      const go = await output(folder, "go", ["env", "GOVERSION"]);
      Object.assign(versions, built, { Go: go.replace("go", "") });
      peers.push({ name, program: join(folder, "member") });
    } catch (error) {
      const names = ["golang-go", ...Object.values(packages)].join(" ");
      hints.add(
        release
          ? `${name} could not be built with BENCH_ETCD_RAFT=${release}: ${messageOf(error)}`
          : `To compare with ${name}, run \`apt install ${names}\`.`,
      );
    }
  }
  return peers;
}

async function fromDebian(folder: string, packages: Versions): Promise<Versions> {
  const env = { GO111MODULE: "off", GOPATH: "/usr/share/gocode" };
  await output(folder, "go", ["build", "-o", "member", "."], env);
  const versions: Versions = {};
  for (const [name, debian] of Object.entries(packages))
    versions[name] = await output(folder, "dpkg-query", [
      "-Wf",
      "${source:Upstream-Version}",
      debian,
    ]);
  return versions;
}

async function fromRelease(folder: string, release: string): Promise<Versions> {
  const go = (...args: string[]) => output(folder, "go", args, { GO111MODULE: "on" });
  await go("mod", "init", "member");
  await go("get", `${ETCD_MODULE}@${release}`);
  await go("build", "-mod=mod", "-tags=released", "-o", "member", ".");
  const version = await go("list", "-m", "-f", "{{.Version}}", ETCD_MODULE);
  return { "etcd-io/raft": version.replace("v", "") };
}

async function output(
  cwd: string,
  program: string,
  args: readonly string[],
  env: NodeJS.ProcessEnv = {},
): Promise<string> {
  const options = { cwd, env: { ...process.env, ...env } };
  return (await promisify(execFile)(program, args, options)).stdout.trim();
}
