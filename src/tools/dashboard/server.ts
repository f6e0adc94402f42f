/**
 * Serves the page of `quorate dashboard` and `quorate start` on this host. Other local programs and web sites must not read or change
 * the cluster. So each request needs the secret token in its path, and must come from the page itself.
 */

import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type Server } from "node:http";
import type { AddressInfo, Socket } from "node:net";
import { messageOf, RaftError } from "../../raft/errors.ts";
import { systemClock } from "../../raft/index.ts";
import { connect, type Credentials, type Client } from "../../index.ts";
import {
  BACKLOG,
  connectionLimits,
  limitToOneRequest,
  WaitingRoom,
} from "../../raft/util/ports.ts";
import { fromNode } from "../../raft/util/exchange.ts";
import { hasOwnHost, matcherOf } from "../../store/util/web.ts";
import { VIEWS } from "./api.ts";
import { Collector } from "./collector.ts";
import { pageHandler, send } from "./handler.ts";
import type { Demo } from "./state.ts";

export interface ServerOptions {
  /** Addresses of members. */
  readonly endpoints: readonly string[];
  /** The secret or the certificates, if the cluster requires them. */
  readonly credentials?: Credentials;
  /** Whether the page may change keys and jobs. */
  readonly allowsChanges: boolean;
  /** The port of the page, or 0 for a free one. */
  readonly port: number;
  /** Controls the member processes. Only set for a cluster on this host. */
  readonly demo?: Demo | undefined;
}

/** Maximum time in milliseconds for a connection to send a request with the token. */
const STRANGER_TIMEOUT_MS = 5000;

export class Dashboard {
  readonly #server: Server;
  readonly #token = randomBytes(24).toString("base64url");
  readonly #isToken = matcherOf(this.#token);
  readonly #client: Client;
  readonly #collector: Collector;

  /** Starts the server. Rejects with `RAFT_ADDRESS_IN_USE` if the port is taken. */
  static async start(options: ServerOptions): Promise<Dashboard> {
    const page = new Dashboard(options);
    page.#server.listen({ port: options.port, host: "127.0.0.1", backlog: BACKLOG });
    try {
      await once(page.#server, "listening");
    } catch (cause) {
      await page.close();
      const text = `the page cannot use port ${options.port}: ${messageOf(cause)}`;
      throw new RaftError("RAFT_ADDRESS_IN_USE", text, { cause });
    }
    // The server goes on if it cannot accept a connection.
    page.#server.on("error", () => undefined);
    return page;
  }

  private constructor({ allowsChanges, credentials, endpoints, demo }: ServerOptions) {
    const client = connect({ endpoints, ...credentials });
    // It starts at once, so that the first page already shows the last minutes.
    const collector = new Collector(client, demo);
    const state = () => collector.state();
    const handle = pageHandler({ client, allowsChanges, views: VIEWS, state, demo });
    const size = connectionLimits().web;
    const strangers = new WaitingRoom({ clock: systemClock, size, timeoutMs: STRANGER_TIMEOUT_MS });
    const admitted = new WeakSet<Socket>();
    this.#client = client;
    this.#collector = collector;
    this.#server = createServer((request, response) => {
      const refusal = this.#refusalOf(request);
      if (refusal !== undefined) {
        response.setHeader("Connection", "close");
        return send(fromNode(request, response), 403, "text/plain", `${refusal}\n`);
      }
      admitted.add(request.socket);
      strangers.release(request.socket);
      handle(request, response);
    });
    this.#server.on("connection", (socket: Socket) => {
      strangers.enter(socket);
      limitToOneRequest(socket, admitted);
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
    await Promise.all([this.#collector.close(), this.#client.close()]);
  }

  #refusalOf(request: IncomingMessage): string | undefined {
    if (!hasOwnHost(request)) return "Open the page as 127.0.0.1 or localhost.";
    const [, token = ""] = (request.url ?? "").split(/[/?]/, 2);
    if (this.#isToken(token)) return undefined;
    return "Open the link that quorate has printed: it contains a secret token.";
  }
}
