/** `quorate members`: lists the members of a cluster and changes them. */

import { styleText } from "node:util";
import { RaftClient } from "../client/client.ts";
import type { RemoteStatus } from "../client/status.ts";
import type { MemberChange, MembersChanged, MemberStatus } from "../interfaces/members.ts";
import { isRaftError } from "../errors.ts";
import { TcpClientLink } from "../transport/tcp-client.ts";
import { addressFrom } from "../util/address.ts";
import { CLIENT_OPTIONS, clientOptions, parse } from "./arguments.ts";
import { reportFailedCall, UsageError } from "./failures.ts";
import { durationOf, print, table } from "./terminal.ts";

const OPTIONS = { ...CLIENT_OPTIONS, learner: { type: "boolean" } } as const;

/** Maximum duration of a change unless `--timeout` is given. New members first have to receive the log. */
const CHANGE_TIMEOUT_MS = 60_000;

/** Time in milliseconds after which a member that has not answered the leader is reported as silent. */
const SILENT_MS = 3000;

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
  const isJson = values.json === true;
  try {
    if (action === undefined) return await list(client, isJson);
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

/** Prints the members according to the leader. Without a leader, prints what the first member that answers knows. */
async function list(client: RaftClient, isJson: boolean): Promise<number> {
  const [leader, any] = await Promise.allSettled([client.waitForLeader(), client.status()]);
  const answer = leader.status === "fulfilled" ? leader : any;
  if (answer.status === "rejected") throw answer.reason;
  const status = answer.value;
  const { leaderHint = null, members: known, waitingFor = null } = status;
  const isLed = leader.status === "fulfilled";
  const text = [table([HEADINGS, ...sorted(known).map((member) => rowOf(member, status))])];
  text[0] = (text[0] ?? "").replace(/^.*/, (line) => styleText("bold", line));
  print(
    isJson
      ? JSON.stringify({ leader: isLed ? leaderHint : null, members: known, waitingFor })
      : [...(known.length > 0 ? text : []), ...remarksOn(status, isLed)].join("\n"),
  );
  return isLed ? 0 : 1;
}

const HEADINGS = ["MEMBER", "ADDRESS", "ROLE", "BEHIND", "LAST HEARD"];

function rowOf(member: MemberStatus, { id, role }: RemoteStatus): readonly string[] {
  const { entriesBehind: behind, lastHeardMs } = member;
  const isLeader = role === "leader" && member.id === id;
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
function remarksOn(status: RemoteStatus, isLed: boolean): readonly string[] {
  const { id, address, members: known, waitingFor } = status;
  if (known.length === 0)
    return [`${id} at ${address} does not belong to a cluster yet: ${waitingFor ?? "it waits"}`];
  if (!isLed)
    return ["", `No member leads, according to ${id}. Start members until a majority is running.`];
  const silent = known.filter(
    ({ entriesBehind, stalled, lastHeardMs = Infinity }) =>
      !stalled && entriesBehind !== undefined && lastHeardMs > SILENT_MS,
  );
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
    ...silent.flatMap((member) => [
      "",
      `${member.id} does not respond. Start it again with its data. If the data is lost, start it with an empty folder, and then:`,
      `  quorate members replace ${member.id}`,
    ]),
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
