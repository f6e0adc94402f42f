/** One member of a cluster with real disks, connections and time. It runs in the process of the test, or in one that can be killed. */

import { fork, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { isRaftError, RaftError, type RaftErrorCode } from "../../../src/raft/errors.ts";
import { kvStore } from "../../../src/store/member/kv-store.ts";
import { RaftNode } from "../../../src/raft/node/node.ts";
import type { MemberOptions } from "../../../src/raft/node/options.ts";
import type { NodeStatus } from "../../../src/raft/node/status.ts";
import { fileStorage } from "../../../src/raft/storage/file-storage.ts";
import { levelTables } from "../../../src/tables/leveldb/level.ts";
import { TcpTransport } from "../../../src/raft/transport/tcp.ts";
import { LONG_TIMEOUT_MS } from "../../tools/cli/support.ts";

const PROGRAM = fileURLToPath(new URL("member.mjs", import.meta.url));

export interface MemberSettings extends Omit<
  MemberOptions,
  "stateMachine" | "storage" | "transport"
> {
  /** Folder for the data. */
  readonly folder: string;
}

/** Runs the node of a member. */
interface Host {
  readonly isUp: boolean;
  /** Rejects if the start fails. */
  readonly started: Promise<unknown>;
  /** Resolves with the code of the error that has stopped the node, if any. */
  readonly exited: Promise<RaftErrorCode | undefined>;
  /** Calls a method of the node. */
  call(method: string, parameters: readonly unknown[]): Promise<unknown>;
  stop(): Promise<void>;
}

export class Member {
  readonly id: string;
  readonly #host: Host;
  /** The warnings and errors that the member has logged. */
  readonly #log: string[] = [];

  constructor(settings: MemberSettings, hasOwnProcess: boolean) {
    this.id = settings.id;
    const log = (line: string): void => void this.#log.push(line);
    this.#host = hasOwnProcess ? new OwnProcess(settings, log) : new TestProcess(settings, log);
  }

  get isUp(): boolean {
    return this.#host.isUp;
  }

  /** Rejects if the start fails. */
  get started(): Promise<unknown> {
    return this.#host.started;
  }

  /** Resolves with the code of the error that has stopped the member, if any. */
  get exited(): Promise<RaftErrorCode | undefined> {
    return this.#host.exited;
  }

  /** Calls a method of the node. */
  call(method: string, ...parameters: readonly unknown[]): Promise<unknown> {
    return this.#host.call(method, parameters);
  }

  async status(): Promise<NodeStatus> {
    return (await this.call("status")) as NodeStatus;
  }

  /** Waits until the member has a status for which `isReached` returns true. */
  async until(isReached: (status: NodeStatus) => boolean): Promise<void> {
    for (const deadline = Date.now() + LONG_TIMEOUT_MS; ; await delay(5)) {
      const status = await this.status();
      if (isReached(status)) return;
      if (Date.now() > deadline)
        throw new Error(`${this.id} still has this status: ${JSON.stringify(status)}`);
    }
  }

  /** Waits until the member says with a text that matches what it waits for. */
  async waitsFor(text: RegExp): Promise<void> {
    await this.until(({ waitingFor = "" }) => text.test(waitingFor));
  }

  /** Waits until the member has logged a warning or an error that matches. */
  async logs(text: RegExp): Promise<void> {
    await this.until(() => this.#log.some((line) => text.test(line)));
  }

  async stop(): Promise<void> {
    await this.#host.stop();
  }

  /** Sends SIGKILL to its process. Throws if this is the process of the test. */
  async kill(): Promise<void> {
    if (!(this.#host instanceof OwnProcess)) throw new Error(`${this.id} cannot be killed`);
    await this.#host.kill();
  }

  /** Calls `action` while its process is paused. Throws if this is the process of the test. */
  async frozen(action: () => void): Promise<void> {
    if (!(this.#host instanceof OwnProcess)) throw new Error(`${this.id} cannot be paused`);
    this.#host.signal("SIGSTOP");
    action();
    this.#host.signal("SIGCONT");
    await this.status();
  }

  /** Ends the member after a test, whatever its state is. */
  async end(): Promise<void> {
    await (this.#host instanceof OwnProcess ? this.#host.kill() : this.#host.stop());
  }
}

/** Runs a node in this process, which saves the time to start another one. */
class TestProcess implements Host {
  readonly started: Promise<RaftNode<unknown, never>>;
  readonly exited: Promise<RaftErrorCode | undefined>;
  isUp = true;

  constructor({ folder, ...options }: MemberSettings, log: (line: string) => void) {
    this.started = RaftNode.start({
      ...options,
      ...kvStore({ tables: levelTables(join(folder, "state")) }),
      storage: fileStorage(folder),
      transport: new TcpTransport(),
      logger: { info: () => undefined, warn: log, error: log },
    });
    this.exited = this.#untilStopped();
  }

  async call(method: string, parameters: readonly unknown[]): Promise<unknown> {
    const node = await this.started;
    const action = Reflect.get(node, method) as (...all: readonly unknown[]) => unknown;
    return Reflect.apply(action, node, parameters);
  }

  async stop(): Promise<void> {
    await (await this.started).stop();
  }

  async #untilStopped(): Promise<RaftErrorCode | undefined> {
    try {
      const node = await this.started;
      // The event "stopped" has the same error.
      node.on("error", () => undefined);
      const [failure] = (await once(node, "stopped")) as [RaftError | undefined];
      return failure?.code;
    } catch (error) {
      return isRaftError(error) ? error.code : undefined;
    } finally {
      this.isUp = false;
    }
  }
}

/** A message of `member.mjs`. */
interface Answer {
  readonly number?: number;
  readonly started?: boolean;
  readonly line?: string;
  readonly failure?: RaftErrorCode;
  readonly value?: unknown;
  readonly error?: { readonly code: RaftErrorCode; readonly message: string };
}

/** Runs the built node in its own process. */
class OwnProcess implements Host {
  readonly started: Promise<void>;
  readonly exited: Promise<RaftErrorCode | undefined>;
  readonly #child: ChildProcess;
  readonly #calls = new Map<number, (answer: Answer) => void>();
  #failure: RaftErrorCode | undefined;

  constructor(settings: MemberSettings, log: (line: string) => void) {
    this.#child = fork(PROGRAM, [JSON.stringify(settings)]);
    const ended = { code: "RAFT_STOPPED", message: `${settings.id} has ended` } as const;
    this.exited = once(this.#child, "exit").then(() => {
      for (const end of this.#calls.values()) end({ error: ended });
      return this.#failure;
    });
    this.started = new Promise((resolve, reject) => {
      void this.exited.then(() => reject(new RaftError(ended.code, ended.message)));
      this.#child.on("message", (answer: Answer) => {
        if (answer.started === true) resolve();
        if (answer.line !== undefined) log(answer.line);
        this.#failure ??= answer.failure;
        this.#calls.get(answer.number ?? 0)?.(answer);
      });
    });
  }

  get isUp(): boolean {
    return this.#child.connected && this.#child.exitCode === null;
  }

  async call(method: string, parameters: readonly unknown[]): Promise<unknown> {
    const number = this.#calls.size + 1;
    const { value, error } = await new Promise<Answer>((resolve) => {
      this.#calls.set(number, resolve);
      this.#child.send({ number, method, parameters }, (failure) => {
        if (failure !== null)
          resolve({ error: { code: "RAFT_STOPPED", message: failure.message } });
      });
    });
    if (error !== undefined) throw new RaftError(error.code, error.message);
    return value;
  }

  async stop(): Promise<void> {
    if (this.#child.connected) this.#child.disconnect();
    await this.exited;
  }

  signal(name: "SIGSTOP" | "SIGCONT"): void {
    this.#child.kill(name);
  }

  async kill(): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.exited;
  }
}
