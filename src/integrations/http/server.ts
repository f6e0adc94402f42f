/** A server for the calls over HTTP, with limits for its connections. */

import { once } from "node:events";
import type { Server } from "node:http";
import type { Server as TlsServer } from "node:https";
import type { AddressInfo, Socket } from "node:net";
import { createSecureContext } from "node:tls";
import { messageOf, rejection } from "../../raft/errors.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import { partsOf, type Client } from "../../store/client/client.ts";
import { formatAddress, isLoopback, parseAddress } from "../../raft/util/address.ts";
import { anything, checkOptions, hostAndPort, trueOrFalse } from "../../raft/util/check-options.ts";
import {
  BACKLOG,
  cannotListen,
  connectionLimits,
  limitToOneRequest,
  WaitingRoom,
} from "../../raft/util/ports.ts";
import { Scope } from "../../raft/util/scope.ts";
import { OWNERS_UNKNOWN, ownUserCheck } from "../../raft/util/socket-owners.ts";
import { REQUEST_WITHIN_MS } from "../../store/util/web.ts";
import { Front, httpRules, type HttpOptions } from "./handler.ts";

/** Options for `serveHttp`. */
export interface HttpServerOptions extends HttpOptions {
  /**
   * The address to listen on, as `host:port`. Port 0 selects a free port. A non-loopback address requires either both `tls` and `token`, or
   * `insecure`.
   */
  readonly listen: string;
  /** The certificate and the key of this server for HTTPS, as PEM. */
  readonly tls?: { readonly cert: string | Buffer; readonly key: string | Buffer } | undefined;
  /**
   * Allows listening on a non-loopback address even if `tls` or `token` is missing. Default `false`: without a `token`, a server on Linux then
   * admits only its own user and root.
   */
  readonly insecure?: boolean | undefined;
}

/** A server that `serveHttp` has started. */
export interface HttpServer {
  /** The URL of the server, for example `http://127.0.0.1:7180`. */
  readonly url: string;
  /**
   * Replaces the token for new requests and the certificate for new connections. Throws `RAFT_INVALID_OPTION` and changes nothing if a
   * value is invalid. A server that was started without `tls` treats any `tls` as invalid.
   */
  setCredentials(changes: Pick<HttpServerOptions, "token" | "tls">): void;
  /** Stops listening, answers waiting polls at once, and finishes the other requests. Does not close the client or end any lease. */
  close(): Promise<void>;
}

const MAX_CONNECTIONS = 10_000;

/** Maximum time in milliseconds that `close` waits for callers to read their last responses. */
const LAST_ANSWERS_MS = 2000;

const TIMEOUTS = {
  // Load balancers keep idle connections for up to 60 seconds. They answer 502 if the server closes one first (nodejs/node#20256).
  keepAliveTimeout: 75_000,
  headersTimeout: REQUEST_WITHIN_MS,
  // The handler answers a slow body first, with JSON.
  requestTimeout: REQUEST_WITHIN_MS + 500,
  connectionsCheckingInterval: 500,
};

const rules = { ...httpRules, listen: hostAndPort, tls: anything, insecure: trueOrFalse };

/** Starts the server of `quorate http`. Rejects with `RAFT_INVALID_OPTION` or `RAFT_ADDRESS_IN_USE`. */
export async function serveHttp(client: Client, options: HttpServerOptions): Promise<HttpServer> {
  checkOptions(options, rules, ["listen"]);
  const { listen, tls, token, insecure = false } = options;
  const address = parseAddress(listen);
  if (!isLoopback(address.host) && !insecure && (tls === undefined || token === undefined)) {
    const advice = "use TLS and a token (--https-cert, --https-key, --bearer-file), or --insecure";
    throw rejection(
      "RAFT_INVALID_OPTION",
      `other hosts could use the store at ${listen}: ${advice}`,
    );
  }
  const front = new Front(client, options);
  const server = serverWith(tls).on("request", front.handle);
  const { clients, web: size } = connectionLimits();
  const strangers = new WaitingRoom({ clock: systemClock, size, timeoutMs: REQUEST_WITHIN_MS });
  const admitted = new WeakSet<Socket>();
  server.maxConnections = Math.min(MAX_CONNECTIONS, clients + size);
  // Each waiting call holds a connection. Some must stay free, so that further callers get the status 429, and renewals get through.
  front.maxCalls = 0.9 * Math.min(MAX_CONNECTIONS, clients);
  server.on("connection", (socket: Socket) => strangers.enter(socket));
  server.on(tls === undefined ? "connection" : "secureConnection", (socket: Socket) =>
    limitToOneRequest(socket, admitted),
  );
  front.onAdmitted = (socket) => {
    if (!admitted.has(socket)) strangers.release(socket);
    admitted.add(socket);
  };
  await once(server.listen({ ...address, backlog: BACKLOG }), "listening").catch((error: Error) => {
    throw cannotListen(address, error);
  });
  // The server goes on if it cannot accept a connection.
  server.on("error", () => undefined);
  const bound = server.address() as AddressInfo;
  const { port } = bound;
  if (token === undefined && !insecure) {
    const check = ownUserCheck(bound);
    if (check === undefined && process.platform === "linux")
      partsOf(client).leases.settings.logger?.warn(`${OWNERS_UNKNOWN}: set a token`);
    front.checkUser = check && ((socket) => (admitted.has(socket) ? undefined : check(socket)));
  }
  return {
    url: `${tls === undefined ? "http" : "https"}://${formatAddress({ ...address, port })}`,
    setCredentials(changes) {
      checkOptions(changes, { token: rules.token, tls: rules.tls });
      if (changes.tls !== undefined) {
        if (tls === undefined)
          throw rejection(
            "RAFT_INVALID_OPTION",
            "HTTPS cannot be introduced at run time: start again with it",
          );
        (server as TlsServer).setSecureContext(checked(changes.tls));
      }
      if (changes.token !== undefined) front.setToken(changes.token);
    },
    async close() {
      using limit = new Scope(systemClock);
      server.close(() => limit.end());
      await front.close();
      strangers.clear();
      await limit.endAfter(LAST_ANSWERS_MS).ended();
      server.closeAllConnections();
    },
  };
}

function serverWith(tls: HttpServerOptions["tls"]): Server | TlsServer {
  // An `import` of these modules would cost each user of `quorate/integrations` 13 MiB.
  return tls === undefined
    ? process.getBuiltinModule("node:http").createServer(TIMEOUTS)
    : process.getBuiltinModule("node:https").createServer({ ...TIMEOUTS, ...checked(tls) });
}

function checked(tls: NonNullable<HttpServerOptions["tls"]>): typeof tls {
  try {
    const { cert, key } = tls;
    if (!cert || !key) throw new TypeError("it needs cert and key");
    createSecureContext({ cert, key });
    return { cert, key };
  } catch (error) {
    throw rejection("RAFT_INVALID_OPTION", `tls cannot be used for HTTPS: ${messageOf(error)}`);
  }
}
