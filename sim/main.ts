/**
 * `quorate sim` and `npm run sim`: runs seeds on all processors, and prints the progress, a summary and the violations.
 *
 * Exit codes:
 * - 0: no violation
 * - 1: a property was violated, the batch has tested too little, or a known bug was not caught
 * - 2: invalid options, or a file cannot be written
 * - 130: interrupted before a violation was found
 * - 141: the reader of the output has closed it
 */

// oxlint-disable no-restricted-globals -- The user waits in real time.

import { Worker } from "node:worker_threads";
import { isRaftError, messageOf } from "../src/raft/errors.ts";
import { BatchReport } from "./simulator/batch/batch-report.ts";
import { optionsFrom, taskOf, USAGE, type Options } from "./simulator/batch/command-line.ts";
import { commandOf, runSeed, scheduleOf, type SeedResult } from "./simulator/batch/seed-run.ts";
import { invocation } from "./simulator/util/invocation.ts";
import { shellWord } from "./simulator/util/shell-quote.ts";

/**
 * A run creates many short-lived objects. With a larger young generation, the garbage collector copies fewer of them.
 */
const LIMITS = { maxYoungGenerationSizeMb: 192 };

/** The exit code that shells use for a program that was ended by SIGINT. */
const INTERRUPTED = 130;
/** A second SIGINT within this time does not count, because npm repeats the Ctrl-C of the terminal. */
const REPEATED_SIGNAL_MS = 500;

/** The exit code that shells use for a program that was ended by SIGPIPE. */
const OUTPUT_CLOSED = 141;

// The listener of the `quorate` command would end with 0, which means that all properties held.
process.stdout.prependListener("error", (error: NodeJS.ErrnoException) => {
  if (error.code === "EPIPE") process.exit(OUTPUT_CLOSED);
  throw error;
});
process.exitCode = await main(process.argv.slice(2));

async function main(args: readonly string[]): Promise<number> {
  if (args.includes("--help") || args.includes("-h")) {
    process.stdout.write(USAGE);
    return 0;
  }
  let options: Options;
  try {
    options = optionsFrom(args);
  } catch (error) {
    process.stderr.write(`${messageOf(error)}\nTry "${invocation("sim", "--help")}".\n`);
    return 2;
  }
  if (options.bug !== undefined) {
    const { showBug } = await import("./playground/show-bug.ts");
    return await showBug(options.bug);
  }
  const report = new BatchReport({
    ...options,
    workers: Math.min(options.workers, options.runs),
  });
  const onResult = (result: SeedResult): void => {
    report.add(result);
    if (options.json) process.stdout.write(`${JSON.stringify(result)}\n`);
  };
  let isInterrupted = false;
  const isSingle = options.runs === 1 && options.time === undefined;
  if (isSingle) onResult(await runSeed(taskOf(options, options.seed)));
  else {
    const stopProgress = options.json ? undefined : showProgress(report);
    isInterrupted = await runOnWorkers(options, onResult).finally(stopProgress);
  }
  const { verdict } = report.summary();
  if (options.json) process.stdout.write(`${JSON.stringify(report.summary())}\n`);
  else process.stdout.write(`\n${report.text()}\n`);
  if (!options.json && options.time !== undefined && verdict !== "violation") {
    const kept = args.filter(
      (each, at) =>
        !/^--(time|runs|profile)(=|$)/.test(each) &&
        !/^--(time|runs|profile)$/.test(args[at - 1] ?? ""),
    );
    // Without `--runs`, the default is the mix of all profiles.
    const profile = options.profiles.length === 1 ? ["--profile", ...options.profiles] : [];
    const words = [...profile, ...kept, "--time", `${10 * options.time}`];
    const longer = invocation("sim", words.map(shellWord).join(" "));
    const bug = invocation("sim", "--bug list");
    process.stdout.write(`\nSearch longer:          ${longer}\nSee a bug get caught:   ${bug}\n`);
  }
  const problem = await writeFiles(options);
  if (problem !== undefined) process.stderr.write(`${problem}\n`);
  if (!options.json && options.shrink > 0) await explainEach(options, report.bad);
  if (verdict === "violation") return 1;
  if (problem !== undefined) return 2;
  if (isInterrupted) return INTERRUPTED;
  // A single run can be a shrunk schedule without clients.
  return verdict === "ok" || isSingle ? 0 : 1;
}

