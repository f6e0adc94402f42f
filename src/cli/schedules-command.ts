/** `quorate schedules`: lists the schedules of jobs with their next occurrences. */

import { listSchedules } from "../kv/client/jobs/schedules.ts";
import { storeCalls } from "../kv/client/calls.ts";
import { TcpClientLink } from "../transport/tcp-client.ts";
import { CLIENT_OPTIONS, clientOptions, parse } from "./arguments.ts";
import { reportFailedCall } from "./failures.ts";
import { print, tableWithHeadings } from "./terminal.ts";

const HEADINGS = ["SCHEDULE", "CRON", "TIME ZONE", "QUEUE", "LAST", "NEXT"];

/** Resolves with 0, or with 1 if no member answers. */
export async function schedules(args: readonly string[]): Promise<number> {
  const { values } = parse({ args: [...args], options: CLIENT_OPTIONS });
  const isJson = values.json === true;
  const { tls, ...options } = clientOptions(values);
  const calls = storeCalls({ ...options, link: new TcpClientLink({ tls }) });
  try {
    const found = (await listSchedules(calls)).map(({ last, next, ...schedule }) => ({
      ...schedule,
      last: textOf(last),
      next: textOf(next),
    }));
    if (isJson) print(JSON.stringify(found));
    else if (found.length === 0) print("There are no schedules.");
    else {
      const rows = found.map(({ name, cron, timeZone, queue, last, next }) => {
        return [name, cron, timeZone, queue, last ?? "-", next ?? "-"];
      });
      print(tableWithHeadings(HEADINGS, rows));
    }
    return 0;
  } catch (error) {
    return reportFailedCall(error, isJson);
  } finally {
    await calls.close();
  }
}

/** Returns a time such as "2030-01-01T00:00Z". Occurrences are whole minutes. */
function textOf(moment: number | undefined): string | null {
  return moment === undefined ? null : `${new Date(moment).toISOString().slice(0, 16)}Z`;
}
