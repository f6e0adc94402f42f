/** `quorate jobs`: shows queues, their jobs and their dead letters, and changes them. `quorate schedules`: lists and deletes schedules. */

import type { Command } from "commander";
import { isRaftError } from "../../../raft/errors.ts";
import { systemClock } from "../../../raft/index.ts";
import {
  connect,
  valueToJson,
  type ListJobsOptions,
  type Client,
  type JobInfo,
  type QueueInfo,
  type StepInfo,
  type PlainValue,
} from "../../../index.ts";
import { holderOf } from "../../../store/util/holders.ts";
import { visible } from "../../../raft/util/logging.ts";
import { resumeJobs } from "../../admin/index.ts";
import { asClient, dataFrom } from "../arguments.ts";
import { call, type Answer } from "../call.ts";
import { UsageError } from "../failures.ts";
import { addUpkeep, type Output } from "./jobs-upkeep.ts";
import { counted, durationOf, printError, tableWithHeadings } from "../terminal.ts";

/** Maximum number of queues that an error message names. */
const MAX_NAMES = 20;

const HOUR_MS = 3_600_000;

export function jobs(command: Command): void {
  const parent = asClient(command)
    .description(`Shows queues and their jobs, runs dead letters again or deletes them, and pauses queues. Without an action, it lists the queues.

The exit code is 1 if the queue does not exist, or has no job or dead letter with this ID.`);
  const run = (queue: string, work: (client: Client) => Promise<Output>): Promise<void> =>
    call(parent.opts(), connect, async (client) => {
      const { isEmpty = false, ...output } = await work(client);
      const problem = (isEmpty ? await absenceOf(client, queue) : undefined) ?? output.problem;
      // The JSON does not show whether the queue or only the job is missing.
      if (parent.opts().json && problem !== undefined) printError(problem);
      return { ...output, problem };
    });
  parent.action(() => run("", (client) => list(client, "")));
  parent
    .command("list [QUEUE]")
    .description(
      "list all queues with the numbers of their jobs, or the jobs of one queue that are waiting, delayed, running or parked",
    )
    .option("--group <GROUP>", "list the jobs of this group in all states; children inherit it")
    .action((queue = "", { group }) => run(queue, (client) => list(client, queue, group)));
  parent
    .command("show <QUEUE> <ID>")
    .description(
      "show a job with its data, progress, result and last error, and the steps of a workflow",
    )
    .action((queue, id) => run(queue, (client) => show(client, queue, id)));
  parent
    .command("send <QUEUE> <ID> <SIGNAL> [JSON]")
    .description("send a signal to a workflow; its data is null by default")
    .option("--signal-id <ID>", "do nothing if the workflow has had a signal with this id")
    .action((queue, id, name, json = "null", { signalId }) => {
      const data = dataFrom("the data of a signal", json);
      return run(queue, async (client) =>
        outputOfSend(id, await client.queue(queue).send(id, name, data, { id: signalId })),
      );
    });
  parent
    .command("dead <QUEUE>")
    .description("list the dead letters of a queue: jobs that have failed for the last time")
    .action((queue) => run(queue, (client) => dead(client, queue)));
  parent
    .command("redrive <QUEUE> [ID]")
    .description("run all dead letters and parked jobs again, or the one with this id")
    .action((queue, id) => run(queue, (client) => redrive(client, queue, id)));
  parent
    .command("delete <QUEUE> <ID>")
    .description("delete a job or a dead letter; if the job is running, its result has no effect")
    .action((queue, id) => run(queue, (client) => remove(client, queue, id)));
  parent
    .command("delete-dead <QUEUE>")
    .description(
      "delete all dead letters, except those of workflows with steps that were not undone",
    )
    .option("--workflows", "delete these, too")
    .action((queue, { workflows = false }) =>
      run(queue, (client) => removeDead(client, queue, workflows)),
    );
  parent
    .command("pause <QUEUE>")
    .description('start no more jobs until "quorate jobs resume QUEUE"')
    .action((queue) => run(queue, (client) => pause(client, queue, true)));
  parent
    .command("resume [QUEUE]")
    .description("start jobs again")
    .option("--restored", 'instead of QUEUE: lift the pause of "quorate bootstrap --jobs pause"')
    .action((queue = "", { restored }) => run(queue, (client) => resume(client, queue, restored)));
  addUpkeep(parent, run);
}

