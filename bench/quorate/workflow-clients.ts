/** A client of quorate that adds workflows to a queue and runs them. */

import { subscribe } from "node:diagnostics_channel";
import type { Client, JobEvent } from "../../src/index.ts";
import { jobDataOf, STEPS, type JobData } from "../load/job-data.ts";
import type { Job } from "../load/job.ts";
import type { Outcome } from "../load/target.ts";
import { givenAccess } from "./access.ts";
import { importFrom } from "./build.ts";

export type AddWorkflow = (token: number, outcome: Outcome) => void;

/** Starts a worker, and returns a function that adds a workflow. */
export async function startWorkflows(client: Client, job: Job): Promise<AddWorkflow> {
  const build = process.env["BENCH_BUILD"] ?? givenAccess().folder;
  const { workflow } = await importFrom(build, "quorate");
  const undo = job.steps === "undoable" ? () => undefined : undefined;
  const handler = workflow<JobData>(async ({ writer }, flow) => {
    for (const name of STEPS) await flow.step(name, () => writer, undo && { undo });
  });
  const queue = client.queue<JobData>(`${job.steps} steps`);
  await queue.configure({ maxRunning: job.concurrency });
  void queue.work(handler, { concurrency: job.concurrency });
  let last: Outcome | undefined;
  let count = 0;
  subscribe("quorate:job", (message) => {
    const event = message as JobEvent;
    // The id carries the token.
    if (event.type === "done" && event.queue === queue.name)
      last?.done(Number(event.id.split("/")[1]));
  });
  return (token, outcome) => {
    last = outcome;
    queue
      .enqueue(jobDataOf(token), { id: `${(count += 1)}/${token}` })
      .catch((error: unknown) => outcome.failed(token, error));
  };
}
