/** `quorate status` prints the state of each endpoint and each other member, and `quorate report` writes it to a file with more details. */

import { lookup } from "node:dns";
import { writeFile } from "node:fs/promises";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import type { Command } from "commander";
import { MemberClient, TcpClientLink } from "../../../raft/client/index.ts";
import type { MemberStatus, RemoteStatus } from "../../../raft/client/index.ts";
import { isRaftError, storageFailure, type RaftError } from "../../../raft/errors.ts";
import { connect, STORE_NAME } from "../../../index.ts";
import { listTwoPhase, type TwoPhaseInfo } from "../../../integrations/index.ts";
import type { Credentials } from "../../../raft/index.ts";
import { PRIVATE_FILE } from "../../../raft/util/folders.ts";
import { formatAddress, parseAddress } from "../../../raft/util/address.ts";
import { sizeOf } from "../../../raft/util/format.ts";
import { version } from "../../../raft/util/environment.ts";
import { publicText, visible } from "../../../raft/util/logging.ts";
import {
  asClient,
  assertAbsent,
  clientSettings,
  connecting,
  fileFrom,
  timeoutOption,
} from "../arguments.ts";
import type { ClientFlags, ClientSettings } from "../arguments.ts";
import { describeFailure, Exit, withCause } from "../failures.ts";
import { counted, durationOf, print, printError, styled, table } from "../terminal.ts";
import { isQuarantined, remarksOnCheck } from "./verify.ts";

/**
 * The status that an endpoint has returned, or the error. For a member that was not given as an endpoint, `endpoint` is its own address.
 */
export type Report =
  /** `through` is the endpoint that has relayed the request, if any. */
  | { readonly endpoint: string; readonly status: RemoteStatus; readonly through?: string }
  | { readonly endpoint: string; readonly error: RaftError; readonly id?: string };

/** Maximum time to wait for a member to become ready unless `--timeout` is given. It first has to read its data. */
const READY_TIMEOUT_MS = 60_000;

/** Timeout in milliseconds for a follow-up request to a member, for example to find out why it is not ready. */
const LAST_QUESTION_MS = 2000;

/** Time in milliseconds to wait for a member's direct answer after a relayed answer has arrived. */
const PREFERENCE_MS = 100;

/** Age in milliseconds from which a decided transaction is late. Recovery has had two rounds by then. */
const LATE_MS = 5000;

export function status(command: Command): void {
  asClient(command, `, and ${READY_TIMEOUT_MS} with --ready`)
    .description(
      `Prints one line for each endpoint, and for each other member: its role, its term, the leader that it knows, its commit index, the last
entry that it has applied, the range of its log, its last snapshot, how much of its disk is used and free, and its version.
If a member does not answer at its own address, an endpoint passes the question on. A further line appears if transactions of two-phase
commit have been waiting for a participant for 5 seconds, and one has the result of the last comparison of the states. The exit code is 1 if no endpoint
responds, or, without --ready, if a member needs an operator: it is in quarantine, answers no clients after an exception, cannot save its
state, or waits for a dead member before the next version. It is also 1 if a command of a definition has failed in the last five
minutes, and a line names that command.`,
    )
    .option(
      "--ready [ID]",
      "first wait until the member at each endpoint is ready: it belongs to a cluster and has applied all that is committed. Behind a balancer, name the member. If one is not ready within the timeout, the exit code is 1",
    )
    .action(show);
}

async function show(flags: ClientFlags & { readonly ready?: string | true }): Promise<void> {
  const settings = clientSettings(flags);
  const { endpoints, credentials } = settings;
  const readyWithinMs = flags.timeout ?? READY_TIMEOUT_MS;
  let obstacles: readonly (string | undefined)[] = [];
  if (flags.ready === true)
    obstacles = await Promise.all(
      endpoints.map((endpoint) => untilReady(endpoint, readyWithinMs, credentials)),
    );
  else if (flags.ready !== undefined)
    obstacles = [await untilMemberReady(flags.ready, { ...settings, timeoutMs: readyWithinMs })];
  const reports = await askAll(settings);
  print(flags.json ? JSON.stringify(reports.map(toJson)) : toText(reports));
  const late = flags.json ? [] : await lateTransactions(reports, settings);
  if (late.length > 0) print(styled("yellow", lateText(late)));
  const problems = obstacles.filter((obstacle) => obstacle !== undefined);
  for (const problem of problems) printError(problem);
  if (problems.length > 0 || reports.every((reply) => "error" in reply)) throw new Exit(1);
  if (flags.ready === undefined && reports.some(needsOperator)) throw new Exit(1);
}

