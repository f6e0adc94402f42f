/** `quorate schedules`: lists the schedules of jobs with their next occurrences. */

import type { Command } from "commander";
import { KvClient } from "../../kv/index.ts";
import { asClient } from "../arguments.ts";
import { call } from "../call.ts";
import type { Answer } from "../call.ts";
import { tableWithHeadings } from "../terminal.ts";

const HEADINGS = ["SCHEDULE", "CRON", "TIME ZONE", "QUEUE", "LAST", "NEXT"];

export function schedules(command: Command): void {
  asClient(command)
    .description(
      `Lists all schedules with their last and their next occurrence. The times are in UTC. An occurrence is the last
one if it has added a job to the queue.`,
    )
    .action((flags) => call(flags, (options) => KvClient.connect(options), list));
}

async function list(client: KvClient): Promise<Answer> {
  const json = (await client.listSchedules()).map(({ last, next, ...schedule }) => ({
    ...schedule,
    last: textOf(last),
    next: textOf(next),
  }));
  const rows = json.map(({ name, cron, timeZone, queue, last, next }) => {
    return [name, cron, timeZone, queue, last ?? "-", next ?? "-"];
  });
  const text = rows.length === 0 ? "There are no schedules." : tableWithHeadings(HEADINGS, rows);
  return { json, text };
}

/** Returns a time such as "2030-01-01T00:00Z". Occurrences are whole minutes. */
function textOf(moment: Date | undefined): string | null {
  return moment === undefined ? null : `${moment.toISOString().slice(0, 16)}Z`;
}
