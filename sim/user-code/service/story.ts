/** Tells a run in the terms of a user's service: calls and their results, jobs, locks, and the faults of processes and members. */

import type { Outcome } from "../../simulator/cluster/outcome.ts";
import type { TraceEvent, Violation } from "../../simulator/engine/trace.ts";
import { listText } from "../../simulator/report/fault-words.ts";
import { faultLines, stamp } from "../../simulator/report/story.ts";
import { plural } from "../../simulator/util/plural.ts";
import type { Bar, Journal, Line } from "./journal.ts";

const MAX_LINES = 30;
const MAX_FAULT_LINES = 10;

export interface ServiceRun {
  readonly outcome: Outcome;
  readonly violation: Violation;
  readonly journal: Journal;
  readonly events: readonly TraceEvent[];
  /** Whether the same run passes if no process dies or is paused. */
  readonly needsFates: boolean;
}

export function serviceStory(run: ServiceRun): string {
  const { violation, journal, events } = run;
  const all = journal.lines.filter(({ step }) => step <= violation.step);
  const kept = mostImportant(all, journal.bars);
  const faults = faultLines(events);
  const rows = [
    ...faults.slice(-MAX_FAULT_LINES).map((line) => ({ ...line, who: "cluster", isFault: true })),
    ...withoutEchoes(kept).map(({ timeUs, task, text, bar }) => {
      return { timeUs, text, who: `${task.process}, ${task.name}`, isFault: isFault(bar) };
    }),
  ].toSorted((a, b) => a.timeUs - b.timeUs);
  const width = Math.max(0, ...rows.map(({ who }) => who.length));
  const leftOut = all.length - kept.length + Math.max(0, faults.length - MAX_FAULT_LINES);
  return [
    titleOf(run),
    ...rows.map(
      (row) =>
        `${stamp(row.timeUs)} ${row.isFault ? "!" : " "} ${row.who.padEnd(width)}  ${row.text}`,
    ),
    ...(leftOut > 0 ? [`             (${plural(leftOut, "less important line")} omitted)`] : []),
    `${stamp(violation.timeUs)}   ${violation.text}`,
    ...blameOf(run),
  ].join("\n");
}

function titleOf({ outcome, journal: { bars } }: ServiceRun): string {
  const count = (type: Bar["type"]): number => bars.filter((bar) => bar.type === type).length;
  const tasks = bars.filter(({ type }) => type === "task").map(({ task }) => task);
  const jobs = new Set(tasks.filter(({ job }) => job !== undefined).map(({ name }) => name));
  const ofCluster = Object.values(outcome.counts.faults).reduce((sum, times) => sum + times, 0);
  const parts = [
    plural(outcome.schedule.nodes, "member"),
    plural(tasks.filter(({ job }) => job === undefined).length, "request"),
    ...(jobs.size > 0 ? [plural(jobs.size, "job")] : []),
    plural(count("call"), "call"),
    plural(ofCluster + count("death") + count("pause"), "fault"),
  ];
  return `A run with ${listText(parts)}:`;
}

function blameOf({ journal, needsFates }: ServiceRun): readonly string[] {
  const names = journal.bars
    .filter(isFault)
    .map(({ task: { name, job } }) => (job === undefined ? name : `${name} with ${job.data}`));
  const blamed = [...new Set(names)];
  if (!needsFates || blamed.length > 3) return [];
  return ["", `Look at ${listText(blamed)}: the run passes if no process dies or is paused.`];
}

function isFault({ type }: Bar): boolean {
  return type === "death" || type === "pause";
}

/** Leaves out the start of a call if its result follows at once, and an error that a task only passes on. */
function withoutEchoes(lines: readonly Line[]): readonly Line[] {
  return lines.filter(({ bar, task, text }, at) => {
    if (bar.type === "call") return lines[at + 1]?.bar !== bar;
    const [error] = /(?<=^the workload) throws: .*/.exec(text) ?? [];
    const before = lines[at - 1];
    return error === undefined || before?.task !== task || !before.text.endsWith(error);
  });
}

/** Keeps whole requests and jobs, as far as they fit: first those with faults, and among equals the latest. */
function mostImportant(lines: readonly Line[], bars: readonly Bar[]): readonly Line[] {
  const groups = new Map<string, Line[]>();
  for (const line of lines) {
    const own = groups.get(line.task.name) ?? [];
    // The map stays in the order of the last lines.
    groups.delete(line.task.name);
    groups.set(line.task.name, own);
    own.push(line);
  }
  const faults = bars.filter(isFault);
  const last = [...groups.values()].at(-1);
  const ranked = [...groups.values()]
    .toReversed()
    .map((own) => ({ own, rank: own === last ? 3 : rankOf(own, faults) }))
    .toSorted((a, b) => b.rank - a.rank);
  const kept = new Set<Line>();
  for (const { own } of ranked) {
    const part = own.length > MAX_LINES / 2 ? excerptOf(own) : own;
    if (kept.size + part.length > MAX_LINES) break;
    for (const line of part) kept.add(line);
  }
  return lines.filter((line) => kept.has(line));
}

function rankOf(own: readonly Line[], faults: readonly Bar[]): number {
  if (own.some(({ bar }) => isFault(bar))) return 4;
  if (own.some(({ bar }) => bar.outcome === "open")) return 3;
  // It has added a job that went wrong, or has taken a lock during a pause.
  const isRelated = ({ text, bar }: Line): boolean =>
    faults.some(
      ({ task: { job }, fromUs, toUs }) =>
        (job !== undefined && text.includes(`'${job.id}'`)) ||
        (bar.type === "lock" && bar.fromUs > fromUs && bar.fromUs < toUs),
    );
  if (own.some(isRelated)) return 2;
  return own.some(({ bar }) => bar.outcome !== "ok") ? 1 : 0;
}

/** Shortens a long task to its beginning, its end, and the lines around its first fault. */
function excerptOf(own: readonly Line[]): readonly Line[] {
  const fault = own.findIndex(({ bar }) => isFault(bar));
  return own.filter((_, at) => at < 3 || at >= own.length - 5 || Math.abs(at - fault) <= 3);
}
