/** Answers requests for health checks and metrics, in the server of a member or in that of the service. */

import type { IncomingMessage, ServerResponse } from "node:http";
import { systemClock } from "../../raft/interfaces/clock.ts";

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
export async function respond(
  paths: Paths,
  { method, url = "", socket }: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const path = Object.hasOwn(paths, url) ? paths[url] : undefined;
  if (path !== undefined && method !== "GET") response.setHeader("allow", "GET");
  const {
    code,
    text,
    type = "text/plain; charset=utf-8",
  }: Answer = path === undefined
    ? { code: 404, text: "not found\n" }
    : method === "GET"
      ? await path()
      : { code: 405, text: "only GET is allowed\n" };
  // The service may have answered in the meantime, for example after a time limit of its own.
  if (response.headersSent || response.destroyed) return;
  response.writeHead(code, { "content-type": type }).end(text);
  if (text.length <= SMALL_BYTES) return;
  const timer = systemClock.setTimer(READ_WITHIN_MS, () => socket.destroy());
  response.once("close", () => timer.cancel());
}
