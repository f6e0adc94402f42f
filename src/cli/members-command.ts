/** `quorate members`: lists the members of a cluster and changes them. */

import { styleText } from "node:util";
import { RaftClient } from "../client/client.ts";
import type { RemoteStatus } from "../client/status.ts";
import type { MemberChange, MembersChanged, MemberStatus } from "../interfaces/members.ts";
import { isRaftError } from "../errors.ts";
import { TcpClientLink } from "../transport/tcp-client.ts";
import { addressFrom } from "../util/address.ts";
import { bestInformed, remarksOnSilent, remarksWithoutLeader } from "./absent-members.ts";
import type { Ask } from "./absent-members.ts";
import { CLIENT_OPTIONS, clientOptions, parse } from "./arguments.ts";
import { reportFailedCall, UsageError } from "./failures.ts";
import { ask } from "./status-command.ts";
import { durationOf, print, table } from "./terminal.ts";

const OPTIONS = { ...CLIENT_OPTIONS, learner: { type: "boolean" } } as const;

/** Maximum duration of a change unless `--timeout` is given. New members first have to receive the log. */
const CHANGE_TIMEOUT_MS = 60_000;

/** Maximum time in milliseconds for each further question about a member that does not take part. */
const QUESTION_MS = 2000;

interface Action {
  /** Names of its operands. */
  readonly operands: string;
  readonly min: number;
  readonly max: number;
  /** Changes the members and returns what has happened. */
  run(client: RaftClient, operands: readonly string[], learner: boolean): Promise<Done>;
}

interface Done extends MembersChanged {
  readonly text: string;
}

const ACTIONS: Readonly<Record<string, Action>> = {
  add: { operands: "NAME=HOST:PORT ...", min: 1, max: Infinity, run: add },
  remove: { operands: "NAME ...", min: 1, max: Infinity, run: remove },
  replace: { operands: "NAME [NAME=HOST:PORT]", min: 1, max: 2, run: replace },
  cancel: { operands: "no arguments", min: 0, max: 0, run: cancel },
};

/** Resolves with 0, or with 1 if there is no leader, or with 3 if a change goes on after the timeout. */
export async function members(args: readonly string[]): Promise<number> {
  const { values, positionals } = parse({
    args: [...args],
    options: OPTIONS,
    allowPositionals: true,
  });
  const [name, ...operands] = positionals;
  const action = name === undefined ? undefined : actionFrom(name, operands);
  if (values.learner === true && name !== "add")
    throw new UsageError("only members add takes --learner");
  const { tls, timeoutMs, endpoints } = clientOptions(values);
  const isPatient = action !== undefined && values.timeout === undefined;
  const client = RaftClient.connect({
    endpoints,
    timeoutMs: isPatient ? CHANGE_TIMEOUT_MS : timeoutMs,
    link: new TcpClientLink({ tls }),
  });
  const askAt: Ask = (address) => ask(address, Math.min(timeoutMs, QUESTION_MS), tls);
  const isJson = values.json === true;
  try {
    if (action === undefined) return await list(client, endpoints, isJson, askAt);
    const { index, text, members: now } = await action.run(client, operands, !!values.learner);
    print(isJson ? JSON.stringify({ index, members: now }) : `${text}\n${summaryOf(now)}`);
    return 0;
  } catch (error) {
    const isUnknown = isRaftError(error, "RAFT_TIMEOUT") && error.outcome === "unknown";
    const goesOn = action !== undefined && isUnknown;
    const exitCode = reportFailedCall(error, isJson, goesOn ? GOES_ON : "");
    return goesOn ? 3 : exitCode;
  } finally {
    await client.close();
  }
}

const GOES_ON = `The change continues without this command. To see how far it is: quorate members
To wait for it, repeat the same command. To cancel it: quorate members cancel
`;

function actionFrom(name: string, operands: readonly string[]): Action {
  const action = Object.hasOwn(ACTIONS, name) ? ACTIONS[name] : undefined;
  if (action === undefined) {
    const names = Object.keys(ACTIONS).join(", ");
    throw new UsageError(
      `unknown action ${JSON.stringify(name)}: the actions of members are ${names}`,
    );
  }
  const count = operands.length;
  if (count >= action.min && count <= action.max) return action;
  const got = count === 1 ? "1 argument" : `${count} arguments`;
  throw new UsageError(`members ${name} takes ${action.operands}, got ${got}`);
}

async function add(
  client: RaftClient,
  operands: readonly string[],
  learner: boolean,
): Promise<Done> {
  const added = operands.map(memberFrom).map((member) => ({ ...member, learner }));
  const changed = await client.changeMembers({ add: added });
  const role = learner ? " as a learner, which receives all data but does not vote" : "";
  return { ...changed, text: `Added ${namesOf(added)}${role}.` };
}

async function remove(client: RaftClient, names: readonly string[]): Promise<Done> {
  const changed = await client.changeMembers({ remove: names });
  return { ...changed, text: `Removed ${names.join(", ")}. The data there can be deleted now.` };
}

async function replace(
  client: RaftClient,
  [name = "", successor]: readonly string[],
): Promise<Done> {
  const added = successor === undefined ? await samePlace(client, name) : memberFrom(successor);
  const change: MemberChange = { remove: [name], add: [added] };
  const changed = await client.changeMembers(change);
  const text =
    added.id === name
      ? `${name} is a member again, with its new disk.`
      : `Replaced ${name} by ${added.id}. The data of ${name} can be deleted now.`;
  return { ...changed, text };
}