/** Prints the progress until the returned function is called: in one line of a terminal, or else as a new line every ten seconds. */
function showProgress(report: BatchReport): () => void {
  const { isTTY } = process.stdout;
  const show = (): void =>
    void process.stdout.write(isTTY ? `\r\u001B[K${report.progress()}` : `${report.progress()}\n`);
  process.stdout.write(
    "Running quorate in simulated clusters. Ctrl-C prints the summary so far.\n",
  );
  const timer = setInterval(show, isTTY ? 500 : 10_000);
  return () => {
    clearInterval(timer);
    if (isTTY) process.stdout.write("\r\u001B[K");
  };
}

/** Explains only the first violation of each property, because the others probably have the same cause. */
async function explainEach(options: Options, bad: readonly SeedResult[]): Promise<void> {
  if (bad.length === 0) return;
  const properties = new Set<string>();
  // Only loaded if there is a violation.
  const { explain } = await import("./simulator/report/explain.ts");
  for (const { seed, violation } of bad) {
    if (violation === undefined || properties.has(violation.property)) continue;
    properties.add(violation.property);
    const story = await explain(scheduleOf(taskOf(options, seed)), violation, {
      seconds: options.shrink,
      folder: options.out,
      onProgress: (text) => {
        if (process.stderr.isTTY) process.stderr.write(`\r${text}`);
      },
    });
    process.stdout.write(`\n${story}`);
  }
}

/** Returns the reason if a file cannot be written. */
async function writeFiles(options: Options): Promise<string | undefined> {
  if (options.report === undefined && options.history === undefined) return undefined;
  const { writeRun } = await import("./simulator/report/explain.ts");
  const task = taskOf(options, options.seed);
  const { schedule: source, seed } = options;
  const run = {
    name: source === undefined ? `seed ${seed}` : `the schedule of ${source}`,
    command: commandOf(task),
  };
  const problem = await writeRun(scheduleOf(task), run, options);
  if (problem !== undefined || options.json) return problem;
  for (const name of ["report", "history"] as const) {
    const file = options[name];
    if (file !== undefined) process.stdout.write(`${name.padEnd(10)}${file}\n`);
  }
  return undefined;
}

/** Runs the seeds on worker threads. SIGINT and the time limit drop the unfinished runs. Resolves with whether SIGINT has come. */
async function runOnWorkers(
  options: Options,
  onResult: (result: SeedResult) => void,
): Promise<boolean> {
  const { runs, time, workers } = options;
  let begun = 0;
  let isInterrupted = false;
  const threads: Worker[] = [];
  const unfinished = new Set<number>();
  const stop = (): void => {
    begun = runs;
    for (const thread of threads) void thread.terminate();
  };
  const onInterrupt = (): void => {
    isInterrupted = true;
    stop();
  };
  const timer = time === undefined ? undefined : setTimeout(stop, time * 1000);
  process.on("SIGINT", onInterrupt);
  const work = (): Promise<void> =>
    new Promise((resolve, reject) => {
      const worker = new Worker(new URL("./worker.js", import.meta.url), {
        resourceLimits: LIMITS,
      });
      threads.push(worker);
      worker.on("exit", () =>
        begun === runs ? resolve() : reject(new Error("a run never ended")),
      );
      const next = (): void => {
        if (begun < runs) {
          const seed = options.seed + begun++;
          unfinished.add(seed);
          return worker.postMessage(taskOf(options, seed));
        }
        void worker.terminate();
      };
      worker.on("message", (result: SeedResult) => {
        unfinished.delete(result.seed);
        onResult(result);
        next();
      });
      worker.on("error", (error) => reject(isRaftError(error) ? error : new Error(String(error))));
      next();
    });
  await Promise.all(Array.from({ length: Math.min(workers, runs) }, work));
  clearTimeout(timer);
  // One of them may be in an endless loop.
  if (unfinished.size > 0 && !options.json)
    process.stdout.write(`\nUnfinished seeds, which do not count: ${[...unfinished].join(", ")}\n`);
  // After that, SIGINT ends the program at once.
  const grace = setTimeout(() => process.off("SIGINT", onInterrupt), REPEATED_SIGNAL_MS);
  // Node removes the listener before it exits, so the repeated signal would kill a program that exits earlier.
  if (!isInterrupted) grace.unref();
  return isInterrupted;
}
