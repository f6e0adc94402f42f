/**
 * Serves one client connection on a node. Requests are passed to the node as soon as they arrive. The connection itself
 * is the handler for all results, so that a command needs neither a promise nor a closure. The responses of a turn are
 * sent together at its end. To wait any longer would delay each response by another round of the event loop.
 *
 * Two limits protect the node from its clients. New requests are refused with `RAFT_OVERLOADED` if the connection has
 * too many unanswered requests, or if too many bytes are waiting because the client does not read its responses.
 * Results that arrive in the meantime can be much larger than the second limit, so they are only encoded when the
 * client has read earlier ones. The connection is closed only if the client goes on sending requests until very many
 * refusals are waiting.
 */

import { isRaftError, messageOf, RaftError, rejection } from "../errors.ts";
import type { LogIndex } from "../core/types.ts";
import type { CapturedState } from "../interfaces/state-machine.ts";
import { clockMethods } from "../interfaces/clock.ts";
import type { Clock, Timer } from "../interfaces/clock.ts";
import type { CompletionHandler } from "../interfaces/completion-handler.ts";
import { anyFunction, checkOptions, hasMethods, integer } from "../util/check-options.ts";
import type { Rules } from "../util/check-options.ts";
import type { Connection, ConnectionHandler } from "../interfaces/transport.ts";
import { BackupSender } from "./backup-sender.ts";
import { statusToArray } from "./status.ts";
import { MemberCalls } from "./member-calls.ts";
import type { MemberHost } from "./member-calls.ts";
import { memberAnswerToArray, memberRequestFrom } from "./member-requests.ts";
import { PatientCommands } from "./patient-commands.ts";
import { encodeResponses, LONG_POLL_MS } from "./protocol.ts";
import type { ClientResponse, ClusterInfo, NodeItem } from "./protocol.ts";
import { decodeRequests } from "./requests.ts";
import type { ClientRequest, ReadType } from "./requests.ts";
import type { Timeline } from "./timeline.ts";
import { TrafficMeter } from "./traffic.ts";
import type { Traffic } from "./traffic.ts";

/** The methods of a node that `serveClient` needs. */
export interface ClientHost<Query, Result = unknown, Answer = unknown> extends MemberHost {
  /** Proposes a session command. The bytes are not copied, so they must not be changed afterwards. */
  submitEncoded(command: Uint8Array, handler: CompletionHandler<Result>, requestId: number): void;
  /** Requests the answer to a query. A poll may wait for a change, and must not block other reads. */
  submitRead(
    query: Query,
    handler: CompletionHandler<Answer>,
    requestId: number,
    consistency: "linearizable" | "lease" | "local",
    isPoll: boolean,
  ): void;
  /** Calls the listener when the members have changed. */
  on(event: "members", listener: () => void): unknown;
  /** Captures the state for a backup. */
  capture(): Promise<CapturedState>;
  /** Describes the node for a bug report, as plain data. */
  diagnostics(): object;
}

/** Options for `serveClient`. */
export interface ClientServerOptions<Query, Result = unknown, Answer = unknown> {
  readonly clock: Clock;
  /** Checks and converts the query of a client. If it throws a `RaftError`, the client receives that error. */
  readonly parseQuery: (value: unknown) => Query;
  /**
   * Whether the query is a read. Queries that wait for a change are not: the status of the node does not count them, and they take no
   * places of reads. Default: all are reads.
   */
  readonly isRead?: ((query: Query) => boolean) | undefined;
  /**
   * Converts the result of a command to plain data for the client. If it throws, the client receives `RAFT_INTERNAL` with an
   * unknown outcome. If the returned value cannot be encoded, the connection is closed.
   */
  readonly toPlain: (result: Result) => unknown;
  /** The same for the answer to a query. */
  readonly answerToPlain: (answer: Answer) => unknown;
  /** Returns whether a command can wait for a short time, to be written together with others. By default, none can. */
  readonly canWait?: ((command: Uint8Array) => boolean) | undefined;
  /** Maximum number of unanswered requests per connection. Default 1024. */
  readonly maxOutstanding?: number | undefined;
  /** The marks of the state machine. Without them, clients do not notice that the cluster was rolled back. */
  readonly timeline?: Timeline | undefined;
}