async function cancel(client: RaftClient): Promise<Done> {
  return { ...(await client.cancelMemberChange()), text: "Cancelled the change." };
}

/** Returns the present name and address of a member whose disk is new. */
async function samePlace(
  client: RaftClient,
  name: string,
): Promise<{ readonly id: string; readonly address: string }> {
  const status = await client.waitForLeader();
  const found = status.members.find(({ id }) => id === name);
  if (found !== undefined) return { id: name, address: found.address };
  throw new UsageError(
    `${JSON.stringify(name)} is not a member: the members are ${namesOf(sorted(status.members))}`,
  );
}

function memberFrom(text: string): { readonly id: string; readonly address: string } {
  const [, id, address = ""] = /^([^=]+)=(.*)$/.exec(text) ?? [];
  if (id !== undefined && (addressFrom(address)?.port ?? 0) > 0) return { id, address };
  const expected = "NAME=HOST:PORT with a port from 1 to 65535";
  throw new UsageError(`a new member must be ${expected}, got ${JSON.stringify(text)}`);
}

/** Prints the members according to the leader. If no leader answers, prints what another member knows. */
async function list(
  client: RaftClient,
  endpoints: readonly string[],
  isJson: boolean,
  askAt: Ask,
): Promise<number> {
  const [leader, first] = await Promise.allSettled([client.waitForLeader(), client.status()]);
  const answer = leader.status === "fulfilled" ? leader : first;
  if (answer.status === "rejected") throw answer.reason;
  // The first answer is as old as the timeout, and a leader may have failed or been elected since.
  const fresh = answer === leader ? undefined : await bestInformed(endpoints, askAt);
  const status = fresh ?? answer.value;
  const { leaderHint = null, members: known, waitingFor = null } = status;
  if (isJson) print(JSON.stringify({ leader: leaderHint, members: known, waitingFor }));
  else {
    const rows = table([HEADINGS, ...sorted(known).map((member) => rowOf(member, status))]);
    const text = known.length > 0 ? [rows.replace(/^.*/, (line) => styleText("bold", line))] : [];
    print([...text, ...(await remarksOn(status, askAt))].join("\n"));
  }
  return leaderHint === null ? 1 : 0;
}

const HEADINGS = ["MEMBER", "ADDRESS", "ROLE", "BEHIND", "LAST HEARD"];

function rowOf(member: MemberStatus, { leaderHint }: RemoteStatus): readonly string[] {
  const { entriesBehind: behind, lastHeardMs } = member;
  const isLeader = member.id === leaderHint?.id;
  const heard = lastHeardMs === undefined ? "never" : `${durationOf(lastHeardMs)} ago`;
  return [
    member.id,
    member.address,
    isLeader ? "leader" : member.learner ? "learner" : "voter",
    behind === undefined ? "-" : behind === 1 ? "1 entry" : `${behind} entries`,
    behind === undefined ? "-" : heard,
  ];
}

/** Explains what a person can do about members that do not take part, and about a change that is in progress. */
async function remarksOn(status: RemoteStatus, askAt: Ask): Promise<readonly string[]> {
  const { id, address, members: known, waitingFor } = status;
  if (known.length === 0)
    return [`${id} at ${address} does not belong to a cluster yet: ${waitingFor ?? "it waits"}`];
  if (status.role !== "leader") return await remarksWithoutLeader(status, askAt);
  return [
    ...(waitingFor === undefined
      ? []
      : ["", `A change is in progress: ${waitingFor}`, "To cancel it: quorate members cancel"]),
    ...known
      .filter(({ stalled, space }) => stalled && space !== "full" && space !== "exhausted")
      .flatMap((member) => [
        "",
        `${member.id} responds, but stores no entries. Check whether its disk hangs, and whether the network`,
        `between ${id} and ${member.id} loses large packets (MTU).`,
      ]),
    ...sorted(known).flatMap(remarksOnSpace),
    ...(await remarksOnSilent(status, askAt)),
  ];
}

function remarksOnSpace({ id, learner, space = "ok" }: MemberStatus): readonly string[] {
  if (space === "ok") return [];
  const effect = learner ? "" : ", so the cluster refuses it";
  const problem = space === "low" ? "is filling up" : `has no room for new data${effect}`;
  return [
    "",
    `The disk of ${id} ${problem}. Delete data, or enlarge the disk. To see its space: quorate status`,
  ];
}

function summaryOf(now: readonly MemberStatus[]): string {
  const voters = now.filter(({ learner }) => !learner).length;
  const advice =
    voters % 2 === 0
      ? ` ${voters} voters tolerate no more failures than ${voters - 1} do: an odd number is better.`
      : "";
  return `The members are ${namesOf(sorted(now))}.${advice}`;
}

/** Sorts by name, with n10 after n9. */
function sorted(unsorted: readonly MemberStatus[]): readonly MemberStatus[] {
  return unsorted.toSorted((a, b) => a.id.localeCompare(b.id, "en", { numeric: true }));
}

function namesOf(named: readonly { readonly id: string }[]): string {
  return named.map(({ id }) => id).join(", ");
}
