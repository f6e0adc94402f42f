/**
 * Explains a violation: finds a short run with the same violation, describes its events, and writes files to replay and
 * keep it.
 */

import { runSchedule } from "../store/run.ts";
import { join } from "node:path";
import { toJsonLines } from "../history/history-file.ts";
import { historyOf } from "../store/checks/to-history.ts";
import { reportHtml, type RunName } from "./report.ts";
import { runProfile } from "../profiles/run.ts";
import { sizeOf, shrink } from "./shrink.ts";
import type { Schedule } from "../schedule/schedule.ts";
import { invocation, IS_PACKAGED } from "../util/invocation.ts";
import { shellWord } from "../util/shell-quote.ts";
import { writeOutput } from "../util/writable.ts";
import type { Outcome } from "../cluster/outcome.ts";
import { storyOf } from "./story.ts";
import type { TraceEvent, Violation } from "../engine/trace.ts";

/** `npm test` runs all schedules in this folder. */
export const REGRESSIONS_FOLDER = "test/sim/regressions";

export interface ExplainOptions {
  /** Maximum time for shrinking, in real seconds. */
  readonly seconds: number;
  /** Folder for the shrunk schedule and its report. Created if it does not exist. */
  readonly folder: string;
  readonly onProgress: (text: string) => void;
}

/**
 * Shrinks a schedule that ends in `violation`, and writes its files. Returns a description of the run and of the files.
 */
export async function explain(
  schedule: Schedule,
  violation: Violation,
  { seconds, folder, onProgress }: ExplainOptions,
): Promise<string> {
  const begin = performance.now();
  const shrunk = await shrink(schedule, violation, {
    withinMs: seconds * 1000,
    now: () => performance.now(),
    onSmaller: (smaller, runs) => onProgress(`shrinking: ${sizeOf(smaller)}, ${runs} runs `),
  });
  const { outcome, events } = await recorded(shrunk.schedule);
  const path = join(folder, `${violation.property.toLowerCase()}-seed-${schedule.seed}`);
  const command = invocation("sim", `--schedule ${shellWord(`${path}.json`)}`);
  // Shrinking may have changed the seed of the schedule. The report shows the original one.
  const run = { name: `seed ${schedule.seed}, shrunk`, command };
  // `violated` is only for readers. It replaces that of a schedule that was read from a file.
  const kept = {
    ...shrunk.schedule,
    violated: `${shrunk.violation.property}: ${shrunk.violation.text}`,
  };
  const problem =
    writeOutput(`${path}.json`, `${JSON.stringify(kept, undefined, 2)}\n`) ??
    writeOutput(`${path}.html`, reportHtml(outcome, events, run));
  const tookS = ((performance.now() - begin) / 1000).toFixed(1);
  return [
    `seed ${schedule.seed}, shrunk in ${tookS} s and ${shrunk.runs} runs, from ${sizeOf(schedule)}:`,
    "",
    storyOf(shrunk.schedule, shrunk.violation, events),
    "",
    ...(problem === undefined ? [] : [`  ${problem}`]),
    `  replay:     ${command}   (hash ${outcome.hash})`,
    `  report:     ${path}.html`,
    IS_PACKAGED
      ? `  next:       please report this bug of quorate, and attach ${path}.json`
      : `  keep test:  mv ${shellWord(`${path}.json`)} ${REGRESSIONS_FOLDER}/`,
    "",
  ].join("\n");
}

/** Output files for a single run. */
export interface RunFiles {
  /** The HTML report. */
  readonly report: string | undefined;
  /** The history of the clients, as JSON lines. */
  readonly history: string | undefined;
}

/** Returns the reason if a file cannot be written. */
export async function writeRun(
  schedule: Schedule,
  run: RunName,
  { report, history }: RunFiles,
): Promise<string | undefined> {
  if (report !== undefined) {
    const { outcome, events } = await recorded(schedule);
    const problem = writeOutput(report, reportHtml(outcome, events, run));
    if (problem !== undefined) return problem;
  }
  if (history === undefined) return undefined;
  if (["raft", "platform", "definitions", "mistakes"].includes(schedule.profile))
    return `--history needs clients of the key-value store, which the profile ${schedule.profile} does not have`;
  return writeOutput(history, toJsonLines(historyOf((await runSchedule(schedule)).history)));
}

async function recorded(
  schedule: Schedule,
): Promise<{ readonly outcome: Outcome; readonly events: readonly TraceEvent[] }> {
  const events: TraceEvent[] = [];
  const outcome = await runProfile(schedule, { onEvent: (event) => events.push(event) });
  return { outcome, events };
}
