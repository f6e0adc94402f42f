/**
 * The calls of a client, with checks of their arguments. `RaftClient` and `Client` both use this class, with different forms
 * of commands, queries and answers.
 */

import type { RaftError } from "../errors.ts";
import type { LogIndex, Confirmation } from "../../core/types.ts";
import type { Logger } from "../interfaces/logger.ts";
import { limitSize, MAX_QUERY_BYTES } from "../protocol/requests.ts";
import { callRules, checkOptions, readRules, type Rules } from "../util/check-options.ts";
import { warnOfJsonBug } from "../util/logging.ts";
import { BOUNDS, type Bounds } from "../util/bounds.ts";
import { Dispatcher } from "./dispatcher.ts";
import { KnownCluster } from "./known-cluster.ts";
import { ReadRequest, WriteRequest } from "./operation.ts";
import type { AcceptInCall, OperationRequest, WriteConditions } from "./operation.ts";
import { clientSettingsOf } from "./options.ts";
import type { CallOptions, ClientSettings, ConnectOptions, ReadOptions } from "./options.ts";
import { MAX_COMMAND_BYTES } from "../protocol/responses.ts";

/**
 * Converts the answer of a node. If it throws, the answer is invalid: the client closes the connection and repeats the call
 * at another node. If it returns a rejected promise, the call rejects.
 */
export type Accept<Value> = (index: LogIndex, value: unknown) => Value | Promise<Value>;

export const READ_TYPES = {
  linearizable: "read",
  lease: "lease-read",
  local: "local-read",
} as const;

const NO_OPTIONS: CallOptions = {};
const NO_CONDITIONS: WriteConditions = {};

/** Checks the arguments of a client's calls and passes the calls to the dispatcher. An invalid argument makes a method throw. */
export class Calls {
  readonly settings: ClientSettings;
  readonly #cluster = new KnownCluster();
  readonly #dispatcher: Dispatcher;
  readonly #closing = new AbortController();

  /** Creates the calls of one client. The first three arguments are passed to `clientSettingsOf`. */
  constructor(
    options: ConnectOptions,
    moreRules: Rules = {},
    fixedName?: string,
    bounds: Bounds = BOUNDS,
  ) {
    this.settings = clientSettingsOf(options, moreRules, fixedName);
    warnOfJsonBug((options as { logger?: Logger }).logger);
    this.#dispatcher = new Dispatcher(this.settings, this.#cluster, bounds);
  }

  /** Id of the log that the client follows, or `""` until a cluster has answered. It changes if the cluster is replaced or rolled back. */
  get timeline(): string {
    return this.#cluster.timeline;
  }

  /** The cluster that has answered last. */
  get cluster(): Readonly<
    Pick<KnownCluster, "uid" | "rollback" | "timelineChanges" | "fingerprintAt">
  > {
    return this.#cluster;
  }

  /** Whether any member has ever answered. If not, the addresses may be wrong. */
  get hasAnswered(): boolean {
    return this.#cluster.hasAnswered;
  }

  /** Whether a new call would wait behind no other one. */
  get isIdle(): boolean {
    return this.#dispatcher.isIdle;
  }

  /** Aborts when the client is closed. */
  get closing(): AbortSignal {
    return this.#closing.signal;
  }

  /**
   * Sends a command, which must not be changed afterwards. `options` are checked against `rules`. Rejects with `RAFT_OWNERSHIP_LOST` if the current
   * timeline differs from `conditions.timeline`.
   *
   * @internal
   */
  propose<Value>(
    command: Uint8Array | string,
    accept: AcceptInCall<Value>,
    options: CallOptions = NO_OPTIONS,
    rules: Rules = callRules,
    conditions: WriteConditions = NO_CONDITIONS,
  ): Promise<Value> {
    const request = new WriteRequest(command, conditions);
    limitSize("command", request, MAX_COMMAND_BYTES);
    if (options !== NO_OPTIONS) checkOptions(options, rules);
    return this.#dispatcher.run(request, accept, options);
  }

  /** Sends a query, which must be plain data. A `confirmation` is for a linearizable read, and must be newer than the call. */
  read<Value>(
    query: unknown,
    accept: Accept<Value>,
    options: ReadOptions = NO_OPTIONS,
    confirmation?: Confirmation,
  ): Promise<Value> {
    if (options !== NO_OPTIONS) checkOptions(options, readRules);
    const type = READ_TYPES[options.consistency ?? this.settings.consistency];
    const request = new ReadRequest(type, query, false);
    request.confirmation = confirmation;
    return this.#dispatcher.run(request, accept, options);
  }

  /**
   * Sends a query that may wait for a change. By default the call has no time limit, and moves from member to member until it gets an
   * answer. If no member has ever answered this client, the call rejects after the client's `timeoutMs`. Rejects with `RAFT_OWNERSHIP_LOST` if the
   * current timeline differs from `timeline`.
   *
   * Unlike a local read, a local poll sees everything that this client has seen, and leaves a member that is cut off from the others.
   */
  poll<Value>(
    query: unknown,
    accept: Accept<Value>,
    { signal, timeoutMs = Infinity, consistency = "linearizable" }: ReadOptions,
    timeline?: string,
  ): Promise<Value> {
    const request = new ReadRequest(READ_TYPES[consistency], query, true, timeline);
    const send = (): Promise<Value> => this.#dispatcher.run(request, accept, { signal, timeoutMs });
    // If the addresses are wrong, the caller would wait forever.
    if (timeoutMs === Infinity && !this.hasAnswered)
      return this.run({ type: "status" }, () => undefined, { signal }).then(send);
    return send();
  }

  /** Makes a call that does not concern the state machine. */
  run<Value>(
    request: Exclude<OperationRequest, WriteRequest | ReadRequest>,
    accept: Accept<Value>,
    options: CallOptions = {},
  ): Promise<Value> {
    checkOptions(options, callRules);
    if (request.type === "members") limitSize("change", request.query, MAX_QUERY_BYTES);
    return this.#dispatcher.run(request, accept, options);
  }

  async close(reason?: RaftError): Promise<void> {
    this.#closing.abort();
    await this.#dispatcher.close(reason);
  }
}
