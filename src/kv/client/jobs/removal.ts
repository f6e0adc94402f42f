/** The calls that empty a queue, and that end everything that adds jobs to it. */

import type { CallOptions } from "../../../client/options.ts";
import type { ResultOf } from "../../protocol/commands.ts";
import type { StoreCalls } from "../calls.ts";
import { listSchedules, listSubscriptions } from "../lists.ts";

/** The result of `empty`. */
export interface KvEmptied {
  /** Number of waiting and delayed jobs that were deleted. */
  readonly deleted: number;
  /** Number of waiting and delayed jobs that remain, because they are sagas that have started a step. */
  readonly kept: number;
}

export async function emptyQueue(
  calls: StoreCalls,
  queue: string,
  withBegun: boolean,
  options: CallOptions | undefined,
): Promise<KvEmptied> {
  let [deleted, kept] = [0, 0];
  let next: ResultOf<"empty-queue">["next"];
  do {
    const { result } = await calls.call(
      { type: "empty-queue", queue, withBegun, ...next },
      options,
    );
    deleted += result.count;
    kept += result.kept;
    ({ next } = result);
  } while (next !== undefined);
  return { deleted, kept };
}

/** Deletes the subscriptions and the schedules of a queue. Returns whether it had any. */
export async function endSources(
  calls: StoreCalls,
  queue: string,
  options: CallOptions | undefined,
): Promise<boolean> {
  const isOwn = (source: { readonly queue: string }): boolean => source.queue === queue;
  const subscriptions = (await listSubscriptions(calls, options ?? {})).filter(isOwn);
  for (const { topic } of subscriptions)
    await calls.call({ type: "subscribe", topic, queue, isSubscribed: false }, options);
  const schedules = (await listSchedules(calls, options ?? {})).filter(isOwn);
  for (const { name } of schedules) await calls.call({ type: "delete-schedule", name }, options);
  return subscriptions.length + schedules.length > 0;
}