const rules: Rules<keyof ClientServerOptions<unknown>> = {
  clock: hasMethods(...clockMethods),
  parseQuery: anyFunction,
  isRead: anyFunction,
  toPlain: anyFunction,
  answerToPlain: anyFunction,
  canWait: anyFunction,
  maxOutstanding: integer(1),
  timeline: hasMethods("marksAfter"),
};

const CONSISTENCY = {
  read: "linearizable",
  "lease-read": "lease",
  "local-read": "local",
} as const satisfies Record<ReadType, string>;

/** Number of unsent bytes above which responses are held back and new requests are refused. */
const MAX_BUFFERED_BYTES = 4 * 2 ** 20;

/**
 * The connection is closed when more than this many times `maxOutstanding` responses are held back. A client that is
 * merely slow does not get there: this one keeps sending without reading any responses.
 */
const CLOSE_FACTOR = 8;

/**
 * Time in milliseconds after which a client learns that the node has too many polls. Clients repeat a refused poll almost at once, and
 * would otherwise send thousands of polls per second.
 */
const POLL_REFUSAL_MS = LONG_POLL_MS / 2;

/** State that all client connections of a host share. */
interface SharedState {
  /** The open connections. They share one listener, because an emitter warns if it has many. */
  readonly connections: Set<{ sendCluster(): void }>;
  readonly writes: TrafficMeter;
  readonly reads: TrafficMeter;
  readonly patient: PatientCommands;
}

const sharedStates = new WeakMap<object, SharedState>();

/**
 * Creates the handler of a new client connection, which uses the protocol of `protocol.ts`. Throws
 * `RAFT_INVALID_OPTION`.
 */
export function serveClient<Query, Result, Answer>(
  host: ClientHost<Query, Result, Answer>,
  connection: Connection,
  options: ClientServerOptions<Query, Result, Answer>,
): ConnectionHandler {
  return new ClientServer(host, connection, options);
}

