/**
 * Workflows whose steps follow each other and have no writes, so that their functions run ahead of their records. `same-workflow-replay`: a step, an error and
 * the end of a job depend only on recorded results.
 */

import { pause } from "../../../../../src/raft/util/scope.ts";
import { workflow, type Flow } from "../../../../../src/store/jobs/client/workflow.ts";
import { ignoreFault, inModel, says, type Process, type Scene } from "../../clients/process.ts";

const ERRANDS = "errands";
const ENDS = ["return", "return", "throw", "fail"] as const;

/** Adds an errand, and runs those of all processes. */
export async function runErrands(process: Process): Promise<void> {
  const { store, rng, number, ending } = process;
  const queue = store.queue<(typeof ENDS)[number]>(ERRANDS);
  const options = { id: `errand-${number}`, maxAttempts: 2, backoff: { baseMs: 50, maxMs: 50 } };
  // The handler is not wrapped, because only then can the end of the job carry the last record.
  const handler = workflow<string>((end, flow) => errand(process, end, flow));
  await Promise.all([
    queue.enqueue(rng.pick(ENDS), options).catch(ignoreFault),
    queue.work(handler, { graceMs: 0, signal: ending }).catch(ignoreFault),
  ]);
}

async function errand({ clock, rng, record }: Process, end: string, flow: Flow): Promise<number> {
  const check = (text: string, input: number): void => {
    const problemIn = (scene: Scene) => problemOf(scene, flow.id, input);
    record(says(`${text} of ${flow.id}`, inModel("same-workflow-replay", problemIn)));
  };
  let result = 0;
  for (const name of ["ask", "fetch", "bring"]) {
    const input = result;
    const run = async (): Promise<number> => {
      check(`starts ${name}`, input);
      await pause(clock, rng.below(20));
      return 1 + rng.below(1_000_000);
    };
    const undo = name === "fetch" ? undefined : () => check(`undoes ${name}`, input);
    result = await flow.step(name, run, { undo });
  }
  const text = `the errand ends after ${result}`;
  if (end === "fail") flow.fail(text);
  // A job keeps the frames of its error, which differ between hosts.
  if (end === "throw") throw Object.assign(new Error(text), { stack: text });
  return result;
}

/** The journal must have the input of a step, and the result that the last error of the job names. */
function problemOf({ model }: Scene, id: string, input: number): string | undefined {
  const job = model.store.jobs.jobs.find((each) => each.queue === ERRANDS && each.id === id);
  if (job === undefined) return undefined;
  const recorded = ["0", ...(job.journal?.entries ?? []).map(({ value }) => value)];
  const used = [String(input), /ends after (\d+)/.exec(job.error ?? "")?.[1] ?? "0"];
  const lost = used.find((value) => !recorded.includes(value));
  return lost && `finds that ${id} has used the result ${lost}, which is not recorded`;
}
