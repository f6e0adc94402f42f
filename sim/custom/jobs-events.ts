/** Selects the events of a run that matter to the author of a handler. */

import type { ClientOperation, TraceEvent } from "../engine/trace.ts";

/** The answer of a handler that was not disturbed. */
export const RETURNED = "returns";

const INTERNAL: ReadonlySet<TraceEvent["type"]> = new Set([
  "role",
  "append",
  "truncate",
  "commit",
  "snapshot-taken",
  "snapshot-installed",
  "snapshot-restored",
]);

/** Returns the faults, the calls of machines, and all attempts of the jobs that had a failed or disturbed one. */
export function eventsOfJobs(events: readonly TraceEvent[]): readonly TraceEvent[] {
  const disturbed = new Set(
    events.flatMap((event) => {
      if (event.type !== "return" || event.operation.answer === RETURNED) return [];
      return jobOf(event.operation) ?? [];
    }),
  );
  return events.filter((event) => {
    if (event.type !== "invoke" && event.type !== "return") return !INTERNAL.has(event.type);
    const job = jobOf(event.operation);
    return job === undefined || disturbed.size === 0 || disturbed.has(job);
  });
}

/** Returns `undefined` for the call of a machine. */
function jobOf({ call }: ClientOperation): string | undefined {
  return /^(.*) \(attempt \d+\)$/s.exec(call)?.[1];
}
