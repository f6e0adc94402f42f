/**
 * The request handler of the page. The page, its files and its requests have the same path and differ only in the query. So the handler need not
 * know its path, and a trailing slash or a proxy that rewrites paths makes no difference.
 */

import { readdirSync, readFileSync } from "node:fs";
import type { IncomingMessage, ServerResponse } from "node:http";
import { extname } from "node:path";
import type { Client } from "../../index.ts";
import { RaftError } from "../../raft/errors.ts";
import { systemClock, type Timer } from "../../raft/index.ts";
import { checkOptions, must, trueOrFalse, type Rules } from "../../raft/util/check-options.ts";
import { partsOf } from "../../store/client/client.ts";
import { handlerOf, type Exchange } from "../../raft/util/exchange.ts";
import { readBody } from "../../store/util/web.ts";
import { VIEWS, type PageSettings } from "./api.ts";
import { Collector } from "./collector.ts";
import { answerChange, answerQuestion, refusal, type Answer, type Context } from "./requests.ts";
import { TIMELINE_MS } from "./timeline.ts";

/** Options for `dashboardHandler`. */
export interface DashboardOptions {
  /** Whether the page may change jobs, queues and keys. Default `false`. */
  readonly allowChanges?: boolean | undefined;
  /** The views to show, in this order. The handler refuses requests for other views. Default: all six, beginning with `"queues"`. */
  readonly views?:
    readonly ("queues" | "schedules" | "tables" | "usage" | "releases" | "cluster")[] | undefined;
  /** The origin of the page in the browser, such as `"http://admin.internal:8080"`. It is only needed if the page has no HTTPS and a proxy changes `Host`. */
  readonly origin?: string | undefined;
}

/** A request handler for `node:http` and Express. With Fastify, pass `request.raw`, `reply.raw` and `request.body`. */
export interface DashboardHandler {
  (request: IncomingMessage, response: ServerResponse, body?: unknown): void;
  /** The same handler for a `Request`. Only rejects, with `RAFT_INVALID_OPTION`, if it gets something else. */
  readonly fetch: (request: Request) => Promise<Response>;
}

const rules: Rules<keyof DashboardOptions> = {
  allowChanges: trueOrFalse,
  views: must(
    `a list with some of ${VIEWS.join(", ")}`,
    (views) =>
      Array.isArray(views) && views.length > 0 && views.every((view) => VIEWS.includes(view)),
  ),
  origin: must(
    'an origin without a path, such as "http://admin.internal:8080"',
    (text) => typeof text === "string" && URL.canParse(text) && new URL(text).origin === text,
  ),
};

/**
 * Returns a handler that serves the dashboard at any path; see docs/guides/monitoring.md. **It has no login, so put it behind your own.**
 * The login must check a cookie or a password, because DNS rebinding gets past a check of the address. The handler itself refuses
 * cross-site requests. It does nothing until a page is opened, and ends with the client.
 *
 * ```ts
 * app.use("/admin/quorate", requireLogin, dashboardHandler(db, { allowChanges: true }));
 * ```
 *
 * Throws `RAFT_INVALID_OPTION`, and `RAFT_UNSUPPORTED` if a bundler has separated the code from the files of the page.
 */
export function dashboardHandler(client: Client, options: DashboardOptions = {}): DashboardHandler {
  checkOptions(options, rules);
  const {
    allowChanges = false,
    views = ["queues", "schedules", "tables", "usage", "releases", "cluster"],
  } = options;
  const context = { client, allowsChanges: allowChanges, views: [...new Set(views)] };
  return pageHandler({ ...context, state: stateOnDemand(client) }, options.origin);
}

/** Returns a function that gets the cluster state. Polling starts with the first call and stops a few minutes after the last call. */
function stateOnDemand(client: Client): Context["state"] {
  const { closing, settings } = partsOf(client).calls;
  let collector: Collector | undefined;
  let timer: Timer | undefined;
  const stop = (): void => {
    closing.removeEventListener("abort", stop);
    timer?.cancel();
    void collector?.close();
    collector = undefined;
  };
  return async () => {
    if (closing.aborted) return undefined;
    closing.addEventListener("abort", stop);
    collector ??= partsOf(client).leases.calls.tracing.detach(() => new Collector(client));
    timer?.cancel();
    timer = settings.clock.setTimer(TIMELINE_MS, stop);
    return await collector.state();
  };
}

/** Maximum number of requests in progress. The limit protects the service, which uses the same client. */
const MAX_REQUESTS = 32;