async function list(client: Client, queue: string, group?: string): Promise<Output> {
  if (group !== undefined) return await listGroup(client, queue, group);
  if (queue !== "") return outputOfJobs(queue, await allJobs(client, queue));
  const queues = await client.listQueues();
  const rows = queues.map((each) => {
    const { name, waiting, delayed, running, parked, dead: deadLetters, finished, undone } = each;
    const counts = [waiting, delayed, running, parked, deadLetters, finished, undone].map(String);
    return [name, stateOf(each), ...counts];
  });
  const text = rows.length === 0 ? "There are no queues." : tableWithHeadings(QUEUE_HEADINGS, rows);
  const json = queues.map((each) => ({
    ...each,
    rateLimit: each.rateLimit ?? null,
    attemptTimeoutMs: each.attemptTimeoutMs ?? null,
  }));
  return { text, json };
}

/** Searches all queues, unless `only` names one. */
async function listGroup(client: Client, only: string, group: string): Promise<Output> {
  const found: (JobInfo & { readonly queue: string })[] = [];
  for (const { name: queue } of only === "" ? await client.listQueues() : [{ name: only }])
    for (const job of await allJobs(client, queue, { group })) found.push({ queue, ...job });
  const none = `The group ${JSON.stringify(group)} has no jobs.`;
  if (found.length === 0) return { text: none, json: [], isEmpty: only !== "" };
  const rows = found.map(({ parent, ...job }) => {
    return [job.queue, job.id, job.state, parent ? nameOfJob(parent) : "-"];
  });
  const text = tableWithHeadings(["QUEUE", "JOB", "STATE", "PARENT"], rows);
  return { text, json: found.map(jsonOf) };
}

const QUEUE_HEADINGS = [
  "QUEUE",
  "STATE",
  "WAITING",
  "DELAYED",
  "RUNNING",
  "PARKED",
  "DEAD",
  "FINISHED",
  "UNDONE",
];

/** Returns the STATE column of a queue: "active", or the reason why jobs are held back. */
function stateOf(queue: QueueInfo): string {
  const { isPaused, dead: deadLetters, running, freeWorkers, waiting, rateLimit } = queue;
  if (isPaused) return "paused";
  if (deadLetters >= queue.maxTotalDeadLetters) return "too many dead letters";
  if (queue.stoppedGroups > 0)
    return `too many dead letters in ${counted(queue.stoppedGroups, "group")}`;
  if (running === 0 && freeWorkers === 0) return "no workers";
  if (rateLimit === undefined || waiting === 0) return "active";
  return `limited to ${rateLimit.max} per ${rateLimit.perMs / 1000} s`;
}

async function allJobs(client: Client, queue: string, only?: ListJobsOptions): Promise<JobInfo[]> {
  const all: JobInfo[] = [];
  let after: string | undefined;
  do {
    const page = await client.queue(queue).list({ ...only, after, limit: 1_000 });
    all.push(...page.jobs);
    after = page.next;
  } while (after !== undefined);
  return all;
}

/** Converts a job or a step to JSON, with `null` for missing fields. Its data, progress and result are encoded like the value of a key. */
function jsonOf(job: JobInfo | StepInfo): object {
  const json: Record<string, unknown> = Object.fromEntries(
    Object.entries(job).map(([name, value]) => [name, value ?? null]),
  );
  for (const name of ["data", "progress", "result"])
    if (name in json) json[name] = JSON.parse(valueToJson(json[name] as PlainValue));
  if ("steps" in job) json["steps"] = job.steps.map(jsonOf);
  return json;
}

