/** `quorate status` prints the state of each endpoint, and `quorate report` writes it to a file with more details. */

import { writeFile } from "node:fs/promises";
import { styleText } from "node:util";
import type { Command } from "commander";
import { MemberClient } from "../../client/index.ts";
import type { RemoteStatus } from "../../client/index.ts";
import { isRaftError, storageFailure } from "../../errors.ts";
import type { RaftError } from "../../errors.ts";
import { TcpClientLink } from "../../transport/tcp.ts";
import type { Credentials } from "../../transport/tcp.ts";
import { PRIVATE_FILE } from "../../util/folders.ts";
import { sizeOf } from "../../util/sizes.ts";
import { version } from "../../util/version.ts";
import {
  asClient,
  assertAbsent,
  clientSettings,
  connecting,
  fileFrom,
  timeoutOption,
} from "../arguments.ts";
import type { ClientFlags } from "../arguments.ts";
import { describeFailure, Exit, withCause } from "../failures.ts";
import { durationOf, print, table } from "../terminal.ts";

/** The answer of an endpoint. */
export type Report =
  | { readonly endpoint: string; readonly status: RemoteStatus }
  | { readonly endpoint: string; readonly error: RaftError };

/** Maximum time to wait for a member to become ready unless `--timeout` is given. It first has to read its data. */
const READY_TIMEOUT_MS = 60_000;

/** Maximum time in milliseconds to ask a member why it is not ready. */
const LAST_QUESTION_MS = 2000;

export function status(command: Command): void {
  asClient(command, `, and ${READY_TIMEOUT_MS} with --ready`)
    .description(
      `Prints one line for each endpoint: the member's role, its term, the leader that it knows, its commit index, the last
entry that it has applied, the range of its log, its last snapshot, and how much of its disk is used and free. The exit code is
1 if no endpoint responds.`,
    )
    .option(
      "--ready",
      "first wait until the member at each endpoint is ready: it belongs to a cluster and has applied all that is committed. If one is not ready within the timeout, the exit code is 1",
    )
    .action(show);
}

async function show(flags: ClientFlags & { readonly ready?: true }): Promise<void> {
  const { endpoints, timeoutMs, credentials } = clientSettings(flags);
  const readyWithinMs = flags.timeout ?? READY_TIMEOUT_MS;
  const obstacles = flags.ready
    ? await Promise.all(
        endpoints.map((endpoint) => untilReady(endpoint, readyWithinMs, credentials)),
      )
    : [];
  const reports = await Promise.all(
    endpoints.map((endpoint) => ask(endpoint, timeoutMs, credentials)),
  );
  print(flags.json ? JSON.stringify(reports.map(toJson)) : toText(reports));
  const problems = obstacles.filter((obstacle) => obstacle !== undefined);
  for (const problem of problems) process.stderr.write(`${problem}\n`);
  if (problems.length > 0 || reports.every((reply) => "error" in reply)) throw new Exit(1);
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
      "status" in reply
        ? `RAFT_TIMEOUT: it has not caught up within ${timeoutMs} ms: ${obstacleIn(reply.status)}`
        : describeFailure(reply.error);
    return `the member at ${endpoint} is not ready: ${reason}`;
  }
}

function obstacleIn({ waitingFor, leaderHint, lastApplied }: RemoteStatus): string {
  if (waitingFor !== undefined) return waitingFor;
  return leaderHint === undefined
    ? "it knows no leader"
    : `it has applied the log up to ${lastApplied}`;
}

/** Asks once without retries, because the status is about this moment. */
export async function ask(
  endpoint: string,
  timeoutMs: number,
  credentials: Credentials,
): Promise<Report> {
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
  const member = MemberClient.connect(endpoint, {
    timeoutMs,
    link: new TcpClientLink(credentials),
  });
  try {
    return await work(member);
  } finally {
    await member.close();
  }
}

/** Converts the answer to plain data. */
export function toJson(reply: Report): unknown {
  const { endpoint } = reply;
  if ("error" in reply) {
    const { code } = reply.error;
    return { endpoint, reachable: false, error: { code, message: withCause(reply.error) } };
  }
  const { leaderHint, waitingFor = null, ...rest } = reply.status;
  return { endpoint, reachable: true, ...rest, leader: leaderHint ?? null, waitingFor };
}

