/** Runs the built command line in separate processes, and commands in this one. The scripts of the tiers build the command line first. */

import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { Command } from "commander";
import { onTestFinished, vi } from "vitest";
import { freeBasePort } from "../../../bench/ports.ts";
import { isRaftError } from "../../../src/raft/errors.ts";
import { describeFailure, exitCodeOf } from "../../../src/tools/cli/failures.ts";
import {
  LocalCluster,
  MEMBER_IDS,
  type Leadership,
} from "../../../src/tools/cli/local-cluster/cluster.ts";
import { declareSettings, runNode } from "../../../src/tools/cli/commands/node.ts";
import { runAndReport } from "../../../src/tools/cli/run.ts";
import { TcpTransport } from "../../../src/raft/transport/tcp.ts";

/** Path of the built command line. */
export const PROGRAM: string = fileURLToPath(
  new URL("../../../dist/bundles/src/tools/cli/main.js", import.meta.url),
);
if (!existsSync(PROGRAM)) throw new Error(`${PROGRAM} does not exist: run "npm run build" first`);

/** Maximum time to wait for an output. Other tests can keep the host busy. */
export const LONG_TIMEOUT_MS = 60_000;

/** Options of members that replace a dead leader quickly. */
export const TIMING: readonly string[] = [
  "--election-timeout",
  "300",
  "--heartbeat-interval",
  "50",
];

/** The options in `TIMING`, and a check of all invariants after every step. */
export const QUICK: readonly string[] = [...TIMING, "--check-invariants"];

export interface Ended {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** The output of a program, which can be awaited. */
class Output {
  readonly ended: Promise<Ended>;
  readonly #text = { stdout: "", stderr: "" };
  #hasEnded = false;
  #onEnd: (ended: Ended) => void = () => undefined;
  #onChange: () => void = () => undefined;

