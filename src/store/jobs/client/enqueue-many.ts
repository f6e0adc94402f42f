/** Adds many jobs with few commands. Each command is small enough that other writes need not wait long for it. */

import {
  anything,
  callRules,
  checkOptions,
  must,
  throwIfInvalid,
  spreadable,
} from "../../../raft/util/check-options.ts";
import type { CallOptions } from "../../../raft/client/options.ts";
import type { LogIndex } from "../../../core/types.ts";
import { isRaftError, rejection } from "../../../raft/errors.ts";
import { encodeCommand } from "../../protocol/commands.ts";
import { invalidData } from "../../../raft/util/schemas.ts";
import type { EnqueueOperation } from "../protocol/job-operations.ts";
import { jobOperation, jobRules } from "../protocol/job-arguments.ts";
import type { Named } from "../protocol/define-queue.ts";
import type { JobIds, JobOptions } from "../protocol/job-arguments.ts";
import type { JobState, OperationResult } from "../../protocol/results.ts";
import { refusedJobError, partialFailure, type StoreCalls } from "../../client/calls.ts";
import { atLimit } from "../../../raft/util/bounds.ts";

/** A job for `enqueueMany`. */
export interface NewJob<Data = unknown> extends JobOptions {
  readonly data: Data;
}

/** The result of `enqueue`. */
export interface EnqueueResult {
  /** The job's id: the `id` option if it was given, or else a generated unique id. A job that was replaced keeps its id. */
  readonly id: string;
  /** Log index at which the queue has accepted the job. */
  readonly index: LogIndex;
  /** `"exists"` if the queue already has this job, so nothing was added. For `"replaced"`, see `JobOptions.replace`. */
  readonly status: "added" | "exists" | "replaced";
  /** The state of the job that exists. Only set if the status is `"exists"`. */
  readonly state?: JobState;
}

/** Converts the result of an `enqueue` with this id that has succeeded. */
export function enqueuedOf(id: string, index: LogIndex, result: OperationResult): EnqueueResult {
  if (result.status === "exists")
    return { id, index, status: "exists", state: result.state as JobState };
  if (result.status === "replaced") return { id: result.id as string, index, status: "replaced" };
  return { id, index, status: "added" };
}

const newJobRules = { data: anything, ...jobRules };

/** See `Queue.enqueueMany`. */
export async function enqueueMany(
  {
    calls,
    ids,
    queue,
  }: { readonly calls: StoreCalls; readonly ids: JobIds; readonly queue: Named },
  jobs: readonly NewJob[],
  options: CallOptions,
): Promise<readonly EnqueueResult[]> {
  throwIfInvalid(must("an array", Array.isArray)("the jobs", jobs));
  checkOptions(options, callRules);
  const added: EnqueueResult[] = [];
  try {
    for (const then of partsOf(queue, jobs, ids, calls.bounds)) {
      const command = { type: "transaction", when: [], then, else: [] } as const;
      const { index, result } = await calls.call(command, options);
      if (result.status === "aborted")
        throw refusedJobError(then[result.failedAt] as EnqueueOperation, result.cause);
      for (const [at, { id }] of then.entries())
        added.push(enqueuedOf(id, index, result.results[at] as OperationResult));
    }
    return added;
  } catch (cause) {
    if (added.length === 0) throw cause;
    throw partialFailure(`the first ${added.length} of ${jobs.length} jobs were added`, cause);
  }
}

/** Checks all jobs, and returns the operations of each command. */
function partsOf(
  queue: Named,
  jobs: readonly NewJob[],
  ids: JobIds,
  { itemsPerPart, enqueuedBytes }: StoreCalls["bounds"],
): EnqueueOperation[][] {
  const parts: EnqueueOperation[][] = [];
  let bytes = 0;
  for (const [at, job] of jobs.entries()) {
    try {
      checkOptions(job, newJobRules);
      const operation = jobOperation(
        { ...spreadable(job, newJobRules), type: "enqueue", queue },
        ids,
      );
      const { length } = encodeCommand(operation);
      const last = parts.at(-1);
      const fits =
        last !== undefined &&
        !atLimit("itemsPerPart", last.length >= itemsPerPart) &&
        !atLimit("enqueuedBytes", bytes + length > enqueuedBytes);
      if (fits) last.push(operation);
      else parts.push([operation]);
      bytes = fits ? bytes + length : length;
    } catch (error) {
      if (!isRaftError(error)) throw error;
      const text = `jobs[${at}]: ${error.message}`;
      throw error.issues ? invalidData(text, error.issues) : rejection(error.code, text);
    }
  }
  return parts;
}
