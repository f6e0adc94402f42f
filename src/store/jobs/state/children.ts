/**
 * The children of workflows. The command that records a child also adds its job, and the command that ends this job also appends its outcome
 * to the journal of the parent. So a child is added once, and its result does not depend on how long its queue keeps it.
 */

import { atLimit } from "../../../raft/util/bounds.ts";
import { format } from "../../../raft/util/format.ts";
import type { Steps } from "../../../raft/util/promises.ts";
import { fullQueueText, type EnqueueOperation } from "../protocol/job-operations.ts";
import { recordedError } from "../protocol/journals.ts";
import type { JournalEntry, NewEntry, ParentLink } from "../protocol/journals.ts";
import type { Moment } from "../../state/moment.ts";
import type { UndoableTables } from "../../state/undoable-tables.ts";
import { refusalBy } from "./capacity.ts";
import type { DeadLetters } from "./dead-letters.ts";
import type { Ending } from "./finished.ts";
import type { Intake } from "./enqueue.ts";
import type { Journals } from "./journals.ts";
import { keyOfJob, type Job, type JobRecords } from "./records.ts";

/** The parts of `Jobs` that children use. */
interface Context {
  readonly tables: UndoableTables;
  readonly records: JobRecords;
  readonly deadLetters: DeadLetters;
  readonly journals: Journals;
  readonly intake: Intake;
  readonly wallTime: { at(time: number): number | undefined };
  readonly cancel: (job: Name, moment: Moment) => unknown;
}

type Name = Pick<Job, "queue" | "id">;

/** A job or a dead letter. */
type Relative = Readonly<Pick<Job, "key" | "journal" | "parent">>;

type Ancestor = Pick<Job, "queue" | "key">;

export class Children {
  readonly #context: Context;

  constructor(context: Context) {
    this.#context = context;
  }

