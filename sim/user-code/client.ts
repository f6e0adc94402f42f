/**
 * A simulated client for any state machine. It finds the leader, follows redirects, and retries rejected requests. It
 * never retries a command with an unknown outcome, because without a session the command could take effect twice.
 */

import { RaftError, rejection } from "../../src/raft/errors.ts";
import type { LeaderHint, RaftErrorCode } from "../../src/raft/errors.ts";
import type { ClientLink, Connection } from "../../src/raft/interfaces/transport.ts";
import type { SimClock } from "../simulator/engine/clock.ts";
import type { Rng } from "../simulator/util/random.ts";
import type { ClientPlan } from "../simulator/schedule/schedule.ts";
import type { Request } from "./operation.ts";
import { numberIn, requestFrame, type Exchange, type Reply } from "./state-machine/connection.ts";

export interface CustomClientParts {
  readonly link: ClientLink;
  readonly clock: SimClock;
  readonly exchange: Exchange;
  readonly rng: Rng;
  readonly plan: ClientPlan;
  readonly addresses: readonly string[];
}

export type Done = Extract<Reply, { type: "done" }>;

/** The result of one attempt. `"unsent"`: the request did not reach a member. `"lost"`: the outcome is unknown. */
type Attempt = Reply | { readonly type: "unsent" | "lost" };

/** Errors that retrying cannot resolve. */
const PERMANENT_ERRORS: readonly RaftErrorCode[] = [
  "RAFT_TOO_LARGE",
  "RAFT_INVALID_COMMAND",
  "RAFT_INVALID_OPTION",
  "RAFT_VERSION_MISMATCH",
  "RAFT_QUERY_FAILED",
  "RAFT_COMMAND_FAILED",
];

/** Maximum delay between two attempts. The delay doubles after each attempt. */
const MAX_DELAY_MS = 400;

export class CustomClient {
  readonly #parts: CustomClientParts;
  #leader: LeaderHint | undefined;

  constructor(parts: CustomClientParts) {
    this.#parts = parts;
  }

  /**
   * Sends a request until it succeeds or `deadlineMs` has passed. Rejects with a `RaftError`: see `isCausedByFaults`.
   */
  async call(request: Request, deadlineMs: number): Promise<Done> {
    const { clock, plan, rng, addresses } = this.#parts;
    const endMs = clock.now() + deadlineMs;
    let cause: RaftError | undefined;
    let waitMs = plan.retryBaseMs;
    for (;;) {
      const leftMs = endMs - clock.now();
      if (leftMs <= 0) {
        const text = `no member accepted the request within ${deadlineMs} ms`;
        throw rejection("RAFT_TIMEOUT", text, { cause });
      }
      const address = this.#leader?.address ?? rng.pick(addresses);
      const timeoutMs = Math.min(plan.attemptTimeoutMs, leftMs);
      const attempt = await this.#attempt(request, address, timeoutMs);
      if (attempt.type === "done") return attempt;
      const leader = attempt.type === "failed" ? attempt.error.leader : undefined;
      if (attempt.type === "failed") {
        const { error } = attempt;
        const isUnknown = request.type === "propose" && error.outcome === "unknown";
        if (isUnknown || PERMANENT_ERRORS.includes(error.code)) throw error;
        cause = error;
      } else if (attempt.type === "lost" && request.type === "propose") {
        const text = "the member did not answer the request";
        throw new RaftError("RAFT_CONNECTION_LOST", text, { outcome: "unknown" });
      }
      // Follow a new hint to the leader without a delay.
      const isNew = leader !== undefined && leader.address !== address;
      this.#leader = leader;
      if (isNew) continue;
      await this.sleep(waitMs + rng.below(waitMs));
      waitMs = Math.min(2 * waitMs, MAX_DELAY_MS);
    }
  }

  sleep(ms: number): Promise<void> {
    const { clock } = this.#parts;
    return new Promise((resolve) => void clock.setTimer(ms, resolve));
  }

  #attempt(request: Request, address: string, timeoutMs: number): Promise<Attempt> {
    const { link, clock, exchange } = this.#parts;
    const number = exchange.open(request);
    const giveUp = new AbortController();
    return new Promise((resolve) => {
      let connection: Connection | undefined;
      let isOver = false;
      const end = (): void => {
        if (isOver) return;
        isOver = true;
        timer.cancel();
        const reply = exchange.close(number);
        resolve(reply ?? { type: connection === undefined ? "unsent" : "lost" });
        if (connection === undefined) giveUp.abort();
        else connection.close();
      };
      const timer = clock.setTimer(timeoutMs, end);
      const onFrame = (frame: Uint8Array): void => {
        if (numberIn(frame) === number) end();
      };
      link.connect(address, { onFrame, onClose: end }, giveUp.signal).then((opened) => {
        if (isOver) return opened.close();
        connection = opened;
        opened.send(requestFrame(number, request));
      }, end);
    });
  }
}

/** Whether simulated faults can explain this error. Otherwise the request itself is invalid. */
export function isCausedByFaults({ code }: RaftError): boolean {
  return !PERMANENT_ERRORS.includes(code);
}
