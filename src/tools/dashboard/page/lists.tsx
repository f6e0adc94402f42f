/** The list of all queues, and that of all schedules. */

import type { Queue, Schedule } from "../api.ts";
import { settings } from "./connection.tsx";
import { count } from "./format.ts";
import {
  Action,
  brief,
  capital,
  LinkedRow,
  linkTo,
  List,
  plural,
  route,
  Search,
  Time,
  usePages,
} from "./parts.tsx";

export const COUNTED = ["waiting", "delayed", "running", "parked", "dead"] as const;

/** A reason why the jobs of a queue do not run or are refused. */
interface Hindrance {
  readonly type: "warning" | "bad";
  readonly word: string;
  readonly text: string;
}

export function hindrancesOf(queue: Queue): readonly Hindrance[] {
  const { isPaused, workers, waiting, delayed, parked, dead, stoppedGroups } = queue;
  const advice = "Retry or delete the dead letters.";
  const found: Hindrance[] = [];
  const add = (type: Hindrance["type"], word: string, text: string) =>
    found.push({ type, word, text });
  if (isPaused) add("warning", "paused", "The queue is paused, so it starts no jobs.");
  if (dead >= queue.maxTotalDeadLetters)
    add("bad", "stopped", `The queue has too many dead letters, so it starts no jobs. ${advice}`);
  else if (stoppedGroups > 0) {
    const text = `Too many dead letters have stopped ${plural(stoppedGroups, "group")} of jobs.`;
    add("bad", "stopped", `${text} Jobs without a group count as one group. ${advice}`);
  }
  if (parked > 0) add("warning", "parked", "Some jobs wait for other code. Their errors say why.");
  if (waiting + delayed + parked >= queue.maxWaiting)
    add("bad", "full", "The queue is full, so it refuses new jobs.");
  if (workers === 0 && waiting > 0)
    add("warning", "no worker", "Jobs are waiting, but no process works on this queue.");
  return found;
}

export function Queues() {
  const { search } = route().fields;
  const list = usePages("queues", { search });
  const numbers = [...COUNTED, "finished", "undone", "workers"].map((name) => (
    <th class="amount">{capital(name)}</th>
  ));
  const none = "There are no queues. Programs add jobs with db.queue(name).enqueue(data).";
  return (
    <>
      <div class="bar title">
        <h2>Queues</h2>
        <Search label="Search by name" />
      </div>
      <section class="flush">
        <List
          list={list}
          class="cards queues"
          head={[<th>Queue</th>, numbers]}
          empty={search === undefined ? none : "No queue has this text in its name."}
        >
          {list.answer?.items.map((queue) => (
            <QueueRow key={queue.name} queue={queue} />
          ))}
        </List>
      </section>
    </>
  );
}

function QueueRow({ queue }: { queue: Queue }) {
  const cell = (
    name: (typeof COUNTED)[number] | "finished" | "undone" | "workers",
    state?: string,
  ) => (
    <td class={`amount ${queue[name] === 0 ? "zero" : name}`} data-label={name}>
      {state === undefined || queue[name] === 0 ? (
        count(queue[name])
      ) : (
        <a href={linkTo("queues", { queue: queue.name, state })}>{count(queue[name])}</a>
      )}
    </td>
  );
  return (
    <LinkedRow>
      <td class="first">
        <a href={linkTo("queues", { queue: queue.name })}>{brief(queue.name)}</a>
        {hindrancesOf(queue).map(({ type, word, text }) => (
          <span class={`badge ${type}`} title={text}>
            {word}
          </span>
        ))}
      </td>
      {COUNTED.map((state) => cell(state, state))}
      {cell("finished", "done")}
      {cell("undone", "undone")}
      {cell("workers")}
    </LinkedRow>
  );
}

export function Schedules() {
  const { search } = route().fields;
  const list = usePages("schedules", { search });
  const none = "There are no schedules. Programs declare one with db.cron or db.schedule.";
  const { timeZone } = Intl.DateTimeFormat().resolvedOptions();
  return (
    <>
      <div class="bar title">
        <h2>
          Schedules <small>Dates are in your time zone, {timeZone}.</small>
        </h2>
        <Search label="Search by name" />
      </div>
      <section class="flush">
        <List
          list={list}
          class="cards schedules"
          head={["Schedule", "Runs", "Next run", "Last run", "Queue", ""].map((name) => (
            <th>{name}</th>
          ))}
          empty={search === undefined ? none : "No schedule has this text in its name."}
        >
          {list.answer?.items.map((schedule) => (
            <ScheduleRow key={schedule.name} schedule={schedule} />
          ))}
        </List>
      </section>
    </>
  );
}

const SKIP_REASONS = {
  overlap: "the previous job had not ended",
  late: "the cluster was unavailable",
  full: "the queue was full",
};

function ScheduleRow({ schedule }: { schedule: Schedule }) {
  const { name, queue, cron, everyMs, lastSkipped } = schedule;
  const consequence = `This adds a job to the queue ${brief(queue)}. The next regular run stays as it is.`;
  return (
    <tr>
      <td class="first">
        <strong>{brief(name)}</strong>
        {schedule.isQueueFull && <small class="error">Adds no jobs: the queue is full.</small>}
        {lastSkipped && (
          <small class="skipped">
            {plural(schedule.skipped, "run")} skipped. The last one was <Time at={lastSkipped.at} />
            , because {SKIP_REASONS[lastSkipped.reason]}.
          </small>
        )}
      </td>
      <td data-label="runs">
        {everyMs ? `every ${interval(everyMs)}` : <code>{brief(cron ?? "", 200)}</code>}
        {!everyMs && <small>{brief(schedule.timeZone)}</small>}
      </td>
      <td data-label="next run">
        <Time at={schedule.next} isExact />
      </td>
      <td data-label="last run">
        <Time at={schedule.last} isExact />
      </td>
      <td data-label="queue">
        {settings.views.includes("queues") ? (
          <a href={linkTo("queues", { queue })}>{brief(queue)}</a>
        ) : (
          brief(queue)
        )}
      </td>
      <td class="amount">
        <Action
          name="run-schedule"
          fields={{ name }}
          confirm={[`Run ${brief(name)} now?`, consequence]}
        >
          Run now
        </Action>
      </td>
    </tr>
  );
}

const UNITS = { day: 86_400_000, hour: 3_600_000, minute: 60_000, second: 1000, millisecond: 1 };

/** Returns an interval without rounding it: "90 seconds", or "hour" for a single one. */
export function interval(ms: number): string {
  const [unit = "", length = 1] = Object.entries(UNITS).find(([, each]) => ms % each === 0) ?? [];
  return ms === length ? unit : plural(ms / length, unit);
}