class ClientServer<Query, Result, Answer> implements ConnectionHandler, CompletionHandler<Result> {
  readonly #host: ClientHost<Query, Result, Answer>;
  readonly #connection: Connection;
  readonly #options: ClientServerOptions<Query, Result, Answer>;
  /** Handles the answers to queries that do not count as reads. */
  readonly #others: CompletionHandler<Answer> = {
    completed: (requestId, index, answer) => {
      this.#outstanding -= 1;
      this.#respond(this.#done(requestId, index, answer, this.#options.answerToPlain));
    },
    failed: (requestId, error) => {
      if (error.code === "RAFT_OVERLOADED") this.#refusePoll(requestId, error);
      else this.#fail(requestId, error);
    },
  };
  /** Handles the answers to reads. The connection itself handles the results of commands. */
  readonly #reads: CompletionHandler<Answer> = {
    completed: (requestId, index, answer) => {
      this.#shared.reads.onAnswer();
      this.#others.completed(requestId, index, answer);
    },
    failed: (requestId, error) => {
      this.#shared.reads.onFailure();
      this.#fail(requestId, error);
    },
  };
  readonly #maxOutstanding: number;
  readonly #memberCalls: MemberCalls;
  readonly #shared: SharedState;
  readonly #backup: BackupSender;
  /** Number of requests that the node has not answered. */
  #outstanding = 0;
  /** Polls that the node has refused, and the timer for their responses. */
  #refusedPolls: number[] = [];
  #refusalTimer: Timer | undefined;
  /** Responses that no frame contains yet. */
  #responses: NodeItem[] = [];
  /** Highest log index of a result or an answer. */
  #index: LogIndex = 0;
  /** The log index that the client was told last. It has received all marks up to there. */
  #reportedIndex = -1;
  /** Unsent frames of earlier responses. */
  #frames: Iterator<Uint8Array> = encodeResponses([]);
  /** Whether the client must read what was sent before it receives more. */
  #isBehind = false;
  #flushing = false;
  #closed = false;

  constructor(
    host: ClientHost<Query, Result, Answer>,
    connection: Connection,
    options: ClientServerOptions<Query, Result, Answer>,
  ) {
    checkOptions(options, rules, ["clock", "parseQuery", "toPlain", "answerToPlain"]);
    this.#host = host;
    this.#connection = connection;
    this.#options = options;
    this.#maxOutstanding = options.maxOutstanding ?? 1024;
    this.#memberCalls = new MemberCalls(host, options.clock);
    this.#shared = sharedStateOf(host, options.clock);
    this.#shared.connections.add(this);
    this.#backup = new BackupSender(() => host.capture(), options.clock);
    this.sendCluster();
  }

  /** Tells the client to which cluster this node belongs, and where the other members are. */
  sendCluster(): void {
    const { clusterUid, members, stateMachine } = this.#host.status();
    const addresses = members.map(({ address }) => address);
    this.#respond({ type: "cluster", clusterUid, addresses, stateMachine });
  }

  /** Throws if the frame is invalid, which closes the connection. */
  onFrame(frame: Uint8Array): void {
    for (const request of decodeRequests(frame)) {
      if (!this.#closed) this.#accept(request);
    }
  }

  /** Discards all responses, also later ones. For the client, the outcome of its unanswered commands is unknown. */
  onClose(): void {
    this.#closed = true;
    this.#shared.connections.delete(this);
    this.#memberCalls.close();
    this.#backup.end();
    this.#refusalTimer?.cancel();
    this.#responses = [];
    this.#frames = encodeResponses([]);
  }

  onDrained(): void {
    if (this.#isBehind) this.#flush();
  }

  completed(requestId: number, index: LogIndex, value: Result): void {
    this.#shared.writes.onAnswer();
    this.#outstanding -= 1;
    this.#respond(this.#done(requestId, index, value, this.#options.toPlain));
  }

  failed(requestId: number, error: RaftError): void {
    this.#shared.writes.onFailure();
    this.#fail(requestId, error);
  }

  #refusePoll(id: number, error: RaftError): void {
    this.#refusedPolls.push(id);
    this.#refusalTimer ??= this.#options.clock.setTimer(POLL_REFUSAL_MS, () => {
      this.#refusalTimer = undefined;
      const refused = this.#refusedPolls;
      this.#refusedPolls = [];
      for (const poll of refused) this.#fail(poll, error);
    });
  }

  #fail(id: number, error: RaftError): void {
    this.#outstanding -= 1;
    this.#respond({ type: "failed", id, error });
  }

  /**
   * Creates the response for a result or an answer. Serialization errors are caught here. If one reached the node, it would stop,
   * and the client's retry would stop the next node.
   */
  #done<Value>(
    id: number,
    index: LogIndex,
    value: Value,
    toPlain: (value: Value) => unknown,
  ): ClientResponse {
    if (index > this.#index) this.#index = index;
    try {
      return { type: "done", id, index, value: toPlain(value) };
    } catch (cause) {
      const text = `the result cannot be serialized: ${messageOf(cause)}`;
      return {
        type: "failed",
        id,
        error: new RaftError("RAFT_INTERNAL", text, { outcome: "unknown", cause }),
      };
    }
  }

  #accept(request: ClientRequest): void {
    const refusal = this.#refusal();
    if (refusal !== undefined) {
      this.#respond({ type: "failed", id: request.id, error: refusal });
      return;
    }
    switch (request.type) {
      case "propose":
        this.#outstanding += 1;
        this.#propose(request.command, request.id);
        return;
      case "read":
      case "lease-read":
      case "local-read":
        this.#read(request.id, request.query, request.type);
        return;
      case "status": {
        const status = this.#host.status();
        const value = statusToArray({ ...status, traffic: trafficOf(this.#shared) });
        this.#respond({ type: "done", id: request.id, index: status.lastApplied, value });
        return;
      }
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
      case "unknown": {
        const text = `this member does not know requests of kind ${request.kind}: it is older than the client`;
        const error = rejection("RAFT_INVALID_COMMAND", text);
        this.#respond({ type: "failed", id: request.id, error });
        return;
      }
    }
  }

  #propose(command: Uint8Array, id: number): void {
    const { patient } = this.#shared;
    if (this.#options.canWait?.(command) === true)
      return patient.add(() => this.#submit(command, id));
    patient.submitAll();
    this.#submit(command, id);
  }

  #submit(command: Uint8Array, id: number): void {
    this.#shared.writes.onRequest();
    this.#host.submitEncoded(command, this, id);
  }

  #changeMembers(id: number, query: unknown): void {
    const { call, request } = memberRequestFrom(query);
    this.#outstanding += 1;
    this.#memberCalls.answer(call, request).then(
      ({ index, answer }) => {
        this.#outstanding -= 1;
        this.#respond({ type: "done", id, index, value: memberAnswerToArray(answer) });
      },
      (error: RaftError) => this.#fail(id, error),
    );
  }

  #read(id: number, value: unknown, type: ReadType): void {
    let query: Query;
    try {
      query = this.#options.parseQuery(value);
    } catch (error) {
      if (!isRaftError(error)) throw error;
      this.#respond({ type: "failed", id, error });
      return;
    }
    this.#outstanding += 1;
    const isRead = this.#options.isRead?.(query) ?? true;
    if (isRead) this.#shared.reads.onRequest();
    const handler = isRead ? this.#reads : this.#others;
    this.#host.submitRead(query, handler, id, CONSISTENCY[type], !isRead);
  }

  #sendBackup(id: number, part: number): void {
    this.#outstanding += 1;
    const respond = (response: ClientResponse): void => {
      this.#outstanding -= 1;
      this.#respond(response);
    };
    this.#backup.part(part).then(
      ({ index, value }) => respond({ type: "done", id, index, value }),
      (error: unknown) => respond({ type: "failed", id, error: failureOf(error) }),
    );
  }

  #refusal(): RaftError | undefined {
    if (this.#outstanding >= this.#maxOutstanding) {
      return rejection(
        "RAFT_OVERLOADED",
        `this connection has ${this.#outstanding} unanswered requests`,
      );
    }
    if (this.#isBehind || this.#connection.bufferedBytes > MAX_BUFFERED_BYTES) {
      return rejection("RAFT_OVERLOADED", "the client is not reading its responses");
    }
    return undefined;
  }

  #respond(response: ClientResponse | ClusterInfo): void {
    if (this.#closed) return;
    this.#responses.push(response);
    if (this.#isBehind) {
      if (this.#responses.length > CLOSE_FACTOR * this.#maxOutstanding) this.#connection.close();
      return;
    }
    if (this.#flushing) return;
    this.#flushing = true;
    this.#options.clock.soon(() => this.#flush());
  }

  #flush(): void {
    this.#flushing = false;
    this.#isBehind = false;
    try {
      this.#sendFrames();
    } catch {
      // The value that `toPlain` has returned cannot be encoded.
      this.#connection.close();
    }
  }

  #sendFrames(): void {
    for (let frame = this.#nextFrame(); frame !== undefined; frame = this.#nextFrame()) {
      this.#connection.send(frame);
      if (this.#connection.bufferedBytes <= MAX_BUFFERED_BYTES) continue;
      this.#isBehind = true;
      return;
    }
  }

  #nextFrame(): Uint8Array | undefined {
    const next = this.#frames.next();
    if (next.done !== true) return next.value;
    if (this.#responses.length === 0) return undefined;
    this.#reportTimeline();
    this.#frames = encodeResponses(this.#responses);
    this.#responses = [];
    return this.#nextFrame();
  }

  /** Puts the progress of the log before the waiting responses. The answer to a long poll can show more than its index says. */
  #reportTimeline(): void {
    const { timeline } = this.#options;
    if (timeline === undefined) return;
    const index = Math.max(this.#index, timeline.index);
    if (index <= this.#reportedIndex) return;
    const marks = timeline.marksAfter(this.#reportedIndex);
    this.#responses.unshift({ type: "timeline", index, marks });
    this.#reportedIndex = index;
  }
}

function sharedStateOf(host: Pick<ClientHost<unknown>, "on">, clock: Clock): SharedState {
  const known = sharedStates.get(host);
  if (known !== undefined) return known;
  const connections: SharedState["connections"] = new Set();
  const [writes, reads] = [new TrafficMeter(clock), new TrafficMeter(clock)];
  const state = { connections, writes, reads, patient: new PatientCommands(clock) };
  sharedStates.set(host, state);
  host.on("members", () => {
    for (const connection of connections) connection.sendCluster();
  });
  return state;
}

function trafficOf({ writes, reads }: SharedState): Traffic {
  return {
    writes: writes.answered,
    writeMs: writes.totalMs,
    reads: reads.answered,
    readMs: reads.totalMs,
  };
}

/** Converts an exception of the state machine to a `RaftError`. */
function failureOf(cause: unknown): RaftError {
  if (isRaftError(cause)) return cause;
  return rejection("RAFT_QUERY_FAILED", `cannot read the state: ${messageOf(cause)}`, { cause });
}
