/** A topic of a client. It copies each message to all queues that are subscribed. */

import { callRules } from "../../../client/calls.ts";
import type { Calls } from "../../../client/calls.ts";
import type { CallOptions } from "../../../client/options.ts";
import type { LogIndex } from "../../../core/types.ts";
import { rejection } from "../../../errors.ts";
import { checkOptions, format, throwIfInvalid } from "../../../util/check-options.ts";
import { orReject } from "../../../util/promises.ts";
import { queueRule } from "../../protocol/job-operations.ts";
import { proposeCommand } from "../calls.ts";
import { isRefusal, refusalError } from "../calls-refusals.ts";
import { jobOperation, messageRules } from "./operations.ts";
import type { MessageOptions } from "./operations.ts";
import type { JobIds } from "./operations-job-ids.ts";

/** Options for `publish`. */
export interface PublishOptions extends MessageOptions, CallOptions {}

/**
 * A topic, which all clients share. It exists without having been created. All calls reject with the same errors as a write.
 */
export class KvTopic<Data = unknown> {
  readonly name: string;
  readonly #calls: Calls;
  readonly #ids: JobIds;

  /** Use `KvClient.topic` instead. Throws `RAFT_INVALID_OPTION`. */
  constructor(calls: Calls, ids: JobIds, name: string) {
    throwIfInvalid(queueRule("the name of a topic", name));
    this.name = name;
    this.#calls = calls;
    this.#ids = ids;
  }

  /** Adds all later messages to a queue as jobs. Every process can call this. Rejects with `RAFT_INVALID_OPTION` beyond 100 queues. */
  subscribe(queue: string, options?: CallOptions): Promise<void> {
    return this.#subscribe(queue, true, options);
  }

  /** Ends the subscription of a queue. The jobs that it already has remain. */
  unsubscribe(queue: string, options?: CallOptions): Promise<void> {
    return this.#subscribe(queue, false, options);
  }

  /**
   * Adds a job with this data to each queue that is subscribed. The jobs have the same id. Rejects like `KvQueue.enqueue`. If one of the
   * queues is full, no queue gets a job.
   */
  publish(data: Data, options: PublishOptions = {}): Promise<{ readonly index: LogIndex }> {
    return orReject(() => {
      checkOptions(options, { ...callRules, ...messageRules });
      const { id, ...call } = options;
      const message = { type: "publish", topic: this.name, data, id } as const;
      const command = jobOperation(message, this.#ids);
      return proposeCommand(this.#calls, command, call, ({ status }, index) =>
        isRefusal(status) ? Promise.reject(refusalError(status)) : { index },
      );
    });
  }

  async #subscribe(queue: string, isSubscribed: boolean, options?: CallOptions): Promise<void> {
    throwIfInvalid(queueRule("the name of a queue", queue));
    const command = { type: "subscribe", topic: this.name, queue, isSubscribed } as const;
    await proposeCommand(this.#calls, command, options, ({ status }) => {
      if (status !== "full") return undefined;
      const text = `the topic ${format(this.name)} already has 100 queues`;
      return Promise.reject(rejection("RAFT_INVALID_OPTION", text));
    });
  }
}
