/** `quorate dashboard`: shows a running cluster in the browser. */

import { once } from "node:events";
import type { Command } from "commander";
import { Dashboard } from "../../dashboard/server.ts";
import { clientSettings, connecting, integerOption } from "../arguments.ts";
import { abortOn, print } from "../terminal.ts";

export function dashboard(command: Command): void {
  connecting(command)
    .description(
      `Prints a link to a page that shows a running cluster: its members and their last minutes, its queues, schedules
and tables. Only this host can open the page, and only with this link. Ctrl-C ends it.`,
    )
    .option("--allow-changes", "allow the page to change keys, queues and jobs")
    .addOption(
      integerOption("--port <PORT>", "port of the page (default: a free one)", {
        min: 1,
        max: 65_535,
      }),
    )
    .action(async ({ allowChanges: allowsChanges = false, port = 0, ...flags }) => {
      const { endpoints, credentials } = clientSettings(flags);
      await serve(await Dashboard.start({ endpoints, credentials, allowsChanges, port }));
    });
}

/** Serves the page until a signal arrives. */
async function serve(page: Dashboard): Promise<void> {
  const stop = abortOn("SIGINT", "SIGTERM", "SIGHUP");
  print(`Open this link on this host. It contains a secret token:\n\n  ${page.url}\n`);
  if (!stop.aborted) await once(stop, "abort");
  await page.close();
}
