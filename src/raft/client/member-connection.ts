/** Connections for single questions to one member, without sessions and retries. */

import { arrayFrom, malformed, naturalFrom, stringFrom } from "../codec/msgpack.ts";
import { rejection, type RaftError } from "../errors.ts";
import type { Clock } from "../interfaces/clock.ts";
import type { CapturedState } from "../interfaces/state-machine.ts";
import { encodeQuery, type RequestBody } from "../protocol/requests.ts";
import type { ClientResponse, DoneResponse } from "../protocol/responses.ts";
import { statusFrom, type RemoteStatus } from "../protocol/status.ts";
import { pause } from "../util/scope.ts";
import { ClientConnection } from "./connection.ts";
import type { ClientSettings } from "./options.ts";
import { readOnce } from "../util/read-once.ts";

/** Time in milliseconds between attempts to reach the leader directly while the client is connected through a relay. */
const DIRECT_EVERY_MS = 10_000;

interface Waiting {
  resolve(response: DoneResponse): void;
  reject(error: RaftError): void;
}

const PING: Waiting = { resolve: () => undefined, reject: () => undefined };

/** A connection for requests that must not be repeated on another one. */
export class MemberConnection {
  readonly #connection: ClientConnection<Waiting>;
  #lost: RaftError | undefined;

  /**
   * Opens a connection to `address`, without retries. Rejects with the link's error if that fails. A request on the connection rejects with
   * `RAFT_TIMEOUT` if its answer takes longer than `timeoutMs`. A request that waits on the member has no limit. With `isWatched`, pings
   * decide instead: each request rejects if the member no longer answers them, and gets much longer as long as it does.
   */
  static async open(
    address: string,
    { link, clock, timeoutMs }: Pick<ClientSettings, "link" | "clock" | "timeoutMs">,
    signal?: AbortSignal,
    isWatched: boolean = false,
  ): Promise<MemberConnection> {
    const opened = new MemberConnection(clock, timeoutMs, isWatched);
    const target = { address, firstStepMs: timeoutMs, stepMs: timeoutMs };
    await opened.#connection.open(link, target, signal);
    return opened;
  }

  private constructor(clock: Clock, timeoutMs: number, isWatched: boolean) {
    const events = {
      onResponse: (waiting: Waiting, response: ClientResponse): void => {
        if (waiting === PING) this.#connection.onAlive();
        else if (response.type === "done") waiting.resolve(response);
        else waiting.reject(response.error);
      },
      onSilence: (): void => {
        if (isWatched) this.#connection.send([{ owner: PING, body: { type: "status" } }]);
      },
      onFrameEnd: () => undefined,
      onCluster: () => undefined,
      onLost: (unanswered: readonly Waiting[], error: RaftError): void => {
        this.#lost = error;
        for (const waiting of unanswered) waiting.reject(error);
      },
    };
    this.#connection = new ClientConnection(events, clock, timeoutMs);
  }

  /** Sends a request and resolves with the response. Rejects if the member returns an error or the connection fails. */
  request(body: RequestBody): Promise<DoneResponse> {
    return new Promise((resolve, reject) => {
      if (this.#lost !== undefined) return reject(this.#lost);
      this.#connection.send([{ owner: { resolve, reject }, body }]);
    });
  }

  async status(): Promise<RemoteStatus> {
    return statusFrom((await this.request({ type: "status" })).value);
  }

  /** Sends a query. Throws like `encodeQuery`. */
  read(type: "read" | "lease-read" | "local-read", query: unknown): Promise<DoneResponse> {
    return this.request({ type, query: encodeQuery(query) });
  }

  /** Starts a backup. Closes the connection after a failure, or when the reading of the chunks ends. */
  async backup(isLocal: boolean = false): Promise<CapturedState> {
    const first: RequestBody = isLocal ? { type: "local-backup" } : { type: "backup", part: 0 };
    try {
      const { index, value } = await this.request(first);
      const [term, time, name, uid, logBytes] = arrayFrom(value);
      return {
        stateMachine: stringFrom(name),
        clusterUid: stringFrom(uid),
        index,
        term: naturalFrom(term),
        time: naturalFrom(time),
        logBytes: naturalFrom(logBytes),
        chunks: readOnce(this.#chunks(), () => this.close()),
      };
    } catch (error) {
      this.close();
      throw error;
    }
  }

  close(): void {
    this.#connection.close(rejection("RAFT_STOPPED", "the connection was closed"));
  }

  [Symbol.dispose](): void {
    this.close();
  }

  async *#chunks(): AsyncGenerator<Uint8Array> {
    try {
      for (let part = 1; ; part += 1) {
        const { value } = await this.request({ type: "backup", part });
        if (value === null) return;
        if (!(value instanceof Uint8Array)) throw malformed("part of a backup");
        yield value;
      }
    } finally {
      this.close();
    }
  }
}

/**
 * Tries `address` from time to time until a member answers there. Resolves with `true` if that member leads the cluster, and with `false`
 * if it does not, or if `signal` aborts.
 */
export async function reachesLeader(
  address: string,
  clusterUid: string,
  { link, clock, attemptTimeoutMs }: ClientSettings,
  signal: AbortSignal,
): Promise<boolean> {
  for (;;) {
    await pause(clock, DIRECT_EVERY_MS, signal);
    if (signal.aborted) return false;
    try {
      using connection = await MemberConnection.open(
        address,
        { link, clock, timeoutMs: attemptTimeoutMs },
        signal,
      );
      const status = await connection.status();
      return status.role === "leader" && status.clusterUid === clusterUid && !signal.aborted;
    } catch {
      // The relay is still needed.
    }
  }
}
