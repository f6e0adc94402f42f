/** The steps of a workflow on a time line. */

import { SHOWN_STEPS, type Job, type JobAddress, type Step } from "../api.ts";
import { count, duration } from "./format.ts";
import { brief, linkTo, plural, Time, visible } from "./parts.tsx";

/** Returns the style that places a period on the time line. */
type Place = (from: number, to: number) => Readonly<Record<"left" | "width", string>>;

/** `onTurn` gets the number of the last step to show, or `undefined` for the latest steps. */
export function TimeLine({
  job,
  onTurn,
}: {
  job: Job;
  onTurn: (until: number | undefined) => void;
}) {
  const { steps, earlierSteps, stepCount = 0, times } = job;
  if (job.stepCount === 0 && (job.state === "done" || job.state === "undone"))
    return <p class="notice">The queue has dropped the steps, to stay within keep.bytes.</p>;
  if (steps.length === 0) return null;
  const now = times.Ended ?? Date.now();
  const undoneAt = steps.find(({ kind }) => kind === "undo" || kind === "revert")?.startedAt;
  const endOf = ({ state, startedAt, endedAt }: Step): number =>
    Math.max(startedAt, endedAt ?? (state === "abandoned" ? undoneAt : undefined) ?? now);
  const start = Math.min(...steps.map(({ startedAt }) => startedAt));
  const spanMs = Math.max(1, ...steps.map((step) => endOf(step) - start));
  const share = (ms: number): string => `${(100 * ms) / spanMs}%`;
  const place: Place = (from, to) => ({ left: share(from - start), width: share(to - from) });
  const last = Math.min(stepCount, earlierSteps + SHOWN_STEPS);
  const next = last + SHOWN_STEPS < stepCount ? last + SHOWN_STEPS : undefined;
  return (
    <>
      <h3>Steps</h3>
      {stepCount > SHOWN_STEPS && (
        <nav class="bar more" aria-label="Pages of steps">
          <span>
            {count(earlierSteps + 1)} to {count(last)} of {count(stepCount)}
          </span>
          <button disabled={earlierSteps === 0} onClick={() => onTurn(SHOWN_STEPS)}>
            First
          </button>
          <button
            disabled={earlierSteps === 0}
            onClick={() => onTurn(Math.max(SHOWN_STEPS, earlierSteps))}
          >
            Earlier
          </button>
          <button disabled={last === stepCount} onClick={() => onTurn(next)}>
            Later
          </button>
        </nav>
      )}
      <p class="scale">
        <Time at={start} isExact />
        <span>+ {lengthOf(spanMs)}</span>
      </p>
      <ol class="steps">
        {steps.map((step) => (
          <StepLine key={`${step.kind} ${step.name}`} step={step} end={endOf(step)} place={place} />
        ))}
      </ol>
    </>
  );
}

function StepLine({ step, end, place }: { step: Step; end: number; place: Place }) {
  const { kind, name, signals, state, result, error, attempts, attemptCount, startedAt, dueAt } =
    step;
  const isLate = kind === "receive" && state === "done" && result === undefined;
  const isWait = kind !== "step" && attempts.length === 0;
  return (
    <li>
      <small class="length" title={`Started ${new Date(startedAt).toJSON()}`}>
        {lengthOf(end - startedAt)}
      </small>
      <span class="dim">{kind}</span> <b>{visible(name)}</b>{" "}
      <span class={`badge ${isLate ? "warning" : state}`}>{isLate ? "timed out" : state}</span>
      {signals && ` ${state === "done" ? "with" : "for"} ${visible(signals.join(" or "))}`}
      {step.child && [" ", <JobLink {...step.child} />]}
      {dueAt !== undefined && [" until ", <Time at={dueAt} isExact />]}
      <div class="track" aria-hidden="true">
        <i class={isWait ? "wait" : "pause"} style={place(startedAt, end)} />
        {attempts.map((each) => (
          <i
            class={each.error === undefined ? kind : "failed"}
            style={place(each.startedAt, each.endedAt)}
          />
        ))}
      </div>
      {result !== undefined && <code>{visible(result)}</code>}
      {error !== undefined && <p class={state === "done" ? "dim" : "error"}>{visible(error)}</p>}
      {attemptCount > 1 && (
        <details>
          <summary>{plural(attemptCount, "attempt")}</summary>
          {attempts.map((each, at) => (
            <p>
              {count(attemptCount - attempts.length + at + 1)}. <Time at={each.startedAt} isExact />
              , {lengthOf(each.endedAt - each.startedAt)}{" "}
              {each.error !== undefined && <span class="error">{visible(each.error)}</span>}
            </p>
          ))}
        </details>
      )}
    </li>
  );
}

export function JobLink({ queue, id }: JobAddress) {
  return (
    <a class="job" href={linkTo("queues", { queue, job: id })}>
      {brief(queue, 24)} / {brief(id, 24)}
    </a>
  );
}

function lengthOf(ms: number): string {
  if (ms < 1000) return `${Math.round(ms)} ms`;
  return ms < 10_000 ? `${(ms / 1000).toFixed(1)} s` : duration(ms);
}
