/** Answers HTTP requests using a store client. Authenticates callers, limits their resources, and keeps no state between requests. */

import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { isRaftError, rejection, type RaftError } from "../../raft/errors.ts";
import type { Clock } from "../../raft/interfaces/clock.ts";
import { storeCalls, type StoreCalls } from "../../store/client/calls.ts";
import { partsOf, type ClientParts, type Client } from "../../store/client/client.ts";
import { traceOf, withTrace } from "../../store/client/traces.ts";
import { encodeAsApplication } from "../../store/member/command-roles.ts";
import { checkOptions, listOf, must, NO_PROBLEMS } from "../../raft/util/check-options.ts";
import { format } from "../../raft/util/format.ts";
import type { Rules } from "../../raft/util/check-options.ts";
import { QUEUE_TIMEOUT_PART, SHED } from "../../raft/util/load-shedding.ts";
import type { UserCheck } from "../../raft/util/socket-owners.ts";
import { Scope } from "../../raft/util/scope.ts";
import { handlerOf, isRead, pathOf, type Exchange } from "../../raft/util/exchange.ts";
import { hasOwnHost, matcherOf, readBody } from "../../store/util/web.ts";
import { isOwnCluster, type Context } from "./calls.ts";
import { FAILURE, failureOf, refusal, type Failure } from "./failures.ts";
import { ROUTES, type Route } from "./routes.ts";
import { jsonIn } from "./shapes.ts";

/** Options for `httpHandler`. */
export interface HttpOptions {
  /**
   * The token that callers must send as `Authorization: Bearer TOKEN`. It gives access to all calls. It must have at least 16 ASCII
   * characters and no spaces.
   */
  readonly token?: string | undefined;
  /** Host names (without a port) that the `Host` header may contain, besides `localhost` and IP addresses. Ignored if `token` is set. */
  readonly allowedHosts?: readonly string[] | undefined;
}

/** A request handler for `node:http`. */
export interface HttpHandler {
  (request: IncomingMessage, response: ServerResponse): void;
  /**
   * The same handler for a `Request`. Only rejects, with `RAFT_INVALID_OPTION`, if it gets something else. The signal of the request ends a
   * poll, but not a write. A `Request` has no address, so the `holder` of a lease is empty by default.
   */
  readonly fetch: (request: Request) => Promise<Response>;
  /**
   * Answers waiting polls immediately and new requests with 503. Resolves when all requests are answered. Does not close the client or end
   * any lease.
   */
  close(): Promise<void>;
}

export const httpRules: Rules<keyof HttpOptions> = {
  // The message must not quote the token.
  token: (name, value) =>
    typeof value === "string" && /^[!-~]{16,}$/.test(value)
      ? NO_PROBLEMS
      : [`the ${name} must have at least 16 characters of ASCII, without spaces`],
  allowedHosts: listOf(
    "names",
    must(
      "a host name without a port",
      (name) => typeof name === "string" && /^[\w.-]+$/.test(name),
    ),
  ),
};

/** Maximum duration of a long poll in milliseconds. It is short enough for a caller with a 10-second timeout. */
export const POLL_MS = 9_500;
const MAX_POLLS = 1000;

/** Maximum total size in bytes of the request and response bodies in progress. */
const MAX_BYTES = 64 * 2 ** 20;

/**
 * Bodies up to this size are never refused, so large bodies cannot delay a lease renewal. The connection limit bounds the total size of
 * small bodies.
 */
const SMALL_BYTES = 16 * 1024;

/** Maximum time in milliseconds for a caller to read a response that is larger than `SMALL_BYTES`. */
const READ_WITHIN_MS = 60_000;

/** Maximum number of watches that read the full state of their keys at the same time. */
const MAX_STATES = 8;

const READY_WITHIN_MS = 2000;

/** The calls without which a lease would end, or a lock or a job would stay taken. */
const VITAL = /^\/v1\/(?:leases\/re|locks\/release|workers\/)/;

const PATHS = new Map(Object.entries(ROUTES).map(([name, route]) => [`/v1/${name}`, route]));

/**
 * Returns a handler that answers `POST /v1/NAME` and `GET /readyz`; see docs/guides/http.md. The handler reads the request body itself, so
 * no earlier handler may consume it. Callers have the rights of an application, even if `client` is an operator. Throws
 * `RAFT_INVALID_OPTION`.
 *
 * ```ts
 * const handler = httpHandler(connect("10.0.0.1:7000"));
 * createServer({ keepAliveTimeout: 75_000 }, handler).listen(7180, "127.0.0.1");
 * ```
 */
export function httpHandler(client: Client, options: HttpOptions = {}): HttpHandler {
  checkOptions(options, httpRules);
  const front = new Front(client, options);
  return Object.assign(front.handle, { close: () => front.close() });
}

/** The resources that a request holds until it is answered. */
interface Held {
  bytes: number;
  poll: Scope | undefined;
}

