/** Advice on members that do not take part. The leader only knows that they are silent, so the command asks their addresses why. */

import type { RemoteStatus } from "../protocol/status.ts";
import type { MemberStatus } from "../interfaces/members.ts";
import { describeFailure } from "./failures.ts";
import type { Report } from "./status-command.ts";

/** Asks the process at an address for its status, once. */
export type Ask = (address: string) => Promise<Report>;

/** The process at the address of a member. */
type Finding =
  /** `empty`: the process has the name of the member, but no cluster. */
  | { readonly type: "running" | "silent" | "empty" }
  | { readonly type: "other"; readonly text: string };

/** Time in milliseconds after which a member that has not answered the leader is reported as silent. */
const SILENT_MS = 3000;

/** Returns the status of an endpoint that knows a leader, or else has a cluster, or else answers at all. */
export async function bestInformed(
  endpoints: readonly string[],
  ask: Ask,
): Promise<RemoteStatus | undefined> {
  const reports = await Promise.all(endpoints.map(ask));
  const all = reports.flatMap((report) => ("status" in report ? [report.status] : []));
  return (
    all.find(({ leaderHint }) => leaderHint !== undefined) ??
    all.find(({ members }) => members.length > 0) ??
    all[0]
  );
}

/** Returns lines about the members that do not answer this leader. */
export async function remarksOnSilent(leader: RemoteStatus, ask: Ask): Promise<readonly string[]> {
  const silent = leader.members.filter(
    ({ entriesBehind, stalled, lastHeardMs = Infinity }) =>
      !stalled && entriesBehind !== undefined && lastHeardMs > SILENT_MS,
  );
  const remarks = silent.map(async (member) => {
    const finding = findingFrom(await ask(member.address), member, leader);
    return ["", ...adviceOn(member, finding, leader)];
  });
  return (await Promise.all(remarks)).flat();
}

/** Returns lines that say why no leader has answered the command. `status` is the present one of another member. */
export async function remarksWithoutLeader(
  status: RemoteStatus,
  ask: Ask,
): Promise<readonly string[]> {
  const { id, leaderHint: leader, members } = status;
  if (leader !== undefined) {
    const report = await ask(leader.address);
    const reason = "error" in report ? describeFailure(report.error) : "repeat the command";
    return [
      "",
      `${leader.id} leads, according to ${id}, but has not answered this command at ${leader.address}: ${reason}`,
    ];
  }
  const others = members.filter((member) => member.id !== id);
  const remarks = others.map(async (member) => {
    const finding = findingFrom(await ask(member.address), member, status);
    return `  ${member.id} at ${member.address} ${finding.type === "other" ? finding.text : STATES[finding.type]}`;
  });
  return [
    "",
    `No member leads, according to ${id}. A majority must run with its data, and reach each other.`,
    ...(await Promise.all(remarks)),
    'If the data of a majority is lost, see "quorate help recover".',
  ];
}

const STATES = { running: "runs", silent: "does not answer", empty: "runs with an empty folder" };

function findingFrom(report: Report, { id }: MemberStatus, { clusterUid }: RemoteStatus): Finding {
  if ("error" in report) {
    const { code } = report.error;
    if (code === "RAFT_OVERLOADED") return { type: "running" };
    if (code === "RAFT_CONNECTION_LOST" || code === "RAFT_TIMEOUT") return { type: "silent" };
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
  const replace = `  quorate members replace ${id}`;
  const unreached = `${id} runs at ${address}, but does not answer ${leader.id}. Check the network between them, and the logs of both.`;
  switch (finding.type) {
    case "silent":
      return [
        `${id} does not respond at ${address}. The end of its log says why it has stopped.`,
        "After RAFT_COPIED_DATA or RAFT_CORRUPT, or if its data is lost, start it with an empty folder, and then:",
        replace,
        "In other cases, remove the cause and restart it.",
      ];
    case "empty":
      // A member that is being added is empty until the leader reaches it.
      if (leader.waitingFor !== undefined) return [unreached];
      return [
        `${id} runs at ${address} with an empty folder. If its data is lost, let it take part again:`,
        replace,
      ];
    case "running":
      return [unreached];
    case "other":
      return [`${id} at ${address} ${finding.text}`];
  }
}
