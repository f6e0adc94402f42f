/** Reads and changes the jobs of a queue for the page. `quorate jobs show` prints the same fields. */

import { systemClock } from "../../raft/index.ts";
import { valueToJson } from "../../index.ts";
import type { JobState, KvClient, KvJobInfo, KvValue } from "../../index.ts";
import { holderOf } from "../../store/util/holders.ts";
import type { JobAction, JobLine, ShownJob } from "./state.ts";
import { visible } from "../../raft/util/logging.ts";

/** Maximum number of jobs that are read to find those that run. */
const MAX_READ = 1000;

/** Maximum number of jobs that have not ended, and of dead letters, that the page shows for a queue. */
const MAX_JOBS = 50;

/** Maximum number of finished jobs that it shows. */
const MAX_FINISHED = 10;

const ACTIONS: Partial<Record<JobState, readonly JobAction[]>> = {
  waiting: ["cancel"],
  delayed: ["retry", "cancel"],
  running: ["cancel"],
  dead: ["retry"],
};

/** Returns the oldest dead letters, the running and waiting jobs, the delayed ones in the order in which they become due, and the latest finished ones. */
export async function readJobs(client: KvClient, name: string): Promise<readonly JobLine[]> {
  const queue = client.queue(name);
  const [dead, live, ...finished] = await Promise.all([
    queue.list({ state: "dead", limit: MAX_JOBS }),
    queue.list({ limit: MAX_READ }),
    ...(["done", "undone", "cancelled"] as const).map((state) =>
      queue.list({ state, limit: MAX_FINISHED }),
    ),
  ]);
  const sorted = live.jobs.toSorted(
    (a, b) => place(a) - place(b) || (a.state === "delayed" ? timeOf(a) - timeOf(b) : 0),
  );
  const latest = finished.flatMap(({ jobs }) => jobs).toSorted((a, b) => timeOf(b) - timeOf(a));
  return [...dead.jobs, ...sorted.slice(0, MAX_JOBS), ...latest.slice(0, MAX_FINISHED)].map(lineOf);
}

export async function readJob(
  client: KvClient,
  queue: string,
  id: string,
): Promise<ShownJob | undefined> {
  const job = await client.queue(queue).get(id);
  return job && { fields: fieldsOfJob(job), actions: ACTIONS[job.state] ?? [] };
}

/** Cancels a job, or runs a dead letter or a delayed job now. Returns the reason why nothing was changed, or `undefined`. */
export async function changeJob(
  client: KvClient,
  name: string,
  id: string,
  action: JobAction,
): Promise<string | undefined> {
  const queue = client.queue(name);
  let isChanged: boolean;
  if (action === "cancel") isChanged = await queue.cancel(id);
  else if ((await queue.get(id))?.state === "dead") isChanged = (await queue.redrive({ id })) > 0;
  else isChanged = await queue.reschedule(id, { delayMs: 0 });
  return isChanged
    ? undefined
    : "Nothing was changed: the job has moved on, or a newer job had its id.";
}

/** Returns the name and the text of each field that a job has. */
export function fieldsOfJob(job: KvJobInfo): ShownJob["fields"] {
  const fields = {
    State: job.state,
    Data: jsonOf(job.data),
    Progress: jsonOf(job.progress),
    Result: job.resultProblem === undefined ? jsonOf(job.result) : `none: ${job.resultProblem}`,
    Error: job.error,
    Stack: job.stack,
    Failures: job.failures.map(({ at, error }) => `${at.toJSON()} ${visible(error)}`).join("\n"),
    Attempts: String(job.attempts),
    Key: job.key,
    Group: job.group,
    Priority: job.priority === "normal" ? undefined : job.priority,
    Process: processOf(job),
    Added: job.addedAt?.toJSON(),
    Due: job.dueAt?.toJSON(),
    Started: job.startedAt?.toJSON(),
    Ended: job.endedAt?.toJSON(),
  };
  return Object.entries(fields).flatMap(([name, text]) => (text ? [[name, text] as const] : []));
}

function place({ state }: KvJobInfo): number {
  return ["running", "waiting", "delayed"].indexOf(state);
}

function lineOf(job: KvJobInfo): JobLine {
  const { id, state, attempts, error } = job;
  const agoMs = systemClock.wallTime() - timeOf(job);
  const durationMs = Math.max(0, state === "delayed" ? -agoMs : agoMs);
  return { id, state, durationMs, attempts, process: processOf(job), error };
}

/** Returns the moment in milliseconds since 1970 at which a job has got its state, or becomes due. */
function timeOf({ endedAt, startedAt, dueAt }: KvJobInfo): number {
  return Number(endedAt ?? startedAt ?? dueAt);
}

function processOf({ host, process }: KvJobInfo): string | undefined {
  return host === undefined ? undefined : holderOf(host, process);
}

function jsonOf(value: unknown): string | undefined {
  return value === undefined ? undefined : valueToJson(value as KvValue);
}
