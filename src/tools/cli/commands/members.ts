/** `quorate members`: lists the members of a cluster and changes them. */

import type { Command } from "commander";
import { RaftClient, type RemoteStatus } from "../../../raft/client/index.ts";
import type { RaftError } from "../../../raft/errors.ts";
import type { MemberChange, MembersChanged, MemberStatus } from "../../../index.ts";
import { isReachable } from "../../../raft/util/address.ts";
import { asClient, clientSettings, type ClientFlags, type ClientSettings } from "../arguments.ts";
import { call, type Answer } from "../call.ts";
import { describeFailure, UsageError } from "../failures.ts";
import { durationOf, tableWithHeadings } from "../terminal.ts";
import { askEndpoints, askMember, clockOffsetOf, type Report } from "./status.ts";
import { isQuarantined, remarksOnCheck } from "./verify.ts";

/** Maximum duration of a change unless `--timeout` is given. New members first have to receive the log. */
const CHANGE_TIMEOUT_MS = 60_000;

/** Timeout in milliseconds for each follow-up status request about an unresponsive member. */
const QUESTION_MS = 2000;

interface Done extends MembersChanged {
  readonly text: string;
}

export function members(command: Command): void {
  const parent = asClient(command, `, and ${CHANGE_TIMEOUT_MS} for a change`)
    .description(
      `Lists the members, and how far behind each one is, or changes them.

The cluster keeps working during a change. A new member first receives all data, and votes only then. If the timeout has
passed, the exit code is 3 and the change continues. To wait for it, repeat the command: a change is carried out once.`,
    )
    .action((flags) =>
      call(
        flags,
        RaftClient.connect,
        (client) => list(client, flags),
        () => undefined,
      ),
    );
  const change = (work: (client: RaftClient) => Promise<Done>): Promise<void> =>
    call(
      { timeout: CHANGE_TIMEOUT_MS, ...parent.opts() },
      RaftClient.connect,
      (client) => work(client).then(answerOf),
      explainTimeout,
    );
  parent
    .command("add <ID=HOST:PORT...>")
    .description("add members, which run already: quorate node --join")
    .option(
      "--learner",
      "the members receive all data, but never vote; to change the role of a member, add it again with or without this option",
    )
    .action((added, { learner = false }) => change((client) => add(client, added, learner)));
  parent
    .command("remove <ID...>")
    .description("remove members")
    .action((names) => change((client) => remove(client, names)));
  parent
    .command("replace <ID> [ID=HOST:PORT]")
    .description(
      "take back a member that has lost its data and runs again, or replace it by another one, which runs already",
    )
    .action((name, successor) => change((client) => replace(client, name, successor)));
  parent
    .command("cancel")
    .description("cancel the change in progress")
    .action(() => change(cancel));
}

function answerOf({ index, text, members: now }: Done): Answer {
  return { json: { index, members: now }, text: `${text}\n${summaryOf(now)}` };
}

