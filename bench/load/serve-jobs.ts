/** The child's side of `Child`: reads jobs from the standard input and writes messages to the standard output. */

import { createInterface } from "node:readline";
import { ClosedLoop } from "./closed-loop.ts";
import type { FromChild, Job, LoadResult } from "./job.ts";
import { OpenLoop } from "./open-loop.ts";
import type { Target } from "./target.ts";

/** Stays the real output if the process redirects what other code prints. */
const write = process.stdout.write.bind(process.stdout);

export function tellParent(message: FromChild): void {
  write(`${JSON.stringify(message)}\n`);
}

/**
 * Runs one job at a time and sends its result. The parent must send only jobs that `run` knows. Calls `onEnd` when the parent closes
 * the connection.
 */
export function serveJobs(
  run: ((job: never) => Promise<LoadResult>) | undefined,
  onEnd: () => void,
): void {
  const lines = createInterface({ input: process.stdin });
  lines.on("line", (line) => {
    run?.(JSON.parse(line) as never).then(
      (result) => tellParent({ type: "result", result }),
      (error: unknown) => tellParent({ type: "error", message: String(error) }),
    );
  });
  lines.on("close", onEnd);
  process.stdout.on("error", onEnd);
}

/** Sends the load of a job to a target. */
export async function runLoad(target: Target, job: Job): Promise<LoadResult> {
  await target.prepare(job);
  const moments = {
    begin: () => tellParent({ type: "begin" }),
    end: () => tellParent({ type: "end" }),
  };
  const { perSecond } = job;
  const loop =
    perSecond === undefined
      ? new ClosedLoop(target, job, moments)
      : new OpenLoop(target, job, perSecond, moments);
  return loop.run();
}
