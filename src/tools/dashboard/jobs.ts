/** Reads and changes queues, jobs and schedules for the page. */

import { valueFromJson } from "../../index.ts";
import type { JobPriority, JobState, Client, JobInfo, StepInfo, PlainValue } from "../../index.ts";
import { systemClock } from "../../raft/index.ts";
import { partsOf } from "../../store/client/client.ts";
import { JobLookups } from "../../store/jobs/client/lookups.ts";
import { listedQueue } from "../../store/client/lists.ts";
import type { QueryForJobs } from "../../store/jobs/protocol/jobs.ts";
import { holderOf } from "../../store/util/holders.ts";
import { SHOWN_STEPS, type Answers, type Job, type JobLine, type Page, type Step } from "./api.ts";
import { budget, CALL, cellOf, fillPage, jsonOf, shortened, Unchanged } from "./reading.ts";
import type { Fields } from "./reading.ts";

/** Time in milliseconds for which a search continues after it has found a job whose id equals the search text. */
const AFTER_EXACT_MS = 300;

/** Maximum number of attempts that the page shows for a step, and of waits that it shows in a list. */
const SHOWN = { attempts: 30, waits: 3 };

const MOVED_ON = "the state of the job has changed in the meantime";

export function listQueues(client: Client, fields: Fields): Promise<Answers["queues"]> {
  return listByName(fields, (after, limit) => readQueues(client, { after, limit }));
}

export function listSchedules(client: Client, fields: Fields): Promise<Answers["schedules"]> {
  return listByName(fields, async (after, limit) => {
    return (await callsOf(client).ask({ type: "schedules", after, limit }, CALL)).answer.schedules;
  });
}

/**
 * Returns a page of the jobs in a state, or in all states. `search` selects the jobs whose id, key, group, data or error contains the
 * search text. A job whose id equals the text always comes first, regardless of its state and the length of the queue.
 * `waitingFor` and `minWaitMs` select workflows as in `Queue.list`.
 */
export async function listJobs(client: Client, fields: Fields): Promise<Answers["jobs"]> {
  const name = fields.text("queue");
  const [state, search = "", after] = ["state", "search", "after"].map(fields.optional);
  const minWaitMs = Number(fields.optional("minWaitMs") ?? 0) || undefined;
  const waits = { waitingFor: fields.optional("waitingFor"), minWaitMs };
  const [queue] = await readQueues(client, { after: undefined, limit: 1, queue: name });
  const exact = search === "" ? undefined : await client.queue(name).get(search, CALL);
  const lookups = new JobLookups(partsOf(client).leases, name);
  // A member finds running, delayed or parked jobs only by reading all others, so the search ends when it has seen them all.
  let unseen =
    state === "running" || state === "delayed" || state === "parked"
      ? (queue?.[state] ?? 0)
      : Infinity;

  const read = async (position: string | undefined, limit: number): Promise<Page<JobInfo>> => {
    const selection = { state: state as JobState | undefined, ...waits, after: position, limit };
    const { jobs, next } = await lookups.partOfAll(selection, CALL);
    return { items: jobs, next: search === "" && (unseen -= jobs.length) <= 0 ? undefined : next };
  };
  const contains = matcherOf(search);
  const first = exact !== undefined && after === undefined ? [exact] : [];
  const matches = (job: JobInfo): boolean =>
    [job.id, job.key, job.group, job.error, jsonOf(job.data)].some(contains);
  const mayRead = budget(first.length === 0 ? undefined : AFTER_EXACT_MS);
  const from = after?.replace(/^!/, "");
  const { items, next } = await fillPage(from, read, search === "" ? undefined : matches, mayRead);
  // The exact match is shown first, so its second appearance in the list must be dropped, but only once: a cancelled job can have the same id and
  // state. The position of the next page begins with "!" while that second appearance is still to come.
  const ahead = after === undefined || after !== from ? exact : undefined;
  const twin = items.find((job) => job.id === ahead?.id && job.state === ahead.state);
  const lines = [...first, ...items.filter((job) => job !== twin)].map(lineOf);
  return { queue, items: lines, next: next && ahead && !twin ? `!${next}` : next };
}

