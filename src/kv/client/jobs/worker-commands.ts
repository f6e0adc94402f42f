/** Sends the commands and queries of a worker. */

import type { Calls } from "../../../client/calls.ts";
import { anything } from "../../../util/check-options.ts";
import type { KvCommand, ResultOf } from "../../protocol/commands.ts";
import type { ClaimedJob, EndResult, JobEnd, WorkerId } from "../../protocol/jobs.ts";
import { poll, proposeCommand } from "../calls.ts";
import type { WorkerCalls } from "./worker.ts";

const unlimited = { signal: anything, timeoutMs: anything };

export class WorkerCommands implements WorkerCalls {
  readonly #calls: Calls;

  constructor(calls: Calls) {
    this.#calls = calls;
  }

  work: WorkerCalls["work"] = (worker, queue, concurrency, signal) =>
    this.#propose({ type: "work", ...worker, queue, concurrency }, signal, ({ status }) => status);

  async claimed(
    worker: WorkerId,
    after: number,
    signal: AbortSignal,
  ): Promise<readonly ClaimedJob[] | undefined> {
    const query = { type: "worker", ...worker, after } as const;
    return (await poll(this.#calls, query, { signal }, this.#calls.timeline)).answer.jobs;
  }

  finish(
    worker: WorkerId,
    ends: readonly JobEnd[],
    signal: AbortSignal,
  ): Promise<readonly EndResult[]> {
    return this.#propose({ type: "finish", ...worker, ends }, signal, (result) => result.ends);
  }

  record(worker: WorkerId, claim: number, progress: string, signal: AbortSignal): Promise<boolean> {
    const command = { type: "record", ...worker, claim, progress } as const;
    return this.#propose(command, signal, ({ status }) => status === "ok");
  }

  leave(worker: WorkerId): Promise<void> {
    return proposeCommand(this.#calls, { type: "leave", ...worker }, {}, () => undefined);
  }

  /**
   * The command has no time limit. A second command after an unanswered one could not tell whether the first one has succeeded, but all
   * attempts to send the same command get the same result.
   */
  #propose<Command extends KvCommand, Value>(
    command: Command,
    signal: AbortSignal,
    valueOf: (result: ResultOf<Command["type"]>) => Value,
  ): Promise<Value> {
    const options = { signal, timeoutMs: Infinity };
    return proposeCommand(this.#calls, command, options, valueOf, unlimited);
  }
}