const HEADINGS = "MEMBER ADDRESS ROLE TERM LEADER COMMIT APPLIED LOG SNAPSHOT DISK".split(" ");

function toText(reports: readonly Report[]): string {
  const lines = table([HEADINGS, ...reports.map(rowOf)]).split("\n");
  return lines.map((line, at) => decorate(line, reports[at - 1])).join("\n");
}

function rowOf(reply: Report): readonly string[] {
  if ("error" in reply) return ["-", reply.endpoint, "unreachable"];
  const { id, address, role, currentTerm, leaderHint, commitIndex } = reply.status;
  const { disk, lastApplied, firstIndex, lastIndex, snapshotIndex } = reply.status;
  return [
    id,
    address,
    role,
    String(currentTerm),
    leaderHint?.id ?? "none",
    String(commitIndex),
    String(lastApplied),
    lastIndex < firstIndex ? "empty" : `${firstIndex}-${lastIndex}`,
    snapshotIndex === 0 ? "none" : `at ${snapshotIndex}`,
    disk === undefined ? "-" : `${sizeOf(disk.usedBytes)}, ${sizeOf(disk.freeBytes)} free`,
  ];
}

/** Returns a text such as "8 h ahead". */
export function clockErrorOf(errorMs: number): string {
  return `${durationOf(Math.abs(errorMs))} ${errorMs > 0 ? "ahead" : "behind"}`;
}

function decorate(line: string, reply: Report | undefined): string {
  if (reply === undefined) return styleText("bold", line);
  if ("error" in reply) return styleText("red", `${line} (${describeFailure(reply.error)})`);
  const { role, waitingFor, space = "ok", disk } = reply.status;
  if (waitingFor !== undefined) return styleText("yellow", `${line} (waits: ${waitingFor})`);
  const { id, members } = reply.status;
  const errorMs = members.find((member) => member.id === id)?.clockErrorMs;
  if (errorMs !== undefined && space === "ok")
    return styleText("yellow", `${line} (its clock is ${clockErrorOf(errorMs)})`);
  if (space === "low")
    return styleText(
      "yellow",
      `${line} (room for only ${sizeOf(Math.max(0, disk?.roomBytes ?? 0))} more)`,
    );
  if (space !== "ok") return styleText("red", `${line} (no room for new data)`);
  return role === "leader" ? styleText("green", line) : line;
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

/** Writes the file even if no member has answered. */
async function write(path: string, flags: ClientFlags & { readonly force?: true }): Promise<void> {
  const { endpoints, timeoutMs, credentials } = clientSettings(flags);
  if (!flags.force) assertAbsent(path);

  const asked = await Promise.all(
    endpoints.map((endpoint) => ask(endpoint, timeoutMs, credentials)),
  );
  // Members that the user has not named can be those with the problem.
  const known = asked.flatMap((each) => ("status" in each ? each.status.members : []));
  const others = new Set(known.map(({ address }) => address));
  for (const endpoint of endpoints) others.delete(endpoint);
  const more = await Promise.all(
    [...others].map((address) => ask(address, timeoutMs, credentials)),
  );
  const members = await Promise.all(
    [...asked, ...more].map(async (each) => ({
      status: toJson(each),
      diagnostics: await diagnosticsAt(each, timeoutMs, credentials),
    })),
  );
  const createdAt = new Date().toISOString();
  const content = { createdAt, version: version(), runtime: process.version, members };
  const text = `${JSON.stringify(content, undefined, 2)}\n`;
  await writeFile(path, text, { mode: PRIVATE_FILE }).catch((error: unknown) => {
    throw storageFailure(error, "cannot write the report");
  });
  print(`Wrote ${path}. It has the names and addresses of the members, but no keys and no values.`);
  if (asked.every((each) => "error" in each)) throw new Exit(1);
}

/** Returns what the member says about itself, or why it does not. */
async function diagnosticsAt(
  asked: Report,
  timeoutMs: number,
  credentials: Credentials,
): Promise<unknown> {
  if ("error" in asked) return null;
  try {
    return await withMember(asked.endpoint, timeoutMs, credentials, (member) =>
      member.diagnostics(),
    );
  } catch (error) {
    if (isRaftError(error) && error.code !== "RAFT_FORBIDDEN")
      return { error: describeFailure(error) };
    throw error;
  }
}