export async function readJob(client: Client, { text, optional }: Fields): Promise<Answers["job"]> {
  const job = await client.queue(text("queue")).get(text("id"), CALL);
  if (job === undefined) return { job };
  const { state, resultProblem, error, stack, attempts, key, group, priority, host } = job;
  const [Added, Due, Started, Ended] = [job.addedAt, job.dueAt, job.startedAt, job.endedAt].map(
    (date) => date?.getTime(),
  );
  const [progress, result] = [job.progress, job.result].map((value) =>
    value === undefined ? undefined : jsonOf(value),
  );
  const values = { data: jsonOf(job.data), progress, result, resultProblem };
  const failures = job.failures.map((failure) => ({ ...failure, at: failure.at.getTime() }));
  const process = host === undefined ? undefined : holderOf(host, job.process);
  const facts = {
    state,
    parent: job.parent,
    key,
    group,
    priority,
    process,
    times: { Added, Due, Started, Ended },
  };
  const steps = stepsOf(job, Number(optional("until")) || Infinity);
  return { job: { ...facts, ...values, ...steps, attempts, error, stack, failures } };
}

/** Rejects while a restored cluster is paused. All queues look paused then, and resuming one would only clear its own pause. */
export async function refuseIfAllPaused(client: Client): Promise<void> {
  const { answer } = await callsOf(client).ask(
    { type: "queues", after: undefined, limit: 1 },
    CALL,
  );
  if (answer.areAllPaused)
    throw new Unchanged('all queues wait for "quorate jobs resume --restored"');
}

export async function retryDeadLetters(client: Client, { text }: Fields): Promise<string> {
  const { redriven, replaced } = await client.queue(text("queue")).redrive(CALL);
  if (redriven + replaced.length === 0) throw new Unchanged("there is no dead letter");
  const rest = ` Skipped ${deadLetters(replaced.length)} that later jobs have replaced: ${shortened(replaced.join(", "))}`;
  return `${deadLetters(redriven)} will run again.${replaced.length > 0 ? rest : ""}`;
}

export async function deleteDeadLetters(client: Client, { text }: Fields): Promise<string> {
  const { deleted, kept } = await client.queue(text("queue")).deleteDeadLetters(CALL);
  const rest =
    kept === 0 ? "" : ` Kept ${deadLetters(kept)} of workflows whose steps were not undone.`;
  return `Deleted ${deadLetters(deleted)}.${rest}`;
}

export async function addJob(client: Client, { text, optional }: Fields): Promise<string> {
  const priority = optional("priority") as JobPriority | undefined;
  const options = { ...CALL, key: optional("key"), group: optional("group"), priority };
  const { id } = await client.queue(text("queue")).enqueue(valueFromJson(text("data")), options);
  return `Added the job ${id}.`;
}

/** Runs a dead letter or a delayed job now. */
export async function retryJob(client: Client, { text }: Fields): Promise<string> {
  const [queue, id] = [client.queue(text("queue")), text("id")];
  if (text("state") !== "dead") {
    if (await queue.reschedule(id, { ...CALL, delayMs: 0 })) return "The job is due now.";
    throw new Unchanged(MOVED_ON);
  }
  const { redriven, replaced } = await queue.redrive({ ...CALL, id });
  if (redriven > 0) return "The job will run again.";
  if (replaced.length > 0) throw new Unchanged("a later job has replaced it");
  throw new Unchanged("the job is no longer a dead letter");
}

export async function sendSignal(client: Client, { text }: Fields): Promise<string> {
  const [queue, data] = [client.queue(text("queue")), valueFromJson(text("data"))];
  if (await queue.send(text("id"), text("name"), data, CALL)) return "The signal is sent.";
  throw new Unchanged("the job has ended, or is being undone");
}

export async function cancelJob(client: Client, { text }: Fields): Promise<string> {
  if (await client.queue(text("queue")).cancel(text("id"), CALL)) return "The job is cancelled.";
  throw new Unchanged(MOVED_ON);
}

/** Deletes a job if it still has the state that the user has seen. The check and the deletion are not atomic. */
export async function deleteJob(client: Client, { text }: Fields): Promise<string> {
  const [queue, id] = [client.queue(text("queue")), text("id")];
  const isSame = (await queue.get(id, CALL))?.state === text("state");
  if (isSame && (await queue.delete(id, CALL))) return "The job is deleted.";
  throw new Unchanged(MOVED_ON);
}

