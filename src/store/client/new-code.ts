/**
 * Runs a query or a command on the caller's own member if the leader lacks it. With `embed`, a machine is deployed together with its callers,
 * so during a deployment that member has the new code before the leader has it. It is often a learner, so it cannot become the leader.
 *
 * A query is a linearizable read, which satisfies each consistency. A command takes three steps:
 *
 * 1. The leader answers the call with "not-yet", and the reason "draft".
 * 2. The own member runs the command without any effect, and returns its reads and writes as a draft.
 * 3. The client makes a new call with the draft. The leader proposes the writes if it reads the same values, and otherwise answers as in 1.
 *
 * Each answer passes the log, and the session keeps it. So no copy of a call can take effect after the client has made the next call.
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
import { notYetIn } from "../protocol/machine-calls.ts";
import type { CallAnswer } from "../protocol/machine-calls.ts";
import type { MachineCalls, MachineCommand } from "./calls.ts";
import { Turns } from "./turns.ts";
import type { Place } from "./turns.ts";

/** Maximum number of drafts that a call sends without a pause. */
const MAX_DRAFTS = 4;

export class NewCode implements MachineCalls {
  readonly #calls: Calls;
  readonly #address: string;
  readonly #turns: Turns;
  /** The connection to the own member, once a call has needed it. The client's other calls must stay with the leader. */
  #connection: Promise<MemberConnection> | undefined;

  /** `address` is the address of the caller's own member. */
  constructor(calls: Calls, address: string) {
    this.#calls = calls;
    this.#address = address;
    this.#turns = new Turns(calls.settings.clock);
  }

  /** Like `Calls.read`. Rejects with the leader's refusal if the own member lacks the query, too, or cannot read. */
  read<Value>(query: unknown, accept: Accept<Value>, options?: ReadOptions): Promise<Value> {
    const startedAt = this.#calls.settings.clock.now();
    return this.#calls.read(query, accept, options).catch(async (refusal: unknown) => {
      if (!isRaftError(refusal, "RAFT_INVALID_COMMAND")) throw refusal;
      const done = await this.#ask(query, options, startedAt).catch((error: unknown) => {
        throw isRaftError(error, "RAFT_NOT_LEADER") ? refusal : error;
      });
      if (done === undefined) throw refusal;
      return accept(done.index, done.value);
    });
  }

  /** If the result still asks for a draft, the caller repeats the call after a pause. */
  readonly call: MachineCalls["call"] = async (command, options, send) => {
    const { clock, timeoutMs } = this.#calls.settings;
    const startedAt = clock.now();
    let last = await send({ canDraft: true, ...command }, options);
    const leftMs = () => Math.max(0, startedAt + (options?.timeoutMs ?? timeoutMs) - clock.now());
    let place: Place | undefined;
    try {
      for (let drafts = 0; drafts < MAX_DRAFTS; drafts += 1) {
        const { reason, key } = notYetIn(last.result) ?? {};
        if (reason !== "draft") break;
        // Calls that conflict on a key take turns. Otherwise they would read the same value again, and only one would succeed.
        if (key !== undefined && key !== place?.key) {
          this.#turns.leave(place);
          place = this.#turns.join(key, options?.signal, leftMs());
          await place.wait.ended();
        }
        const next = await this.#withDraft(command, options, startedAt);
        const restMs = leftMs();
        if (next === undefined || restMs < 1) break;
        last = await send(next, { ...options, timeoutMs: restMs });
      }
      return last;
    } finally {
      this.#turns.leave(place);
    }
  };

  /** Returns the command to send next, or `undefined` if the member cannot make a draft now. */
  async #withDraft(command: MachineCommand, options: CallOptions | undefined, startedAt: number) {
    const { machine, name, id: draftFor } = command;
    const query = { type: "call", machine, name, arguments: command.arguments, draftFor };
    try {
      const done = await this.#ask(query, options, startedAt);
      if (done === undefined) return undefined;
      const { draft, outcome } = done.value as Required<CallAnswer>;
      return { ...command, canDraft: true, draft: { ...draft, outcome } };
    } catch (error) {
      if (!isRaftError(error) || this.#calls.closing.aborted || options?.signal?.aborted)
        throw error;
      // The member lacks the command, or the arguments do not fit into a query. The leader's refusal also ends the attempt of a job.
      if (error.code === "RAFT_INVALID_COMMAND" || error.code === "RAFT_TOO_LARGE") return command;
      return undefined;
    }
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
