/**
 * Instances of a web service that share sessions and a rate limit. `web-sessions-last`: a session lasts until it is destroyed, and never returns. `rate-limits-hold`: no
 * more requests pass than the limit allows, and the cluster counts none twice.
 */

import { promisify } from "node:util";
import { pause } from "../../../../src/raft/util/scope.ts";
import {
  rateLimitStore,
  type RateLimitStore,
} from "../../../../src/integrations/adapters/rate-limit.ts";
import { sessionStore, type SessionStore } from "../../../../src/integrations/adapters/sessions.ts";
import { ignoreFault, inModel, says, type Process, type Step } from "../clients/process.ts";
import type { Feature } from "./feature.ts";
import { replacing } from "./plans.ts";
import { MONTH_MS } from "./every-call/session.ts";

const LIMIT = 3;

/** A user whose login was acknowledged. All requests are for the latest one. */
interface User {
  readonly id: string;
  readonly cluster: string | undefined;
  /** The session as the request of the login has it, and the store of that process. */
  readonly login: readonly [SessionStore, object];
  state: "present" | "leaving" | "gone";
  requests: number;
  passed: number;
}

class Users {
  readonly all: User[] = [];
}

export const adapters: Feature = {
  type: "web",
  plan: replacing("get", "web", 3, 200_000),
  program: serve,
  maxTtlMs: 0,
};

async function* serve(process: Process): AsyncGenerator<Step, Step> {
  const { store, clock, rng, number, ending, shared, onlyCluster } = process;
  const { all } = shared(Users);
  const sessions = sessionStore(store, { ttlMs: MONTH_MS, touchAfterMs: rng.pick([0, 60_000]) });
  const limit = rng.pick([undefined, 1, LIMIT]);
  const limiter = rateLimitStore(store, "web", { limit });
  limiter.init({ windowMs: MONTH_MS, limit: LIMIT });
  const request = async (): Promise<unknown> => {
    await pause(clock, rng.below(50));
    const user = all.at(-1);
    if (user !== undefined && user.requests < 3 * LIMIT)
      return Promise.all(
        [count(process, limiter, user, limit !== undefined), visit(process, sessions, user)].map(
          (part) => part.catch(ignoreFault),
        ),
      );
    const [id, login] = [`${number}.${rng.next()}`, [sessions, {}] as const];
    await promisify<string, object, void>(sessions.set.bind(sessions))(id, login[1]);
    return all.push({
      id,
      login,
      cluster: onlyCluster(),
      state: "present",
      requests: 0,
      passed: 0,
    });
  };
  for (let rounds = 0; rounds < 12 && !ending.aborted; rounds += 1) {
    if (rng.chance(300_000)) clock.setTimer(rng.below(50), process.disconnect);
    await Promise.all([request().catch(ignoreFault), request().catch(ignoreFault)]);
    yield says("has served two requests");
    await pause(clock, rng.below(1000), ending);
  }
  return says("ends");
}

async function count(
  process: Process,
  limiter: RateLimitStore,
  user: User,
  remembers: boolean,
): Promise<void> {
  user.requests += 1;
  const { totalHits } = await limiter.increment(user.id);
  if (totalHits <= LIMIT) user.passed += 1;
  const text = `counts ${totalHits} of ${user.requests} requests, and ${user.passed} have passed`;
  // A store that remembers a blocked key counts a failed call itself, although the cluster may have counted it, too.
  const maxHits = remembers && totalHits > LIMIT + 1 ? 2 * user.requests : user.requests;
  claim(process, user, "rate-limits-hold", text, user.passed <= LIMIT && totalHits <= maxHits);
  if (!process.rng.chance(200_000)) return;
  if (totalHits <= LIMIT) user.passed -= 1;
  await limiter.decrement(user.id);
}

/** Loads the session twice, possibly right after a logout that it has not awaited, and saves it late. */
async function visit(process: Process, sessions: SessionStore, user: User): Promise<void> {
  const { clock, rng } = process;
  const { id, state, login } = user;
  const logOut = async (): Promise<true> => {
    if (state === "present") user.state = "leaving";
    await promisify(sessions.destroy.bind(sessions))(id);
    user.state = "gone";
    return true;
  };
  const get = promisify<string, object | null | undefined>(sessions.get.bind(sessions));
  const leaving = rng.chance(200_000) && logOut();
  const [hasLeft, session, again] = await Promise.all([leaving, get(id), get(id)]);
  for (const found of [session, again]) {
    const isRight = found ? state !== "gone" && !hasLeft : user.state !== "present";
    claim(process, user, "web-sessions-last", `finds ${found ? "a" : "no"} session`, isRight);
  }
  if (!session) return;
  await pause(clock, rng.below(200));
  const changed = { ...session, page: rng.next() };
  const saved = rng.pick([session, changed, login[0] === sessions ? login[1] : changed]);
  const method = rng.pick(["set", "set", "touch", "compareAndSet"] as const);
  await new Promise((done) => {
    if (method === "compareAndSet") sessions.compareAndSet(id, id, saved, done);
    else sessions[method](id, saved, done);
  });
}

function claim(process: Process, user: User, property: string, text: string, holds: boolean): void {
  const answer = `${text} for the user ${user.id}, who is ${user.state}`;
  const isWrong = !holds && user.cluster === process.onlyCluster();
  process.record(
    says(
      answer,
      inModel(property, () => (isWrong ? answer : undefined)),
    ),
  );
}