/** Whether a member needs an operator. One that was just repaired does not: the last check still names it, but it waits for nothing. */
function needsOperator(reply: Report): boolean {
  if (failuresIn(reply).length > 0) return true;
  if ("error" in reply || reply.status.waitingFor === undefined) return false;
  const { id, verification } = reply.status;
  return reply.status.needsOperator === true || isQuarantined(id, verification);
}

/** Returns a line for each command of a definition that has failed recently. */
function failuresIn(reply: Report): readonly string[] {
  const failures = "status" in reply ? reply.status.definition?.failures : undefined;
  return (failures ?? []).map(({ name, count, agoMs, message }) =>
    visible(
      `${name} has failed ${counted(count, "time")}, last ${durationOf(agoMs)} ago: ${message}`,
    ),
  );
}

/** Waits for `RaftNode.ready` of a member. Returns the reason if that takes too long. */
async function untilReady(
  endpoint: string,
  timeoutMs: number,
  credentials: Credentials,
): Promise<string | undefined> {
  try {
    await withMember(endpoint, timeoutMs, credentials, (member) => member.ready());
    return undefined;
  } catch {
    const reply = await ask(endpoint, Math.min(timeoutMs, LAST_QUESTION_MS), credentials);
    const reason =
      "status" in reply ? notCaughtUp(reply.status, timeoutMs) : describeFailure(reply.error);
    return `the member at ${endpoint} is not ready: ${reason}`;
  }
}

/** Like `untilReady`, for the member with this name behind any endpoint. */
async function untilMemberReady(id: string, settings: ClientSettings): Promise<string | undefined> {
  await using clients = new AsyncDisposableStack();
  const members = settings.endpoints.map((endpoint) => clients.use(memberAt(endpoint, settings)));
  try {
    await Promise.any(members.map((member) => member.ready(id)));
    return undefined;
  } catch {
    const timeoutMs = Math.min(settings.timeoutMs, LAST_QUESTION_MS);
    const asked = settings.endpoints.map((endpoint) =>
      clients.use(memberAt(endpoint, { ...settings, timeoutMs })).status(id),
    );
    const reason = await Promise.any(asked).then(
      (found) => notCaughtUp(found, settings.timeoutMs),
      ({ errors }: AggregateError) => describeFailure(errors[0]),
    );
    return `${id} is not ready: ${reason}`;
  }
}

function notCaughtUp(found: RemoteStatus, timeoutMs: number): string {
  return `RAFT_TIMEOUT: it has not caught up within ${timeoutMs} ms: ${obstacleIn(found)}`;
}

function obstacleIn({ waitingFor, leaderHint, lastApplied }: RemoteStatus): string {
  if (waitingFor !== undefined) return waitingFor;
  return leaderHint === undefined
    ? "it knows no leader"
    : `it has applied the log up to ${lastApplied}`;
}

/**
 * Asks each endpoint for its status. If none of them has a cluster, this asks all addresses of their names instead: after the loss of a
 * majority, most of them lead to new and empty instances.
 */
export async function askEndpoints(settings: ClientSettings): Promise<readonly Report[]> {
  const { endpoints, timeoutMs, credentials } = settings;
  const askEach = (all: readonly string[]) =>
    Promise.all(all.map((each) => ask(each, timeoutMs, credentials)));
  const asked = await askEach(endpoints);
  const answers = asked.filter((each) => "status" in each);
  if (answers.length === 0 || answers.some((each) => each.status.members.length > 0)) return asked;
  const lists = await Promise.all(answers.map(({ endpoint }) => addressesBehind(endpoint)));
  const all = [...new Set(lists.flat())].toSorted();
  if (all.length <= answers.length || lists.some((list) => list.length === 0)) return asked;
  return [...(await askEach(all)), ...asked.filter((each) => "error" in each)];
}

/** Returns the addresses of the first family, so that an instance is not asked twice. */
async function addressesBehind(endpoint: string): Promise<readonly string[]> {
  const { host, port } = parseAddress(endpoint);
  const found = await promisify(lookup)(host, { all: true }).catch(() => []);
  return found
    .filter(({ family }) => family === found[0]?.family)
    .map(({ address }) => formatAddress({ host: address, port }));
}