  constructor() {
    this.ended = new Promise((resolve) => (this.#onEnd = resolve));
  }

  add(name: "stdout" | "stderr", text: string): void {
    this.#text[name] += text;
    this.#onChange();
  }

  end(code: number | null): void {
    this.#hasEnded = true;
    this.#onEnd({ code, ...this.#text });
    this.#onChange();
  }

  /** Waits until the pattern matches standard output or standard error, and returns the first match. */
  async shows(pattern: RegExp): Promise<RegExpExecArray> {
    const late = AbortSignal.timeout(LONG_TIMEOUT_MS);
    return await new Promise((resolve, reject) => {
      const end = (settle: () => void): void => {
        // The time limit would otherwise end a later wait.
        late.removeEventListener("abort", onLate);
        this.#onChange = () => undefined;
        settle();
      };
      const fail = (why: string): void => {
        const { stdout, stderr } = this.#text;
        end(() => reject(new Error(`${why} without ${String(pattern)}:\n${stdout}${stderr}`)));
      };
      const onLate = (): void => fail("it is still running");
      this.#onChange = () => {
        const match = pattern.exec(this.#text.stdout) ?? pattern.exec(this.#text.stderr);
        if (match !== null) end(() => resolve(match));
        else if (this.#hasEnded) fail("it has ended");
      };
      late.addEventListener("abort", onLate);
      this.#onChange();
    });
  }
}

/** A running `quorate` process. It is killed at the end of the test. */
export class Program {
  readonly #child: ChildProcess;
  readonly #output = new Output();
  readonly ended: Promise<Ended> = this.#output.ended;

  constructor(...args: readonly string[]) {
    const child = spawn(process.execPath, [PROGRAM, ...args], {
      stdio: ["ignore", "pipe", "pipe"],
    });
    this.#child = child;
    child.once("close", (code) => this.#output.end(code));
    for (const name of ["stdout", "stderr"] as const)
      child[name].setEncoding("utf8").on("data", (text: string) => this.#output.add(name, text));
    onTestFinished(async () => {
      child.kill("SIGKILL");
      await this.ended;
    });
  }

  get pid(): number | undefined {
    return this.#child.pid;
  }

  signal(name: NodeJS.Signals): void {
    this.#child.kill(name);
  }

  /** Waits until this program has started the member with this id, and returns its process id. Needs `/proc`. */
  async member(id: string): Promise<number> {
    const { pid } = this.#child;
    for (;;) {
      const children = await readFile(`/proc/${pid}/task/${pid}/children`, "utf8");
      for (const child of children.split(" ").filter((each) => each !== "")) {
        const line = await readFile(`/proc/${child}/cmdline`, "utf8").catch(() => "");
        if (line.includes(`--id\0${id}\0`)) return Number(child);
      }
      await delay(5);
    }
  }

  /** Waits until the pattern matches standard output or standard error, and returns the first match. */
  shows(pattern: RegExp): Promise<RegExpExecArray> {
    return this.#output.shows(pattern);
  }
}

/**
 * `quorate node` in this process, because each further process needs half a second of processor time. The caller must stop it. Use a
 * `Program` to test what concerns the process itself, such as signals.
 */
export class Member {
  readonly #stop = new AbortController();
  readonly #output = new Output();
  readonly ended: Promise<Ended> = this.#output.ended;

  /** The first argument is `node`, like that of a `Program`. */
  constructor(...[command, ...args]: readonly string[]) {
    if (command !== "node") throw new Error(`"${command}" does not run a member`);
    const parser = new Command().exitOverride();
    const settingsOf = declareSettings(parser);
    parser.parse(args, { from: "user" });
    const settings = settingsOf();
    const log = (line: string): void => this.#output.add("stderr", line);
    void runNode(settings, {
      newTransport: () => new TcpTransport(settings.transport),
      stopping: once(this.#stop.signal, "abort"),
      log,
      report: () => undefined,
    }).then(
      () => this.#output.end(0),
      (error: unknown) => {
        log(`${describeFailure(error)}\n`);
        this.#output.end(exitCodeOf(error));
      },
    );
  }

  async stop(): Promise<Ended> {
    this.#stop.abort();
    return await this.ended;
  }

  /** Waits until the pattern matches the log, and returns the first match. */
  shows(pattern: RegExp): Promise<RegExpExecArray> {
    return this.#output.shows(pattern);
  }
}

/**
 * Runs a command in this process, which saves the time to start another one. Use a `Program` for commands that run members, and to
 * test that a process ends.
 */
export async function quorate(...args: readonly string[]): Promise<Ended> {
  const output = { stdout: "", stderr: "" };
  const spies = (["stdout", "stderr"] as const).map((name) =>
    vi.spyOn(process[name], "write").mockImplementation((text) => {
      // Signs of life depend on the speed of the host.
      if (name === "stdout" || !String(text).startsWith("... ")) output[name] += String(text);
      return true;
    }),
  );
  try {
    return { code: await runAndReport(args), ...output };
  } finally {
    for (const spy of spies) spy.mockRestore();
  }
}

/** Creates a folder that is deleted at the end of the test. */
export async function temporaryFolder(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), "quorate-test-"));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  return folder;
}

/** Returns the first of three consecutive ports that are free at the moment. */
export function freePorts(): Promise<number> {
  return freeBasePort(MEMBER_IDS.length);
}

/** The members of the running test. They stop together, because a needed voter waits while another instance stays. */
const started: Member[] = [];

/** Starts a `Member` that is stopped at the end of the test. */
export function startMember(...args: readonly string[]): Member {
  const member = new Member(...args);
  started.push(member);
  onTestFinished(async () => {
    await Promise.all(started.splice(0).map((each) => each.stop()));
  });
  return member;
}

/** Returns the arguments to start each member of a cluster, with the same folders and ports as `quorate start`. */
export function clusterArguments(
  folder: string,
  basePort: number,
  ids: readonly string[] = MEMBER_IDS,
): readonly (readonly string[])[] {
  const peers = ids.map((id, at) => `${id}=127.0.0.1:${basePort + at}`).join(",");
  return ids.map((id) => {
    const data = ["--data", join(folder, id)];
    return ["node", "--id", id, "--peers", peers, ...data, ...QUICK];
  });
}

/** Waits until one of these members leads. */
export async function untilLed(members: readonly Member[]): Promise<void> {
  await Promise.any(members.map((member) => member.shows(/ leader in term /)));
}

/** Maximum number of attempts to start a cluster. Another program can take a free port before the member binds it. */
const START_ATTEMPTS = 5;

/** Starts a cluster of three processes on free ports, with its data in a subfolder of `folder`. The caller must stop it. */
export async function runningCluster(
  folder: string,
  nodeArguments: readonly string[] = QUICK,
): Promise<LocalCluster> {
  for (let attempt = 1; ; attempt += 1) {
    const place = { folder: join(folder, String(attempt)), basePort: await freePorts() };
    const cluster = new LocalCluster({ ...place, nodeArguments, program: PROGRAM });
    try {
      await cluster.start();
      return cluster;
    } catch (error) {
      if (attempt === START_ATTEMPTS || !isRaftError(error, "RAFT_ADDRESS_IN_USE")) throw error;
    }
  }
}

export function endpointsFrom(basePort: number): string {
  return MEMBER_IDS.map((_, offset) => `127.0.0.1:${basePort + offset}`).join(",");
}

/** Listens on the port until the end of the test. */
export async function occupy(port: number): Promise<void> {
  // Closes each connection: `server.close` would otherwise wait for peers that try to reach a member at this port.
  const server = createServer((socket) => socket.destroy());
  await new Promise<void>((resolve, reject) => {
    server.once("error", reject).listen(port, "127.0.0.1", resolve);
  });
  onTestFinished(() => new Promise((resolve) => server.close(() => resolve())));
}

/** Waits for a leader of a term above `term`. Rejects after `timeoutMs`. */
export async function leaderAfter(
  cluster: LocalCluster,
  term: number,
  timeoutMs: number,
): Promise<Leadership> {
  const signal = AbortSignal.timeout(timeoutMs);
  while (cluster.leadership === undefined || cluster.leadership.term <= term) {
    await once(cluster, "leader", { signal }).catch((cause: unknown) => {
      throw new Error(`no leader was elected within ${timeoutMs} ms`, { cause });
    });
  }
  return cluster.leadership;
}
