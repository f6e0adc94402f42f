/** Three members in memory and in real time, and servers for HTTP on real sockets. Everything ends with the test. */

import { once } from "node:events";
import { Agent, request } from "node:http";
import type { IncomingHttpHeaders, IncomingMessage, OutgoingHttpHeaders } from "node:http";
import { connect } from "node:net";
import type { Socket } from "node:net";
import { text } from "node:stream/consumers";
import { onTestFinished, vi } from "vitest";
import { POLL_MS } from "../../src/http/handler.ts";
import { serveHttp } from "../../src/http/index.ts";
import type { HttpServer, HttpServerOptions } from "../../src/http/index.ts";
import { systemClock } from "../../src/interfaces/clock.ts";
import type { Clock } from "../../src/interfaces/clock.ts";
import { KvClient } from "../../src/kv/client/client.ts";
import type { KvClientOptions } from "../../src/kv/client/client.ts";
import { defineMachine, table } from "../../src/kv/protocol/machines.ts";
import { kvStore } from "../../src/kv/store.ts";
import { RaftNode } from "../../src/node/node.ts";
import { memoryStorage } from "../../src/storage/memory.ts";
import { MemoryNetwork } from "../../src/transport/memory.ts";

export const seats = defineMachine("seats", {
  tables: { owners: table<string>() },
  commands: {
    reserve({ owners }, seat: string, user: string) {
      const owner = owners.get(seat);
      if (owner !== undefined) throw Object.assign(new Error("taken"), { code: "TAKEN", owner });
      owners.set(seat, user);
      return user;
    },
  },
  queries: { owner: ({ owners }, seat: string) => owners.get(seat) },
});

/** An answer. The fields of the body that tests pass on have their types. */
export interface Answer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: {
    readonly [field: string]: unknown;
    readonly lease: string;
    readonly index: number;
    readonly token: number;
  };
}

export const PATIENCE = { timeout: 20_000, interval: 10 };

const MEMBERS = ["n1", "n2", "n3"].map((id) => ({ id, address: `${id}:1` }));

export class Members {
  readonly network = new MemoryNetwork({});
  readonly nodes: Pick<RaftNode, "id" | "status" | "stop">[] = [];

  static async start(): Promise<Members> {
    const members = new Members();
    for (const { id, address } of MEMBERS) {
      const node = await RaftNode.start({
        id,
        members: MEMBERS,
        storage: memoryStorage(),
        transport: members.network.transport(address),
        electionTimeoutMs: 400,
        heartbeatIntervalMs: 50,
        ...kvStore({ machines: [seats] }),
      });
      members.nodes.push(node);
      onTestFinished(() => node.stop());
    }
    return members;
  }

  /** The highest index in any log. */
  get lastIndex(): number {
    return Math.max(...this.nodes.map((node) => node.status().lastIndex));
  }

  get term(): number {
    return Math.max(...this.nodes.map((node) => node.status().currentTerm));
  }

  client(options: Partial<KvClientOptions> = {}): KvClient {
    const endpoints = MEMBERS.map(({ address }) => address);
    const link = this.network.clientLink("client");
    const client = KvClient.connect({ endpoints, link, ...options });
    onTestFinished(() => client.close());
    return client;
  }

  /** Starts a server with a client of its own. */
  async front(
    options: Partial<HttpServerOptions> = {},
    clientOptions: Partial<KvClientOptions> = {},
  ): Promise<Front> {
    const timers: Timers = new Map();
    const client = this.client({ ...clientOptions, clock: clockWith(timers) });
    const server = await serveHttp(client, { listen: "127.0.0.1:0", ...options });
    onTestFinished(() => server.close());
    return new Front(server, timers);
  }
}

/** Starts a cluster with a leader, a server and a `KvClient`. */
export async function start(options: Partial<HttpServerOptions> = {}) {
  const members = await Members.start();
  const client = members.client();
  // A new cluster raises its format version first.
  await client.delete("none");
  return { members, client, front: await members.front(options) };
}

