/** Members in processes with a heap of 256 MiB, and clients that try to fill it. */

import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { onTestFinished } from "vitest";
import { RaftClient } from "../../../src/raft/client/client.ts";
import type { Connection } from "../../../src/raft/interfaces/transport.ts";
import { Client } from "../../../src/store/client/client.ts";
import { encodeCommand, STORE_NAME } from "../../../src/store/protocol/commands.ts";
import type { StoreCommand, StoreResult } from "../../../src/store/protocol/commands.ts";
import type { ClientRequest } from "../../../src/raft/protocol/requests.ts";
import { decodeResponses, TARGET_FRAME_BYTES } from "../../../src/raft/protocol/responses.ts";
import type { ClientResponse } from "../../../src/raft/protocol/responses.ts";
import { encodeSessionCommand, type SessionCommand } from "../../../src/raft/codec/sessions.ts";
import { TcpClientLink } from "../../../src/raft/transport/tcp-client.ts";
import { freePorts, PROGRAM, temporaryFolder } from "../../tools/cli/support.ts";
import { requestFrame } from "../../store/support/request-frame.ts";

export const MIB = 2 ** 20;

/** The time limit of calls in milliseconds. A member needs minutes for some commands. */
const TIMEOUT_MS = 600_000;

const MODULES = fileURLToPath(new URL("greedy-module.mjs", import.meta.url));

export interface StartOptions {
  /** A program that takes the arguments of `quorate node`. Default: that of this build. */
  readonly program?: string;
  readonly secret?: string;
  /** The file with the modules. Default: `greedy-module.mjs`. */
  readonly modules?: string;
}

export class SmallMember {
  readonly address: string;
  readonly folder: string;
  /** The highest sizes in MiB in all runs: of the heap after a full collection, and of the resident memory without mapped files. */
  readonly peaks = { heap: 0, resident: 0 };
  /** Rejects when a process ends by itself. The next start after that replaces it. */
  #crash: Promise<never> = new Promise(() => undefined);
  #onCrash: ((error: Error) => void) | undefined;
  readonly #arguments: readonly string[];
  #child: ChildProcess | undefined;

