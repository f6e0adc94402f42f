/** `quorate two-phase`: lists the transactions across databases that are decided, but not finished. */

import type { Command } from "commander";
import { connect, type Client } from "../../../index.ts";
import { listTwoPhase, type TwoPhaseInfo } from "../../../integrations/index.ts";
import { asClient, type ClientFlags } from "../arguments.ts";
import { call, type Answer } from "../call.ts";
import { durationOf, tableWithHeadings } from "../terminal.ts";

export function twoPhase(command: Command): void {
  asClient(command)
    .description(
      `Lists the transactions of two-phase commit that are decided, but not yet committed in all of their participants. The oldest
comes first. Its age is the time since the decision, by the clocks of its coordinator and of this host.

A transaction is normally listed for milliseconds. If one stays, its rows are locked in the participants that it waits for: start
these databases, and a process that calls recover() with them. The log of that process says what fails. Do not roll back
such a change by hand, because other participants may have committed it.`,
    )
    .action((flags: ClientFlags) => call(flags, connect, list));
}

const HEADINGS = ["NAME", "AGE", "WAITS FOR", "COMMITTED", "ID"];

async function list(client: Client): Promise<Answer> {
  const json = await listTwoPhase(client);
  if (json.length === 0) return { json, text: "All decided transactions are finished." };
  return { json, text: tableWithHeadings(HEADINGS, json.map(rowOf)) };
}

function rowOf({ id, name, participants, pending, ageMs }: TwoPhaseInfo): readonly string[] {
  const committed = participants.filter((participant) => !pending.includes(participant));
  return [name, durationOf(ageMs), pending.join(",") || "-", committed.join(",") || "-", id];
}