/** Adds a job with the data of a schedule. Its id has the form of an occurrence, so a cron job gets the present time as `scheduledAt`. */
export async function runSchedule(client: Client, { text }: Fields): Promise<string> {
  const name = text("name");
  const query = { type: "schedules", after: undefined, limit: 1, name } as const;
  const { schedules, data } = (await callsOf(client).ask(query, CALL)).answer;
  const [schedule] = schedules;
  if (schedule === undefined || data === undefined)
    throw new Unchanged("the schedule does not exist any more");
  const id = `${name}/${new Date(systemClock.wallTime()).toJSON()}`;
  await client.queue(schedule.queue).enqueue(valueFromJson(data), { ...CALL, id });
  return `Added the job ${id}.`;
}

function callsOf(client: Client) {
  return partsOf(client).leases.calls;
}

async function readQueues(client: Client, selection: Omit<QueryForJobs<"queues">, "type">) {
  const { answer } = await callsOf(client).ask({ type: "queues", ...selection }, CALL);
  return answer.queues.map(listedQueue);
}

/** Returns a page of a list that is sorted by name. The field `search` keeps only the names that contain the search text. */
function listByName<Item extends { readonly name: string }>(
  { optional }: Fields,
  read: (after: string | undefined, limit: number) => Promise<readonly Item[]>,
): Promise<Page<Item>> {
  const search = optional("search") ?? "";
  const contains = matcherOf(search);
  const readPart = async (after: string | undefined, limit: number): Promise<Page<Item>> => {
    const all = await read(after, limit + 1);
    const items = all.slice(0, limit);
    return { items, next: all.length > limit ? items.at(-1)?.name : undefined };
  };
  const matches = search === "" ? undefined : ({ name }: Item) => contains(name);
  return fillPage(optional("after"), readPart, matches);
}

function matcherOf(search: string): (text: string | undefined) => boolean {
  const wanted = search.toLowerCase();
  return (text) => text?.toLowerCase().includes(wanted) === true;
}

function lineOf(job: JobInfo): JobLine {
  const { id, state, attempts } = job;
  const at = Number(job.endedAt ?? job.startedAt ?? job.dueAt);
  const error = job.error === undefined || state === "done" ? undefined : shortened(job.error);
  const waits = job.waitingFor
    .slice(0, SHOWN.waits)
    .map((wait) => ({ ...wait, since: Number(wait.since) }));
  const moreWaits = job.waitingFor.length - waits.length;
  return {
    id,
    state,
    at,
    attempts,
    data: cellOf(job.data as PlainValue).text,
    error,
    waits,
    moreWaits,
  };
}

/** Returns the page that ends with the step number `until`. */
function stepsOf(
  { steps }: JobInfo,
  until: number,
): Pick<Job, "steps" | "earlierSteps" | "stepCount"> {
  const all = steps?.slice(0, until) ?? [];
  const earlier = all.slice(0, -SHOWN_STEPS);
  const waits = until === Infinity ? earlier.filter(({ state }) => state === "waiting") : [];
  const shown = [...waits.slice(0, SHOWN_STEPS), ...all.slice(-SHOWN_STEPS)];
  return { steps: shown.map(stepOf), earlierSteps: earlier.length, stepCount: steps?.length };
}

function stepOf({ result, attempts, startedAt, endedAt, dueAt, ...step }: StepInfo): Step {
  return {
    ...step,
    result: result === undefined ? undefined : cellOf(result as PlainValue).text,
    attempts: attempts.slice(-SHOWN.attempts).map((each) => ({
      startedAt: Number(each.startedAt),
      endedAt: Number(each.endedAt),
      error: each.error && shortened(each.error),
    })),
    attemptCount: attempts.length,
    startedAt: Number(startedAt),
    endedAt: endedAt?.getTime(),
    dueAt: dueAt?.getTime(),
  };
}

function deadLetters(count: number): string {
  return `${count.toLocaleString("en-US")} dead letter${count === 1 ? "" : "s"}`;
}
