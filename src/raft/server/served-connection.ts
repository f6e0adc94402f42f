/**
 * Serves one client connection on a node. Requests are passed to the node as soon as they arrive, except that commands take turns
 * (`command-queue.ts`). The connection itself is the handler for all results, so that a command needs neither a promise nor a closure.
 *
 * Limits protect the node from its clients. New requests are refused with `RAFT_OVERLOADED` if the connection has too many unanswered
 * requests, if the client does not read its responses, or if the unanswered queries of all clients are too large. A response that does not
 * fit in the outbox (`outbox.ts`) is replaced by the same error. The connection is closed if the client keeps sending requests and too many
 * refusals pile up.
 *
 * Requests that wait for a change do not count as unanswered, and have a limit of their own.
 */

import { isExactQuery } from "../codec/exact-query.ts";
import { isRaftError, messageOf, RaftError, rejection } from "../errors.ts";
import type { LogIndex } from "../../core/types.ts";
import type { CompletionHandler } from "../interfaces/results.ts";
import { arrayFrom, naturalFrom, roughSizeOf } from "../codec/msgpack.ts";
import type { Connection, ConnectionHandler } from "../interfaces/transport.ts";
import { atLimit, type Bounds } from "../util/bounds.ts";
import { isObject } from "../util/objects.ts";
import { isRefused } from "./traffic-meter.ts";
import { BackupReceiver, noUpload } from "./backup-receiver.ts";
import { BackupSender } from "./backup-sender.ts";
import { CommandQueue } from "./command-queue.ts";
import { Guard } from "./authorization.ts";
import { runMemberRequest } from "./member-requests.ts";
import { packStatus } from "../protocol/status.ts";
import { decodeRequests, memberRequestFrom } from "../protocol/requests.ts";
import { badFrame, type ClientResponse, type ClusterInfo } from "../protocol/responses.ts";
import type { ClientRequest, ReadType } from "../protocol/requests.ts";
import type { SessionResult } from "../codec/sessions.ts";
import { Outbox } from "./outbox.ts";
import type { ClientHost, ClientServer, ClientServerOptions, Reader } from "./server.ts";
import { version } from "../util/environment.ts";
import type { QueueTimeout } from "../util/load-shedding.ts";

const CONSISTENCY = {
  read: "linearizable",
  "lease-read": "lease",
  "local-read": "local",
} as const satisfies Record<ReadType, string>;

/**
 * The connection is closed when more than this many times `maxOutstanding` responses are held back. A slow client never reaches this limit;
 * only a client that keeps sending without reading responses does.
 */
const CLOSE_FACTOR = 8;

/** Size in bytes that a membership request counts for in the memory limit of queries. */
const MEMBER_REQUEST_BYTES = 4096;

const CANCELLED = rejection("RAFT_ABORTED", "the client has cancelled the request");

const NOT_READING = rejection("RAFT_OVERLOADED", "the client is not reading its responses");
const TOO_MANY_WAITING = rejection(
  "RAFT_OVERLOADED",
  "too many queries are waiting on this member",
);

const NO_ROOM_FOR_COMMAND = rejection(
  "RAFT_OVERLOADED",
  "too many large commands are waiting on this member",
);

const UNREAD = "clients have not read earlier responses of this member yet";
const NO_ROOM_FOR_ANSWER = rejection("RAFT_OVERLOADED", UNREAD);
/** The error for a result that does not fit in the outbox. The client resends the command, and its session may still have the result. */
const NO_ROOM_FOR_RESULT = new RaftError("RAFT_OVERLOADED", UNREAD, { outcome: "unknown" });

