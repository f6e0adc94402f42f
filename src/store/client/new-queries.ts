/**
 * Runs a query on the caller's own member if the release in force lacks it. With `embed`, a machine is deployed together with its callers,
 * so that member has the code. The query is a linearizable read, which satisfies each consistency.
 */

import { queryBytes } from "../../raft/client/calls.ts";
import type { Accept, Calls } from "../../raft/client/calls.ts";
import { connectOnce } from "../../raft/client/member-connection.ts";
import type { MemberConnection } from "../../raft/client/member-connection.ts";
import type { CallOptions, ReadOptions } from "../../raft/client/options.ts";
import { isRaftError, rejection } from "../../raft/errors.ts";
import type { DoneResponse } from "../../raft/protocol/responses.ts";
import { statusFrom } from "../../raft/protocol/status.ts";
import { Scope } from "../../raft/util/scope.ts";

export class NewQueries {
  readonly #calls: Calls;
  readonly #address: string;
  /** The connection to the own member, once a call has needed it. The client's other calls must stay with the leader. */
  #connection: Promise<MemberConnection> | undefined;

  /** `address` is the address of the caller's own member. */
  constructor(calls: Calls, address: string) {
    this.#calls = calls;
    this.#address = address;
  }

  /** Like `Calls.read`. Rejects with the leader's refusal if the own member lacks the query, too, or cannot read. */
  read<Value>(query: unknown, accept: Accept<Value>, options?: ReadOptions): Promise<Value> {
    const startedAt = this.#calls.settings.clock.now();
    return this.#calls.read(query, accept, options).catch(async (refusal: unknown) => {
      if (
        !isRaftError(refusal, "RAFT_OTHER_RELEASE") &&
        !isRaftError(refusal, "RAFT_INVALID_COMMAND")
      )
        throw refusal;
      const done = await this.#ask(query, options, startedAt).catch((error: unknown) => {
        throw isRaftError(error, "RAFT_NOT_LEADER") ? refusal : error;
      });
      if (done === undefined) throw refusal;
      return accept(done.index, done.value);
    });
  }

  /** Like `#send`, within the limits of a call. */
  async #ask(query: unknown, options: CallOptions | undefined, startedAt: number) {
    const { clock, timeoutMs: usual } = this.#calls.settings;
    const { signal, timeoutMs = usual } = options ?? {};
    const late = `no answer from the member at ${this.#address} within ${timeoutMs} ms`;
    const call = new Scope(clock)
      .endWith(this.#calls.closing, () => rejection("RAFT_STOPPED", "the client was closed"))
      .endWith(signal, (cause) => rejection("RAFT_ABORTED", "the call was aborted", { cause }))
      .endAfter(Math.max(0, startedAt + timeoutMs - clock.now()), () =>
        rejection("RAFT_TIMEOUT", late),
      );
    try {
      // The member may have restarted since the last query, which has ended the connection.
      const send = () => call.race(this.#send(queryBytes(query)));
      return (await send()) ?? (await send());
    } finally {
      call.dispose();
    }
  }

  /** Resolves with `undefined` if the connection has failed. Rejects with the error of the member. */
  async #send(query: Uint8Array): Promise<DoneResponse | undefined> {
    const opening = (this.#connection ??= this.#connect());
    const connection = await opening.catch(() => undefined);
    const done = await connection?.request({ type: "read", query }).catch((error: unknown) => {
      if (isRaftError(error, "RAFT_CONNECTION_LOST") || isRaftError(error, "RAFT_TIMEOUT"))
        return undefined;
      throw error;
    });
    if (done === undefined && this.#connection === opening) {
      this.#connection = undefined;
      connection?.close();
    }
    return done;
  }

  async #connect(): Promise<MemberConnection> {
    const { settings, closing, cluster } = this.#calls;
    const connection = await connectOnce(this.#address, settings, closing, true);
    try {
      const { clusterUid } = statusFrom((await connection.request({ type: "status" })).value);
      if (clusterUid === cluster.uid) return connection;
      throw rejection("RAFT_WRONG_CLUSTER", "the member does not belong to the client's cluster");
    } catch (error) {
      connection.close();
      throw error;
    }
  }
}