/** Asks the endpoints for their status. Then asks the members that no endpoint has answered for, because they may have a problem. */
async function askAll(settings: ClientSettings): Promise<readonly Report[]> {
  const asked = await askEndpoints(settings);
  const answers = asked.filter((each) => "status" in each);
  const [newest] = answers
    .map((each) => each.status)
    .toSorted((a, b) => b.commitIndex - a.commitIndex || b.members.length - a.members.length);
  if (newest === undefined) return asked;

  const reached = { ...settings, endpoints: answers.map(({ endpoint }) => endpoint) };
  const missing = newest.members.filter(
    ({ id }, at, all) =>
      all.findIndex((each) => each.id === id) === at &&
      !answers.some((each) => each.status.id === id),
  );
  const more = await Promise.all(missing.map((each) => askMember(each, newest, reached)));
  // A member whose own address is an endpoint keeps the line of that endpoint.
  const lines = asked.map((each) =>
    "error" in each ? (more.find(({ endpoint }) => endpoint === each.endpoint) ?? each) : each,
  );
  return [...lines, ...more.filter((each) => !lines.includes(each))];
}

/**
 * Asks a member for its status, both at its own address and through all endpoints. From this host, the address may be unreachable or
 * lead to another process. So an answer from the wrong member or cluster is used only if there is no other answer.
 */
export async function askMember(
  { id, address }: Pick<MemberStatus, "id" | "address">,
  { clusterUid }: RemoteStatus,
  settings: ClientSettings,
): Promise<Report> {
  await using clients = new AsyncDisposableStack();
  const own = clients.use(memberAt(address, settings));
  const others = settings.endpoints
    .filter((endpoint) => endpoint !== address)
    .map((through) => ({ through, member: clients.use(memberAt(through, settings)) }));
  const direct = own.status().then(
    (found): Report => ({ endpoint: address, status: found }),
    (error: unknown): Report => ({ endpoint: address, id, error: error as RaftError }),
  );
  const fitting = direct.then((reply) => {
    if ("status" in reply && reply.status.id === id && reply.status.clusterUid === clusterUid)
      return reply;
    throw new Error(`${id} has not answered at its address`);
  });
  const relayed = others.map(async ({ through, member }): Promise<Report> => {
    const found = await member.status(id);
    // The own address usually works, and the output should not depend on which answer is faster.
    const first = await Promise.race([
      fitting.catch(() => undefined),
      delay(PREFERENCE_MS, undefined),
    ]);
    return first ?? { endpoint: address, status: found, through };
  });
  return await Promise.any([fitting, ...relayed]).catch(() => direct);
}

/** Asks an endpoint for its status. Does not retry, because the result should show the current situation. */
async function ask(endpoint: string, timeoutMs: number, credentials: Credentials): Promise<Report> {
  return await withMember(endpoint, timeoutMs, credentials, (member) =>
    member.status().then(
      (answer) => ({ endpoint, status: answer }),
      (error: unknown) => ({ endpoint, error: error as RaftError }),
    ),
  );
}

async function withMember<Result>(
  endpoint: string,
  timeoutMs: number,
  credentials: Credentials,
  work: (member: MemberClient) => Promise<Result>,
): Promise<Result> {
  await using member = memberAt(endpoint, { timeoutMs, credentials });
  return await work(member);
}

function memberAt(
  endpoint: string,
  { timeoutMs, credentials }: Omit<ClientSettings, "endpoints">,
): MemberClient {
  return MemberClient.connect(endpoint, { timeoutMs, link: new TcpClientLink(credentials) });
}

/**
 * Returns the transactions of two-phase commit that should have finished, oldest first, or none if they cannot be read. Asks the endpoint that
 * has applied the most, which needs no leader.
 */
async function lateTransactions(
  reports: readonly Report[],
  { endpoints, timeoutMs, credentials }: ClientSettings,
): Promise<readonly TwoPhaseInfo[]> {
  const [latest] = reports
    .filter((reply) => "status" in reply)
    .filter((reply) => endpoints.includes(reply.endpoint))
    .filter((reply) => reply.status.stateMachine === STORE_NAME && reply.status.lastApplied > 0)
    .toSorted((a, b) => b.status.lastApplied - a.status.lastApplied);
  if (latest === undefined) return [];
  await using client = connect({
    endpoints: [latest.endpoint],
    timeoutMs: Math.min(timeoutMs, LAST_QUESTION_MS),
    link: new TcpClientLink(credentials),
  });
  try {
    const all = await listTwoPhase(client, { consistency: "local" });
    return all.filter(({ ageMs }) => ageMs >= LATE_MS);
  } catch (error) {
    if (isRaftError(error)) return [];
    throw error;
  }
}

