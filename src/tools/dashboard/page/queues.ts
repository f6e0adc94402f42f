/** The queues, and the jobs of a queue that the user opens. */

import type { DashboardState, JobLine, QueueState } from "../state.ts";
import { get } from "./connection.ts";
import { button, count, duration, find, make, Rows, setText } from "./dom.ts";
import type { Row } from "./dom.ts";
import { showJob } from "./job.ts";

/** Interval at which the jobs of an open queue are read. */
const INTERVAL_MS = 2000;

const COUNTS = ["waiting", "delayed", "running", "dead", "finished"] as const;

const NONE = "There are no queues. Programs add jobs with client.queue(name).enqueue(data).";

const rows = new Rows<QueueState>(find("#queues ul"), ({ name }) => name, createRow);

let mayChange = false;

export function showQueues({ queues, allowsChanges }: DashboardState): void {
  mayChange = allowsChanges;
  rows.show(queues ?? []);
  const isEmpty = queues?.length === 0;
  setText(find("#queues .empty"), isEmpty ? NONE : queues ? "" : "Not read yet.");
}

function createRow({ name }: QueueState): Row<QueueState> {
  const [state, due, skips] = [make("small"), make("span"), make("small")];
  const numbers = COUNTS.map((kind) => ({ kind, place: make("b") }));
  const cells = numbers.map(({ kind, place }) => make("span", kind, place, ` ${kind}`));
  const jobs = make("ul");
  const summary = make(
    "summary",
    "",
    make("strong", "", name),
    state,
    make("div", "", ...cells, due),
    skips,
  );
  const details = make("details", "", summary, jobs);
  // Lines that are still there are kept, so that the user can select their text.
  const lines = new Rows<Line>(
    jobs,
    ({ id, text }) => JSON.stringify([id, text.split(" ", 1)]),
    ({ id }) => {
      const place = make("span");
      const open = id === "" ? "" : button(id, () => showJob(name, id, mayChange));
      const element = make("li", "", open, " ", place);
      return { element, update: ({ text }) => setText(place, text) };
    },
  );
  let readAt = -Infinity;
  const refresh = (): void => {
    if (!details.open || performance.now() - readAt < INTERVAL_MS) return;
    readAt = performance.now();
    void readLines(name).then((found) => lines.show(found));
  };
  details.addEventListener("toggle", refresh);
  return {
    element: make("li", "", details),
    update(queue) {
      setText(state, queue.isPaused ? " paused" : "");
      for (const { kind, place } of numbers) setText(place, count(queue[kind]));
      setText(skips, queue.skips.join(" "));
      const { nextDueMs } = queue;
      setText(due, nextDueMs === undefined ? "" : `next job due in ${duration(nextDueMs)}`);
      details.classList.toggle("has-dead", queue.dead > 0);
      refresh();
    },
  };
}

/** A job and a text about it. */
interface Line {
  readonly id: string;
  readonly text: string;
}

async function readLines(queue: string): Promise<readonly Line[]> {
  try {
    const lines = (await get<readonly JobLine[]>("jobs", { queue })).map(lineOf);
    return lines.length === 0 ? [{ id: "", text: "No jobs." }] : lines;
  } catch (error) {
    return [{ id: "", text: String(error) }];
  }
}

function lineOf({ id, state, durationMs, attempts, process, error }: JobLine): Line {
  const time = duration(durationMs);
  if (state === "dead") {
    const tries = attempts === 1 ? "one attempt" : `${attempts} attempts`;
    return { id, text: `died ${time} ago after ${tries}: ${error}` };
  }
  const tries = attempts > 1 ? `, attempt ${attempts}` : "";
  if (state === "delayed") return { id, text: `due in ${time}${tries}` };
  if (state === "waiting") return { id, text: `waiting for ${time}${tries}` };
  if (state === "running") return { id, text: `running for ${time} by ${process}${tries}` };
  return { id, text: `${state} ${time} ago${tries}` };
}
