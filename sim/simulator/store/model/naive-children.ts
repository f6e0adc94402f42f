/** The part of the model of queues that has the children of workflows. It finds a parent by the id of its journal. */

import { format } from "../../../../src/raft/util/format.ts";
import type { StoreBounds } from "../../../../src/store/protocol/bounds.ts";
import { fullQueueText } from "../../../../src/store/jobs/protocol/job-operations.ts";
import type { EnqueueOperation } from "../../../../src/store/jobs/protocol/job-operations.ts";
import {
  recordedError,
  type JournalEntry,
  type NewEntry,
  type ParentLink,
} from "../../../../src/store/jobs/protocol/journals.ts";
import type { OperationResult } from "../../../../src/store/protocol/results.ts";
import type { Moment } from "../../../../src/store/state/moment.ts";
import type { NaiveJournal } from "./naive-journals.ts";

/** The parts of `NaiveJob` and `NaiveJobs` that children use. */
interface NaiveJob {
  readonly queue: string;
  readonly id: string;
  readonly key: string | undefined;
  readonly group: string | undefined;
  readonly parent?: ParentLink | undefined;
  journal: NaiveJournal | undefined;
  error?: string | undefined;
}

interface NaiveJobs {
  readonly jobs: readonly NaiveJob[];
  append(job: NaiveJob, added: readonly JournalEntry[]): NaiveJournal;
  enqueue(job: EnqueueOperation & Origin, moment: Moment): OperationResult;
  cancel(queue: string, id: string, moment: Moment): unknown;
  wake(job: NaiveJob, moment: Moment, delayMs: number): void;
  readonly promptEntries: number;
}

/** Says that a new job is a child, and by how many jobs its queue may exceed its limit. */
export interface Origin {
  readonly parent?: ParentLink;
  readonly extra?: number;
}

/** The way in which a job has ended for good. */
interface Fate {
  readonly state: "done" | "undone" | "cancelled" | "deleted";
  readonly result?: string | undefined;
  readonly resultProblem?: string | undefined;
}

/** Appends the entries of a worker, and adds or cancels the children that they name. */
export function record(
  model: NaiveJobs,
  job: NaiveJob,
  entries: readonly NewEntry[],
  bounds: StoreBounds,
  moment: Moment,
): void {
  const full: string[] = [];
  for (const { job: order, ...given } of entries) {
    const isNew = given.kind === "child" && order !== undefined;
    if (isNew && full.includes(order.queue)) continue;
    const entry: NewEntry = isNew ? start(model, job, given, order, bounds, moment) : given;
    if (isNew && entry.type === "retried") full.push(order.queue);
    if (isNew && entry.type === "retried" && given.type === "retried") continue;
    model.append(job, [{ ...entry, time: moment.time }]);
    const child = model.jobs.find(
      ({ queue, id }) => queue === given.child?.queue && id === given.child.id,
    );
    if (given.type === "cancelling" && child !== undefined && parentOf(model, child) === job)
      model.cancel(child.queue, child.id, moment);
  }
}

function start(
  model: NaiveJobs,
  job: NaiveJob,
  { kind, name, child }: NewEntry,
  order: EnqueueOperation,
  bounds: StoreBounds,
  moment: Moment,
): NewEntry {
  const refuse = (why: string, code?: "RAFT_ID_IN_USE"): NewEntry => {
    const text = `the child ${format(name)} cannot start, because ${why}`;
    return {
      kind,
      name,
      type: "failed",
      error: recordedError(code ?? "RAFT_INVALID_COMMAND", text),
    };
  };
  const line = [job];
  for (const each of line) line.push(...model.jobs.filter((one) => one === parentOf(model, each)));
  if (line.length > bounds.ancestors)
    return refuse("it has over 100 ancestors: use flow.restart to loop");
  const { queue, id, key } = order;
  if (key !== undefined && line.some((each) => each.queue === queue && each.key === key))
    return refuse(`an ancestor holds its key ${format(key)}`);
  const journal = model.append(job, []);
  const parent = { queue: job.queue, id: job.id, name, journal: journal.id };
  const group = order.group ?? job.group;
  const add = (extra: number) =>
    model.enqueue({ ...order, group, replace: false, parent, extra }, moment);
  let [result, { surplus }] = [add(0), journal];
  const hasSurplus = model.jobs.some(
    (each) => each.queue === surplus?.queue && each.id === surplus.id,
  );
  const generations = line.filter((each) => each.queue === queue).length;
  if (result.status === "full" && !hasSurplus)
    [result, surplus] = [add(generations * bounds.surplusJobs), { queue, id }];
  if (result.status === "full") {
    const error = recordedError("RAFT_LIMIT_REACHED", fullQueueText(order, result));
    return { kind, name, type: "retried", error };
  }
  if (result.status !== "added") {
    const why = `the queue ${format(queue)} already has a job with the id ${format(id)}`;
    return refuse(why, "RAFT_ID_IN_USE");
  }
  job.journal = { ...journal, surplus, children: (journal.children ?? 0) + 1 };
  return { kind, name, type: "started", child: { queue, id, hasUndo: child?.hasUndo } };
}

export function tellParent(model: NaiveJobs, job: NaiveJob, fate: Fate, moment: Moment): void {
  const parent = parentOf(model, job);
  if (parent === undefined || job.parent === undefined) return;
  const [{ name }, { state, result: value, resultProblem }] = [job.parent, fate];
  const cause = job.journal?.cause === undefined ? "" : `: ${job.journal.cause}`;
  const problem = state === "done" ? resultProblem : `was ${state}${cause}`;
  const [type, code, text] =
    state === "done"
      ? (["done", "RAFT_NO_RESULT", `is done, but has no result: ${problem}`] as const)
      : (["failed", "RAFT_JOB_FAILED", problem] as const);
  const error =
    problem === undefined ? undefined : recordedError(code, `the child ${format(name)} ${text}`);
  const outcome = { kind: "outcome", name, type, value, error, time: moment.time } as const;
  // The model compares only the fields that it has, and it does not have the wall time here.
  const journal = model.append(parent, [outcome as typeof outcome & { wallTime: undefined }]);
  parent.journal = { ...journal, children: (journal.children ?? 0) - 1 };
  const { length } = journal.entries;
  const canWait = length > model.promptEntries && type === "done" && journal.children !== 1;
  model.wake(parent, moment, canWait ? Math.ceil(length / 5) : 0);
}

/** Records why a child is a dead letter or, without a `reason`, that it is no longer dead. */
export function showDeath(model: NaiveJobs, job: NaiveJob, reason?: string): void {
  const parent = parentOf(model, job);
  if (parent === undefined || job.parent === undefined) return;
  const { name } = job.parent;
  const prefix = `the child ${format(name)} is a dead letter: `;
  const text = reason && prefix + reason;
  if (text || parent.error?.startsWith(prefix)) parent.error = text;
}

function parentOf({ jobs }: NaiveJobs, { parent }: NaiveJob): NaiveJob | undefined {
  return parent && jobs.find(({ journal }) => journal?.id === parent.journal);
}