function lateText(late: readonly TwoPhaseInfo[]): string {
  const participants = visible([...new Set(late.flatMap(({ pending }) => pending))].join(", "));
  const age = durationOf(late[0]?.ageMs ?? 0);
  const text =
    late.length === 1
      ? `1 decided transaction has been waiting for ${participants} for ${age}`
      : `${late.length} decided transactions wait for ${participants}, the oldest for ${age}`;
  return `${text}: see "quorate two-phase"`;
}

/** Converts the answer to plain data. */
function toJson(reply: Report): unknown {
  const { endpoint } = reply;
  if ("error" in reply) {
    const { code } = reply.error;
    const error = { code, message: withCause(reply.error) };
    return { endpoint, reachable: false, id: reply.id, error };
  }
  const { leaderHint, waitingFor = null, ...rest } = reply.status;
  const { through } = reply;
  return { endpoint, reachable: true, through, ...rest, leader: leaderHint ?? null, waitingFor };
}

const HEADINGS = "MEMBER ADDRESS ROLE TERM LEADER COMMIT APPLIED LOG SNAPSHOT DISK VERSION".split(
  " ",
);

function toText(reports: readonly Report[]): string {
  const lines = table([HEADINGS, ...reports.map(rowOf)]).split("\n");
  const remarks = reports.flatMap((reply) =>
    "status" in reply && reply.through !== undefined
      ? [`${reply.status.id} has answered through ${reply.through}, and not at its own address.`]
      : [],
  );
  const statusRemarks = reports.flatMap((reply) =>
    "status" in reply && reply.status.remark !== undefined
      ? [`${reply.status.id} ${visible(reply.status.remark)}.`]
      : [],
  );
  const [check] = reports
    .flatMap((reply) => ("status" in reply && reply.status.verification) || [])
    .toSorted((a, b) => b.term - a.term || b.number - a.number);
  const shared = sharedWaitsOf(reports);
  const decorated = lines.map((line, at) => decorate(line, reports[at - 1], shared));
  for (const [reason, ids] of shared)
    decorated.push(styled("yellow", visible(`Each of ${[...ids].join(", ")} waits: ${reason}`)));
  const members = reports.flatMap((reply) =>
    "status" in reply && reply.status.members.length > 0 ? reply.status : [],
  );
  // Followers name a leader for a moment after it has stepped down.
  const knowsNoLeader = ({ leaderHint, currentTerm }: (typeof members)[number]): boolean =>
    leaderHint === undefined ||
    members.some(
      (each) =>
        each.id === leaderHint.id &&
        each.address === leaderHint.address &&
        each.role !== "leader" &&
        each.currentTerm >= currentTerm,
    );
  if (members.length > 0 && members.every((each) => each.role !== "leader" && knowsNoLeader(each)))
    statusRemarks.push("No member leads. To see why: quorate members");
  // Several endpoints can lead to the leader.
  const failures = reports.map(failuresIn).find((own) => own.length > 0) ?? [];
  decorated.push(...failures.map((line) => styled("red", line)));
  return [...decorated, ...remarks, ...statusRemarks, ...remarksOnCheck(check)].join("\n");
}

function waitOf({ progress, waitingFor }: RemoteStatus): string | undefined {
  return progress === undefined ? waitingFor : `it ${progress}`;
}

/** Returns each reason for which several members wait, with their names. It is printed once, below the table. */
function sharedWaitsOf(reports: readonly Report[]): ReadonlyMap<string, ReadonlySet<string>> {
  const waits = new Map<string, Set<string>>();
  for (const { status: each } of reports.filter((reply) => "status" in reply)) {
    const reason = waitOf(each);
    if (reason !== undefined) waits.set(reason, new Set(waits.get(reason)).add(each.id));
  }
  return new Map([...waits].filter(([, ids]) => ids.size > 1));
}

