/** One queue with its jobs, and the panel that shows a job. */

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { Job, JobLine, Queue } from "../api.ts";
import { settings } from "./connection.tsx";
import { mayDiscard, useDraft } from "./drafts.ts";
import { count } from "./format.ts";
import { COUNTED, hindrancesOf, interval } from "./lists.tsx";
import {
  Action,
  brief,
  capital,
  LinkedRow,
  linkWith,
  List,
  Panel,
  plural,
  Problem,
  route,
  Search,
  Time,
  useAnswer,
  usePages,
  visible,
} from "./parts.tsx";
import { JobLink, TimeLine } from "./steps.tsx";
import { editable, Editor, Value } from "./value.tsx";

const STATES = [...COUNTED, "done", "cancelled", "undone"] as const;
const LIVE = new Set(["waiting", "delayed", "running", "parked"]);

/** The choices for the minimum length of a wait, in milliseconds. */
const WAITS = {
  "a minute": 60_000,
  "an hour": 3_600_000,
  "a day": 86_400_000,
  "a week": 604_800_000,
};
const NO_WAITS = { waitingFor: undefined, minWaitMs: undefined };

/** The fields that a new job copies from an existing job. */
type Template = Partial<Pick<Job, "data" | "key" | "group" | "priority">>;

type JobProps = Readonly<{ queue: string; id: string; job: Job }>;

export function QueueView({ name }: { name: string }) {
  const { state, search, job, waitingFor, minWaitMs } = route().fields;
  const list = usePages("jobs", {
    queue: name,
    state,
    search: search?.trim(),
    waitingFor,
    minWaitMs,
  });
  const [template, setTemplate] = useState<Template>();
  const startJob = (from: Template): void => {
    if (template === undefined && mayDiscard()) setTemplate(from);
  };
  const queue = list.answer?.queue;
  const head = ["Job", "State", "Time", "Attempts", "Data"].map((text) => <th>{text}</th>);
  const kind = state === undefined ? "jobs" : state === "dead" ? "dead letters" : `${state} jobs`;
  const such = (waitingFor ?? minWaitMs) === undefined ? kind : "workflows with such a wait";
  const none = search === undefined ? `There are no ${such}.` : `No ${such} contain this text.`;
  return (
    <>
      <div class="bar title">
        <h2>
          <a href="#queues">Queues</a> / {brief(name)} {queue && <small>{factsOf(queue)}</small>}
        </h2>
        {queue && settings.allowsChanges && <button onClick={() => startJob({})}>Add job</button>}
        {queue && (
          <Action name={queue.isPaused ? "resume" : "pause"} fields={{ queue: name }}>
            {queue.isPaused ? "Resume" : "Pause"}
          </Action>
        )}
      </div>
      {queue && hindrancesOf(queue).map(({ type, text }) => <p class={`notice ${type}`}>{text}</p>)}
      <section class="flush">
        <States queue={queue} selected={state} />
        <div class="bar tools">
          <Search label="Search by id, data or error" />
          {state === "delayed" && <WaitFilters minWaitMs={minWaitMs} />}
          <span />
          {queue && state === "dead" && search === undefined && <AllDeadLetters queue={queue} />}
        </div>
        <List
          list={list}
          class="cards jobs"
          head={head}
          empty={queue ? none : "There is no such queue."}
        >
          {list.answer?.items.map((line, at, all) => (
            <JobRow
              key={all.findIndex(({ id }) => id === line.id) === at ? line.id : at}
              line={line}
              isOpen={line.id === job}
            />
          ))}
        </List>
      </section>
      {template !== undefined ? (
        <NewJob queue={name} template={template} onClose={() => setTemplate(undefined)} />
      ) : (
        job !== undefined && <JobPanel key={job} queue={name} id={job} onCopy={startJob} />
      )}
    </>
  );
}

function factsOf({ workers, maxAttempts, maxRunning, rateLimit }: Queue): string {
  const rate = rateLimit ? ` and ${count(rateLimit.max)} per ${interval(rateLimit.perMs)}` : "";
  const limits = `up to ${plural(maxRunning, "job")} at a time${rate}`;
  return `${plural(workers, "worker")}, ${limits}, ${plural(maxAttempts, "attempt")} each`;
}

