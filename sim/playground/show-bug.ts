/** `quorate sim --bug`: runs the engine of the playground with a known bug in a thread, and tells how the bug is caught. */

import { on } from "node:events";
import { readFileSync } from "node:fs";
import { Worker } from "node:worker_threads";
import { systemClock } from "../../src/raft/interfaces/clock.ts";
import type { TraceEvent, Violation } from "../simulator/engine/trace.ts";
import { runProfile } from "../simulator/profiles/run.ts";
import { shrink } from "../simulator/report/shrink.ts";
import { storyOf } from "../simulator/report/story.ts";
import type { Schedule } from "../simulator/schedule/schedule.ts";
import { invocation } from "../simulator/util/invocation.ts";
import { BUGS, type Bug } from "./bugs.ts";
import { engineCode, type PageData, type RunPart } from "./engine-code.ts";
import { caughtText } from "./words.ts";

/** Gives a thread of Node the globals that the engine expects in a browser. */
const GLOBALS = `
  const { parentPort } = require("node:worker_threads");
  globalThis.postMessage = (part) => parentPort.postMessage(part);
  globalThis.addEventListener = (name, listener) => parentPort.addEventListener(name, listener);
`;

const SHRINKING = { maxRuns: 300, withinMs: 30_000, now: () => systemClock.now() };

/** Resolves with the exit code: 0 if the bug is caught, 1 if not, and 2 if the name is unknown. */
export async function showBug(name: string): Promise<number> {
  const bug = BUGS.find(({ id }) => id === name);
  if (bug === undefined) {
    const width = Math.max(...BUGS.map(({ id }) => id.length));
    const names = BUGS.map(
      ({ id, title }) =>
        `${invocation("sim", `--bug ${id}`)}${" ".repeat(width - id.length)}   # ${title}\n`,
    );
    if (name === "list") process.stdout.write(names.join(""));
    else process.stderr.write(`--bug must be one of these, not "${name}":\n${names.join("")}`);
    return name === "list" ? 0 : 2;
  }
  const page = new URL("dist/bundles/playground.html", import.meta.resolve("quorate/package.json"));
  const [, json = ""] = /id="data">(.*?)<\/script>/.exec(readFileSync(page, "utf8")) ?? [];
  const data = JSON.parse(json) as PageData;
  print(`${bug.title}. A copy of the code gets this change, and loses its assertions:`);
  for (const { file, before, after } of data.bugs[bug.id]?.changes ?? [])
    print(`  ${file}\n  - ${before}\n  + ${after}`);
  const engine = new Worker(GLOBALS + (await engineCode(data, bug.id)), { eval: true });
  try {
    return (await tell(bug, engine)) ? 0 : 1;
  } finally {
    await engine.terminate();
  }
}

/** Prints the shortest run with a violation. Resolves with whether the bug is its cause. */
async function tell({ schedule, harm }: Bug, engine: Worker): Promise<boolean> {
  const violationOf = async (each: Schedule): Promise<Violation | undefined> =>
    (await eventsOf(each, engine)).find((event) => event.type === "violation")?.violation;
  const violation = await violationOf(schedule);
  if (violation === undefined) {
    print("The bug was not caught. Please report this.");
    return false;
  }
  print(
    `${caughtText(violation.property)}.\nThe shortest run that shows it follows. "Entry 3.2" has the index 3 and the term 2.`,
  );
  const short = await shrink(schedule, violation, { ...SHRINKING, violationOf });
  print(storyOf(short.schedule, short.violation, await eventsOf(short.schedule, engine)));
  const passes = (await runProfile(short.schedule)).violation === undefined;
  print(`${harm}\nWithout the bug, the same run ${passes ? "passes" : "fails, too"}.`);
  return passes;
}

async function eventsOf(schedule: Schedule, engine: Worker): Promise<TraceEvent[]> {
  const events: TraceEvent[] = [];
  engine.postMessage({ id: 1, schedule }, []);
  for await (const [part] of on(engine, "message") as AsyncIterable<[RunPart]>) {
    if (part.problem !== undefined) throw new Error(`the run has failed: ${part.problem}`);
    events.push(...part.events.filter((event) => "step" in event));
    if (part.hash !== undefined) break;
  }
  return events;
}

function print(paragraph: string): void {
  process.stdout.write(`${paragraph}\n\n`);
}
