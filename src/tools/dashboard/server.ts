/**
 * Serves the page on this machine. Other programs and web sites on it must not read or change the cluster, so each request needs the secret
 * token in its path, and must come from the page itself.
 */

import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { IncomingMessage, OutgoingHttpHeaders, Server, ServerResponse } from "node:http";
import type { AddressInfo, Socket } from "node:net";
import { extname } from "node:path";
import { messageOf, RaftError } from "../../raft/errors.ts";
import { systemClock } from "../../raft/index.ts";
import { connect } from "../../index.ts";
import { TcpClientLink } from "../../raft/client/index.ts";
import type { Credentials } from "../../raft/index.ts";
import { withEnvironment } from "../../raft/util/environment.ts";
import { BACKLOG, connectionLimits, WaitingRoom } from "../../raft/util/ports.ts";
import {
  hasForeignOrigin,
  hasOwnHost,
  limitToOneRequest,
  matcherOf,
  readBody,
} from "../../store/util/web.ts";
import { Collector } from "./collector.ts";
import { answerGet, answerPost } from "./requests.ts";
import type { PageAnswer, PageRequests } from "./requests.ts";
import type { Playground } from "./state.ts";

export interface DashboardOptions {
  /** Addresses of members. */
  readonly endpoints: readonly string[];
  /** For a cluster with a secret or with certificates. */
  readonly credentials?: Credentials;
  /** Whether the page may change keys and jobs. */
  readonly allowsChanges: boolean;
  /** The port of the page, or 0 for a free one. */
  readonly port: number;
  /** Only for a cluster on this machine. */
  readonly playground?: Playground | undefined;
}

/** Maximum time in milliseconds for the cluster to answer a request of the page. */
const TIMEOUT_MS = 5000;

/** Maximum time in milliseconds for a connection to send a request with the token. */
const STRANGER_TIMEOUT_MS = 5000;

/** The page loads nothing from elsewhere, and text can never become a part of it as HTML or as a script. */
const POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "connect-src 'self'",
  "img-src data:",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
  "trusted-types 'none'",
].join("; ");

const HEADERS: OutgoingHttpHeaders = {
  "Content-Security-Policy": POLICY,
  "Cache-Control": "no-store",
  "Cross-Origin-Opener-Policy": "same-origin",
  "Cross-Origin-Resource-Policy": "same-origin",
  "Referrer-Policy": "no-referrer",
  "X-Content-Type-Options": "nosniff",
};