async function show(client: Client, queue: string, id: string): Promise<Output> {
  const job = await client.queue(queue).get(id);
  if (job === undefined) {
    const problem = `the job ${JSON.stringify(id)} does not exist, or has finished and is not kept any more`;
    return { problem, json: null, isEmpty: true };
  }
  const lines = fieldsOfJob(job).map(
    ([name, text]) =>
      `${name}:`.padEnd(10) +
      (MULTILINE.has(name)
        ? visible(text, "\n").replaceAll("\n", "\n" + " ".repeat(10))
        : visible(text)),
  );
  return { text: lines.join("\n"), json: jsonOf(job) };
}

/** The fields that can span several lines. Their extra lines are indented, so that they cannot be mistaken for other fields. */
const MULTILINE = new Set(["Stack", "Failures", "Steps"]);

function outputOfSend(id: string, sent: boolean): Output {
  const job = `the job ${JSON.stringify(id)}`;
  const problem = sent ? undefined : `${job} does not exist, has ended, or is being undone`;
  return { text: `Sent the signal to ${job}.`, problem, json: { sent }, isEmpty: !sent };
}

function outputOfJobs(queue: string, all: readonly JobInfo[]): Output {
  const rows = all.map((job) => {
    const { id, attempts, key, host, process } = job;
    const owner = process === undefined ? "-" : holderOf(host, process);
    return [id, momentOf(job), String(attempts), owner, key ?? "-"];
  });
  const none = `No job of the queue ${JSON.stringify(queue)} is waiting, delayed, running or parked.`;
  const json = all.map(jsonOf);
  const isEmpty = rows.length === 0;
  return { text: isEmpty ? none : tableWithHeadings(JOB_HEADINGS, rows), json, isEmpty };
}

const JOB_HEADINGS = ["JOB", "STATE", "ATTEMPTS", "PROCESS", "KEY"];

function momentOf({ state, waitingFor, startedAt, dueAt = startedAt }: JobInfo): string {
  const now = systemClock.wallTime();
  const ageOf = (date: Date | undefined): string => durationOf(Math.max(0, now - Number(date)));
  if (state !== "delayed") return `${state} for ${ageOf(dueAt)}`;
  const [wait] = waitingFor;
  const more = waitingFor.length > 1 ? ` and ${waitingFor.length - 1} more` : "";
  const cause = wait && `delayed for ${ageOf(wait.since)} by ${wait.kind} "${wait.name}"${more}`;
  if (dueAt === undefined) return cause ?? state;
  const dueInMs = Math.max(0, Number(dueAt) - now);
  const due = dueInMs > HOUR_MS ? `due at ${dueAt.toJSON()}` : `due in ${durationOf(dueInMs)}`;
  return cause === undefined ? due : `${cause}, ${due}`;
}

async function dead(client: Client, queue: string): Promise<Output> {
  const letters = await allJobs(client, queue, { state: "dead" });
  const rows = letters.map(({ id, attempts, endedAt, error = "" }) => [
    id,
    String(attempts),
    endedAt?.toISOString() ?? "-",
    error,
  ]);
  const none = `The queue ${JSON.stringify(queue)} has no dead letters.`;
  const headings = ["JOB", "ATTEMPTS", "DIED AT", "REASON"];
  const isEmpty = rows.length === 0;
  return {
    text: isEmpty ? none : tableWithHeadings(headings, rows),
    json: letters.map(jsonOf),
    isEmpty,
  };
}

async function redrive(client: Client, queue: string, id: string | undefined): Promise<Output> {
  const json = await client.queue(queue).redrive({ id });
  const text = `The queue ${JSON.stringify(queue)} runs ${counted(json.redriven, "job")} again.`;
  const skipped = json.replaced.map(
    (each) => `a later job has replaced ${visible(JSON.stringify(each))}`,
  );
  const isEmpty = json.redriven + skipped.length === 0;
  if (id === undefined || json.redriven > 0)
    return { text: [text, ...skipped].join("\nSkipped: "), json, isEmpty };
  return { problem: skipped[0] ?? `there is no dead letter ${JSON.stringify(id)}`, json, isEmpty };
}

