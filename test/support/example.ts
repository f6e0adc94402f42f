/** Runs an example like a user does: in a project of its own, with real processes. */

import assert from "node:assert/strict";
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { request } from "node:http";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { onTestFinished, vi } from "vitest";
import { LONG_TIMEOUT_MS, temporaryFolder } from "../tools/cli/support.ts";
import { ROOT } from "./paths.ts";

export const IDS = ["n1", "n2", "n3"] as const;

export type Environment = Readonly<Record<string, string>>;

/** A copy of a folder of `examples`, with its dependencies. It is deleted at the end of the test. */
export class Project {
  readonly folder: string;

  protected constructor(folder: string) {
    this.folder = folder;
  }

  static async of(example: string): Promise<Project> {
    const folder = await temporaryFolder();
    cpSync(join(ROOT, "examples", example), folder, { recursive: true });
    writeFileSync(join(folder, "package.json"), '{ "type": "module" }');
    mkdirSync(join(folder, "node_modules"));
    symlinkSync(ROOT, join(folder, "node_modules", "quorate"), "junction");
    const fastify = join("node_modules", "fastify");
    symlinkSync(join(ROOT, fastify), join(folder, fastify), "junction");
    return new Project(folder);
  }

  /** Replaces a text, which the file must contain. `$&` stands for this text. */
  edit(file: string, text: string, replacement: string): void {
    const before = readFileSync(join(this.folder, file), "utf8");
    assert(before.includes(text), `${file} does not contain ${text}`);
    writeFileSync(join(this.folder, file), before.replace(text, replacement));
  }

  run(file: string, environment: Environment = {}, ...args: readonly string[]): Running {
    return new Running(
      spawn(process.execPath, [file, ...args], {
        cwd: this.folder,
        env: { ...process.env, ...environment },
        // It gets a process group, so that its children can be killed with it.
        detached: true,
      }),
    );
  }
}

/** A process, which is killed with all its children at the end of the test. */
export class Running {
  /** Standard output and standard error. */
  output = "";
  readonly #child: ChildProcess;
  readonly #closed: Promise<unknown[]>;

  constructor(child: ChildProcess) {
    this.#child = child;
    this.#closed = once(child, "close");
    for (const stream of [child.stdout, child.stderr])
      stream?.setEncoding("utf8").on("data", (text: string) => (this.output += text));
    let isClosed = false;
    child.once("close", () => (isClosed = true));
    onTestFinished(async () => {
      if (!isClosed && child.pid !== undefined) process.kill(-child.pid, "SIGKILL");
      await this.#closed;
    });
  }

  /** Waits until the output has `count` matches of a global pattern. Returns the first group of each. */
  shows(pattern: RegExp, count: number = 1): Promise<readonly string[]> {
    return vi.waitFor(() => {
      const found = [...this.output.matchAll(pattern)].map(([all, group = all]) => group);
      if (found.length < count) throw new Error(`no ${count} of ${pattern} in:\n${this.output}`);
      return found;
    }, 2 * LONG_TIMEOUT_MS);
  }

  /** Waits until `count` processes of the Fastify example listen. Returns their ids. */
  async listening(count: number = 1): Promise<readonly number[]> {
    return (await this.shows(/process (\d+) listens/g, count)).map(Number);
  }

  /** Waits until the process and its children have ended. Resolves with the exit code, or with the signal that has killed the process. */
  async ended(): Promise<unknown> {
    const [code, signal] = await this.#closed;
    return code ?? signal;
  }

  /** Does the same as Ctrl-C in a terminal. Resolves when the process and its children have ended. */
  async interrupt(): Promise<void> {
    if (this.#child.pid !== undefined) process.kill(-this.#child.pid, "SIGINT");
    await this.#closed;
  }

  /** Sends a signal. Resolves with the exit code when the process and its children have ended. */
  async stop(signal: NodeJS.Signals = "SIGTERM"): Promise<unknown> {
    this.#child.kill(signal);
    return (await this.#closed)[0];
  }
}

/** Returns the environment of one of three members, which listen at consecutive ports. */
export function memberEnvironment(id: string, firstPort: number): Environment {
  const peers = IDS.map((each, at) => `${each}=127.0.0.1:${firstPort + at}`);
  return { QUORATE_ID: id, QUORATE_DATA: `data/${id}`, QUORATE_PEERS: peers.join() };
}

export interface Answer {
  readonly status: number | undefined;
  readonly body: Readonly<Record<string, unknown>>;
}

/** Sends a request over a new connection, like a load balancer. With a body, it is a POST. */
export function ask(port: number, path: string, body?: unknown): Promise<Answer> {
  const post = { method: "POST", headers: { "content-type": "application/json" } };
  const options = { host: "127.0.0.1", port, path, agent: false, ...(body !== undefined && post) };
  return new Promise((resolve, reject) => {
    request({ ...options, signal: AbortSignal.timeout(LONG_TIMEOUT_MS) }, (response) => {
      const { statusCode: status } = response;
      json(response).then((value) => resolve({ status, body: value as Answer["body"] }), reject);
    })
      .on("error", reject)
      .end(JSON.stringify(body));
  });
}