export class Dashboard {
  readonly #server: Server;
  readonly #token = randomBytes(24).toString("base64url");
  readonly #isToken = matcherOf(this.#token);
  readonly #files = pageFiles();
  readonly #strangers = new WaitingRoom({
    clock: systemClock,
    size: connectionLimits().web,
    timeoutMs: STRANGER_TIMEOUT_MS,
  });
  readonly #admitted = new WeakSet<Socket>();
  readonly #collector: Collector;
  readonly #requests: PageRequests;

  /** Starts the server. Rejects with `RAFT_ADDRESS_IN_USE` if the port is taken. */
  static async start(options: DashboardOptions): Promise<Dashboard> {
    // Links are also created later, when a file with the secret may be missing or half written.
    const credentials = withEnvironment(options.credentials ?? {});
    const server = createServer();
    server.listen({ port: options.port, host: "127.0.0.1", backlog: BACKLOG });
    try {
      await once(server, "listening");
    } catch (cause) {
      const text = `the page cannot use port ${options.port}: ${messageOf(cause)}`;
      throw new RaftError("RAFT_ADDRESS_IN_USE", text, { cause });
    }
    return new Dashboard(server, { ...options, credentials });
  }

  private constructor(server: Server, options: DashboardOptions) {
    const { allowsChanges, endpoints, playground, credentials } = options;
    const link = (): TcpClientLink => new TcpClientLink(credentials);
    this.#server = server;
    const client = connect({ endpoints, link: link(), timeoutMs: TIMEOUT_MS });
    this.#collector = new Collector({ ...options, client, link, clock: systemClock });
    this.#requests = { client, allowsChanges, playground };
    server.on("connection", (socket: Socket) => {
      this.#strangers.enter(socket);
      limitToOneRequest(socket, this.#admitted);
    });
    server.on("request", (request, response) => {
      this.#serve(request, response).catch(() => response.destroy());
    });
  }

  /** The address of the page, with its secret token. */
  get url(): string {
    const { port } = this.#server.address() as AddressInfo;
    return `http://127.0.0.1:${port}/${this.#token}/`;
  }

  async close(): Promise<void> {
    this.#server.close();
    this.#server.closeAllConnections();
    await Promise.all([this.#collector.close(), this.#requests.client.close()]);
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { pathname, searchParams } = new URL(request.url ?? "/", "http://localhost");
    const [, token = "", ...rest] = pathname.split("/");
    const refusal = refusalOf(request) ?? (this.#isToken(token) ? undefined : WRONG_TOKEN);
    if (refusal !== undefined)
      return send(response.setHeader("Connection", "close"), 403, "text/plain", `${refusal}\n`);
    this.#admitted.add(request.socket);
    this.#strangers.release(request.socket);

    if (rest.length === 0) return redirect(response, `/${token}/`);
    const path = rest.join("/");
    if (request.method === "POST") {
      const body = await bodyOf(request);
      return sendAnswer(response, await answerPost(this.#requests, path, body));
    }
    if (request.method !== "GET") return send(response, 405, "text/plain", "use GET or POST\n");
    if (path === "events") return this.#follow(response);
    const file = this.#files.get(path || "index.html");
    if (file !== undefined) return send(response, 200, file.type, file.text);
    return sendAnswer(response, await answerGet(this.#requests, path, searchParams));
  }

  #follow(response: ServerResponse): void {
    response.writeHead(200, { ...HEADERS, "Content-Type": "text/event-stream" });
    response.flushHeaders();
    if (!this.#collector.feed.add(response)) response.destroy();
  }
}

const TYPES: Readonly<Record<string, string>> = {
  ".html": "text/html",
  ".css": "text/css",
  ".js": "text/javascript",
};

/** Returns the files of the page by their name. They are read once, so that a later build does not mix with them. */
function pageFiles(): ReadonlyMap<string, { readonly type: string; readonly text: string }> {
  const folder = new URL("page/", import.meta.url);
  return new Map(
    readdirSync(folder).flatMap((name) => {
      const type = TYPES[extname(name)];
      if (type === undefined) return [];
      return [[name, { type, text: readFileSync(new URL(name, folder), "utf8") }] as const];
    }),
  );
}

const WRONG_TOKEN = "Open the link that quorate has printed: it contains a secret token.";

/** Returns the reason why the request does not come from the page. */
function refusalOf(request: IncomingMessage): string | undefined {
  if (!hasOwnHost(request)) return "Open the page as 127.0.0.1 or localhost.";
  if (hasForeignOrigin(request, `http://${request.headers.host}`))
    return "Requests of other web sites are refused.";
  return undefined;
}

/** Returns the JSON of the request, or `undefined` if it is invalid. Rejects if it is too long or too slow. */
async function bodyOf(request: IncomingMessage): Promise<unknown> {
  const body = await readBody(request, systemClock);
  try {
    return JSON.parse(body.toString());
  } catch {
    return undefined;
  }
}

function sendAnswer(response: ServerResponse, answer: PageAnswer | undefined): void {
  const { status, body } = answer ?? { status: 404, body: { problem: "unknown path" } };
  send(response, status, "application/json", JSON.stringify(body));
}

/** The paths of the files are relative to a folder. */
function redirect(response: ServerResponse, location: string): void {
  response.writeHead(308, { ...HEADERS, Location: location });
  response.end();
}

function send(response: ServerResponse, status: number, type: string, text: string): void {
  response.writeHead(status, { ...HEADERS, "Content-Type": `${type}; charset=utf-8` });
  response.end(text);
}