async function remove(client: Client, queue: string, id: string): Promise<Output> {
  const isMissing = !(await client.queue(queue).delete(id));
  const job = `the job ${JSON.stringify(id)}`;
  const problem = isMissing ? `${job} does not exist` : undefined;
  return { text: `Deleted ${job}.`, problem, json: { deleted: !isMissing }, isEmpty: isMissing };
}

async function removeDead(client: Client, queue: string, workflows: boolean): Promise<Output> {
  const { deleted, kept } = await client.queue(queue).deleteDeadLetters({ workflows });
  const text = `Deleted ${counted(deleted, "dead letter")} of the queue ${JSON.stringify(queue)}.`;
  const reason = `Not deleted: ${counted(kept, "dead letter")} of workflows, because some of their steps were not undone.`;
  const advice = "Run them again with redrive, or add --workflows to delete them anyway.";
  const isEmpty = deleted + kept === 0;
  return {
    text: kept === 0 ? text : `${text}\n${reason} ${advice}`,
    json: { deleted, kept },
    isEmpty,
  };
}

async function resume(client: Client, queue: string, restored = false): Promise<Output> {
  if (restored === (queue !== "")) throw new UsageError("resume needs either QUEUE or --restored");
  if (!restored) return await pause(client, queue, false);
  await resumeJobs(client);
  const text = "Jobs and schedules run again, except in queues that were paused by name.";
  return { text, json: { isPaused: false } };
}

async function pause(client: Client, queue: string, isPaused: boolean): Promise<Output> {
  try {
    await (isPaused ? client.queue(queue).pause() : client.queue(queue).resume());
  } catch (error) {
    // The queue does not exist.
    if (isRaftError(error, "RAFT_INVALID_COMMAND"))
      return { json: { isPaused: false }, isEmpty: true };
    throw error;
  }
  const name = `The queue ${JSON.stringify(queue)}`;
  if (!isPaused && (await client.queue(queue).status()).isPaused) {
    const problem = `${name} still waits for "quorate jobs resume --restored".`;
    return { problem, json: { isPaused: true } };
  }
  const text = isPaused
    ? `${name} starts no more jobs. Those that are running continue.`
    : `${name} starts jobs again.`;
  return { text, json: { isPaused } };
}

/** If a queue does not exist, returns a text that says so and names those that exist. */
async function absenceOf(client: Client, queue: string): Promise<string | undefined> {
  const names = (await client.listQueues()).map(({ name }) => name);
  if (names.includes(queue)) return undefined;
  const known = visible(names.slice(0, MAX_NAMES).join(", "));
  const all = names.length > MAX_NAMES ? `${known} and others` : known;
  const advice = names.length === 0 ? "no queue exists yet" : `the queues are ${all}`;
  return `there is no queue ${JSON.stringify(queue)}: ${advice}`;
}

// `quorate schedules`: lists the schedules of jobs with their next occurrences.

const SCHEDULE_HEADINGS = ["SCHEDULE", "CRON", "TIME ZONE", "QUEUE", "LAST", "NEXT", "SKIPPED"];

export function schedules(command: Command): void {
  const parent = asClient(command);
  parent
    .description(
      `Lists all schedules with their last and their next occurrence. The times are in UTC. An occurrence is the last
one if it has added a job to the queue. One is skipped if the previous job has not ended (overlap), the cluster was
unavailable (late), or the queue was full.`,
    )
    .action((flags) => call(flags, connect, listSchedules));
  parent
    .command("delete <NAME>")
    .description("delete a schedule; its jobs remain")
    .action((name) => call(parent.opts(), connect, (client) => unschedule(client, name)));
}

async function unschedule(client: Client, name: string): Promise<Answer> {
  const schedule = `schedule ${JSON.stringify(name)}`;
  if (!(await client.listSchedules()).some((each) => each.name === name))
    return { problem: `there is no ${schedule}`, json: { deleted: false } };
  await client.unschedule(name);
  return { text: `Deleted the ${schedule}.`, json: { deleted: true } };
}

