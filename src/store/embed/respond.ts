/** Answers requests for health checks and metrics, in the server of a member or in that of the service. */

import type { IncomingMessage, ServerResponse } from "node:http";
import { systemClock } from "../../raft/interfaces/clock.ts";

/** Maximum time to read an answer that is not small. A server of the user may have no limit, and each slow reader keeps its answer in memory. */
const READ_WITHIN_MS = 10_000;
const SMALL_BYTES = 16 * 1024;

export interface Answer {
  readonly code: number;
  /** All readers share bytes, but each one needs a copy of a string. */
  readonly text: string | Buffer;
  /** Plain text by default. */
  readonly type?: string | undefined;
}

export type Paths = Readonly<Record<string, () => Answer | Promise<Answer>>>;

/** An answer shows that the event loop works. A member that waits for others must not be restarted. */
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
