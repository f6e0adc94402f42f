/** Combines the settings of a queue with changes. */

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
