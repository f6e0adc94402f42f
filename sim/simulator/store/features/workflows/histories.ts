/** `workflow-history-kept`: a finished workflow has the steps that it has recorded, until newer ones need their bytes. Its job stays as long as without them. */

import type { JobInfo } from "../../../../../src/store/jobs/client/lookups.ts";
import type { Scene } from "../../clients/process.ts";
import { TRIPS, type Trip } from "./steps-and-signals.ts";

/** Compares the answer of `get` with the model, and with the results that the attempts of the trip have seen. */
export function problemOfHistory(
  { model }: Scene,
  trip: Trip,
  job: JobInfo | undefined,
): string | undefined {
  const { id, seen } = trip;
  const end = model.store.jobs.finished.jobs.find((each) => each.queue === TRIPS && each.id === id);
  if (end === undefined) return undefined;
  if (job === undefined) return `does not find ${id}, although its queue has room for it`;
  const { steps = [] } = job;
  const recorded = (end.history?.entries ?? []).flatMap((entry) =>
    entry.kind !== "signal" && entry.kind !== "outcome" ? [`${entry.kind} ${entry.name}`] : [],
  );
  const [expected, found] = [
    [...new Set(recorded)].join(),
    steps.map(({ kind, name }) => `${kind} ${name}`).join(),
  ];
  if (found !== expected) return `finds the steps "${found}" of ${id}, expected "${expected}"`;
  const wrong = steps.find(({ kind, name, state, result }) => {
    if (state === "started" || state === "waiting") return true;
    return kind === "step" && typeof seen.get(name) === "number" && seen.get(name) !== result;
  });
  return (
    wrong &&
    `finds ${wrong.name} of ${id} ${wrong.state} with ${String(wrong.result)}, although the job is ${end.state}`
  );
}
