/** Calls the stores of express-session, express-rate-limit and Keyv, and the adapter of socket.io, as these libraries do. */

import type { Store as LimitStore } from "express-rate-limit";
import type { SessionData, Store as SessionStore } from "express-session";
import type { Keyv } from "keyv";
import type { Server } from "socket.io";
import type { Job } from "./job.ts";
import { settle, type Outcome, type Target } from "./target.ts";

const HOUR_MS = 3_600_000;

export interface Adapters {
  readonly sessions: Required<Pick<SessionStore, "get" | "set" | "touch">>;
  readonly limits: Pick<LimitStore, "init" | "increment">;
  readonly keyv: Keyv;
  /** Returns two servers, each with an adapter of its own. */
  readonly servers: (durable: boolean) => Promise<readonly [Server, Server]>;
}

/** Returns a function that gives the target of a job. Only a job with an adapter loads the libraries, which would add to the memory of a service. */
export function withAdapters(
  plain: Target,
  load: () => Promise<Adapters>,
): (job: Job) => Promise<Target> {
  let targets: ReturnType<typeof targetsOf> | undefined;
  return async ({ adapter }) => {
    if (adapter === undefined) return plain;
    const calls = (await (targets ??= load().then(targetsOf)))[adapter];
    return { prepare: async () => undefined, get: plain.get.bind(plain), ...calls };
  };
}

type Calls = Pick<Target, "put"> & Partial<Pick<Target, "get" | "prepare">>;

async function targetsOf(all: Adapters): Promise<Record<Required<Job>["adapter"], Calls>> {
  const { limits, keyv } = all;
  await limits.init?.({ windowMs: HOUR_MS } as never);
  return {
    session: sessionCalls(all),
    "socket.io": packetCalls(all, true),
    "volatile socket.io": packetCalls(all, false),
    limit: {
      put: (token, key, _, outcome) =>
        settle(Promise.resolve(limits.increment(key)), token, outcome),
    },
    keyv: {
      put: (token, key, value, outcome) => settle(keyv.set(key, value, HOUR_MS), token, outcome),
      get: (token, key, outcome) => settle(keyv.get(key).then(found), token, outcome),
    },
  };
}

/** A request that only reads its session calls `get` and `touch`. */
function sessionCalls({ sessions }: Adapters): Calls {
  return {
    put(token, key, user, outcome) {
      const session = { cookie: newCookie(), user };
      sessions.set(key, session, (error: unknown) => end(token, outcome, error));
    },
    get(token, key, outcome) {
      sessions.get(key, (error: unknown, session) => {
        if (!session) return end(token, outcome, error ?? new Error("a session is missing"));
        const touched = { ...session, cookie: newCookie() };
        sessions.touch(key, touched, (failure?: unknown) => end(token, outcome, failure));
      });
    },
  };
}

function packetCalls({ servers }: Adapters, durable: boolean): Calls {
  let last: Outcome | undefined;
  let pair: readonly [sender: Server, receiver: Server] | undefined;
  return {
    async prepare() {
      pair ??= await servers(durable);
      pair[1].removeAllListeners("packet").on("packet", (token: number) => last?.done(token));
    },
    put(token, _, value, outcome) {
      last = outcome;
      pair?.[0].serverSideEmit("packet", token, value);
    },
  };
}

function newCookie(): SessionData["cookie"] {
  const expires = new Date(Date.now() + HOUR_MS);
  return { originalMaxAge: HOUR_MS, expires, httpOnly: true, path: "/" };
}

function end(token: number, outcome: Outcome, error: unknown): void {
  if (error) outcome.failed(token, error);
  else outcome.done(token);
}

function found(value: unknown): void {
  if (value === undefined) throw new Error("an entry of Keyv is missing");
}
