/** `quorate status`: prints the state of each endpoint. */

import { styleText } from "node:util";
import { Calls } from "../client/calls.ts";
import { RaftClient } from "../client/client.ts";
import { linkToMember } from "../client/link-to-member.ts";
import { encodeMemberRequest } from "../client/member-requests.ts";
import type { RemoteStatus } from "../client/status.ts";
import type { RaftError } from "../errors.ts";
import { TcpClientLink } from "../transport/tcp-client.ts";
import type { TlsOptions } from "../transport/tcp.ts";
import { sizeOf } from "../util/text.ts";
import { CLIENT_OPTIONS, clientOptions, parse } from "./arguments.ts";
import { describeFailure, withCause } from "./failures.ts";
import { print, table } from "./terminal.ts";

/** The answer of an endpoint. */
export type Report =
  | { readonly endpoint: string; readonly status: RemoteStatus }
  | { readonly endpoint: string; readonly error: RaftError };

/** Maximum time to wait for a member to become ready unless `--timeout` is given. It first has to read its data. */
const READY_TIMEOUT_MS = 60_000;

/** Maximum time in milliseconds to ask a member why it is not ready. */
const LAST_QUESTION_MS = 2000;

/** Returns 0 if at least one endpoint has answered, or with `--ready`, if the members at all endpoints are ready. */
export async function status(args: readonly string[]): Promise<number> {
  const { values } = parse({
    args: [...args],
    options: { ...CLIENT_OPTIONS, ready: { type: "boolean", default: false } },
  });
  const { endpoints, timeoutMs, tls } = clientOptions(values);
  const readyWithinMs = values.timeout === undefined ? READY_TIMEOUT_MS : timeoutMs;
  const obstacles = values.ready
    ? await Promise.all(endpoints.map((endpoint) => untilReady(endpoint, readyWithinMs, tls)))
    : [];
  const reports = await Promise.all(endpoints.map((endpoint) => ask(endpoint, timeoutMs, tls)));
  print(values.json === true ? JSON.stringify(reports.map(toJson)) : toText(reports));
  const problems = obstacles.filter((obstacle) => obstacle !== undefined);
  for (const problem of problems) process.stderr.write(`${problem}\n`);
  return problems.length === 0 && reports.some((report) => "status" in report) ? 0 : 1;
}

/** Waits for `RaftNode.ready` of a member. Returns the reason if that takes too long. */
async function untilReady(
  endpoint: string,
  timeoutMs: number,
  tls: TlsOptions | undefined,
): Promise<string | undefined> {
  const link = linkToMember(endpoint, new TcpClientLink({ tls }));
  const calls = new Calls({ endpoints: [endpoint], timeoutMs, link });
  const query = encodeMemberRequest({ type: "ready" });
  try {
    await calls.run({ type: "members", query, repetition: query }, () => undefined);
    return undefined;
  } catch {
    const report = await ask(endpoint, Math.min(timeoutMs, LAST_QUESTION_MS), tls);
    const reason =
      "status" in report
        ? `RAFT_TIMEOUT: it has not caught up within ${timeoutMs} ms: ${obstacleIn(report.status)}`
        : describeFailure(report.error);
    return `the member at ${endpoint} is not ready: ${reason}`;
  } finally {
    await calls.close();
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
  tls: TlsOptions | undefined,
): Promise<Report> {
  const failed = new AbortController();
  const link = linkToMember(endpoint, new TcpClientLink({ tls }), (error) => failed.abort(error));
  const client = RaftClient.connect({ endpoints: [endpoint], timeoutMs, link });
  try {
    return { endpoint, status: await client.status({ signal: failed.signal }) };
  } catch (error) {
    return { endpoint, error: (failed.signal.reason ?? error) as RaftError };
  } finally {
    await client.close();
  }
}

/** Converts the answer to plain data. */
export function toJson(report: Report): unknown {
  const { endpoint } = report;
  if ("error" in report) {
    const { code } = report.error;
    return { endpoint, reachable: false, error: { code, message: withCause(report.error) } };
  }
  const { leaderHint, waitingFor = null, ...rest } = report.status;
  return { endpoint, reachable: true, ...rest, leader: leaderHint ?? null, waitingFor };
}

const HEADINGS = "MEMBER ADDRESS ROLE TERM LEADER COMMIT APPLIED LOG SNAPSHOT DISK".split(" ");

function toText(reports: readonly Report[]): string {
  const lines = table([HEADINGS, ...reports.map(rowOf)]).split("\n");
  return lines.map((line, at) => decorate(line, reports[at - 1])).join("\n");
}

function rowOf(report: Report): readonly string[] {
  if ("error" in report) return ["-", report.endpoint, "unreachable"];
  const { id, address, role, currentTerm, leaderHint, commitIndex } = report.status;
  const { disk, lastApplied, firstIndex, lastIndex, snapshotIndex } = report.status;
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

function decorate(line: string, report: Report | undefined): string {
  if (report === undefined) return styleText("bold", line);
  if ("error" in report) return styleText("red", `${line} (${describeFailure(report.error)})`);
  const { role, waitingFor, space = "ok", disk } = report.status;
  if (waitingFor !== undefined) return styleText("yellow", `${line} (waits: ${waitingFor})`);
  if (space === "low")
    return styleText(
      "yellow",
      `${line} (room for only ${sizeOf(Math.max(0, disk?.roomBytes ?? 0))} more)`,
    );
  if (space !== "ok") return styleText("red", `${line} (no room for new data)`);
  return role === "leader" ? styleText("green", line) : line;
}
