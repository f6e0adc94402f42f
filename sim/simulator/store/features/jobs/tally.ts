/** The module whose command ends some jobs of `jobs.ts`. `job-done-once`: this command takes effect once if its job is done, and otherwise never. */

import { defineModule, table } from "../../../../../src/store/modules/protocol/define-module.ts";

/** The key that every command reads. Other jobs increment it, which causes conflicts. */
export const TOTAL_KEY = "tally/counts/total";

export const tally = defineModule("tally", {
  tables: { counts: table<number>() },
  commands: {
    mark({ counts }, id: string, throws: boolean) {
      for (const key of [id, "total"]) counts.set(key, (counts.get(key) ?? 0) + 1);
      if (throws) throw new Error("the command fails");
    },
  },
});

/** The number at this key says how often the command of a job has taken effect. */
export function markOf(id: string): string {
  return `tally/counts/${id}`;
}
