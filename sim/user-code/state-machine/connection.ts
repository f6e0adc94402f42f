/**
 * The connection from a simulated client to `RaftNode.propose` and `RaftNode.read`, like that of a service built on the
 * library. Inputs, queries and results can have any type, so client and member exchange requests and replies in memory. A
 * frame has the number of its request, and the bytes of a command, which take time to send.
 */

import { rejection, type RaftError } from "../../../src/raft/errors.ts";
import type { CompletionHandler } from "../../../src/raft/interfaces/results.ts";
import type { Connection, ConnectionHandler } from "../../../src/raft/interfaces/transport.ts";
import type { Request } from "../operation.ts";

export type Reply =
  | { readonly type: "done"; readonly index: number; readonly value: unknown }
  | { readonly type: "failed"; readonly error: RaftError };

/** Passes a request to the node of a member, which reports to `handler` under this number. */
export type Submit = (
  request: Request,
  handler: CompletionHandler<unknown>,
  number: number,
) => void;

/** The requests in flight of a run, and their replies. */
export class Exchange {
  readonly #requests = new Map<number, Request>();
  readonly #replies = new Map<number, Reply>();
  #numbers = 0;

  open(request: Request): number {
    this.#numbers += 1;
    this.#requests.set(this.#numbers, request);
    return this.#numbers;
  }

  request(number: number): Request | undefined {
    return this.#requests.get(number);
  }

  /** Ignores the reply if the client has given up. */
  reply(number: number, reply: Reply): void {
    if (this.#requests.has(number)) this.#replies.set(number, reply);
  }

  close(number: number): Reply | undefined {
    const reply = this.#replies.get(number);
    this.#requests.delete(number);
    this.#replies.delete(number);
    return reply;
  }
}

export function requestFrame(number: number, request: Request): Uint8Array {
  const head = Buffer.alloc(4);
  head.writeUInt32BE(number);
  return request.type === "propose" && request.command instanceof Uint8Array
    ? Buffer.concat([head, request.command])
    : head;
}

/** Reads the request number from a frame. */
export function numberIn(frame: Uint8Array): number {
  return Buffer.from(frame.buffer, frame.byteOffset, frame.byteLength).readUInt32BE();
}

/** The member's end of a connection. */
export class Service implements ConnectionHandler, CompletionHandler<unknown> {
  readonly #submit: Submit;
  readonly #connection: Connection;
  readonly #exchange: Exchange;
  /** The functions that end the queries which wait, by request. */
  readonly #waiting = new Map<number, (error: RaftError) => void>();

  constructor(submit: Submit, connection: Connection, exchange: Exchange) {
    this.#submit = submit;
    this.#connection = connection;
    this.#exchange = exchange;
  }

  onFrame(frame: Uint8Array): void {
    const number = numberIn(frame);
    const request = this.#exchange.request(number);
    if (request !== undefined) this.#submit(request, this, number);
  }

  onClose(): void {
    // Later replies are ignored.
    for (const cancel of this.#waiting.values())
      cancel(rejection("RAFT_ABORTED", "the client is gone"));
  }

  waiting(number: number, _index: number, cancel: (error: RaftError) => void): void {
    this.#waiting.set(number, cancel);
  }

  completed(number: number, index: number, value: unknown): void {
    this.#reply(number, { type: "done", index, value }, index);
  }

  failed(number: number, error: RaftError): void {
    this.#reply(number, { type: "failed", error }, 0);
  }

  #reply(number: number, reply: Reply, index: number): void {
    this.#exchange.reply(number, reply);
    const frame = Buffer.alloc(12);
    frame.writeUInt32BE(number);
    frame.writeDoubleBE(index, 4);
    this.#connection.send(frame);
  }
}
