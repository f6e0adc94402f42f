/** Child processes of the benchmark. They exchange lines of JSON with it, and end when their standard input is closed. */

import { spawn, type ChildProcess, type SpawnOptions } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { createInterface } from "node:readline";
import { programPath } from "./files.ts";
import type {
  FromChild,
  Job,
  LargeStateJob,
  LoadResult,
  OwnStateJob,
  ProbeJob,
} from "./load/job.ts";
import type { Access } from "./quorate/access.ts";

interface ChildEvents {
  message: [FromChild];
}

/** Number of characters that are kept of the error output of a process. */
const MAX_ERROR_LENGTH = 2000;

/** All running child processes. */
const alive = new Set<ChildProcess>();

/** Returns the ids of all processes of this run, including this one. */
export function ownPids(): number[] {
  return [process.pid, ...[...alive].flatMap(({ pid }) => pid ?? [])];
}

/** No child process outlives this one. */
process.on("exit", () => {
  for (const child of alive) child.kill("SIGKILL");
});

/** Starts another program, such as a server, as a child process. */
export function spawnServer(
  command: string,
  args: readonly string[],
  options: SpawnOptions = {},
): ChildProcess {
  return watched(spawn(command, args, { ...options, stdio: "ignore" }));
}

function watched(child: ChildProcess): ChildProcess {
  alive.add(child);
  child.on("exit", () => alive.delete(child));
  child.on("error", () => alive.delete(child));
  return child;
}

export class Child extends EventEmitter<ChildEvents> {
  /** All children, also those that have ended, unless the benchmark has killed them on purpose. */
  static readonly byPid = new Map<number, Child>();
  readonly #process: ChildProcess;
  readonly #name: string;
  /** Whether this member leads, according to its last message. */
  isLeader = false;
  #appliedMs: number | undefined;
  #errorOutput = "";

  private constructor(child: ChildProcess) {
    super();
    this.#process = child;
    Child.byPid.set(this.pid, this);
    this.#name = child.spawnargs.join(" ");
    if (child.stdout === null) throw new Error("it has no standard output");
    // A write to a process that has ended fails. `until` reports this.
    child.stdin?.on("error", () => undefined);
    child.stderr?.setEncoding("utf8").on("data", (text: string) => {
      this.#errorOutput = (this.#errorOutput + text).slice(-MAX_ERROR_LENGTH);
    });
    createInterface({ input: child.stdout }).on("line", (line) => {
      // `quorate node` also prints text.
      if (!line.startsWith("{")) return;
      const message = JSON.parse(line) as FromChild;
      if (message.type === "role") this.isLeader = message.role === "leader";
      if (message.type === "applied") this.#appliedMs = message.afterMs;
      this.emit("message", message);
    });
  }

  /** Starts a built module of this folder. Rejects if it ends before it is ready. */
  static node(script: string, ...args: readonly string[]): Promise<Child> {
    return Child.start(process.execPath, [programPath(script), ...args]);
  }

  /** Like `node`, for a module with clients of quorate. They get `access` in the environment, which other users cannot read. */
  static withAccess(access: Access, script: string, ...args: readonly string[]): Promise<Child> {
    const env = { ...process.env, BENCH_ACCESS: JSON.stringify(access) };
    return Child.start(process.execPath, [programPath(script), ...args], env);
  }

  /** Starts a command. Rejects with its output if it ends before it is ready. */
  static async start(command: string, args: readonly string[], env = process.env): Promise<Child> {
    const child = new Child(watched(spawn(command, args, { env })));
    const first = await child.until(({ type }) => type === "ready" || type === "error");
    if (first.type !== "error") return child;
    await child.kill();
    throw new Error(first.message);
  }

  get pid(): number {
    return this.#process.pid ?? 0;
  }

  /** The end of what the process has printed to its standard error. */
  get errorOutput(): string {
    return this.#errorOutput;
  }

  /** Runs a job. Calls `onMoment` when the measured time begins and ends. */
  async run(
    job: Job | ProbeJob | LargeStateJob | OwnStateJob,
    onMoment: (moment: "begin" | "end") => void = () => undefined,
  ): Promise<LoadResult> {
    const watch = ({ type }: FromChild): void => {
      if (type === "begin" || type === "end") onMoment(type);
    };
    this.on("message", watch);
    try {
      this.#process.stdin?.write(`${JSON.stringify(job)}\n`);
      const answer = await this.until(({ type }) => type === "result" || type === "error");
      if (answer.type === "result") return answer.result;
      throw new Error(answer.type === "error" ? answer.message : answer.type);
    } finally {
      this.off("message", watch);
    }
  }

  async untilLeader(signal?: AbortSignal): Promise<void> {
    if (!this.isLeader) await this.until(() => this.isLeader, signal);
  }

  /** Resolves when a member has applied its whole log, with the time that this took. */
  async untilApplied(): Promise<number> {
    if (this.#appliedMs === undefined) await this.until(() => this.#appliedMs !== undefined);
    return this.#appliedMs ?? 0;
  }

  /** Resolves with the next message for which `wanted` returns true. Rejects if the process ends first. */
  until(wanted: (message: FromChild) => boolean, signal?: AbortSignal): Promise<FromChild> {
    return new Promise((resolve, reject) => {
      this.throwIfEnded();
      const end = (settle: () => void): void => {
        this.off("message", onMessage);
        this.#process.off("close", onExit);
        signal?.removeEventListener("abort", onAbort);
        settle();
      };
      const onMessage = (message: FromChild): void => {
        if (wanted(message)) end(() => resolve(message));
      };
      const onExit = (): void => end(() => reject(this.#failure("has ended")));
      const onAbort = (): void => end(() => reject(this.#failure("has not responded in time")));
      this.on("message", onMessage);
      this.#process.on("close", onExit);
      signal?.addEventListener("abort", onAbort);
    });
  }

  /** Throws with the last error output of the process if it has ended. */
  throwIfEnded(): void {
    if (!alive.has(this.#process)) throw this.#failure("has ended");
  }

  /** Closes its standard input and waits until the process has ended. */
  async stop(): Promise<void> {
    if (!alive.has(this.#process)) return;
    const exit = once(this.#process, "exit");
    this.#process.stdin?.end();
    await exit;
  }

  #failure(what: string): Error {
    return new Error(`${this.#errorOutput}${this.#name} ${what}`);
  }

  /** Sends SIGKILL and waits until the process has ended. */
  async kill(): Promise<void> {
    Child.byPid.delete(this.pid);
    await killServer(this.#process);
  }
}

export async function killServer(
  server: ChildProcess,
  signal: NodeJS.Signals = "SIGKILL",
): Promise<void> {
  if (!alive.has(server)) return;
  const exit = once(server, "exit");
  server.kill(signal);
  await exit;
}
