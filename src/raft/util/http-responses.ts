/** Answers requests for health checks and metrics, in the server of a member or in that of the service. */

import { setTimeout as delay } from "node:timers/promises";
import type { Clock } from "../interfaces/clock.ts";
import { Scope } from "./scope.ts";
import type { Exchange } from "./exchange.ts";

/** Maximum time for a client to read a large response. The user's server may have no limit, and each slow reader holds memory. */
const READ_WITHIN_MS = 10_000;
const SMALL_BYTES = 16 * 1024;

/** Maximum time to wait until the member is ready, before `/readyz` answers "not ready". */
const READY_WITHIN_MS = 2000;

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

/** Answers a GET request for one of the `paths`, whose functions must not reject. */
export async function respond(clock: Clock, paths: Paths, exchange: Exchange): Promise<void> {
  const { method, url } = exchange;
  const path = Object.hasOwn(paths, url) ? paths[url] : undefined;
  const {
    code,
    text,
    type = "text/plain; charset=utf-8",
  }: Answer = path === undefined
    ? { code: 404, text: "not found\n" }
    : method === "GET"
      ? await path()
      : { code: 405, text: "only GET is allowed\n" };
  const headers = { "content-type": type, ...(code === 405 && { allow: "GET" }) };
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
    // A race for each request would stay in memory until the member is ready.
    readyInTime ??= Promise.race([ready, delay(READY_WITHIN_MS, false, { ref: false })]).finally(
      () => (readyInTime = undefined),
    );
    if (await readyInTime) return { code: 200, text: "ready\n" };
    const reason = started?.status().waitingFor ?? "it has not caught up with a leader";
    return { code: 503, text: `not ready: ${reason}\n` };
  };
}
