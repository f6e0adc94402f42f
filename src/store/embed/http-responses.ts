/** Answers requests for health checks and metrics, in the server of a member or in that of the service. */

import { systemClock } from "../../raft/interfaces/clock.ts";
import { Scope } from "../../raft/util/scope.ts";
import type { Exchange } from "../util/exchange.ts";

/** Maximum time for a client to read a large response. The user's server may have no limit, and each slow reader holds memory. */
const READ_WITHIN_MS = 10_000;
const SMALL_BYTES = 16 * 1024;

export interface Answer {
  readonly code: number;
  /** The response body. All readers can share a `Buffer`, whereas each reader needs its own copy of a string. */
  readonly text: string | Buffer;
  /** The content type. Default: plain text. */
  readonly type?: string | undefined;
}

export type Paths = Readonly<Record<string, () => Answer | Promise<Answer>>>;

/** The response of `/healthz`. It only shows that the event loop works, because a member that waits for its peers must not be restarted. */
export const ALIVE: Answer = { code: 200, text: "ok\n" };

/** Answers a GET request for one of the `paths`, whose functions must not reject. */
export async function respond(paths: Paths, exchange: Exchange): Promise<void> {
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
  const reading = new Scope(systemClock).endAfter(READ_WITHIN_MS);
  exchange.send(code, headers, text, reading);
  void reading.ended().then(() => reading.dispose());
}
