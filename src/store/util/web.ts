/** Helpers for HTTP servers: they read bodies within limits, and block requests from the pages of other web sites. */

import { createHash, timingSafeEqual } from "node:crypto";
import { isIP } from "node:net";
import { rejection, type RaftError } from "../../raft/errors.ts";
import type { Clock } from "../../raft/interfaces/clock.ts";
import type { Exchange } from "../../raft/util/exchange.ts";

/** Maximum size of a body in bytes. A value of the store has at most 1 MiB, and JSON escapes can make it six times longer. */
export const MAX_BODY_BYTES: number = 8 * 2 ** 20;

/** Maximum time in milliseconds that a client may take to send a request. */
export const REQUEST_WITHIN_MS = 10_000;

/** Number of body chunks that are merged into one buffer. Each chunk needs hundreds of bytes of memory, even if it holds a single byte. */
const CHUNKS_PER_JOIN = 256;

/**
 * Resolves with the body of a request, or `undefined` if the service has read it. Rejects with `RAFT_TOO_LARGE`, `RAFT_TIMEOUT`,
 * `RAFT_CONNECTION_LOST`, or the error that `refusalAt` returns for the number of bytes so far. The rest of the body is then discarded, so
 * that the caller can finish and read the answer.
 */
export function readBody(
  exchange: Pick<Exchange, "headers" | "openBody">,
  clock: Clock,
  refusalAt: (length: number) => RaftError | undefined = () => undefined,
): Promise<Buffer | undefined> {
  if (Number(exchange.headers["content-length"]) > MAX_BODY_BYTES)
    return Promise.reject(tooLarge());
  return new Promise((resolve, reject) => {
    const body = exchange.openBody();
    if (body === undefined) return resolve(undefined);
    const chunks: Buffer[] = [];
    let joined = 0;
    let length = 0;
    const add = (chunk: Buffer): void => {
      length += chunk.length;
      chunks.push(chunk);
      if (chunks.length - joined === CHUNKS_PER_JOIN)
        joined = chunks.push(Buffer.concat(chunks.splice(joined)));
      const refusal = length > MAX_BODY_BYTES ? tooLarge() : refusalAt(length);
      if (refusal !== undefined) fail(refusal);
    };
    const fail = (error: RaftError): void => {
      timer.cancel();
      body.off("data", add);
      chunks.length = 0;
      reject(error);
    };
    const timer = clock.setTimer(REQUEST_WITHIN_MS, () =>
      fail(rejection("RAFT_TIMEOUT", `the body has not arrived within ${REQUEST_WITHIN_MS} ms`)),
    );
    body.on("data", add);
    body.on("error", () => fail(rejection("RAFT_CONNECTION_LOST", "the body is incomplete")));
    body.on("end", () => {
      timer.cancel();
      resolve(Buffer.concat(chunks.splice(0)));
    });
  });
}

/**
 * Returns whether the `Host` header is `localhost`, an IP address or one of `names` (in lower case). This stops DNS rebinding (etcd#9353):
 * a web site can point its own name to this host, but the browser then sends that name. The port is ignored, because a tunnel can change it.
 */
export function hasOwnHost(
  { headers }: Pick<Exchange, "headers">,
  names: readonly string[] = [],
): boolean {
  const [, ipv6, other = ""] = /^(?:\[(.*)\]|([^:]*))(?::\d+)?$/.exec(headers.host ?? "") ?? [];
  const name = other.toLowerCase();
  return name === "localhost" || names.includes(name) || isIP(ipv6 ?? name) !== 0;
}

/** Returns a function that compares a text with the secret in constant time. */
export function matcherOf(secret: string): (given: string) => boolean {
  const expected = hashOf(secret);
  return (given) => timingSafeEqual(hashOf(given), expected);
}

function hashOf(text: string): Buffer {
  return createHash("sha256").update(text).digest();
}

function tooLarge(): RaftError {
  return rejection("RAFT_TOO_LARGE", `the body must have at most ${MAX_BODY_BYTES} bytes`);
}
