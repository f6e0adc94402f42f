/** `quorate jobs`: shows queues, their jobs and their dead letters, and changes them. */

import type { Command } from "commander";
import type { Calls } from "../../client/calls.ts";
import type { KvCommand, KvResult } from "../../kv/protocol/commands.ts";
import {
  deleteDeadLetters,
  listDeadLetters,
  listJobs,
  listQueues,
} from "../../kv/client/jobs/lists.ts";
import { MAX_DEAD_LETTERS } from "../../kv/machine/jobs/pace.ts";
import type { JobList, JobStatus, QueueStatus } from "../../kv/protocol/jobs.ts";
import { proposeCommand, storeCalls } from "../../kv/client/calls.ts";
import { asClient } from "../arguments.ts";
import { call } from "../call.ts";
import type { Answer } from "../call.ts";
import { durationOf, tableWithHeadings } from "../terminal.ts";

/** The output of a command. */
interface Output extends Answer {
  /** Whether nothing was found, perhaps because the queue does not exist. */
  readonly isEmpty?: boolean;
}

/** Maximum number of queues that an error message names. */
const MAX_NAMES = 20;

export function jobs(command: Command): void {
  const parent = asClient(command)
    .description(`Shows queues and their jobs, runs dead letters again or deletes them, and pauses queues.

The exit code is 1 if the queue does not exist, or has no job or dead letter with this ID.`);
  const run = (queue: string, work: (calls: Calls) => Promise<Output>): Promise<void> =>
    call(parent.opts(), storeCalls, async (calls) => {
      const { isEmpty = false, ...output } = await work(calls);
      const problem = (isEmpty ? await absenceOf(calls, queue) : undefined) ?? output.problem;
      // The JSON does not show whether the queue or only the job is missing.
      if (parent.opts().json && problem !== undefined) process.stderr.write(`${problem}\n`);
      return { ...output, problem };
    });
  parent
    .command("list [QUEUE]")
    .description(
      "list all queues with the numbers of their jobs, or the jobs of one queue that are waiting, delayed or running",
    )
    .action((queue = "") => run(queue, (calls) => list(calls, queue)));
  parent
    .command("dead <QUEUE>")
    .description("list the dead letters of a queue: jobs that have failed for the last time")
    .action((queue) => run(queue, (calls) => dead(calls, queue)));
  parent
    .command("redrive <QUEUE> [ID]")
    .description("run all dead letters again, or the one with this id")
    .action((queue, id) => run(queue, (calls) => redrive(calls, queue, id)));
  parent
    .command("delete <QUEUE> <ID>")
    .description("delete a job or a dead letter; if the job is running, its result has no effect")
    .action((queue, id) => run(queue, (calls) => remove(calls, queue, id)));
  parent
    .command("delete-dead <QUEUE>")
    .description("delete all dead letters, except those of sagas with steps that were not undone")
    .option("--sagas", "delete these, too")
    .action((queue, { sagas = false }) => run(queue, (calls) => removeDead(calls, queue, sagas)));
  parent
    .command("pause <QUEUE>")
    .description('start no more jobs until "quorate jobs resume QUEUE"')
    .action((queue) => run(queue, (calls) => pause(calls, queue, true)));
  parent
    .command("resume <QUEUE>")
    .description("start jobs again")
    .action((queue) => run(queue, (calls) => pause(calls, queue, false)));
}

async function list(calls: Calls, queue: string): Promise<Output> {
  if (queue !== "") return outputOfJobs(queue, await listJobs(calls, queue));
  const queues = await listQueues(calls);
  const rows = queues.map((each) => {
    const { name, waiting, delayed, running, dead: deadLetters, finished, undone } = each;
    const counts = [waiting, delayed, running, deadLetters, finished, undone].map(String);
    return [name, stateOf(each), ...counts];
  });
  const text = rows.length === 0 ? "There are no queues." : tableWithHeadings(QUEUE_HEADINGS, rows);
  const json = queues.map(({ baseMs, maxMs, maxPerSecond, timeoutMs, ...each }) => {
    const limits = { maxPerSecond: maxPerSecond ?? null, timeoutMs: timeoutMs ?? null };
    return { ...each, ...limits, backoff: { baseMs, maxMs } };
  });
  return { text, json };
}

const QUEUE_HEADINGS = [
  "QUEUE",
  "STATE",
  "WAITING",
  "DELAYED",
  "RUNNING",
  "DEAD",
  "FINISHED",
  "UNDONE",
];

/** Says why no job starts, or that jobs can start. */
function stateOf({ isPaused, dead: deadLetters, running, freeWorkers }: QueueStatus): string {
  if (isPaused) return "paused";
  if (deadLetters >= MAX_DEAD_LETTERS) return "too many dead letters";
  return running === 0 && freeWorkers === 0 ? "no workers" : "active";
}