function States({ queue, selected }: { queue: Queue | undefined; selected: string | undefined }) {
  return (
    <nav class="tabs" aria-label="State of the jobs">
      {[undefined, ...STATES].map((state) => {
        // Only workflows are undone.
        if (state === "undone" && !queue?.undone) return null;
        const counted = [...COUNTED, "undone" as const].find((each) => each === state);
        const number = counted && queue?.[counted];
        return (
          <a
            href={linkWith({ state, job: undefined, ...NO_WAITS })}
            aria-current={state === selected || undefined}
          >
            {capital(state ?? "all")}{" "}
            {number !== undefined && <b class={number > 0 ? state : "zero"}>{count(number)}</b>}
          </a>
        );
      })}
    </nav>
  );
}

function WaitFilters({ minWaitMs = "" }: { minWaitMs: string | undefined }) {
  return (
    <>
      <Search label="Waits for this signal or step" field="waitingFor" />
      <select
        aria-label="Length of the wait"
        value={minWaitMs}
        onChange={({ currentTarget }) =>
          location.replace(linkWith({ minWaitMs: currentTarget.value || undefined }))
        }
      >
        <option value="">for any time</option>
        {Object.entries(WAITS).map(([text, ms]) => (
          <option value={ms}>for over {text}</option>
        ))}
      </select>
    </>
  );
}

function AllDeadLetters({ queue: { name, dead } }: { queue: Queue }) {
  if (dead === 0) return null;
  const letters = `${plural(dead, "dead letter")} of ${brief(name)}`;
  const retry = "Each runs again with a new number of attempts.";
  const deletion = "They never run again, and their data is lost. This cannot be undone.";
  return (
    <>
      <Action name="retry-dead" fields={{ queue: name }} confirm={[`Retry ${letters}?`, retry]}>
        Retry all
      </Action>
      <Action
        name="delete-dead"
        fields={{ queue: name }}
        class="danger"
        confirm={[`Delete ${letters}?`, deletion]}
      >
        Delete all
      </Action>
    </>
  );
}

function JobRow({ line, isOpen }: { line: JobLine; isOpen: boolean }) {
  const { id, state, error, waits, moreWaits } = line;
  return (
    <LinkedRow isOpen={isOpen}>
      <td class="first">
        <a href={linkWith({ job: id })}>{brief(id, 48)}</a>
      </td>
      <td>
        <span class={`badge ${state}`}>{state}</span>
      </td>
      <td>
        <Time at={line.at} />
      </td>
      <td class={line.attempts === 0 ? "attempts zero" : "attempts"}>{line.attempts}</td>
      <td class="wide">
        <code>{visible(line.data)}</code>
        {waits.map(({ kind, name, since }) => (
          <small class="wait">
            waits for {kind === "receive" ? "signal" : kind}{" "}
            <a href={linkWith({ state, waitingFor: name })}>{brief(name, 24)}</a> since{" "}
            <Time at={since} />
          </small>
        ))}
        {moreWaits > 0 && <small>and {count(moreWaits)} more</small>}
        {error !== undefined && <small class="error">{visible(error)}</small>}
      </td>
    </LinkedRow>
  );
}

function JobPanel(props: { queue: string; id: string; onCopy: (job: Template) => void }) {
  const { queue, id } = props;
  const [until, setUntil] = useState<number>();
  const { answer, problem } = useAnswer("job", { queue, id, until: until?.toString() });
  const job = answer?.job;
  return (
    <Panel title={id} onClose={() => location.assign(linkWith({ job: undefined }))}>
      <Problem text={problem} />
      {answer && !job && <p class="nothing">The queue does not have this job, or not any more.</p>}
      {job && (
        <>
          <div class="bar actions-of">
            <span>
              <span class={`badge ${job.state}`}>{job.state}</span>
            </span>
            <JobActions key={job.state} queue={queue} id={id} job={job} />
            {settings.allowsChanges && (
              <button onClick={() => props.onCopy(job)}>Copy as new</button>
            )}
          </div>
          <JobFacts job={job} />
          <TimeLine job={job} onTurn={setUntil} />
          {job.steps.length > 0 && (LIVE.has(job.state) || job.state === "dead") && (
            <SignalForm queue={queue} id={id} job={job} />
          )}
          <JobValues job={job} />
        </>
      )}
    </Panel>
  );
}

