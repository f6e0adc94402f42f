/** `quorate tables`: lists the tables, indexes and queues with their sizes. */

import type { Command } from "commander";
import { connect, type Client } from "../../../index.ts";
import { sizeOf } from "../../../raft/util/format.ts";
import { listSizes } from "../../dashboard/usage.ts";
import { asClient } from "../arguments.ts";
import { call, type Answer } from "../call.ts";
import { tableWithHeadings } from "../terminal.ts";

export function tables(command: Command): void {
  asClient(command)
    .description(
      `Lists each table, index and queue with its rows and its size, the largest first. "~" marks an
estimate. An undeclared table has rows, but the active release lacks it. "*" stands for all other keys.`,
    )
    .action((flags) => call(flags, connect, list));
}

async function list(client: Client): Promise<Answer> {
  const json = await listSizes(client);
  if (json.length === 0) return { json, text: "There are no tables, keys or queues." };
  const lines = json.map(({ name, kind, rows, bytes, isEstimate }) => {
    const mark = isEstimate ? "~" : "";
    return [name, kind, mark + rows.toLocaleString("en-US"), mark + sizeOf(bytes)];
  });
  return { json, text: tableWithHeadings(["NAME", "KIND", "ROWS", "SIZE"], lines) };
}
