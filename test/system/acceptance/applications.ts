/** The application processes. */

import { fork, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { onTestFinished } from "vitest";

/** Options that all programs have. */
export interface ApplicationOptions {
  /** URL of the server that the applications use. */
  readonly server: string;
  /** TTL of the leases. */
  readonly ttlMs: number;
  /** Addresses of the members. */
  readonly endpoints: readonly string[];
}

/** Runs a JavaScript or Python program in several processes. One that is killed is started again, as a process manager does. */
export class Applications {
  /** A message for each application that has ended unexpectedly. */
  readonly problems: string[] = [];
  /** What the applications have sent. */
  readonly messages: unknown[] = [];
  readonly #program: string;
  readonly #options: ApplicationOptions;
  readonly #running = new Map<number, ChildProcess>();
  #isStopping = false;

  constructor(program: URL, options: ApplicationOptions) {
    this.#program = fileURLToPath(program);
    this.#options = options;
    onTestFinished(() => {
      this.#isStopping = true;
      for (const child of this.#running.values()) child.kill("SIGKILL");
    });
  }

  start(application: number): void {
    const runner = this.#program.endsWith(".py") ? { execPath: "python3", execArgv: [] } : {};
    const settings = JSON.stringify({ application, ...this.#options });
    const child = fork(this.#program, [settings], { ...runner, silent: true });
    for (const output of [child.stdout, child.stderr])
      // oxlint-disable-next-line no-console -- Vitest prints the console only for a failed test.
      output?.on("data", (text) => console.log(String(text).trimEnd()));
    this.#running.set(application, child);
    child.on("message", (message) => this.messages.push(message));
    child.once("exit", (code, signal) => {
      if (signal === "SIGKILL") {
        if (!this.#isStopping) this.start(application);
      } else if (code !== 0 || !this.#isStopping)
        this.problems.push(`application ${application} has ended with ${signal ?? code}`);
    });
  }

  signal(application: number, name: NodeJS.Signals): void {
    this.#running.get(application)?.kill(name);
  }

  /** Lets all applications finish their work. Rejects if one does not end in time. They can be started again afterwards. */
  async stop(timeoutMs: number): Promise<void> {
    this.#isStopping = true;
    const signal = AbortSignal.timeout(timeoutMs);
    const ended = [...this.#running].map(async ([application, child]) => {
      // It may have just been killed.
      if (child.connected) child.disconnect();
      await once(child, "exit", { signal }).catch((cause: unknown) => {
        throw new Error(`application ${application} does not end`, { cause });
      });
    });
    await Promise.all(ended);
    this.#running.clear();
    this.#isStopping = false;
  }
}