  /** Appends the entries of a running job, and adds or cancels the children that they name. The caller must not hold a draft. */
  *record(jobKey: string, entries: readonly NewEntry[], moment: Moment): Steps {
    const { tables, records, journals, cancel } = this.#context;
    const line = this.#lineOf(records.jobs.read(jobKey));
    const fullQueues = new Set<string>();
    for (const given of entries) {
      const { kind, type, job, child } = given;
      const isNew = kind === "child" && job !== undefined;
      // After a queue was full, its later children are skipped to keep their order. The worker sends them again.
      if (isNew && fullQueues.has(job.queue)) continue;
      const entry: NewEntry = isNew ? this.#start(jobKey, line, given, job, moment) : given;
      if (isNew && entry.type === "retried") {
        fullQueues.add(job.queue);
        // An entry for each further try would fill the journal.
        if (type === "retried") continue;
      }
      const { id } = journals.record(records.jobs.linked(jobKey), [entry], moment.time);
      // The child may have ended meanwhile, and another job may have its id.
      if (type === "cancelling" && child && this.#find(child)?.parent?.journal === id)
        cancel(child, moment);
      yield tables.makeRoom();
    }
  }

  /** Adds a child if that is possible. Returns the entry that says what has happened. */
  #start(
    jobKey: string,
    line: readonly Ancestor[],
    { kind, name, child: given }: NewEntry,
    job: EnqueueOperation,
    moment: Moment,
  ): NewEntry {
    const { tables, records, journals, intake } = this.#context;
    const refuse = (code: "RAFT_INVALID_COMMAND" | "RAFT_ID_IN_USE", why: string): NewEntry => {
      const error = recordedError(code, `the child ${format(name)} cannot start, because ${why}`);
      return { kind, name, type: "failed", error };
    };
    if (atLimit("ancestors", line.length > tables.bounds.ancestors))
      return refuse("RAFT_INVALID_COMMAND", "it has over 100 ancestors: use flow.restart to loop");
    const inQueue = line.filter(({ queue }) => queue === job.queue);
    if (job.key !== undefined && inQueue.some(({ key }) => key === job.key))
      return refuse("RAFT_INVALID_COMMAND", `an ancestor holds its key ${format(job.key)}`);
    const owner = records.jobs.linked(jobKey);
    const head = journals.open(owner);
    const { queue, id } = owner;
    const parent = { queue, id, name, journal: head.id };
    // A child may exceed the limit of an ancestor's queue. Otherwise a queue that is full of waiting parents would be stuck forever.
    const isStuck = inQueue.length > 0 && refusalBy(records.queues.get(job.queue)) !== undefined;
    const mayExceed = isStuck && !(head.surplus && this.#find(head.surplus));
    // The excess needs a bound, because a child can end before its own children. The bound rises with the depth, so the deepest child fits.
    const extra = mayExceed ? inQueue.length * tables.bounds.surplusJobs : 0;
    const group = job.group ?? owner.group;
    const result = intake.enqueue({ ...job, group, replace: undefined, parent }, moment, extra);
    if (result.status === "full") {
      atLimit("surplusJobs", mayExceed);
      const error = recordedError("RAFT_LIMIT_REACHED", fullQueueText(job, result));
      return { kind, name, type: "retried", error };
    }
    if (result.status !== "added") {
      const why = `the queue ${format(job.queue)} already has a job with the id ${format(job.id)}`;
      return refuse("RAFT_ID_IN_USE", why);
    }
    if (mayExceed) head.surplus = { queue: job.queue, id: job.id };
    head.children = (head.children ?? 0) + 1;
    const child = { queue: job.queue, id: job.id, hasUndo: given?.hasUndo };
    return { kind, name, type: "started", child };
  }

  /** Tells the parent of a job that this job has ended for good. `ending` is `undefined` if it was deleted. */
  onEnd({ parent: link, journal }: Relative, ending: Ending | undefined, moment: Moment): void {
    if (link === undefined || this.#parentOf(link) === undefined) return;
    const { tables, records, deadLetters, journals, wallTime, intake } = this.#context;
    const [jobKey, { time }] = [keyOfJob(link.queue, link.id), moment];
    const dead = deadLetters.open(link.queue, link.id);
    const ended = outcomeOf(link, ending, ending?.error ?? journal?.cause);
    const outcome = { name: link.name, ...ended, wallTime: wallTime.at(time) };
    const head = journals.addOutcome(dead?.letter ?? records.jobs.linked(jobKey), outcome, time);
    dead?.save();
    // A parent with a long journal wakes after a delay. Otherwise it would replay the journal for each of thousands of children.
    const isLarge = atLimit("promptEntries", head.length > tables.bounds.promptEntries);
    const canWait = isLarge && ended.type === "done" && head.children !== 0;
    intake.wake(jobKey, link.journal, moment, canWait ? Math.ceil(head.length / 5) : 0);
  }

  /** Lets the parent of a job show why this job is a dead letter or, without a `reason`, that it is no longer dead. */
  showDeath({ parent: link }: Relative, reason: string | undefined): void {
    if (link === undefined || this.#parentOf(link) === undefined) return;
    const start = deathOf(link.name, "");
    const text = reason && deathOf(link.name, reason);
    const parent = this.#context.records.jobs.open(keyOfJob(link.queue, link.id));
    if (parent !== undefined && (text || parent.error?.startsWith(start))) parent.error = text;
  }

  /** Returns a job and those of its ancestors that can still wait for it. `#start` keeps this list short. */
  #lineOf(job: Readonly<Job>): readonly Ancestor[] {
    const line = [{ queue: job.queue, key: job.key }];
    for (let link = job.parent, found; link && (found = this.#parentOf(link)); link = found.parent)
      line.push({ queue: link.queue, key: found.key });
    return line;
  }

  /** Returns `undefined` if the parent has ended or restarted. */
  #parentOf(link: ParentLink): Relative | undefined {
    const found = this.#find(link);
    return found?.journal?.id === link.journal ? found : undefined;
  }

  #find({ queue, id }: Name): Relative | undefined {
    const { records, deadLetters } = this.#context;
    return records.jobs.get(keyOfJob(queue, id)) ?? deadLetters.find(queue, id)?.[1];
  }
}

/** Returns an entry of a journal as people see it: the entry of a child that is a dead letter says why. */
export function withDeath(
  entry: JournalEntry,
  journal: number,
  letters: DeadLetters,
): JournalEntry {
  if (entry.kind !== "child" || entry.child === undefined) return entry;
  const { parent, reason = "" } = letters.find(entry.child.queue, entry.child.id)?.[1] ?? {};
  if (parent?.journal !== journal || parent.name !== entry.name) return entry;
  return { ...entry, error: recordedError("RAFT_JOB_FAILED", deathOf(entry.name, reason)) };
}

function deathOf(name: string, reason: string): string {
  return `the child ${format(name)} is a dead letter: ${reason}`;
}

function outcomeOf({ name }: ParentLink, ending: Ending | undefined, cause: string | undefined) {
  const { state = "deleted", result: value, resultProblem } = ending ?? {};
  const child = `the child ${format(name)}`;
  if (state === "done") {
    const text = `${child} is done, but has no result: ${resultProblem}`;
    const error = resultProblem === undefined ? undefined : recordedError("RAFT_NO_RESULT", text);
    return { type: "done", value, error } as const;
  }
  const text = `${child} was ${state}${cause === undefined ? "" : `: ${cause}`}`;
  return { type: "failed", error: recordedError("RAFT_JOB_FAILED", text) } as const;
}