function explainTimeout({ code, outcome }: RaftError) {
  const remark = `The change continues without this command. To see how far it is: quorate members
To wait for it, repeat the same command. To cancel it: quorate members cancel`;
  return code === "RAFT_TIMEOUT" && outcome === "unknown" ? { remark, exitCode: 3 } : undefined;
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
  name: string,
  successor: string | undefined,
): Promise<Done> {
  const given = successor === undefined ? undefined : memberFrom(successor);
  const { members: known } = await client.waitForLeader();
  const added = given ?? samePlace(known, name);
  // The successor gets the same role. If the command is repeated, it may have the same name and no vote yet, or only it may be left.
  const roles = (id: string) => known.filter((each) => each.id === id).map((each) => each.learner);
  const former = roles(name).length > 0 ? roles(name) : roles(added.id);
  const learner = former.length > 0 && former.every(Boolean);
  const change: MemberChange = { remove: [name], add: [{ ...added, learner }] };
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
function samePlace(
  known: readonly MemberStatus[],
  name: string,
): { readonly id: string; readonly address: string } {
  const found = known.find(({ id }) => id === name);
  if (found !== undefined) return { id: name, address: found.address };
  throw new UsageError(
    `${JSON.stringify(name)} is not a member: the members are ${namesOf(sorted(known))}`,
  );
}

function memberFrom(text: string): { readonly id: string; readonly address: string } {
  const [, id, address = ""] = /^([^=]+)=(.*)$/.exec(text) ?? [];
  if (id !== undefined && isReachable(address)) return { id, address };
  const expected = "ID=HOST:PORT with a port from 1 to 65535";
  throw new UsageError(`a new member must be ${expected}, got ${JSON.stringify(text)}`);
}

/** Lists the members according to the leader. If no leader answers, lists what another member knows, with exit code 1. */
async function list(client: RaftClient, flags: ClientFlags): Promise<Answer> {
  const given = clientSettings(flags);
  const settings = { ...given, timeoutMs: Math.min(given.timeoutMs, QUESTION_MS) };
  const [leader, first] = await Promise.allSettled([client.waitForLeader(), client.status()]);
  const answer = leader.status === "fulfilled" ? leader : first;
  if (answer.status === "rejected") throw answer.reason;
  // The first answer is as old as the timeout, and a leader may have failed or been elected since.
  const fresh = answer === leader ? undefined : await bestInformed(settings);
  const status = fresh ?? answer.value;
  const askAt: Ask = (member) => askMember(member, status, settings);
  const { leaderHint = null, members: known, waitingFor = null, failureTolerance = null } = status;
  const quarantined = known.flatMap(({ id }) => (isQuarantined(id, status.verification) ? id : []));
  const json = { leader: leaderHint, members: known, failureTolerance, waitingFor, quarantined };
  const exitCode = leaderHint === null ? 1 : 0;
  if (flags.json) return { json, exitCode };
  const rows = sorted(known).map((member) => rowOf(member, status));
  const lines = rows.length > 0 ? [tableWithHeadings(HEADINGS, rows)] : [];
  return { json, exitCode, text: [...lines, ...(await remarksOn(status, askAt))].join("\n") };
}

const HEADINGS = ["MEMBER", "ADDRESS", "ROLE", "BEHIND", "LAST HEARD"];

function rowOf(
  member: MemberStatus,
  { leaderHint, verification }: RemoteStatus,
): readonly string[] {
  const { entriesBehind: behind, lastContactMs } = member;
  const isLeader = member.id === leaderHint?.id;
  const role = isLeader ? "leader" : member.learner ? "learner" : "voter";
  const heard = lastContactMs === undefined ? "never" : `${durationOf(lastContactMs)} ago`;
  const details = [
    isQuarantined(member.id, verification) ? " in quarantine" : "",
    member.isLeaving === true ? ", leaving" : "",
    member.zone === undefined ? "" : `, zone ${member.zone}`,
  ];
  return [
    member.id,
    member.address,
    role + details.join(""),
    behind === undefined ? "-" : behind === 1 ? "1 entry" : `${behind} entries`,
    behind === undefined ? "-" : heard,
  ];
}

/** Explains what a person can do about members that do not take part, and about a change that is in progress. */
async function remarksOn(status: RemoteStatus, askAt: Ask): Promise<readonly string[]> {
  const { id, address, members: known, waitingFor, failureTolerance, verification: check } = status;
  if (known.length === 0)
    return [`${id} at ${address} does not belong to a cluster yet: ${waitingFor ?? "it waits"}`];
  if (status.role !== "leader") return await remarksWithoutLeader(status, askAt);
  // Only a leader that uses `discover` says who is leaving. It replaces unreachable members by itself.
  const isHealing = known.some(({ isLeaving }) => isLeaving !== undefined);
  const waits = isHealing
    ? [`The leader waits: ${waitingFor}`]
    : [`A change is in progress: ${waitingFor}`, "To cancel it: quorate members cancel"];
  return [
    ...(failureTolerance === undefined ? [] : ["", describeFailureTolerance(failureTolerance)]),
    ...(waitingFor === undefined ? [] : ["", ...waits]),
    ...(await remarksOnProgress(status, askAt)),
    ...known
      .filter(({ stalled, space }) => stalled && space !== "full" && space !== "exhausted")
      .flatMap((member) => [
        "",
        `${member.id} responds, but stores no entries. Check whether its disk hangs, and whether the network`,
        `between ${id} and ${member.id} loses large packets (MTU).`,
      ]),
    ...sorted(known).flatMap(remarksOnSpace),
    ...sorted(known).flatMap(({ id: name, clockOffsetMs: offsetMs }) =>
      offsetMs === undefined
        ? []
        : ["", `The clock of ${name} is ${clockOffsetOf(offsetMs)}. Synchronize it.`],
    ),
    ...(check === undefined || check.outcome === "equal" ? [] : ["", ...remarksOnCheck(check)]),
    ...(isHealing ? [] : await remarksOnUnreachable(status, askAt)),
  ];
}

/** Only a member itself knows how far its restore is. */
async function remarksOnProgress(leader: RemoteStatus, askAt: Ask): Promise<readonly string[]> {
  const heard = sorted(leader.members).filter(
    ({ lastContactMs = Infinity }) => lastContactMs <= UNREACHABLE_AFTER_MS,
  );
  const reports = await Promise.all(heard.map(askAt));
  return [
    leader,
    ...reports.flatMap((report) => ("status" in report ? report.status : [])),
  ].flatMap(({ id, progress }) => (progress === undefined ? [] : ["", `${id} ${progress}.`]));
}

function describeFailureTolerance(voters: number): string {
  if (voters === 0) return "The cluster stops if one more voter fails.";
  return `The cluster survives the failure of ${voters} more ${voters === 1 ? "voter" : "voters"}.`;
}

function remarksOnSpace({ id, learner, space = "ok" }: MemberStatus): readonly string[] {
  if (space === "ok") return [];
  const effect = learner ? "" : ", so the cluster refuses it";
  const problem = space === "low" ? "is filling up" : `has no room for new data${effect}`;
  return [
    "",
    `The disk of ${id} ${problem}. Delete data, enlarge the disk, or raise --quota-mib. To see its space: quorate status`,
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

// Advice on members that do not take part. The leader only knows that they are unreachable, so the command asks their addresses why.

/** Asks a member for its status, once. */
type Ask = (member: Pick<MemberStatus, "id" | "address">) => Promise<Report>;

/** The result of checking the address of a member. */
type Finding =
  /** `empty` means that the process has the member's name, but does not belong to a cluster. */
  | { readonly type: "running" | "unreachable" | "empty" }
  | { readonly type: "other"; readonly text: string };

/** Time in milliseconds after which a member that has not answered the leader is reported as unreachable. */
const UNREACHABLE_AFTER_MS = 3000;

/** Returns the most useful status among the endpoints. Prefers an endpoint that knows a leader, then an endpoint that has a cluster. */
async function bestInformed(settings: ClientSettings): Promise<RemoteStatus | undefined> {
  const reports = await askEndpoints(settings);
  const all = reports.flatMap((report) => ("status" in report ? [report.status] : []));
  return (
    all.find(({ leaderHint }) => leaderHint !== undefined) ??
    all.find((each) => each.members.length > 0) ??
    all[0]
  );
}

/** Returns lines about the members that do not answer this leader. */
async function remarksOnUnreachable(leader: RemoteStatus, askAt: Ask): Promise<readonly string[]> {
  const unreachable = leader.members.filter(
    ({ entriesBehind, stalled, lastContactMs = Infinity }) =>
      !stalled && entriesBehind !== undefined && lastContactMs > UNREACHABLE_AFTER_MS,
  );
  const remarks = unreachable.map(async (member) => {
    const finding = findingFrom(await askAt(member), member, leader);
    return ["", ...adviceOn(member, finding, leader)];
  });
  return (await Promise.all(remarks)).flat();
}

/** Returns lines that say why no leader has answered the command. `status` is the current status of a member that is not the leader. */
async function remarksWithoutLeader(status: RemoteStatus, askAt: Ask): Promise<readonly string[]> {
  const { id, leaderHint: leader, members: known } = status;
  if (leader !== undefined) {
    const report = await askAt(leader);
    const reason = "error" in report ? describeFailure(report.error) : "repeat the command";
    return [
      "",
      `${leader.id} leads, according to ${id}, but has not answered this command at ${leader.address}: ${reason}`,
    ];
  }
  const others = known.filter((member) => member.id !== id);
  const remarks = others.map(async (member) => {
    const finding = findingFrom(await askAt(member), member, status);
    return `  ${member.id} at ${member.address} ${finding.type === "other" ? finding.text : STATES[finding.type]}`;
  });
  return [
    "",
    `No member leads, according to ${id}. A majority must run with its data, and reach each other.`,
    ...(await Promise.all(remarks)),
    "If the data of a majority is lost, first save what is left: quorate backup FILE --without-leader",
    'Then see "quorate help bootstrap".',
  ];
}

const STATES = {
  running: "runs",
  unreachable: "does not answer",
  empty: "runs with an empty folder",
};

function findingFrom(report: Report, { id }: MemberStatus, { clusterUid }: RemoteStatus): Finding {
  if ("error" in report) {
    const { code } = report.error;
    if (code === "RAFT_OVERLOADED") return { type: "running" };
    if (code === "RAFT_CONNECTION_LOST" || code === "RAFT_TIMEOUT") return { type: "unreachable" };
    return { type: "other", text: `refuses this command: ${describeFailure(report.error)}` };
  }
  const found = report.status;
  if (found.id !== id)
    return { type: "other", text: `is not there: the process at this address is ${found.id}` };
  if (found.clusterUid === "") return { type: "empty" };
  if (found.clusterUid === clusterUid) return { type: "running" };
  return { type: "other", text: "runs with the data of another cluster: check its data folder" };
}

function adviceOn(
  { id, address }: MemberStatus,
  finding: Finding,
  leader: RemoteStatus,
): readonly string[] {
  const replacement = `  quorate members replace ${id}`;
  const unreached = `${id} runs at ${address}, but does not answer ${leader.id}. Check the network between them, and the logs of both.`;
  switch (finding.type) {
    case "unreachable":
      return [
        `${id} does not respond at ${address}. The end of its log says why it has stopped.`,
        "After RAFT_COPIED_DATA or RAFT_CORRUPT, or if its data is lost, start it with an empty folder, and then:",
        replacement,
        "In other cases, remove the cause and restart it.",
      ];
    case "empty":
      // A member that is being added is empty until the leader reaches it.
      if (leader.waitingFor !== undefined) return [unreached];
      return [
        `${id} runs at ${address} with an empty folder. If its data is lost, let it take part again:`,
        replacement,
      ];
    case "running":
      return [unreached];
    case "other":
      return [`${id} at ${address} ${finding.text}`];
  }
}
