/** Lets one handler serve both `node:http` and the frameworks that use `Request` and `Response`. */

import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { Readable } from "node:stream";
import { rejection } from "../errors.ts";
import { onAbort, type Scope } from "./scope.ts";

/** A request, and the means to answer it. */
export interface Exchange {
  readonly method: string;
  /** The path and the query. */
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
  /** The connection. A `Request` does not reveal it. */
  readonly socket?: Socket;
  /** Returns the body, or `undefined` if the service has read it. */
  openBody(): Readable | undefined;
  /** Calls `callback` if the caller gives up before it has the response, or has already done so. */
  onAbort(callback: () => void): void;
  /** Sends the response. Ends `reading` when the caller has read it or has given up. Cuts the response off if `reading` ends first. */
  send(status: number, headers: Fields, body: string | Buffer, reading?: Scope): void;
}

type Fields = Readonly<Record<string, string>>;

/** Size of the parts of a large `Response`. The server asks for the next part when it has room, which reveals a slow reader. */
const PART_BYTES = 16 * 1024;

/** Maximum number of bytes that are read from a `Request`, including the discarded rest of a refused body. */
const MAX_READ_BYTES = 64 * 2 ** 20;

/** Returns a handler for `node:http` that has the method `fetch`. `serve` must send one response, and must not reject. */
export function handlerOf(serve: (exchange: Exchange, parsedBody?: unknown) => Promise<void>) {
  const handler = (request: IncomingMessage, response: ServerResponse, given?: unknown): void => {
    // Express keeps a parsed body in the request, and passes a function as the third argument.
    const { body } = request as { readonly body?: unknown };
    void serve(fromNode(request, response), typeof given === "function" ? body : (given ?? body));
  };
  const fetch = (request: Request): Promise<Response> =>
    new Promise((resolve) => void serve(fromWeb(request, resolve)));
  return Object.assign(handler, { fetch });
}

/** Returns the path of a request without its query. */
export function pathOf({ url }: Exchange): string {
  return url.replace(/\?.*/s, "");
}

/** Returns whether the method is GET or HEAD. `send` leaves out the body for HEAD. */
export function isRead({ method }: Exchange): boolean {
  return method === "GET" || method === "HEAD";
}

export function fromNode(request: IncomingMessage, response: ServerResponse): Exchange {
  return {
    method: request.method ?? "",
    url: request.url ?? "",
    headers: request.headers,
    socket: request.socket,
    openBody: () => (request.readableEnded ? undefined : request),
    onAbort(callback) {
      if (response.destroyed) callback();
      else response.once("close", () => response.writableEnded || callback());
    },
    send(status, headers, body, reading) {
      // The service may have answered in the meantime, for example after a time limit of its own.
      if (response.headersSent || response.destroyed) return reading?.end();
      response.writeHead(status, headers).end(body);
      if (reading === undefined) return;
      const keepConnection = onAbort(reading.signal, () => request.socket.destroy());
      response.once("close", keepConnection).once("close", () => reading.end());
    },
  };
}

function fromWeb(request: Request, resolve: (response: Response) => void): Exchange {
  // Frameworks have classes of their own, so `instanceof` would refuse too much.
  const hasBody = typeof (request as Partial<Request> | undefined)?.bodyUsed === "boolean";
  if (!hasBody || !URL.canParse(request.url)) {
    const text = "fetch needs a Request, such as c.req.raw in Hono or event.request in SvelteKit";
    throw rejection("RAFT_INVALID_OPTION", text);
  }
  const { host, pathname, search } = new URL(request.url);
  return {
    method: request.method,
    url: pathname + search,
    // The header wins, because a server may put its own name into the URL. HTTP/2 has no such header.
    headers: { host, ...Object.fromEntries(request.headers) },
    openBody: () => (request.bodyUsed || request.body?.locked ? undefined : bodyOf(request)),
    onAbort: (callback) =>
      request.signal.aborted ? callback() : void onAbort(request.signal, callback),
    send(status, headers, body, reading) {
      // The signal of a request stops working once the request is garbage collected.
      void reading?.ended().then(() => request);
      const content = reading ? streamOf(body, reading.endWith(request.signal)) : body;
      resolve(new Response(request.method === "HEAD" ? null : content, { status, headers }));
    },
  };
}

/** Never cancels the body, because a server may then close the connection before it has sent the refusal. */
function bodyOf({ body, signal }: Request): Readable {
  const reader = (body as ReadableStream<Uint8Array> | null)?.getReader();
  let length = 0;
  const next = async (): Promise<void> => {
    const part = length > MAX_READ_BYTES ? undefined : (await reader?.read())?.value;
    length += part?.length ?? 0;
    stream.push(part ?? null);
  };
  const read = (): void => void next().catch((cause) => stream.destroy(new Error(String(cause))));
  const stream = new Readable({ signal, read });
  return stream;
}

function streamOf(body: string | Buffer, reading: Scope): ReadableStream<Uint8Array> {
  let rest = typeof body === "string" ? Buffer.from(body) : body;
  return new ReadableStream({
    // The error has no effect on a stream that was read to its end.
    start: (stream) =>
      void reading.ended().then(() => stream.error(new Error("the response was not read in time"))),
    pull(stream) {
      if (rest.length === 0) {
        stream.close();
        return reading.end();
      }
      // A view would keep the whole body in memory.
      stream.enqueue(new Uint8Array(rest.subarray(0, PART_BYTES)));
      rest = rest.subarray(PART_BYTES);
    },
    cancel: () => reading.end(),
  });
}