async function listSchedules(client: Client): Promise<Answer> {
  const all = await client.listSchedules();
  const json = all.map(({ cron, everyMs, last, next, lastSkipped, ...schedule }) => ({
    ...schedule,
    cron: cron ?? null,
    everyMs: everyMs ?? null,
    last: textOf(last),
    next: textOf(next),
    lastSkipped: lastSkipped === undefined ? null : { ...lastSkipped, at: textOf(lastSkipped.at) },
  }));
  const rows = json.map(({ name, cron, everyMs, timeZone, queue, last, next, ...rest }) => {
    const { skipped, lastSkipped: skip, isQueueFull } = rest;
    const times = cron === null ? [`every ${everyMs} ms`, "-"] : [cron, timeZone];
    const skips = skip === null ? "-" : `${skipped}, last ${skip.at} (${skip.reason})`;
    return [
      name,
      ...times,
      isQueueFull ? `${queue} (full)` : queue,
      last ?? "-",
      next ?? "-",
      skips,
    ];
  });
  const text =
    rows.length === 0 ? "There are no schedules." : tableWithHeadings(SCHEDULE_HEADINGS, rows);
  return { json, text };
}

/** Returns a time such as "2030-01-01T00:00Z". Leaves out seconds that are 0. */
function textOf(moment: Date | undefined): string | null {
  return moment === undefined ? null : moment.toISOString().replace(/(:00)?\.000Z/, "Z");
}

/** Returns the name and the text of each field that a job has. */
function fieldsOfJob(job: JobInfo): readonly (readonly [name: string, text: string])[] {
  const fields = {
    State: job.state,
    Data: textOfData(job.data),
    Progress: textOfData(job.progress),
    Result: job.resultProblem === undefined ? textOfData(job.result) : `none: ${job.resultProblem}`,
    Error: job.error,
    Stack: job.stack,
    Failures: job.failures.map(({ at, error }) => `${at.toJSON()} ${visible(error)}`).join("\n"),
    Attempts: String(job.attempts),
    Round: job.round > 1 ? String(job.round) : undefined,
    Parent: job.parent && nameOfJob(job.parent),
    Key: job.key,
    Group: job.group,
    Priority: job.priority === "normal" ? undefined : job.priority,
    Process: job.host === undefined ? undefined : holderOf(job.host, job.process),
    Added: job.addedAt?.toJSON(),
    Due: job.dueAt?.toJSON(),
    Started: job.startedAt?.toJSON(),
    Ended: job.endedAt?.toJSON(),
    Steps: job.steps?.map((step) => visible(textOfStep(step))).join("\n"),
  };
  return Object.entries(fields).flatMap(([name, text]) => (text ? [[name, text] as const] : []));
}

function textOfStep(step: StepInfo): string {
  const { kind, name, signals, state, result, error, failures, startedAt, endedAt, dueAt } = step;
  const isLate = kind === "receive" && state === "done" && result === undefined;
  const parts = [
    `${startedAt.toJSON()} ${kind} ${JSON.stringify(name)}: ${isLate ? "timed out" : state}`,
    endedAt && `after ${durationOf(Math.max(0, Number(endedAt) - Number(startedAt)))}`,
    signals && `${state === "done" ? "with" : "for"} ${signals.join(" or ")}`,
    step.child && `as ${nameOfJob(step.child)}`,
    dueAt && `until ${dueAt.toJSON()}`,
    textOfData(result),
    failures > 0 ? `(${counted(failures, "failed attempt")}: ${error})` : error && `(${error})`,
  ];
  return parts.filter(Boolean).join(" ");
}

function nameOfJob({ queue, id }: Readonly<Record<"queue" | "id", string>>): string {
  return `job ${JSON.stringify(id)} of ${JSON.stringify(queue)}`;
}

function textOfData(value: unknown): string | undefined {
  return value === undefined ? undefined : valueToJson(value as PlainValue);
}