/** Sends requests to one server over reused connections. */
export class Caller {
  readonly url: string;
  readonly #agent = new Agent({ keepAlive: true });

  constructor(url: string) {
    this.url = url;
    onTestFinished(() => this.#agent.destroy());
  }

  post(name: string, body: unknown, headers: OutgoingHttpHeaders = {}): Promise<Answer> {
    return this.send("POST", `/v1/${name}`, JSON.stringify(body), headers);
  }

  /** Returns the body of an answer that must have the status 200. */
  async call(name: string, body: unknown): Promise<Answer["body"]> {
    const answer = await this.post(name, body);
    if (answer.status === 200) return answer.body;
    throw new Error(`${name} has the status ${answer.status}: ${JSON.stringify(answer.body)}`);
  }

  async grant(ttlMs = 60_000): Promise<string> {
    return (await this.call("leases/grant", { ttlMs })).lease;
  }

  async send(
    method: string,
    path: string,
    body?: string | Uint8Array,
    more: OutgoingHttpHeaders = {},
  ): Promise<Answer> {
    const headers = { "content-type": "application/json", ...more };
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const options = { method, headers, path, agent: this.#agent };
      request(this.url, options, resolve).on("error", reject).end(body);
    });
    const answer = JSON.parse(await text(response)) as Answer["body"];
    return { status: response.statusCode ?? 0, headers: response.headers, body: answer };
  }

  /** Opens a connection, and sends the head of a call whose body has `length` bytes, and `part` of this body. */
  async begin(name: string, part: string, length = part.length, more = ""): Promise<Socket> {
    const socket = connect(Number(new URL(this.url).port), "127.0.0.1");
    onTestFinished(() => void socket.destroy());
    await once(socket, "connect");
    const head = `host: localhost\r\ncontent-type: application/json\r\ncontent-length: ${length}`;
    socket.on("error", () => undefined).setEncoding("utf8");
    socket.write(`POST /v1/${name} HTTP/1.1\r\n${head}\r\n${more}\r\n${part}`);
    return socket;
  }
}

/** Returns the status of the next answer on a connection. */
export async function statusOn(socket: Socket): Promise<number> {
  const [answer] = (await once(socket, "data")) as [string];
  return Number(answer.split(" ")[1]);
}

/** The callbacks of pending timers, with their delays. Those with the delay `heldMs` never fire by themselves. */
type Timers = Map<() => void, number> & { heldMs?: number };

/** A server whose timers can fire early, so that tests need not wait for them. */
export class Front extends Caller {
  readonly server: HttpServer;
  readonly #timers: Timers;

  constructor(server: HttpServer, timers: Timers) {
    super(server.url);
    this.server = server;
    this.#timers = timers;
  }

  /** Returns the callbacks of the pending timers with this delay. By default, these are the polls that wait. */
  timers(delayMs: number = POLL_MS): readonly (() => void)[] {
    return [...this.#timers].filter(([, ms]) => ms === delayMs).map(([fire]) => fire);
  }

  /** From now on, polls only end when `endPolls` is called or something happens, however slow the test is. */
  holdPolls(): void {
    this.#timers.heldMs = POLL_MS;
  }

  async untilPolls(count: number): Promise<void> {
    await vi.waitUntil(() => this.timers().length === count, PATIENCE);
  }

  /** Waits for this number of polls, and lets their time pass. */
  async endPolls(count: number): Promise<void> {
    await this.untilPolls(count);
    for (const fire of this.timers()) fire();
  }
}

function clockWith(timers: Timers): Clock {
  const setTimer: Clock["setTimer"] = (delayMs, callback) => {
    const cancel = (): void => {
      timers.delete(fire);
      timer.cancel();
    };
    const fire = (): void => {
      cancel();
      callback();
    };
    const timer = systemClock.setTimer(delayMs === timers.heldMs ? Infinity : delayMs, fire);
    timers.set(fire, delayMs);
    return { cancel };
  };
  return Object.assign(Object.create(systemClock) as Clock, { setTimer });
}
