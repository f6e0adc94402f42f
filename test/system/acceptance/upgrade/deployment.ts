/** Three member processes, each of which runs the old or the new build. For the store, n2 is `quorate node`, and the others are services with `embed`. */

import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { cp, mkdir, symlink } from "node:fs/promises";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { commandOf } from "../../../../bench/quorate/build.ts";
import { freePorts, temporaryFolder } from "../../../tools/cli/support.ts";

export type Version = "old" | "new";

/** The folder of each build. */
export type Builds = Readonly<Record<Version, string>>;

type Kind = "store" | "replicate";

export const IDS = ["n1", "n2", "n3"] as const;

export interface Ended {
  readonly code: number | null;
  readonly log: string;
}

interface Member {
  readonly child: ChildProcess;
  readonly ended: Promise<Ended>;
}

export class Deployment {
  readonly endpoints: readonly string[];
  readonly folder: string;
  readonly #kind: Kind;
  readonly #members = new Map<string, Member>();

  private constructor(folder: string, basePort: number, kind: Kind) {
    this.#kind = kind;
    this.folder = folder;
    this.endpoints = IDS.map((_, at) => `127.0.0.1:${basePort + at}`);
  }

  /** Creates a project for each build, in which `quorate` means this build. */
  static async create(builds: Builds, kind: Kind = "store"): Promise<Deployment> {
    const folder = await temporaryFolder();
    for (const [version, build] of Object.entries(builds)) {
      await mkdir(join(folder, version, "node_modules"), { recursive: true });
      await symlink(build, join(folder, version, "node_modules/quorate"));
      for (const file of ["bank.mjs", "service.mjs", "ledger.mjs"])
        await cp(join(import.meta.dirname, file), join(folder, version, file));
    }
    return new Deployment(folder, await freePorts(), kind);
  }

  /** Starts a member, and resolves when it has ended. */
  start(id: string, version: Version, names: readonly string[] = IDS): Promise<Ended> {
    const peers = names.map((name, at) => `${name}=${this.endpoints[at]}`).join(",");
    const env = { QUORATE_ID: id, QUORATE_PEERS: peers, QUORATE_DATA: join(this.folder, id) };
    const place = ["--id", id, "--peers", peers, "--data", env.QUORATE_DATA];
    const member =
      id !== "n2" || this.#kind === "replicate"
        ? this.#spawn(version, [this.#kind === "store" ? "service.mjs" : "ledger.mjs"], env)
        : this.#spawn(version, [this.#command(version), "node", ...place, "--modules", "bank.mjs"]);
    this.#members.set(id, member);
    return member.ended;
  }

  /** Ends a member with a signal. */
  async end(id: string, signal: NodeJS.Signals): Promise<void> {
    const member = this.#members.get(id);
    if (member === undefined) throw new Error(`${id} was never started`);
    if (!member.child.kill(signal)) throw new Error(`${id} has ended: ${(await member.ended).log}`);
    await member.ended;
  }

  /** Runs the command line of a build. */
  quorate(version: Version, ...args: readonly string[]): Promise<Ended> {
    const env = { QUORATE_ENDPOINTS: this.endpoints.join(",") };
    return this.#spawn(version, [this.#command(version), ...args], env).ended;
  }

  #command(version: Version): string {
    return commandOf({
      name: "quorate",
      folder: join(this.folder, version, "node_modules/quorate"),
    });
  }

  #spawn(version: Version, args: readonly string[], env: object = {}): Member {
    const cwd = join(this.folder, version);
    const child = spawn(process.execPath, args, { cwd, env: { ...process.env, ...env } });
    let log = "";
    for (const stream of [child.stdout, child.stderr])
      stream.setEncoding("utf8").on("data", (text: string) => (log += text));
    const ended = once(child, "close").then(() => ({ code: child.exitCode, log }));
    onTestFinished(async () => {
      child.kill("SIGKILL");
      await ended;
    });
    return { child, ended };
  }
}
