/** `quorate locks`: lists the holders of locks and the waiting processes, and takes a lock away from its holder. */

import type { Command } from "commander";
import { connect, type Client, type LockInfo } from "../../../index.ts";
import { holderOf } from "../../../store/util/holders.ts";
import { visible } from "../../../raft/util/logging.ts";
import { asClient } from "../arguments.ts";
import { call, type Answer } from "../call.ts";
import { UsageError } from "../failures.ts";
import { durationOf, tableWithHeadings } from "../terminal.ts";

export function locks(command: Command): void {
  const parent = asClient(command);
  const run = (work: (client: Client) => Promise<Answer>): Promise<void> =>
    call(parent.opts(), connect, work);
  parent
    .description(
      `Lists the processes that hold locks and those that wait for them, in order. Semaphores are listed, too, and
elections as "_election/NAME".`,
    )
    .argument("[NAME]", "list only this lock")
    .action((name) => run((client) => list(client, name)));
  parent
    .command("release")
    .summary("take a lock away from its holder")
    .description(
      `Takes a lock away from the process that holds it with this token. The exit code is 1 if no process does.

The process also loses everything else that belongs to the lease of its client: other locks, elections and registered
services. It notices this at the next renewal of its lease, after up to a third of the TTL. Until then, only the token
protects what it uses.`,
    )
    .argument("<NAME>", "name of the lock")
    .argument("<TOKEN>", "token of the holder", tokenFrom)
    .argument(
      "[PROCESS]",
      "the holder as it is listed, such as 4711@host; processes that share a lock have the same token",
    )
    .action((name, token, owner) => run((client) => release(client, { name, token, owner })));
}

function tokenFrom(text: string): number {
  if (/^\d+$/.test(text)) return Number(text);
  throw new UsageError(`the token must be a whole number, got ${JSON.stringify(text)}`);
}

async function list(client: Client, name: string | undefined): Promise<Answer> {
  const entries = await client.listLocks({ name });
  const json = entries.map((entry) => ({ ...jsonOf(entry), durationMs: entry.durationMs }));
  const none =
    name === undefined ? "No lock is held." : `The lock ${JSON.stringify(name)} is free.`;
  const rows = entries.map((entry) => {
    const { token, mode } = entry;
    const state = token === undefined ? "waiting" : "held";
    const duration = durationOf(entry.durationMs);
    return [entry.name, mode, `${state} for ${duration}`, String(token ?? "-"), processOf(entry)];
  });
  return { json, text: rows.length === 0 ? none : tableWithHeadings(HEADINGS, rows) };
}

const HEADINGS = ["LOCK", "MODE", "STATE", "TOKEN", "PROCESS"];

interface Holder {
  readonly name: string;
  readonly token: number;
  /** The process as `quorate locks` lists it, such as `4711@host`. Only needed if several processes share the lock. */
  readonly owner: string | undefined;
}

/**
 * Ends the lease of the holder. If only its lock was released, the client of the holder would never notice, because a client trusts its
 * lease.
 */
async function release(client: Client, { name, token, owner }: Holder): Promise<Answer> {
  const entries = await client.listLocks({ name });
  const held = entries.filter(
    (entry) =>
      entry.token === token &&
      (owner === undefined || visible(processOf(entry)) === visible(owner)),
  );
  const [first, ...others] = new Set(held.map((entry) => visible(processOf(entry))));
  const lock = `the lock ${JSON.stringify(name)} with the token ${token}`;
  if (first !== undefined && others.length > 0)
    throw new UsageError(`several processes hold ${lock}: add ${[first, ...others].join(" or ")}`);
  await Promise.all(
    [...new Set(held.map(({ lease }) => lease))].map((lease) => client.revokeLease(lease)),
  );

  const json = { released: held.map(jsonOf) };
  if (first !== undefined) return { json, text: `Took ${lock} away from ${first}.` };
  const subject = owner === undefined ? "no process holds" : `${owner} does not hold`;
  return { json, problem: `${subject} ${lock}` };
}

function processOf({ host, process }: LockInfo): string {
  return holderOf(host, process);
}

function jsonOf({ name, mode, token, host, process }: LockInfo): object {
  return { name, mode, token: token ?? null, host, process };
}
