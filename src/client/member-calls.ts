/** Carries out the requests of one client to change members, each of them once, however often the client asks for it. */

import type { LogIndex } from "../core/types.ts";
import type { Clock, Timer } from "../interfaces/clock.ts";
import type { MemberChange, MembersChanged } from "../interfaces/members.ts";
import type { MemberAnswer, MemberRequest } from "./member-requests.ts";
import type { RemoteStatus } from "./status.ts";

/** The methods of a node that change members. */
export interface MemberHost {
  changeMembers(
    change: MemberChange,
    options: { signal: AbortSignal; repeated: boolean },
  ): Promise<MembersChanged>;
  cancelMemberChange(options: { signal: AbortSignal }): Promise<MembersChanged>;
  transferLeadership(target: string | undefined, options: { signal: AbortSignal }): Promise<void>;
  ready(options: { signal: AbortSignal }): Promise<void>;
  status(): RemoteStatus;
}

interface Answered {
  readonly index: LogIndex;
  readonly answer: MemberAnswer;
}

interface Call {
  readonly result: Promise<Answered>;
  readonly controller: AbortController;
}

/** Time in milliseconds after which a client learns that its call goes on. A client that hears nothing tries another node. */
const REPORT_AFTER_MS = 500;

/** Maximum number of calls per client. The oldest one is forgotten: the client no longer asks for it. */
const MAX_CALLS = 16;

export class MemberCalls {
  readonly #host: MemberHost;
  readonly #clock: Clock;
  readonly #calls = new Map<number, Call>();

  constructor(host: MemberHost, clock: Clock) {
    this.#host = host;
    this.#clock = clock;
  }

  /** Starts the call with this number, or waits for it again. Rejects with the error of the node. */
  async answer(number: number, request: MemberRequest): Promise<Answered> {
    const { result } = this.#calls.get(number) ?? this.#start(number, request);
    let timer: Timer | undefined;
    const report = new Promise<"pending">((resolve) => {
      timer = this.#clock.setTimer(REPORT_AFTER_MS, () => resolve("pending"));
    });
    try {
      const first = await Promise.race([result, report]);
      if (first !== "pending") this.#calls.delete(number);
      else {
        const { waitingFor, lastApplied } = this.#host.status();
        return { index: lastApplied, answer: { type: "pending", waitingFor } };
      }
      return first;
    } catch (error) {
      this.#calls.delete(number);
      throw error;
    } finally {
      timer?.cancel();
    }
  }

  /** Ends all waiting. Changes that have begun go on. */
  close(): void {
    for (const { controller } of this.#calls.values()) controller.abort();
    this.#calls.clear();
  }

  #start(number: number, request: MemberRequest): Call {
    const controller = new AbortController();
    const call = { result: this.#run(request, controller.signal), controller };
    // The client may ask for the result later, or never.
    call.result.catch(() => undefined);
    this.#calls.set(number, call);
    const [oldest] = this.#calls.keys();
    if (this.#calls.size > MAX_CALLS && oldest !== undefined) {
      this.#calls.get(oldest)?.controller.abort();
      this.#calls.delete(oldest);
    }
    return call;
  }

  async #run(request: MemberRequest, signal: AbortSignal): Promise<Answered> {
    switch (request.type) {
      case "change": {
        const { change, repeated } = request;
        return done(await this.#host.changeMembers(change as MemberChange, { signal, repeated }));
      }
      case "cancel":
        return done(await this.#host.cancelMemberChange({ signal }));
      case "ready":
        await this.#host.ready({ signal });
        return this.#present();
      case "transfer": {
        const { target, from } = request;
        const { id, role } = this.#host.status();
        const hasChanged = target === undefined && role === "leader" && id !== from;
        if (!hasChanged) await this.#host.transferLeadership(target, { signal });
        return this.#present();
      }
    }
  }

  #present(): Answered {
    const { lastApplied: index, members } = this.#host.status();
    return done({ index, members });
  }
}

function done({ index, members }: MembersChanged): Answered {
  return { index, answer: { type: "done", members } };
}