function outputOfJobs(queue: string, { time, jobs: all }: JobList): Output {
  const rows = all.map((job) => {
    const { id, attempt, key, host, process } = job;
    const owner = process === undefined ? "-" : `${process}@${host}`;
    return [id, momentOf(job, time), String(attempt), owner, key ?? "-"];
  });
  const none = `No job of the queue ${JSON.stringify(queue)} is waiting, delayed or running.`;
  const json = all.map(({ time: since, at, key, host, process, ...job }) => ({
    ...job,
    key: key ?? null,
    durationMs: job.state === "delayed" ? null : Math.max(0, time - since),
    dueInMs: job.state === "delayed" && at === undefined ? Math.max(0, since - time) : null,
    at: at === undefined ? null : new Date(at).toISOString(),
    host: host ?? null,
    process: process ?? null,
  }));
  const isEmpty = rows.length === 0;
  return { text: isEmpty ? none : tableWithHeadings(JOB_HEADINGS, rows), json, isEmpty };
}

const JOB_HEADINGS = ["JOB", "STATE", "ATTEMPTS", "PROCESS", "KEY"];

/** `now` is the cluster time in milliseconds. */
function momentOf({ state, time, at }: JobStatus, now: number): string {
  if (at !== undefined) return `due at ${new Date(at).toISOString()}`;
  if (state === "delayed") return `due in ${durationOf(Math.max(0, time - now))}`;
  return `${state} for ${durationOf(Math.max(0, now - time))}`;
}

async function dead(calls: Calls, queue: string): Promise<Output> {
  const letters = await listDeadLetters(calls, queue);
  const rows = letters.map(({ id, attempt, diedAt, reason }) => [
    id,
    String(attempt),
    new Date(diedAt).toISOString(),
    reason.replaceAll(/\s+/g, " "),
  ]);
  const none = `The queue ${JSON.stringify(queue)} has no dead letters.`;
  const json = letters.map(({ id, data, reason, attempt: attempts, diedAt }) => {
    const died = new Date(diedAt).toISOString();
    return { id, data: JSON.parse(data) as unknown, reason, attempts, diedAt: died };
  });
  const headings = ["JOB", "ATTEMPTS", "DIED AT", "REASON"];
  const isEmpty = rows.length === 0;
  return { text: isEmpty ? none : tableWithHeadings(headings, rows), json, isEmpty };
}

async function redrive(calls: Calls, queue: string, id: string | undefined): Promise<Output> {
  const result = await propose(calls, { type: "redrive", queue, id });
  const count = result.status === "redriven" ? result.count : 0;
  const text = `The queue ${JSON.stringify(queue)} runs ${lettersOf(count)} again.`;
  const json = { redriven: count };
  const isEmpty = count === 0;
  if (id === undefined || count > 0) return { text, json, isEmpty };
  const name = JSON.stringify(id);
  const missing = `there is no dead letter ${name}, or a newer job has this id`;
  return { problem: missing, json, isEmpty };
}

async function remove(calls: Calls, queue: string, id: string): Promise<Output> {
  const { status } = await propose(calls, { type: "delete-job", queue, id });
  const isMissing = status === "not-found";
  const job = `the job ${JSON.stringify(id)}`;
  const problem = isMissing ? `${job} does not exist` : undefined;
  return { text: `Deleted ${job}.`, problem, json: { deleted: !isMissing }, isEmpty: isMissing };
}

async function removeDead(calls: Calls, queue: string, sagas: boolean): Promise<Output> {
  const { deleted, kept } = await deleteDeadLetters(calls, queue, sagas);
  const text = `Deleted ${lettersOf(deleted)} of the queue ${JSON.stringify(queue)}.`;
  const reason = `Not deleted: ${lettersOf(kept)} of sagas, because some of their steps were not undone.`;
  const advice = "Undo them with redrive, or add --sagas to delete them anyway.";
  const isEmpty = deleted + kept === 0;
  return {
    text: kept === 0 ? text : `${text}\n${reason} ${advice}`,
    json: { deleted, kept },
    isEmpty,
  };
}

function lettersOf(count: number): string {
  return count === 1 ? "1 dead letter" : `${count} dead letters`;
}

async function pause(calls: Calls, queue: string, isPaused: boolean): Promise<Output> {
  const { status } = await propose(calls, { type: "pause-queue", queue, isPaused });
  const name = `The queue ${JSON.stringify(queue)}`;
  const text = isPaused
    ? `${name} starts no more jobs. Those that are running continue.`
    : `${name} starts jobs again.`;
  const isEmpty = status === "not-found";
  return { text, json: { isPaused: isPaused && !isEmpty }, isEmpty };
}

/** If a queue does not exist, returns a text that says so and names those that exist. */
async function absenceOf(calls: Calls, queue: string): Promise<string | undefined> {
  const names = (await listQueues(calls)).map(({ name }) => name);
  if (names.includes(queue)) return undefined;
  const known = names.slice(0, MAX_NAMES).join(", ");
  const all = names.length > MAX_NAMES ? `${known} and others` : known;
  const advice = names.length === 0 ? "no queue exists yet" : `the queues are ${all}`;
  return `there is no queue ${JSON.stringify(queue)}: ${advice}`;
}

function propose(calls: Calls, command: KvCommand): Promise<KvResult> {
  return proposeCommand(calls, command, undefined, (result) => result);
}