/** The handler of a client connection, which uses the protocol of `protocol/responses.ts`. */
export class ServedConnection<Query, Result, Answer>
  implements ConnectionHandler, CompletionHandler<Result>
{
  readonly #server: ClientServer<Query, Result, Answer>;
  readonly #host: ClientHost<Query, Result, Answer>;
  readonly #connection: Connection;
  readonly #options: ClientServerOptions<Query, Result, Answer>;
  /** Handles the answers to reads. The connection itself handles the results of commands. */
  readonly #reads: CompletionHandler<Answer> = {
    completed: (id, index, answer) => {
      if (!this.#waiting.has(id)) this.#server.reads.onAnswer();
      this.#complete(id, index, answer, "answer");
    },
    refusal: () => (this.#outbox.isFull ? NO_ROOM_FOR_ANSWER : undefined),
    isBusy: () => this.#server.pace.pause !== undefined,
    failed: (id, error) => {
      if (!this.#waiting.has(id)) this.#server.reads.onEnd(error);
      this.#fail(id, error);
    },
    waiting: (id, index, cancel) => {
      // The client takes the report that a query waits as proof of how far the log has got.
      this.#outbox.onIndex(index);
      this.#server.reads.onFailure();
      this.#onWaiting(id, cancel);
    },
  };
  readonly #pings: CompletionHandler<unknown> = {
    completed: (id, index) => {
      this.#server.onPong();
      this.#answer({ type: "done", id, index, value: null });
    },
    failed: (id, error) => this.#fail(id, error),
  };
  readonly #bounds: Bounds;
  readonly #backup: BackupSender;
  #upload: BackupReceiver | undefined;
  readonly #guard: Guard;
  readonly #outbox: Outbox;
  readonly #commands: CommandQueue;
  readonly #reader: Reader = { hasGone: false, onGone: new Set() };
  readonly #sender = { refusedAt: -Infinity };
  /** The id of the last request. Ids must increase: a repeated id would overwrite a waiting request, which could then never be ended. */
  #lastId = -1;
  /** Number of requests that the node has not answered, except those that wait. */
  #outstanding = 0;
  /** The requests that wait for a change, each with the function that ends it. */
  readonly #waiting = new Map<number, (error: RaftError) => void>();
  /** Number of writes per unanswered command, by request id. Commands with exactly one write are left out. */
  readonly #batchSizes = new Map<number, number>();
  /** Bytes that each unanswered large query adds to `ClientServer.queryBytes`, by request id, and their sum. */
  readonly #largeQueries = new Map<number, number>();
  #queryBytes = 0;
  /** The highest number of requests that have waited at once. That many responses can become ready together. */
  #maxWaited = 0;
  #closed = false;

  constructor(server: ClientServer<Query, Result, Answer>, connection: Connection) {
    const { host, options, bounds } = server;
    const { clock } = options;
    this.#server = server;
    this.#host = host;
    this.#connection = connection;
    this.#options = options;
    this.#bounds = bounds;
    this.#commands = new CommandQueue(server.load, clock, bounds, {
      run: (command, id, timeout) => this.#propose(command, id, timeout),
      fail: (id, error) => this.#fail(id, error),
    });
    server.onOpen(this);
    this.#backup = new BackupSender((isLocal) => host.capture(isLocal), clock);
    this.#guard = new Guard(connection, host.logger, options.rights);
    this.#outbox = new Outbox(connection, {
      clock,
      timeline: options.timeline,
      unread: server.unread,
      bounds,
      isWaiting: (id) => this.#waiting.has(id),
    });
    this.sendCluster();
  }

  /** Tells the client to which cluster this node belongs, and where the other members are. */
  sendCluster(): void {
    this.#respond(this.#server.cluster());
  }

  /** Handles the requests in a frame. Throws if the frame is invalid, which closes the connection. */
  onFrame(frame: Uint8Array): void {
    const since = this.#options.clock.now();
    for (const request of decodeRequests(frame)) {
      if (request.id <= this.#lastId)
        throw badFrame(`has the request id ${request.id} after ${this.#lastId}; ids must increase`);
      this.#lastId = request.id;
      const queueTimeoutMs = request.queueTimeoutMs ?? Infinity;
      if (!this.#closed) this.#accept(request, { since, queueTimeoutMs, sender: this.#sender });
    }
  }

  /** Discards all responses, also later ones. For the client, the outcome of its unanswered commands is unknown. */
  onClose(): void {
    this.#closed = true;
    this.#outbox.close();
    this.#commands.withdrawAll();
    this.#server.onClose(this);
    for (const cancel of this.#waiting.values()) cancel(CANCELLED);
    this.#reader.hasGone = true;
    for (const end of this.#reader.onGone) end();
    this.#backup.end();
    this.#server.report();
  }

  onDrained(): void {
    this.#outbox.onDrained();
  }

  completed(requestId: number, index: LogIndex, result: Result): void {
    this.#server.writes.onAnswer(this.#endCommand(requestId, true));
    const { errorIn } = this.#options;
    const outcome = result as SessionResult<unknown>;
    const error = errorIn && outcome.type === "applied" ? errorIn(outcome.result) : undefined;
    const refusal = error ?? this.#guard.checkResult(result);
    if (refusal === undefined)
      this.#complete(requestId, index, this.#guard.logged(result), "result");
    else this.#fail(requestId, refusal);
  }

  failed(requestId: number, error: RaftError): void {
    this.#server.writes.onFailure(this.#endCommand(requestId, false));
    this.#fail(requestId, error);
  }

  /** Returns the number of writes in the command. */
  #endCommand(id: number, isApplied: boolean): number {
    this.#commands.onEnd(id, isApplied);
    return this.#batchSizes.get(id) ?? 1;
  }

  #onWaiting(id: number, cancel: (error: RaftError) => void): void {
    this.#outstanding -= 1;
    this.#waiting.set(id, cancel);
    this.#server.waiting += 1;
    if (this.#closed) return cancel(CANCELLED);
    const max = this.#server.maxWaiting;
    if (atLimit("waitingQueries", this.#waiting.size > max) || this.#lacksRoom(id, "waiting"))
      return cancel(TOO_MANY_WAITING);
    this.#maxWaited = Math.max(this.#maxWaited, this.#waiting.size);
    this.#outbox.addWaiting(id);
  }

  #fail(id: number, error: RaftError): void {
    this.#answer({ type: "failed", id, error });
  }

  /** Responds to a request that the node has accepted. `bytes` is the rough size of the value in the response. */
  #answer(response: ClientResponse, bytes?: number): void {
    const { id } = response;
    if (this.#waiting.size > 0 && this.#waiting.delete(id)) this.#server.waiting -= 1;
    else this.#outstanding -= 1;
    if (this.#largeQueries.size > 0) {
      this.#countQuery(-(this.#largeQueries.get(id) ?? 0));
      this.#largeQueries.delete(id);
    }
    this.#respond(response, bytes);
  }

  /**
   * Responds with a result or an answer. Serialization errors are caught here. Such an error would otherwise stop the node, and the
   * client's retry would stop the next node.
   */
  #complete(id: number, index: LogIndex, given: Result | Answer, kind: "result" | "answer"): void {
    const { toPlain, answerToPlain } = this.#options;
    let value: unknown;
    let bytes: number;
    this.#outbox.onIndex(index);
    try {
      value = kind === "result" ? toPlain(given as Result) : answerToPlain(given as Answer);
      bytes = roughSizeOf(value);
    } catch (cause) {
      const text = `the result cannot be serialized: ${messageOf(cause)}`;
      return this.#fail(id, new RaftError("RAFT_INTERNAL", text, { outcome: "unknown", cause }));
    }
    if (kind === "answer" && !this.#waiting.has(id)) this.#server.pace.count(bytes);
    if (bytes <= this.#bounds.smallBytes || this.#outbox.hasRoomFor(bytes, kind))
      this.#answer({ type: "done", id, index, value }, bytes);
    else this.#fail(id, kind === "result" ? NO_ROOM_FOR_RESULT : NO_ROOM_FOR_ANSWER);
  }

  #accept(request: ClientRequest, timeout: QueueTimeout): void {
    if (request.type === "cancel") return this.#cancel(request.id, request.query);
    const writes =
      request.type === "propose" ? (this.#options.writesIn?.(request.command) ?? 1) : 1;
    if (writes !== 1) this.#batchSizes.set(request.id, writes);
    const refusal = this.#refusal() ?? this.#guard.check(request);
    if (refusal !== undefined) {
      this.#respond({ type: "failed", id: request.id, error: refusal });
      return;
    }
    switch (request.type) {
      case "propose":
        this.#outstanding += 1;
        if (!this.#commands.add(request.command, request.id, timeout))
          this.#fail(request.id, NO_ROOM_FOR_COMMAND);
        return;
      case "read":
      case "lease-read":
      case "local-read":
        this.#read(request, timeout);
        return;
      case "status": {
        const status = {
          ...this.#host.status(),
          traffic: this.#server.traffic(),
          version: version(),
          remark: this.#options.remark?.(),
        };
        const value = packStatus(this.#guard.visibleStatus(status));
        this.#respond({ type: "done", id: request.id, index: status.lastApplied, value });
        return;
      }
      case "ping":
        this.#ping(request.id);
        return;
      case "diagnose": {
        const value = JSON.stringify(this.#host.diagnostics());
        this.#respond({ type: "done", id: request.id, index: 0, value });
        return;
      }
      case "members":
        this.#changeMembers(request.id, request.query);
        return;
      case "backup":
        this.#sendBackup(request.id, request.part);
        return;
      case "local-backup":
        this.#sendBackup(request.id, 0, true);
        return;
      case "upload":
        this.#receiveBackup(request.id, request.state);
        return;
      case "unknown": {
        const text = `this member does not know this request of kind ${request.kind}: it is older than the client`;
        const error = rejection("RAFT_INVALID_COMMAND", text);
        this.#respond({ type: "failed", id: request.id, error });
        return;
      }
    }
  }

  #propose(command: Uint8Array, id: number, timeout: QueueTimeout): void {
    const { delayed } = this.#server;
    if (this.#options.canWait?.(command) === true)
      return delayed.add(() => this.#submit(command, id, timeout));
    delayed.submitAll();
    this.#submit(command, id, timeout);
  }

  #submit(received: Uint8Array, id: number, timeout: QueueTimeout): void {
    const command = this.#guard.attributed(this.#options.complete?.(received) ?? received);
    const writes = this.#batchSizes.get(id) ?? 1;
    this.#server.writes.onRequest(writes);
    const rewriter = this.#options.rewriters?.find((each) => each.wants(command));
    if (rewriter !== undefined) {
      const isAbandoned = (): boolean => this.#closed;
      return rewriter.add({ bytes: command, handler: this, id, timeout, isAbandoned });
    }
    this.#commands.onLogged(id, writes);
    this.#host.submitEncoded(command, this, id);
  }

  #ping(id: number): void {
    if (this.#server.hasRecentPong)
      return this.#respond({ type: "done", id, index: 0, value: null });
    this.#outstanding += 1;
    this.#host.submitBarrier(this.#pings, id);
  }

  #cancel(id: number, ids: unknown): void {
    for (const each of arrayFrom(ids).map(naturalFrom)) {
      if (this.#commands.withdraw(each)) this.#fail(each, CANCELLED);
      else this.#waiting.get(each)?.(CANCELLED);
    }
    this.#respond({ type: "done", id, index: 0, value: null });
  }

  #changeMembers(id: number, query: unknown): void {
    const request = memberRequestFrom(query);
    // The request counts once more for each new member, because the node opens a connection to each.
    const add = request.type === "change" && isObject(request.change) && request.change["add"];
    if (!this.#begin(id, MEMBER_REQUEST_BYTES * (1 + (Array.isArray(add) ? add.length : 0))))
      return;
    const controller = new AbortController();
    const upload = new BackupReceiver();
    if (request.type === "restore") this.#upload = upload;
    this.#onWaiting(id, (error) => {
      controller.abort(error);
      upload.end();
    });
    void runMemberRequest(this.#host, request, this.#guard, controller.signal, upload)
      .then(
        (done) => this.#answer({ type: "done", id, ...done }),
        (error: RaftError) => this.#fail(id, error),
      )
      .finally(() => upload.end());
  }

  #receiveBackup(id: number, bytes: Uint8Array): void {
    this.#outstanding += 1;
    if (this.#upload === undefined) return this.#fail(id, noUpload());
    this.#upload.add(bytes, (error) =>
      error ? this.#fail(id, error) : this.#answer({ type: "done", id, index: 0, value: null }),
    );
  }

  #read(request: ClientRequest & { readonly type: ReadType }, timeout: QueueTimeout): void {
    const { id, type, query: value, bytes = 0, confirmation } = request;
    let query: Query;
    try {
      query = this.#options.parseQuery(value, this.#reader, timeout);
    } catch (error) {
      if (!isRaftError(error)) throw error;
      this.#respond({ type: "failed", id, error });
      return;
    }
    const { overheadOf = () => overheadOfObjects(value) } = this.#options;
    if (!this.#begin(id, bytes + (overheadOf(query) ?? 0))) return;
    this.#server.reads.onRequest();
    if (confirmation === undefined)
      this.#host.submitRead(query, this.#reads, id, CONSISTENCY[type], timeout);
    else this.#host.submitConfirmed(query, this.#reads, id, confirmation, timeout);
  }

  /** Counts a query of this size until it is answered. Refuses it and returns false if there is no room. */
  #begin(id: number, bytes: number): boolean {
    this.#outstanding += 1;
    const excess = bytes - this.#bounds.smallBytes;
    if (!atLimit("smallBytes", excess > 0)) return true;
    this.#largeQueries.set(id, excess);
    this.#countQuery(excess);
    if (!this.#lacksRoom(id, "running")) return true;
    this.#fail(id, TOO_MANY_WAITING);
    return false;
  }

  #countQuery(bytes: number): void {
    this.#queryBytes += bytes;
    this.#server.queryBytes += bytes;
  }

  /**
   * Whether a query exceeds the shared size limit. Each client may always have one large query, so that greedy clients cannot block others.
   */
  #lacksRoom(id: number, kind: "running" | "waiting"): boolean {
    const isAdditional = this.#largeQueries.size > 1 && this.#largeQueries.has(id);
    return atLimit("queryBytes", isAdditional && this.#server.isFullFor(kind, this.#queryBytes));
  }

  #sendBackup(id: number, part: number, isLocal = false): void {
    this.#outstanding += 1;
    this.#backup.part(part, isLocal).then(
      ({ index, value }) => this.#answer({ type: "done", id, index, value }),
      (error: unknown) => this.#fail(id, failureOf(error)),
    );
  }

  #refusal(): RaftError | undefined {
    if (atLimit("maxOutstanding", this.#outstanding >= this.#bounds.maxOutstanding)) {
      return rejection(
        "RAFT_OVERLOADED",
        `this connection has ${this.#outstanding} unanswered requests`,
      );
    }
    return this.#outbox.isBehind ? NOT_READING : undefined;
  }

  #respond(response: ClientResponse | ClusterInfo, bytes?: number): void {
    // Clients cancel waiting queries in normal operation.
    if (response.type === "failed" && response.error !== CANCELLED && !isRefused(response.error))
      this.#server.onError(response.error, this.#batchSizes.get(response.id) ?? 1);
    if (this.#batchSizes.size > 0 && "id" in response) this.#batchSizes.delete(response.id);
    this.#server.report();
    this.#outbox.add(response, bytes);
    const isDeaf =
      this.#outbox.heldBack > CLOSE_FACTOR * this.#bounds.maxOutstanding + this.#maxWaited;
    if (isDeaf && !this.#closed) this.#connection.close();
  }
}

/** Returns the extra bytes to count for the objects in a query, so that it needs at most fifty times as much memory as it counts for. */
function overheadOfObjects(value: unknown): number {
  if (isExactQuery(value)) return 4 * (value[1].match(/[[{]/g)?.length ?? 0);
  if (!isObject(value) || value instanceof Uint8Array) return isObject(value) ? 4 : 0;
  return Object.values(value).reduce((sum: number, part) => sum + overheadOfObjects(part), 4);
}

/** Converts an exception of the state machine to a `RaftError`. */
function failureOf(cause: unknown): RaftError {
  if (isRaftError(cause)) return cause;
  return rejection("RAFT_QUERY_FAILED", `cannot read the state: ${messageOf(cause)}`, { cause });
}