function JobActions({ queue, id, job: { state, steps } }: JobProps) {
  const fields = { queue, id, state };
  // A workflow that runs early only continues to wait.
  const canRun =
    state === "parked" || (state === "delayed" && steps.every((step) => step.state !== "waiting"));
  const cancel = "A running attempt is aborted, and the steps of a workflow are undone.";
  const deletion = "This deletes all jobs with this id. The steps of a workflow are not undone.";
  return (
    <>
      {(state === "dead" || canRun) && (
        <Action name="retry-job" fields={fields} class="main">
          {state === "dead" ? "Retry" : "Run now"}
        </Action>
      )}
      {(LIVE.has(state) || (state === "dead" && steps.length > 0)) && (
        <Action
          name="cancel-job"
          fields={fields}
          class="danger"
          confirm={[`Cancel ${brief(id)}?`, cancel]}
        >
          Cancel job
        </Action>
      )}
      {(!LIVE.has(state) || state === "parked") && (
        <Action
          name="delete-job"
          fields={fields}
          class="danger"
          confirm={[`Delete ${brief(id)}?`, deletion]}
        >
          Delete
        </Action>
      )}
    </>
  );
}

function JobFacts({ job }: { job: Job }) {
  const times = Object.entries(job.times).map(
    ([name, at]) => [name, at === undefined ? undefined : <Time at={at} isExact />] as const,
  );
  const facts: readonly (readonly [string, ComponentChildren])[] = [
    ["Parent", job.parent && <JobLink {...job.parent} />],
    ["Attempts", job.attempts],
    ...times,
    ["Process", job.process && visible(job.process)],
    ["Key", job.key && visible(job.key)],
    ["Group", job.group && visible(job.group)],
    ["Priority", job.priority === "normal" ? undefined : job.priority],
  ];
  return (
    <dl>
      {facts.map(([name, value]) => value !== undefined && [<dt>{name}</dt>, <dd>{value}</dd>])}
    </dl>
  );
}

function JobValues({ job }: { job: Job }) {
  const { error, stack, failures, resultProblem } = job;
  const values = Object.entries({ Data: job.data, Progress: job.progress, Result: job.result });
  return (
    <>
      {error !== undefined && (
        <>
          <h3>{job.state === "dead" ? "Error" : "Last error"}</h3>
          <p class="notice bad">{visible(error, "\n\t")}</p>
          {stack !== undefined && (
            <pre class="stack" tabIndex={0}>
              {visible(stack, "\n\t")}
            </pre>
          )}
        </>
      )}
      {values.map(([name, json]) => (
        <div key={name}>{json !== undefined && [<h3>{name}</h3>, <Value json={json} />]}</div>
      ))}
      {resultProblem !== undefined && [<h3>Result</h3>, <p>Not kept: {visible(resultProblem)}</p>]}
      {failures.length > 0 && <h3>Latest failed attempts</h3>}
      <ol class="failures">
        {failures.toReversed().map((failure) => (
          <li>
            <Time at={failure.at} isExact />
            <p>{visible(failure.error)}</p>
          </li>
        ))}
      </ol>
    </>
  );
}

function SignalForm({ queue, id, job: { steps } }: JobProps) {
  const awaited = steps.find((step) => step.kind === "receive" && step.state === "waiting");
  // The form is filled when it opens, so that a later answer cannot change the name.
  const [signal, setSignal] = useState<{ name: string; data: string }>();
  const blank = { name: awaited?.name.split("#")[0] ?? "", data: "null" };
  useDraft(
    signal !== undefined && (signal.name !== blank.name || signal.data !== blank.data),
    "queue",
    "job",
  );
  const open = () => setSignal(blank);
  const close = () => setSignal(undefined);
  return (
    <>
      {signal && (
        <>
          <label>
            Name of the signal
            <input
              value={signal.name}
              onInput={({ currentTarget }) => setSignal({ ...signal, name: currentTarget.value })}
            />
          </label>
          <Editor
            label="Data as JSON"
            rows={4}
            text={signal.data}
            onText={(data) => setSignal({ ...signal, data })}
          />
        </>
      )}
      <div class="bar more">
        {signal ? (
          <Action name="send-signal" fields={{ queue, id, ...signal }} class="main" onDone={close}>
            Send
          </Action>
        ) : (
          settings.allowsChanges && <button onClick={open}>New signal</button>
        )}
      </div>
    </>
  );
}

function NewJob(props: { queue: string; template: Template; onClose: () => void }) {
  const { data: json = "{}", key, group, priority } = props.template;
  const [first] = useState(() => editable(json));
  const [data, setData] = useState(first);
  useDraft(data !== first, "queue");
  const fields = { queue: props.queue, data, key, group, priority };
  return (
    <Panel title="New job" onClose={props.onClose}>
      <Editor label="Data as JSON" text={data} onText={setData} />
      <div class="bar more">
        <span>The job gets a new id. The page does not check the data against a schema.</span>
        <Action name="add-job" fields={fields} class="main" onDone={props.onClose}>
          Add
        </Action>
      </div>
    </Panel>
  );
}
