/** Combines the settings of a queue with changes, and with the limits of a job. */

import type { JobLimits } from "../../protocol/job-operations.ts";
import { DEFAULT_SETTINGS } from "../../protocol/jobs.ts";
import type { QueueSettings, SettingsChanges } from "../../protocol/jobs.ts";

/** Changes the settings that are given. `null` selects the default. */
export function changeSettings(settings: QueueSettings, changes: SettingsChanges): void {
  for (const name of Object.keys(changes) as (keyof QueueSettings)[]) {
    const value = changes[name];
    if (value !== undefined) Reflect.set(settings, name, value ?? DEFAULT_SETTINGS[name]);
  }
  // The old maximum must not take away the effect of a longer back-off.
  if (changes.maxMs === undefined)
    Object.assign(settings, { maxMs: Math.max(settings.maxMs, changes.baseMs ?? 0) });
}

/** Returns the limits that apply to a job: its own, or else those of its queue. */
export function limitsFor(
  queue: QueueSettings,
  { limits }: { readonly limits: JobLimits | undefined },
): Pick<QueueSettings, keyof JobLimits> {
  if (limits === undefined) return queue;
  const { maxAttempts, baseMs, maxMs, timeoutMs } = queue;
  const combined = { ...DEFAULT_SETTINGS, maxAttempts, baseMs, maxMs, timeoutMs };
  changeSettings(combined, limits);
  return combined;
}
