/** Servers with the real libraries, for the tests of the adapters. */

import { once } from "node:events";
import { createServer, type RequestListener, type Server as HttpServer } from "node:http";
import type { AddressInfo } from "node:net";
import cookies from "@fastify/cookie";
import fastifySession from "@fastify/session";
import express from "express";
import { rateLimit, type Options } from "express-rate-limit";
import session from "express-session";
import Fastify from "fastify";
import { Server } from "socket.io";
import { ClusterAdapterWithHeartbeat } from "socket.io-adapter";
import { io as connectTo, type Socket } from "socket.io-client";
import { onTestFinished } from "vitest";
import type { Client } from "../../../src/index.ts";
import { sessionStore, socketIoAdapter } from "../../../src/integrations/adapters/index.ts";
import type { RateLimitStore } from "../../../src/integrations/adapters/index.ts";

export const HOUR_MS = 3_600_000;
const SECRET = "a secret with at least 32 characters";

/** Keys that the store does not accept as they are, and keys that look like their replacements. */
export const ODD_KEYS: readonly string[] = [
  "",
  "\0",
  "../a",
  "\ud800",
  "\ud801",
  "\ufffd",
  "\ufffd".padEnd(256),
  "x".repeat(256),
  "x".repeat(257),
  `${"x".repeat(255)}😀`,
  "x".repeat(100_000),
  `${"x".repeat(100_000)}y`,
];

async function listen(server: HttpServer): Promise<string> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

function serve(listener: RequestListener): Promise<string> {
  const server = createServer(listener);
  onTestFinished(() => server.close().closeAllConnections());
  return listen(server);
}

/** Returns the URL of an application with a rate limit. */
export function limitedApp(store: RateLimitStore, options: Partial<Options>): Promise<string> {
  const app = express().use(rateLimit({ store, ...options }));
  return serve(app.use((_, response) => response.end()));
}

interface Data {
  user?: string;
  visits?: number;
}

/** Holds the requests to `/slow` after they have loaded their session. */
export class Gate {
  onArrival: () => void = () => undefined;
  open: () => void = () => undefined;
  readonly arrived = new Promise<void>((resolve) => (this.onArrival = resolve));
  readonly opened = new Promise<void>((resolve) => (this.open = resolve));
}

async function handle(url: string, data: Data, gate: Gate): Promise<string> {
  if (url.includes("slow")) {
    gate.onArrival();
    await gate.opened;
  }
  if (url.includes("login")) data.user = "ann";
  if (url.includes("visit")) data.visits = (data.visits ?? 0) + 1;
  return `${data.user ?? "guest"} ${data.visits ?? 0}`;
}

/** Each returns the URL of an application with sessions of an hour. Only the first one does not save each request. */
export const SESSION_APPS = {
  "express-session": (db: Client, gate = new Gate(), resave = false): Promise<string> => {
    const [store, cookie] = [sessionStore(db, session), { maxAge: HOUR_MS }];
    const app = express().use(
      session({ store, secret: SECRET, cookie, resave, saveUninitialized: false }),
    );
    app.get("/logout", (request, response) => request.session.destroy(() => response.end()));
    app.get("/regenerate", (request, response) => request.session.regenerate(() => response.end()));
    app.get("/dump", (request, response) => response.send(Object.keys(copyOf(request.session))));
    app.use((request, response) => {
      void handle(request.url, request.session as Data, gate).then((text) => response.send(text));
    });
    return serve(app);
  },
  "express-session with resave": (db: Client, gate?: Gate): Promise<string> =>
    SESSION_APPS["express-session"](db, gate, true),
  "@fastify/session": async (db: Client, gate = new Gate()): Promise<string> => {
    const [store, cookie] = [sessionStore(db), { maxAge: HOUR_MS, secure: false }];
    const app = Fastify({ forceCloseConnections: true });
    onTestFinished(() => app.close());
    await app.register(cookies);
    await app.register(fastifySession, { store, secret: SECRET, cookie, saveUninitialized: false });
    app.get("/logout", (request) => request.session.destroy().then(() => ""));
    app.get("/regenerate", (request) => request.session.regenerate().then(() => ""));
    app.get("/dump", (request) => Object.keys(copyOf(request.session)));
    app.get("/*", (request) => handle(request.url, request.session as Data, gate));
    return await app.listen({ host: "127.0.0.1", port: 0 });
  },
};

function copyOf(data: object): object {
  return JSON.parse(JSON.stringify(data)) as object;
}

/** Logs in. Returns a function that sends requests with the cookie of this session. */
export async function logIn(app: string): Promise<(url: string) => Promise<string>> {
  const response = await fetch(`${app}/login`);
  // The headers can leave before the session is stored.
  await response.text();
  const headers = { cookie: response.headers.getSetCookie()[0]?.split(";")[0] ?? "" };
  return async (url) => (await fetch(url, { headers })).text();
}

export interface Chat {
  readonly io: Server;
  /** Resolves with a client that has joined these rooms. */
  readonly join: (namespace?: string, ...rooms: string[]) => Promise<Socket>;
}

/** Starts a server of socket.io for each client, and resolves when they know each other in both namespaces. */
export async function chats(
  clients: readonly Client[],
  parser?: unknown,
  durable = true,
): Promise<Chat[]> {
  const all = await Promise.all(clients.map((db) => chatOn(db, parser, durable)));
  const [namespaces, [first]] = [all.flatMap(({ io }) => [io.of("/"), io.of("/other")]), clients];
  for (const { adapter } of namespaces)
    while ((await adapter.serverCount()) < all.length) await first?.put("pause", 1);
  return all;
}

async function chatOn(db: Client, parser: unknown, durable: boolean): Promise<Chat> {
  const server = createServer();
  const io = new Server(server, { maxHttpBufferSize: 2 ** 24, parser });
  io.adapter(socketIoAdapter(db, ClusterAdapterWithHeartbeat, { durable }));
  onTestFinished(() => io.close());
  for (const name of ["/", "/other"])
    io.of(name).on("connection", (socket) => socket.join(socket.handshake.auth["rooms"] as []));
  const url = await listen(server);
  const join: Chat["join"] = (namespace = "/", ...rooms) => {
    const options = { transports: ["websocket"], forceNew: true, auth: { rooms }, parser };
    const socket = connectTo(url + namespace, options);
    onTestFinished(() => void socket.close());
    return new Promise((resolve) => socket.once("connect", () => resolve(socket)));
  };
  return { io, join };
}

/** Resolves with the arguments of all events that a client gets before the event "end". */
export function untilEnd(socket: Socket): Promise<unknown[][]> {
  const events: unknown[][] = [];
  return new Promise((resolve) =>
    socket.onAny((...all: unknown[]) => (all[0] === "end" ? resolve(events) : events.push(all))),
  );
}