function rowOf(reply: Report): readonly string[] {
  if ("error" in reply) return [reply.id ?? "-", reply.endpoint, "unreachable"];
  const { id, address, role, currentTerm, leaderHint, commitIndex, members } = reply.status;
  const { disk, lastApplied, firstIndex, lastIndex, snapshotIndex } = reply.status;
  // During a replacement, a voter and its successor have the same name. If they share the address, too, the voter is gone.
  const named = members.filter((member) => member.id === id);
  const isLearner = named.some(
    (each) => each.learner && (named.length === 1 || each.address === address),
  );
  return [
    id,
    address,
    role === "follower" && isLearner ? "learner" : role,
    String(currentTerm),
    leaderHint?.id ?? "none",
    String(commitIndex),
    String(lastApplied),
    lastIndex < firstIndex ? "empty" : `${firstIndex}-${lastIndex}`,
    snapshotIndex === 0 ? "none" : `at ${snapshotIndex}`,
    disk === undefined ? "-" : `${sizeOf(disk.usedBytes)}, ${sizeOf(disk.freeBytes)} free`,
    reply.status.version ?? "-",
  ];
}

/** Returns a text such as "8 h ahead". */
export function clockOffsetOf(offsetMs: number): string {
  return `${durationOf(Math.abs(offsetMs))} ${offsetMs > 0 ? "ahead" : "behind"}`;
}

function decorate(
  line: string,
  reply: Report | undefined,
  shared: ReadonlyMap<string, unknown>,
): string {
  if (reply === undefined) return styled("bold", line);
  if ("error" in reply) return styled("red", `${line} (${describeFailure(reply.error)})`);
  const { id, members, role, space = "ok", disk } = reply.status;
  const waitingFor = waitOf(reply.status);
  // A leader can wait for a new instance for days, which must not hide its other problems.
  const text =
    waitingFor === undefined || shared.has(waitingFor)
      ? line
      : `${line} (waits: ${visible(waitingFor)})`;
  const offsetMs = members.find((member) => member.id === id)?.clockOffsetMs;
  if (offsetMs !== undefined && space === "ok")
    return styled("yellow", `${text} (its clock is ${clockOffsetOf(offsetMs)})`);
  if (space === "low")
    return styled(
      "yellow",
      `${text} (room for only ${sizeOf(Math.max(0, disk?.availableBytes ?? 0))} more)`,
    );
  if (space !== "ok") return styled("red", `${text} (no room for new data)`);
  if (waitingFor !== undefined) return styled("yellow", text);
  return role === "leader" ? styled("green", line) : line;
}

// `quorate report`: collects what a maintainer needs to understand a problem, without keys and values.

export function report(command: Command): void {
  connecting(command)
    .description(
      `Writes what is needed to understand a problem to a file, as JSON: the status of all members, their options and
versions, and their last changes of the role, the leader and the members. The file has the names and addresses of the members, but
no keys and no values. The exit code is 1 if no endpoint responds.`,
    )
    .argument("<FILE>", "file to write", fileFrom)
    .addOption(timeoutOption())
    .option("--force", "replace the file if it exists")
    .action(write);
}

/** Writes the report, even if no member has answered. */
async function write(path: string, flags: ClientFlags & { readonly force?: true }): Promise<void> {
  const settings = clientSettings(flags);
  const { timeoutMs, credentials } = settings;
  if (!flags.force) assertAbsent(path);

  const asked = await askAll(settings);
  const members = await Promise.all(
    asked.map(async (each) => ({
      status: toJson(each),
      diagnostics: await diagnosticsAt(each, timeoutMs, credentials),
    })),
  );
  const late = await lateTransactions(asked, settings);
  const twoPhase = late[0] && { waiting: late.length, oldestAgeMs: late[0].ageMs };
  const createdAt = new Date().toISOString();
  const content = { createdAt, version: version(), runtime: process.version, members, twoPhase };
  const text = `${JSON.stringify(content, withoutPrivateText, 2)}\n`;
  await writeFile(path, text, { mode: PRIVATE_FILE }).catch((error: unknown) => {
    throw storageFailure(error, "cannot write the report");
  });
  print(`Wrote ${path}. It has the names and addresses of the members, but no keys and no values.`);
  if (asked.every((each) => "error" in each)) throw new Exit(1);
}

function withoutPrivateText(_: string, part: unknown): unknown {
  return typeof part === "string" ? publicText(part) : part;
}

/** Returns what the member says about itself, or why it does not. */
async function diagnosticsAt(
  asked: Report,
  timeoutMs: number,
  credentials: Credentials,
): Promise<unknown> {
  if ("error" in asked) return null;
  try {
    // Behind a balancer, a new connection can lead to another member.
    return await withMember(asked.through ?? asked.endpoint, timeoutMs, credentials, (member) =>
      member.diagnostics(asked.status.id),
    );
  } catch (error) {
    if (isRaftError(error) && error.code !== "RAFT_FORBIDDEN")
      return { error: describeFailure(error) };
    throw error;
  }
}