/** @internal */
export class Front {
  /** Called for each request whose caller is allowed to use the store. */
  onAdmitted: (socket: Socket) => void = () => undefined;
  /** Checks the callers while there is no token. */
  checkUser: UserCheck | undefined;
  /** Number of unanswered requests beyond which only those of holders and workers are accepted. */
  maxCalls: number = Infinity;
  readonly #client: Client;
  readonly #parts: ClientParts;
  readonly #store: StoreCalls;
  readonly #clock: Clock;
  #isToken: ((given: string) => boolean) | undefined;
  readonly #hosts: readonly string[];
  readonly #closing = new AbortController();
  /** Ends when the front is closing and all requests are answered. */
  readonly #closed: Scope;
  /** `Context.inTurn` runs reads in up to `MAX_STATES` queues. This array has the promise of the last read in each queue. */
  readonly #turns: Promise<unknown>[] = [];
  #requests = 0;
  #polls = 0;
  #bytes = 0;
  /** The pending read for `/readyz`. All callers share it, because anyone can call `/readyz` without a token. */
  #ready: Promise<unknown> | undefined;

  constructor(client: Client, { token, allowedHosts = [] }: HttpOptions) {
    this.#client = client;
    this.#parts = partsOf(client);
    const { calls, leases } = this.#parts;
    this.#store = storeCalls(calls, encodeAsApplication, undefined, leases.calls.tracing);
    this.#clock = this.#parts.calls.settings.clock;
    if (token !== undefined) this.setToken(token);
    this.#hosts = allowedHosts.map((name) => name.toLowerCase());
    this.#closed = new Scope(this.#clock);
  }

