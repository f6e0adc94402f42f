/** `quorate locks`: lists the holders of locks and the waiting processes, and takes a lock away from its holder. */

import { CoordinationCalls } from "../kv/client/coordination-calls.ts";
import type { LockEntry, LockList } from "../kv/protocol/locks.ts";
import { storeCalls } from "../kv/client/calls.ts";
import { TcpClientLink } from "../transport/tcp-client.ts";
import { CLIENT_OPTIONS, clientOptions, parse } from "./arguments.ts";
import { reportFailedCall, UsageError } from "./failures.ts";
import { durationOf, print, tableWithHeadings } from "./terminal.ts";

/** Number of entries that are requested at a time. */
const PAGE = 1000;

/** Resolves with 0, or with 1 if the lock to release is not held with this token. */
export async function locks(args: readonly string[]): Promise<number> {
  const { values, positionals } = parse({
    args: [...args],
    options: CLIENT_OPTIONS,
    allowPositionals: true,
  });
  const isJson = values.json === true;
  const run = actionFrom(positionals);
  const { tls, ...options } = clientOptions(values);
  const calls = storeCalls({ ...options, link: new TcpClientLink({ tls }) });
  try {
    return await run(new CoordinationCalls(calls), isJson);
  } catch (error) {
    return reportFailedCall(error, isJson);
  } finally {
    await calls.close();
  }
}

type Action = (calls: CoordinationCalls, isJson: boolean) => Promise<number>;

function actionFrom(positionals: readonly string[]): Action {
  const [name, ...operands] = positionals;
  if (operands.length === 0) return (calls, isJson) => list(calls, name, isJson);
  if (name !== "release")
    throw new UsageError(
      `locks takes [NAME] or release NAME TOKEN [PROCESS], got ${positionals.join(" ")}`,
    );
  const [lock = "", token = "", owner] = operands;
  if (operands.length < 2 || operands.length > 3) {
    const got = operands.length === 1 ? "1 argument" : `${operands.length} arguments`;
    throw new UsageError(`locks release takes NAME TOKEN [PROCESS], got ${got}`);
  }
  if (!/^\d+$/.test(token))
    throw new UsageError(`the token must be a whole number, got ${JSON.stringify(token)}`);
  return (calls, isJson) => release(calls, { name: lock, token: Number(token), owner }, isJson);
}

async function list(
  calls: CoordinationCalls,
  name: string | undefined,
  isJson: boolean,
): Promise<number> {
  const { time, entries } = await entriesOf(calls, name);
  const durationMs = ({ since }: LockEntry): number => Math.max(0, time - since);
  if (isJson) {
    const all = entries.map((entry) => ({ ...jsonOf(entry), durationMs: durationMs(entry) }));
    print(JSON.stringify(all));
    return 0;
  }
  if (entries.length === 0) {
    print(name === undefined ? "No lock is held." : `The lock ${JSON.stringify(name)} is free.`);
    return 0;
  }
  const rows = entries.map((entry) => {
    const { token, mode } = entry;
    const state = token === undefined ? "waiting" : "held";
    const duration = durationOf(durationMs(entry));
    return [entry.name, mode, `${state} for ${duration}`, String(token ?? "-"), processOf(entry)];
  });
  print(tableWithHeadings(HEADINGS, rows));
  return 0;
}

const HEADINGS = ["LOCK", "MODE", "STATE", "TOKEN", "PROCESS"];

interface Holder {
  readonly name: string;
  readonly token: number;
  /** The process, in the form of the list. Only needed if several processes share the lock. */
  readonly owner: string | undefined;
}

/**
 * Ends the lease of the holder. If only its lock was released, the client of the holder would never notice, because a client trusts its
 * lease.
 */
async function release(
  calls: CoordinationCalls,
  { name, token, owner }: Holder,
  isJson: boolean,
): Promise<number> {
  const { entries } = await entriesOf(calls, name);
  const held = entries.filter(
    (entry) => entry.token === token && (owner === undefined || processOf(entry) === owner),
  );
  const [first, ...others] = new Set(held.map(processOf));
  const lock = `the lock ${JSON.stringify(name)} with the token ${token}`;
  if (first !== undefined && others.length > 0)
    throw new UsageError(`several processes hold ${lock}: add ${[first, ...others].join(" or ")}`);
  await Promise.all([...new Set(held.map(({ lease }) => lease))].map((lease) => calls.end(lease)));

  if (isJson) print(JSON.stringify({ released: held.map(jsonOf) }));
  else if (first !== undefined) print(`Took ${lock} away from ${first}.`);
  else
    process.stderr.write(
      `${owner === undefined ? "no process holds" : `${owner} does not hold`} ${lock}\n`,
    );
  return first === undefined ? 1 : 0;
}

/** Returns holders and waiting processes by the name of the lock, and in the order of their requests, so the holders come first. */
async function entriesOf(calls: CoordinationCalls, name: string | undefined): Promise<LockList> {
  const entries: LockEntry[] = [];
  for (;;) {
    const last = entries.at(-1);
    const after = last && { name: last.name, lease: last.lease, request: last.request };
    const page = await calls.list({ name, after, limit: PAGE });
    entries.push(...page.entries);
    if (page.entries.length < PAGE) return { time: page.time, entries: entries.toSorted(inOrder) };
  }
}

function inOrder(a: LockEntry, b: LockEntry): number {
  if (a.name !== b.name) return a.name < b.name ? -1 : 1;
  return a.index - b.index;
}

function processOf({ host, process }: LockEntry): string {
  return `${process}@${host}`;
}

function jsonOf({ name, mode, token, host, process }: LockEntry): object {
  return { name, mode, token: token ?? null, host, process };
}