  private constructor(id: string, address: string, folder: string, peers: string) {
    this.address = address;
    this.folder = folder;
    this.#arguments = ["node", "--id", id, "--peers", peers, "--data", folder];
    const sampling = setInterval(() => this.#sample(), 50);
    onTestFinished(() => {
      clearInterval(sampling);
      return this.kill();
    });
  }

  /** Returns the members of a new cluster, which are not started yet. */
  static async cluster<const Ids extends readonly string[]>(...ids: Ids) {
    const [folder, port] = [await temporaryFolder(), await freePorts()];
    const addressOf = (id: string): string => `127.0.0.1:${port + ids.indexOf(id)}`;
    const peers = ids.map((id) => `${id}=${addressOf(id)}`).join(",");
    const members = ids.map((id) => new SmallMember(id, addressOf(id), join(folder, id), peers));
    return members as { readonly [At in keyof Ids]: SmallMember };
  }

  /** Kills the process if there is one, and starts another one. */
  async start({ program = PROGRAM, secret, modules = MODULES }: StartOptions = {}): Promise<void> {
    await this.kill();
    const flags = ["--max-old-space-size=256", "--trace-gc"];
    const env = { ...process.env, QUORATE_SECRET: secret };
    const command = [...flags, program, ...this.#arguments, "--modules", modules];
    const child = spawn(process.execPath, command, { env });
    this.#child = child;
    let log = "";
    child.stderr.setEncoding("utf8").on("data", (text: string) => (log += text));
    createInterface(child.stdout).on("line", (line) => {
      const [, heap = 0] = /Mark-.*? -> ([\d.]+) /.exec(line) ?? [];
      this.peaks.heap = Math.max(this.peaks.heap, Math.ceil(Number(heap)));
    });
    if (this.#onCrash === undefined)
      this.#crash = new Promise((_, reject) => (this.#onCrash = reject));
    this.#crash.catch(() => undefined);
    child.once("close", () => {
      if (this.#child !== child) return;
      const end =
        /^FATAL ERROR.*/m.exec(log)?.[0] ?? log.replaceAll(/(.)\1{9,}/g, "$1...").slice(-2000);
      this.#onCrash?.(new Error(`the member has crashed: ${end}`));
      this.#onCrash = undefined;
    });
  }

  async kill(): Promise<void> {
    const child = this.#child;
    this.#child = undefined;
    if (child?.kill("SIGKILL") === true) await once(child, "close");
  }

  /** Waits for the work, but rejects if the member crashes. */
  survives<Value>(work: Promise<Value>): Promise<Value> {
    return Promise.race([work, this.#crash]);
  }

  #sample(): void {
    const path = `/proc/${this.#child?.pid}/status`;
    const status = existsSync(path) ? readFileSync(path, "utf8") : "";
    const [, kiB = 0] = /^RssAnon:\s+(\d+)/m.exec(status) ?? [];
    this.peaks.resident = Math.max(this.peaks.resident, Math.ceil(Number(kiB) / 1024));
  }
}

/** A request without its id. */
export type Request = ClientRequest extends infer Each
  ? Each extends unknown
    ? Omit<Each, "id">
    : never
  : never;

/** The clients of a test. They are closed at its end. */
export class Clients {
  readonly kv: Client;
  readonly raw: RaftClient;
  readonly #endpoints: readonly string[];
  readonly #link = new TcpClientLink();
  readonly #connections: Connection[] = [];

  constructor(...members: readonly SmallMember[]) {
    this.#endpoints = members.map(({ address }) => address);
    // A client that gives up on a slow member sends its commands again, and large results are only sent once.
    const limits = { timeoutMs: TIMEOUT_MS, attemptTimeoutMs: 60_000 };
    this.kv = Client.connect({ endpoints: this.#endpoints, ...limits });
    this.raw = RaftClient.connect({
      endpoints: this.#endpoints,
      stateMachine: STORE_NAME,
      ...limits,
    });
    onTestFinished(async () => {
      await Promise.all([this.kv.close(), this.raw.close(), this.#link.close()]);
    });
  }

  async send(command: StoreCommand): Promise<StoreResult> {
    return (await this.raw.propose(encodeCommand(command))).result as StoreResult;
  }

  /** Sends a command for each number below `count`. */
  sendEach(count: number, commandFor: (n: number) => StoreCommand, atOnce = 256): Promise<void> {
    return forEach(count, (n) => this.send(commandFor(n)), atOnce);
  }

  /** Returns the id of a new lease. */
  async grant(ttlMs = 3_600_000): Promise<number> {
    const holder = { host: "語".repeat(255), process: 1 };
    return (await this.raw.propose(encodeCommand({ type: "grant-lease", ttlMs, ...holder }))).index;
  }

  /** Opens a connection to the first member that follows none of the rules of a client. */
  async connect(): Promise<RudeClient> {
    const client = new RudeClient();
    client.connection = await this.#link.connect(this.#endpoints[0] ?? "", client);
    this.#connections.push(client.connection);
    return client;
  }

  /** Sends the same requests on many connections at once. Resolves when each has a response, or waits. */
  async flood(connections: number, requests: readonly Request[]): Promise<void> {
    const clients = await this.#connectAll(connections);
    await Promise.all(clients.map((client) => client.ask(requests)));
  }

  /** Like `flood`, but the connections read nothing. Resolves when the requests have left. */
  async floodDeaf(connections: number, requests: readonly Request[]): Promise<void> {
    const clients = await this.#connectAll(connections);
    await Promise.all(clients.map((client) => client.tell(requests)));
  }

  /** Closes the connections of `connect` and of all floods. */
  hangUp(): void {
    for (const connection of this.#connections.splice(0)) connection.close();
  }

  async #connectAll(count: number): Promise<readonly RudeClient[]> {
    const clients: RudeClient[] = [];
    // Node 24.16 (libuv 1.52) accepts one connection per turn of the event loop, and a handshake has a time limit.
    await forEach(count, async () => clients.push(await this.connect()), 4);
    return clients;
  }
}

export class RudeClient {
  connection: Connection | undefined;
  #lastId = 0;
  #isClosed = false;
  readonly #open = new Set<number>();
  #onResponse: ((response: ClientResponse) => void) | undefined;
  #onEnd: (() => void) | undefined;
  #onDrained: (() => void) | undefined;

  /** Sends requests. Resolves when each has a response or waits, or the connection has ended. */
  async ask(
    requests: readonly Request[],
    onResponse?: (response: ClientResponse) => void,
  ): Promise<void> {
    this.#onResponse = onResponse;
    for (let n = 1; n <= requests.length; n += 1) this.#open.add(this.#lastId + n);
    const ended = new Promise<void>((resolve) => (this.#onEnd = resolve));
    await this.#send(requests);
    if (!this.#isClosed) await ended;
  }

  /** Sends requests, and reads nothing from now on. */
  tell(requests: readonly Request[]): Promise<void> {
    this.connection?.setPaused?.(true);
    return this.#send(requests);
  }

  onFrame(frame: Uint8Array): void {
    for (const item of decodeResponses(frame)) {
      if (item.type === "waiting") for (const id of item.ids) this.#open.delete(id);
      if (item.type !== "done" && item.type !== "failed") continue;
      this.#open.delete(item.id);
      this.#onResponse?.(item);
    }
    if (this.#open.size === 0) this.#onEnd?.();
  }

  onDrained(): void {
    this.#onDrained?.();
  }

  onClose(): void {
    this.#isClosed = true;
    this.#onEnd?.();
    this.#onDrained?.();
  }

  async #send(requests: readonly Request[]): Promise<void> {
    const frameOf = (part: readonly Request[]): Uint8Array =>
      requestFrame(part.map((request, at) => ({ ...request, id: this.#lastId + 1 + at })));
    const fitting = Math.floor(TARGET_FRAME_BYTES / frameOf(requests.slice(-1)).length);
    const count = Math.max(1, Math.min(1024, fitting));
    for (let at = 0; at < requests.length && !this.#isClosed; at += count) {
      const part = requests.slice(at, at + count);
      this.connection?.send(frameOf(part));
      this.#lastId += part.length;
      if (!this.#isClosed) await new Promise<void>((resolve) => (this.#onDrained = resolve));
    }
  }
}

export function proposal(command: SessionCommand): Request {
  return { type: "propose", command: encodeSessionCommand(command) };
}

/** Returns a command without a session. Without credentials, each client may send those. */
export function plain(command: StoreCommand): Request {
  return proposal({ type: "plain", payload: encodeCommand(command) });
}

export function times<Item>(count: number, itemFor: (n: number) => Item): Item[] {
  return Array.from({ length: count }, (_, n) => itemFor(n));
}

/** Calls a function for each number below `count`. */
export async function forEach(
  count: number,
  call: (n: number) => Promise<unknown>,
  atOnce: number,
): Promise<void> {
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < count) await call(next++);
  };
  await Promise.all(times(atOnce, work));
}

/** Returns a text that begins with a number. Because of one character, the whole text needs two bytes per character in the heap. */
export function long(n: number, length = 1024, character = "x"): string {
  return `${String(n).padStart(7, "0")}語`.padEnd(length, character);
}