const FOREIGN =
  "Requests of other web sites are refused. If a proxy changes the header Host, set the option origin of dashboardHandler.";

/** @internal */
export function pageHandler(context: Context, origin?: string): DashboardHandler {
  const files = pageFiles(context);
  let requests = 0;

  async function answer(
    exchange: Exchange,
    query: URLSearchParams,
    body: unknown,
  ): Promise<Answer> {
    if (isForeign(exchange, origin)) return refusal(403, FOREIGN);
    if (requests === MAX_REQUESTS) return refusal(429, "The dashboard is busy. Try again.");
    requests += 1;
    try {
      if (exchange.method === "GET") return await answerQuestion(context, query);
      if (exchange.method !== "POST") return refusal(405, "Use GET or POST.");
      return await answerChange(context, query.get("do") ?? "", () => bodyOf(exchange, body));
    } finally {
      requests -= 1;
    }
  }

  return handlerOf(async (exchange, body) => {
    const query = new URLSearchParams(/\?.*/.exec(exchange.url)?.[0]);
    // The files contain no data, so a link on another site may open the page.
    const isFile = (exchange.method === "GET" || exchange.method === "HEAD") && !query.has("ask");
    const file = isFile ? files.get(query.get("file") ?? "index.html") : undefined;
    if (file !== undefined) return send(exchange, 200, file.type, file.text);
    await answer(exchange, query, body)
      .then(({ status, json }) => send(exchange, status, "application/json", JSON.stringify(json)))
      .catch(() => send(exchange, 500, "text/plain", "The dashboard has failed.\n"));
  });
}

/**
 * Returns whether a page of another origin has sent the request. Pages cannot forge these headers. Browsers send `Sec-Fetch-Site` only with
 * HTTPS or to this host. They send `Origin` with each POST, and with each GET whose answer another origin could read.
 */
function isForeign({ headers }: Exchange, own: string | undefined): boolean {
  const { "sec-fetch-site": site, origin, host } = headers;
  if (site !== undefined) return site !== "same-origin" && site !== "none";
  return ![undefined, own, `http://${host}`, `https://${host}`].includes(origin);
}

/**
 * Returns the JSON of a request. The page sends it as `text/plain`, which Fastify accepts, and which the usual parsers of Express leave alone.
 * `parsed` is the body that the service has read.
 */
async function bodyOf(exchange: Exchange, parsed: unknown): Promise<unknown> {
  const body = (await readBody(exchange, systemClock)) ?? parsed;
  if (body === undefined) {
    const text =
      "the service has read the body: pass it to the handler as the third argument, or give fetch an unread Request";
    throw new RaftError("RAFT_UNSUPPORTED", text);
  }
  return typeof body === "string" || Buffer.isBuffer(body) ? JSON.parse(body.toString()) : body;
}

const TYPES: Readonly<Record<string, string>> = {
  ".html": "text/html",
  ".css": "text/css",
  ".js": "text/javascript",
};

/** Returns the files of the page by their name. They are read once, so that a later build does not mix with them. */
function pageFiles({
  allowsChanges,
  views,
}: PageSettings): ReadonlyMap<string, { readonly type: string; readonly text: string }> {
  const files = new Map<string, { readonly type: string; readonly text: string }>();
  const settings = encodeURIComponent(JSON.stringify({ allowsChanges, views }));
  try {
    const folder = new URL("page/", import.meta.url);
    for (const name of readdirSync(folder)) {
      const type = TYPES[extname(name)];
      if (type === undefined) continue;
      const text = readFileSync(new URL(name, folder), "utf8").replace("{{settings}}", settings);
      files.set(name, { type, text });
    }
  } catch (cause) {
    const text = "the files of the dashboard are missing: leave quorate out of your bundle";
    throw new RaftError("RAFT_UNSUPPORTED", text, { cause });
  }
  return files;
}

/** The Content Security Policy. The page loads nothing from other origins, and strings can never be inserted as HTML or script. */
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

const HEADERS = {
  "Content-Security-Policy": POLICY,
  "Cache-Control": "no-store",
  "Cross-Origin-Opener-Policy": "same-origin",
  "Cross-Origin-Resource-Policy": "same-origin",
  "Referrer-Policy": "same-origin",
  "X-Content-Type-Options": "nosniff",
};

/** @internal */
export function send(exchange: Exchange, status: number, type: string, text: string): void {
  exchange.send(status, { ...HEADERS, "Content-Type": `${type}; charset=utf-8` }, text);
}
