/** Three members in memory, and servers for HTTP on real sockets. Everything ends with the test. */

import { once } from "node:events";
import { Agent, createServer, request } from "node:http";
import type { IncomingHttpHeaders, IncomingMessage, OutgoingHttpHeaders } from "node:http";
import { connect, type AddressInfo, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import { onTestFinished, vi } from "vitest";
import { POLL_MS } from "../../../src/integrations/http/handler.ts";
import { httpHandler, serveHttp } from "../../../src/integrations/http/index.ts";
import type { HttpServer, HttpServerOptions } from "../../../src/integrations/http/index.ts";
import type { Clock } from "../../../src/raft/interfaces/clock.ts";
import { Client, type ClientOptions } from "../../../src/store/client/client.ts";
import { defineModule, table } from "../../../src/store/modules/protocol/define-module.ts";
import { kvStore } from "../../../src/store/member/kv-store.ts";
import { RaftNode } from "../../../src/raft/node/node.ts";
import { memoryStorage } from "../../../src/raft/storage/memory.ts";
import { MemoryNetwork } from "../../../src/raft/transport/memory.ts";
import { ManualTimers } from "../../support/manual-clock.ts";

export const seats = defineModule("seats", {
  tables: { owners: table<string>(), users: table<{ email: string }>().unique("byEmail", "email") },
  commands: {
    reserve({ owners }, seat: string, user: string) {
      const owner = owners.get(seat);
      if (owner !== undefined)
        throw Object.assign(new Error("taken", { cause: new RangeError("full") }), {
          code: "TAKEN",
          owner,
        });
      owners.set(seat, user);
      return user;
    },
    signUp: ({ users }, id: string, email: string) => users.set(id, { email }),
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

export const LONG_TIMEOUT = { timeout: 20_000, interval: 10 };

const MEMBERS = ["n1", "n2", "n3"].map((id) => ({ id, address: `${id}:1` }));

const STEP_MS = 5;

/**
 * The time of the members and their clients advances by one small step per turn of the event loop, at most as fast as real time. So a busy
 * host causes neither an election nor a timeout, nor the end of a lease. The time of a `Cluster` would stand still while a test waits for a socket.
 */
export class Members {
  readonly clock = new ManualTimers();
  readonly network = new MemoryNetwork({ clock: this.clock });
  readonly #steps = setInterval(() => this.#isStopped || this.clock.advanceSync(STEP_MS), STEP_MS);
  #isStopped = false;
  readonly nodes: Pick<RaftNode, "id" | "status" | "stop">[] = [];

  constructor() {
    onTestFinished(() => clearInterval(this.#steps));
  }

  static async start(): Promise<Members> {
    const members = new Members();
    const { clock } = members;
    for (const { id, address } of MEMBERS) {
      const node = await RaftNode.start({
        id,
        members: MEMBERS,
        storage: memoryStorage(),
        transport: members.network.transport(address),
        electionTimeoutMs: 400,
        heartbeatIntervalMs: 50,
        clock,
        ...kvStore({ clock, modules: [seats], commandTimeoutMs: 60_000 }),
      });
      members.nodes.push(node);
      onTestFinished(() => node.stop());
    }
    return members;
  }

  /** Stops the time while `run` runs. Resolves with the number of entries that it has added to the log. */
  async entriesOf(run: () => Promise<unknown>): Promise<number> {
    const client = this.client();
    await client.delete("none");
    this.#isStopped = true;
    try {
      // This write follows all entries that timers have caused.
      const { index } = await client.delete("none");
      await run();
      return (await client.delete("none")).index - index - 1;
    } finally {
      this.#isStopped = false;
    }
  }

  client(options: Partial<ClientOptions> = {}): Client {
    const endpoints = MEMBERS.map(({ address }) => address);
    const link = this.network.clientLink("client");
    // The timers of a client must be shorter than those that `Front` recognizes by their delay.
    const settings = { endpoints, link, clock: this.clock, timeoutMs: 9000 };
    const client = Client.connect({ ...settings, ...options });
    onTestFinished(() => client.close());
    return client;
  }

  /** Starts a server with a client of its own. */
  async front(
    options: Partial<HttpServerOptions> = {},
    clientOptions: Partial<ClientOptions> = {},
  ): Promise<Front> {
    const timers: Timers = new Map();
    const client = this.client({ ...clientOptions, clock: clockWith(this.clock, timers) });
    const server = await serveHttp(client, { listen: "127.0.0.1:0", ...options });
    onTestFinished(() => server.close());
    return new Front(server, timers);
  }

  /** Starts a handler in a plain server, which has no limits of its own. `http` tells what has arrived. */
  async handler() {
    const timers: Timers = new Map();
    const handler = httpHandler(this.client({ clock: clockWith(this.clock, timers) }));
    const http = createServer(handler);
    await once(http.listen(0, "127.0.0.1"), "listening");
    onTestFinished(() => http.close().closeAllConnections());
    const url = `http://127.0.0.1:${(http.address() as AddressInfo).port}`;
    return { http, handler, front: new Front({ url, close: () => handler.close() }, timers) };
  }
}

/** Starts a cluster with a leader, a server and a `Client`. */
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

/** The callbacks of pending timers, with their delays. */
type Timers = Map<() => void, number>;

/** A server whose time limits for polls, requests and answers only end when a test says so. */
export class Front extends Caller {
  readonly server: Pick<HttpServer, "url" | "close">;
  readonly #timers: Timers;

  constructor(server: Front["server"], timers: Timers) {
    super(server.url);
    this.server = server;
    this.#timers = timers;
  }

  /** Returns the callbacks of the pending timers with this delay. By default, these are the polls that wait. */
  timers(delayMs: number = POLL_MS): readonly (() => void)[] {
    return [...this.#timers].filter(([, ms]) => ms === delayMs).map(([fire]) => fire);
  }

  async untilPolls(count: number): Promise<void> {
    await vi.waitUntil(() => this.timers().length === count, LONG_TIMEOUT);
  }

  /** Waits for this number of polls, and lets their time pass. */
  async endPolls(count: number): Promise<void> {
    await this.untilPolls(count);
    for (const fire of this.timers()) fire();
  }
}

function clockWith(clock: Clock, timers: Timers): Clock {
  const setTimer: Clock["setTimer"] = (delayMs, callback) => {
    const cancel = (): void => {
      timers.delete(fire);
      timer.cancel();
    };
    const fire = (): void => {
      cancel();
      callback();
    };
    const timer = clock.setTimer(delayMs >= POLL_MS ? Infinity : delayMs, fire);
    timers.set(fire, delayMs);
    return { cancel };
  };
  return {
    now: () => clock.now(),
    wallTime: () => clock.wallTime(),
    defer: (callback) => clock.defer(callback),
    soon: (callback) => clock.soon(callback),
    setTimer,
  };
}