  readonly handle = handlerOf((exchange) => this.#serve(exchange));

  setToken(token: string): void {
    this.#isToken = matcherOf(token);
  }

  close(): Promise<void> {
    this.#closing.abort(rejection("RAFT_STOPPED", "the server is stopping: ask another one"));
    if (this.#requests === 0) this.#closed.end();
    return this.#closed.ended();
  }

  /** Handles one request and sends the response. Never rejects. */
  async #serve(exchange: Exchange): Promise<void> {
    const held: Held = { bytes: 0, poll: undefined };
    const stranger = this.#refusalOf(exchange);
    if (stranger === undefined && exchange.socket) this.onAdmitted(exchange.socket);
    const isProbe = pathOf(exchange) === "/readyz" && isRead(exchange);
    let [status, body] = [200, ""];
    this.#requests += 1;
    try {
      if (stranger !== undefined && !(isProbe && stranger.status === 401)) throw stranger;
      this.#closing.signal.throwIfAborted();
      body = isProbe ? await this.#readiness() : await this.#call(exchange, held);
    } catch (error) {
      const failure = failureOf(error);
      [status, body] = [failure.status, JSON.stringify(FAILURE.write(failure.body))];
    }
    this.#bytes -= held.bytes;
    if (held.poll !== undefined) this.#polls -= 1;
    held.poll?.dispose();
    const isLast = stranger !== undefined || status === 408 || this.#closing.signal.aborted;
    this.#send(exchange, status, `${body}\n`, isLast);
    this.#requests -= 1;
    if (this.#requests === 0 && this.#closing.signal.aborted) this.#closed.end();
  }

  #refusalOf(exchange: Exchange): Failure | undefined {
    if (exchange.headers.origin !== undefined)
      return refusal(403, "RAFT_FORBIDDEN", "requests with an Origin header are refused");
    if (this.#isToken !== undefined) {
      const [, token = ""] = /^Bearer +(\S+)$/i.exec(exchange.headers.authorization ?? "") ?? [];
      if (this.#isToken(token)) return undefined;
      return refusal(401, "RAFT_FORBIDDEN", "send the token as Authorization: Bearer TOKEN");
    }
    if (!hasOwnHost(exchange, this.#hosts)) {
      const advice =
        "or start the server with a token, or allow the name (--allowed-hosts, allowedHosts)";
      return refusal(403, "RAFT_FORBIDDEN", `Host must be localhost or an IP address, ${advice}`);
    }
    const problem = exchange.socket && this.checkUser?.(exchange.socket);
    if (problem === undefined) return undefined;
    const advice = "start the server with a token (--bearer-file), or with --insecure";
    const text = `${problem}, and a server without a token admits only its own user: ${advice}`;
    return refusal(401, "RAFT_FORBIDDEN", text);
  }

  async #readiness(): Promise<string> {
    // Uses `wait`, which an overload does not refuse. Otherwise a load balancer would remove all busy servers at once.
    this.#ready ??= this.#store
      .wait(
        { type: "get", key: "_ready" },
        { timeoutMs: READY_WITHIN_MS, consistency: "linearizable" },
        undefined,
      )
      .finally(() => (this.#ready = undefined));
    await this.#ready.catch((error: unknown) => {
      // The message of the error has the addresses of the members.
      throw refusal(503, isRaftError(error) ? error.code : "RAFT_INTERNAL", "no leader answers");
    });
    return '{"status":"ready"}';
  }

  async #call(exchange: Exchange, held: Held): Promise<string> {
    const route = routeOf(exchange);
    if (this.#requests > this.maxCalls && !VITAL.test(exchange.url)) throw SHED;
    const body = await readBody(exchange, this.#clock, (length) => {
      this.#bytes += length - held.bytes;
      held.bytes = length;
      return length > SMALL_BYTES && this.#bytes > MAX_BYTES ? full() : undefined;
    }).catch((error: RaftError) => {
      throw error.code === "RAFT_TIMEOUT" ? refusal(408, error.code, error.message) : error;
    });
    if (body === undefined)
      throw refusal(503, "RAFT_UNSUPPORTED", "another handler of the server has read the body");
    const clusters: string[] = [];
    const fields = route.request.read("", jsonIn(body), clusters);
    const trace = traceOf(exchange.headers["traceparent"], exchange.headers["tracestate"]);
    const context: Context = {
      client: this.#client,
      store: trace === undefined ? this.#store : passingOn(trace, this.#store),
      ...this.#parts,
      address: exchange.socket?.remoteAddress,
      startPoll: () => (held.poll = this.#startPoll(exchange)),
      inTurn: this.#inTurn,
    };
    const [cluster] = clusters;
    if (cluster !== undefined) {
      const isOwn =
        clusters.every((each) => each === cluster) && (await isOwnCluster(context, cluster));
      if (!isOwn) throw rejection("RAFT_OWNERSHIP_LOST", "the lease belongs to another cluster");
    }
    const run = () => route.run(fields, context);
    const value = await (this.#store.tracing.tracer?.within(trace, run) ?? run());
    const answer = JSON.stringify(route.answer.write(value));
    // The answer to a write is never refused, because the write has happened.
    const isLarge = route.repeat === "read" && answer.length > SMALL_BYTES;
    if (isLarge && this.#bytes > MAX_BYTES) throw full();
    return answer;
  }

  #startPoll(exchange: Exchange): Scope {
    if (this.#polls === MAX_POLLS)
      throw rejection("RAFT_OVERLOADED", `${MAX_POLLS} polls wait in this server: ask another one`);
    this.#polls += 1;
    const poll = new Scope(this.#clock, this.#closing.signal).endAfter(POLL_MS, () =>
      rejection("RAFT_TIMEOUT", `the cluster has not answered within ${POLL_MS} ms`),
    );
    exchange.onAbort(() => poll.end(rejection("RAFT_ABORTED", "the connection was closed")));
    return poll;
  }

  readonly #inTurn: Context["inTurn"] = (read) => {
    const before = this.#turns.length === MAX_STATES ? this.#turns.shift() : undefined;
    // A read that begins just before the end of its poll would be wasted.
    const latest = this.#clock.now() + QUEUE_TIMEOUT_PART * POLL_MS;
    const turn = Promise.resolve(before).then(() =>
      this.#clock.now() > latest ? Promise.reject(SHED) : read(),
    );
    // The line must not keep the result in memory.
    this.#turns.push(Promise.allSettled([turn]).then(() => undefined));
    return turn;
  };

  #send(exchange: Exchange, status: number, body: string, isLast: boolean): void {
    const length = Buffer.byteLength(body);
    const headers: Record<string, string> = {
      "content-type": "application/json",
      "content-length": String(length),
    };
    if (isLast) headers["connection"] = "close";
    if (status === 401) headers["www-authenticate"] = "Bearer";
    if (status === 405) headers["allow"] = pathOf(exchange) === "/readyz" ? "GET, HEAD" : "POST";
    if (length <= SMALL_BYTES) return exchange.send(status, headers, body);
    this.#bytes += length;
    const reading = new Scope(this.#clock).endAfter(READ_WITHIN_MS);
    exchange.send(status, headers, body, reading);
    void reading.ended().then(() => {
      reading.dispose();
      this.#bytes -= length;
    });
  }
}

/**
 * Returns the route for a request. Throws unless the request is a JSON POST to a known path. An HTML form cannot send this content type.
 */
function routeOf(exchange: Exchange): Route {
  const { url, method, headers } = exchange;
  const route = PATHS.get(url);
  const code = "RAFT_INVALID_COMMAND";
  if (pathOf(exchange) === "/readyz") throw refusal(405, code, "use GET");
  if (route === undefined) {
    const known = [...PATHS.keys()].join(", ");
    throw refusal(404, code, `there is no call ${format(url.slice(0, 100))}: there are ${known}`);
  }
  if (method !== "POST") throw refusal(405, code, "use POST with a JSON object");
  if (!/^application\/json *(;|$)/i.test(headers["content-type"] ?? ""))
    throw refusal(415, code, "send the header Content-Type: application/json");
  return route;
}

/** Returns calls that give jobs and signals the context of a request, even if this process records no spans. */
function passingOn(trace: string, store: StoreCalls): StoreCalls {
  const call: StoreCalls["call"] = (given, ...rest) => store.call(withTrace(given, trace), ...rest);
  return Object.setPrototypeOf({ call }, store) as StoreCalls;
}

function full(): RaftError {
  return rejection("RAFT_OVERLOADED", "the server has 64 MiB of bodies in progress: try again");
}
