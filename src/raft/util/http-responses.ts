/** Answers requests for health checks and metrics, in the server of a member or in that of the service. */

import type { IncomingMessage, RequestListener, Server, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import type { Clock } from "../interfaces/clock.ts";
import { Scope } from "./scope.ts";
import { handlerOf, isRead, pathOf, type Exchange } from "./exchange.ts";
import { publicText } from "./logging.ts";
import { BACKLOG, connectionLimits, limitToOneRequest, WaitingRoom } from "./ports.ts";

/** Maximum time for a client to read a large response. The user's server may have no limit, and each slow reader holds memory. */
const READ_WITHIN_MS = 10_000;
const SMALL_BYTES = 16 * 1024;

/** Maximum time to wait until the member is ready, before `/readyz` answers "not ready". */
const READY_WITHIN_MS = 2000;

/** Maximum time for a client of `limitedServer` to send its request and to read the answer. */
const CONNECTION_TIMEOUT_MS = 5000;
const MAX_HEADER_BYTES = 4096;

/** Answers health checks. It is a request handler for `node:http`, whose server must then limit its connections and their requests. */
export interface HealthHandler {
  (request: IncomingMessage, response: ServerResponse): void;
  /** The same handler for a `Request`. Only rejects, with `RAFT_INVALID_OPTION`, if it gets something else. */
  readonly fetch: (request: Request) => Promise<Response>;
  /**
   * Starts and returns a server for this handler alone, by default on all interfaces. Strangers may reach it: it keeps at most 1024
   * connections, each for one request and 5 seconds. Close it yourself. Like any server of Node, it emits `error` if it cannot listen.
   */
  readonly listen: (port: number | string, host?: string) => Server;
}

/** The methods of a member that `/readyz` needs. */
interface Checked {
  ready(): Promise<unknown>;
  status(): { readonly waitingFor?: string | undefined };
}

export interface Answer {
  readonly code: number;
  /** The response body. All readers can share a `Buffer`, whereas each reader needs its own copy of a string. */
  readonly text: string | Buffer;
  /** The content type. Default: plain text. */
  readonly type?: string | undefined;
}

export type Paths = Readonly<Record<string, () => Answer | Promise<Answer>>>;

/** Answers `/healthz`. It fails only if the member has stopped for good, because a member that waits for its peers must not be restarted. */
export function liveness(stoppedWith?: string): Answer {
  if (stoppedWith === undefined) return { code: 200, text: "ok\n" };
  return { code: 503, text: `stopped: ${stoppedWith}\n` };
}

/** The answer to `/readyz` once a service has called `close`. Its calls fail, although its member may still wait for a successor. */
export const CLOSING: Answer = { code: 503, text: "not ready: it is closing\n" };

/** Returns the handler for these `paths`, whose functions must not reject. @internal */
export function healthHandler(clock: Clock, paths: Paths): HealthHandler {
  const handler = handlerOf((exchange) => respond(clock, paths, exchange));
  const listen: HealthHandler["listen"] = (port, host) =>
    limitedServer(clock, handler).listen({ port, host, backlog: BACKLOG });
  return Object.assign(handler, { listen });
}

/** Returns a server that limits everything that a client can send. @internal */
export function limitedServer(clock: Clock, handler: RequestListener): Server {
  const asking = new WeakSet<Socket>();
  // Every client is a stranger here, so no connection is released.
  const room = new WaitingRoom({
    clock,
    size: connectionLimits().web,
    timeoutMs: CONNECTION_TIMEOUT_MS,
    hasProgressed: (socket) => asking.has(socket),
  });
  // An `import` of this module also loads `fetch` and HTTP/2, which take 13 MiB.
  const { createServer } = process.getBuiltinModule("node:http");
  const server = createServer({ maxHeaderSize: MAX_HEADER_BYTES }, (request, response) => {
    asking.add(request.socket);
    // An idle connection would take the place of another one.
    response.setHeader("connection", "close");
    handler(request, response);
  });
  return server.on("connection", (socket: Socket) => {
    room.enter(socket);
    limitToOneRequest(socket);
  });
}

/** Answers GET and HEAD for one of the `paths`, whose functions must not reject. Ignores the query, which probes add against caches. */
export async function respond(clock: Clock, paths: Paths, exchange: Exchange): Promise<void> {
  const url = pathOf(exchange);
  const path = Object.hasOwn(paths, url) ? paths[url] : undefined;
  const {
    code,
    text,
    type = "text/plain; charset=utf-8",
  }: Answer = path === undefined
    ? { code: 404, text: "not found\n" }
    : isRead(exchange)
      ? await path()
      : { code: 405, text: "only GET and HEAD are allowed\n" };
  const headers = { "content-type": type, ...(code === 405 && { allow: "GET, HEAD" }) };
  if (text.length <= SMALL_BYTES) return exchange.send(code, headers, text);
  const reading = new Scope(clock).endAfter(READ_WITHIN_MS);
  exchange.send(code, headers, text, reading);
  void reading.ended().then(() => reading.dispose());
}

/** Returns the function that answers `/readyz`. All HTTP clients share one check, so that they put no load on the cluster. */
export function readiness(
  member: () => Promise<Checked> | Checked | undefined,
): () => Promise<Answer> {
  let started: Checked | undefined;
  let ready: Promise<boolean> | undefined;
  let readyInTime: Promise<boolean> | undefined;
  const untilReady = async (): Promise<boolean> => {
    started = await member();
    await started?.ready();
    return started !== undefined;
  };
  return async () => {
    ready ??= untilReady()
      .catch(() => false)
      .finally(() => (ready = undefined));
    // All requests share one race. With one race per request, each would stay in memory until the member is ready.
    readyInTime ??= Promise.race([ready, delay(READY_WITHIN_MS, false, { ref: false })]).finally(
      () => (readyInTime = undefined),
    );
    if (await readyInTime) return { code: 200, text: "ready\n" };
    const reason = started?.status().waitingFor ?? "it has not caught up with a leader";
    return { code: 503, text: `not ready: ${publicText(reason)}\n` };
  };
}
