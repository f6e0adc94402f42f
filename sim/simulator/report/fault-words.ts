/** Descriptions of faults for stories and reports. */

import type { Damage } from "../engine/trace.ts";
import { idOf } from "../schedule/schedule.ts";
import { plural } from "../util/plural.ts";
import {
  isPlatformAction,
  type Action,
  type MemberActionType,
  type PlatformAction,
  type ReplacementType,
  type Target,
} from "../schedule/action.ts";

/** Describes a fault, such as `n1 is cut off`. `nodes` are the nodes that the fault applies to. */
export function faultText(action: Action, nodes: readonly number[]): string {
  const first = idOf(nodes[0] ?? 0);
  const second = idOf(nodes[1] ?? 0);
  if ("from" in action) return linkText(action, first, second);
  const all = listText(nodes.map(idOf));
  if (isPlatformAction(action)) return platformText(action, all);
  switch (action.type) {
    case "crash":
    case "stop":
      return `${first} ${action.type === "crash" ? "crashes" : "begins an orderly stop"}`;
    case "crash-many":
      return `${all} crash at once`;
    case "crash-on-write":
      return `${first} will crash at ${action.writes === 1 ? "its next write" : `write ${action.writes} from now`}`;
    case "crash-on-io":
      return `${first} will crash after ${action.operations === 1 ? "its next disk operation" : `disk operation ${action.operations} from now`}`;
    case "pause":
      return `${first} is paused for ${action.forMs} ms`;
    case "slow":
      return `${first} becomes slow: ${action.turnCostUs / 1000} ms per turn`;
    case "clock-jump":
      return `the clock of ${first} jumps by ${action.byMs} ms`;
    case "clock-drift":
      return `the clock of ${first} drifts by ${action.ppm / 10_000} %`;
    case "isolate":
      return isolationText(action, first);
    case "partition":
      return `${all} ${nodes.length === 1 ? "is" : "are"} separated from the others`;
    case "one-way":
      return `${all} ${nodes.length === 1 ? "receives" : "receive"} nothing from the others`;
    case "clog-clients":
      return `messages between ${first} and its clients are delayed for ${action.forMs} ms`;
    case "pause-client":
      return `client ${action.client + 1} is paused for ${action.forMs} ms`;
    case "max-size":
      return `messages of more than ${action.maxBytes} bytes to and from ${first} are lost`;
    case "report-gone":
      return `${first} is wrongly reported as gone to ${listText(nodes.slice(1).map(idOf))}`;
    case "bridge":
      return `the nodes are split into two halves, and only ${first} reaches both`;
    case "ring":
      return "each node reaches only its two neighbours in a ring";
    case "swizzle":
      return `the links of ${all} are blocked one by one, and released in another order`;
    case "quality":
      return `the network becomes unreliable: ${action.lossPpm / 10_000} % lost, ${action.duplicatePpm / 10_000} % duplicated, up to ${action.maxDelayUs / 1000} ms late`;
    case "echo":
      return `messages from ${first} arrive a second time ${action.afterMs} ms later`;
    case "transfer":
      return `${first} is asked to transfer the leadership to ${second}`;
    case "change-members":
    case "remove-member":
    case "replace-member":
    case "rebuild-member":
    case "cancel-change":
      return requestText(action, first, second);
    case "replace-disk":
    case "foreign-member":
    case "short-list":
    case "move":
    case "move-all":
    case "new-cluster":
    case "recover":
    case "restore":
      return replacementText(action, first);
    case "propose":
      return `${action.count === 1 ? "a write is" : `${action.count} writes are`} sent to ${first}${action.senders === undefined ? "" : ` by each of ${action.senders} clients`}`;
    default:
      return diskText(action, first);
  }
}

function platformText(action: PlatformAction, all: string): string {
  switch (action.type) {
    case "bootstrap":
      return `${all} is asked to bootstrap the cluster`;
    case "launch":
      return `new instances start on ${all}`;
    case "close":
      return `the platform closes ${all}${action.downMs === undefined ? "" : " for a restart"}`;
    case "kill":
    case "kill-successor":
      return `the platform kills ${all}, and deletes the data`;
    case "second-cluster":
      return `the name leads to a second cluster, while a new instance starts on ${all}`;
    case "deploy":
      return `a deployment begins to replace ${all}`;
  }
}

function linkText(
  action: Extract<Action, { readonly from: Target }>,
  from: string,
  to: string,
): string {
  switch (action.type) {
    case "bad-link":
      return `the link from ${from} to ${to} becomes unreliable: ${action.lossPpm / 10_000} % lost, ${action.duplicatePpm / 10_000} % duplicated, up to ${action.maxDelayUs / 1000} ms late`;
    case "narrow":
      return `the link from ${from} to ${to} is limited to ${action.bytesPerMs} bytes per ms`;
    case "cut":
      return `messages from ${from} to ${to} are lost`;
    case "flapping":
      return `the link from ${from} to ${to} fails or recovers every ${action.periodMs} ms`;
    case "clog":
      return `messages from ${from} to ${to} are delayed for ${action.forMs} ms`;
    case "filter":
      return `messages of type ${listText(action.messages)} from ${from} are lost`;
    case "reset":
      return `the connection between ${from} and ${to} is reset`;
  }
}

/** Describes a request of an operator who changes the members. */
function requestText(
  action: Extract<Action, { type: MemberActionType }>,
  first: string,
  second: string,
): string {
  switch (action.type) {
    case "change-members": {
      const { voters, learners, times } = action;
      const roles = learners === 0 ? "" : `, with ${listText(namesIn(learners))} as learners`;
      return `an operator changes the members to ${listText(namesIn(voters))}${roles}${times === 1 ? "" : ` (${times} calls)`}`;
    }
    case "remove-member":
      return `an operator removes ${first}`;
    case "replace-member":
      return `an operator replaces ${first} by ${first === second ? "its own new disk" : second}`;
    case "rebuild-member":
      return `an operator replaces ${first} by its own new disk on ${second}, but the old process keeps running`;
    case "cancel-change":
      return "an operator cancels the membership change";
  }
}

function replacementText(action: Extract<Action, { type: ReplacementType }>, node: string): string {
  switch (action.type) {
    case "replace-disk":
      return `the disk of ${node} is replaced by an empty one`;
    case "foreign-member":
      return `a member of another cluster uses the address of ${node}`;
    case "short-list":
      return `${node} restarts with a list of only the first ${plural(action.count, "member")} and itself`;
    case "move":
      return `${node} restarts at a new address`;
    case "move-all":
      return "all nodes stop, and start at new addresses";
    case "new-cluster":
      return "a new, empty cluster takes over all addresses";
    case "recover":
      return "all nodes stop, and an operator tries to recover the cluster from some of the disks";
    case "restore":
      return `an operator takes a backup from ${node}, to restore it ${action.afterMs} ms later`;
  }
}

type DiskAction = Extract<
  Action,
  {
    type:
      | `disk-${string}`
      | "quota"
      | "sync-fail"
      | "read-fail"
      | "guard-fail"
      | "bit-rot"
      | "damage"
      | "lose-batch";
  }
>;

function diskText(action: DiskAction, node: string): string {
  switch (action.type) {
    case "disk-stall":
      return `the disk of ${node} stalls for ${action.forMs} ms`;
    case "disk-slow":
      return `the disk of ${node} becomes ${action.factor} times slower`;
    case "disk-fail":
      return `the next write of ${node} fails with ${action.code}${action.isApplied ? ", but reaches the disk" : ""}`;
    case "sync-fail":
      return `the next sync of ${node} fails, and its data is lost`;
    case "read-fail":
      return `the next read of ${node} fails`;
    case "guard-fail":
      return `the next write of ${node}'s second copy of term and vote fails`;
    case "disk-full":
      return `the disk of ${node} is full for ${action.forMs} ms`;
    case "quota":
      return `${node} has ${action.level === "low" ? "little" : "no"} room for new data for ${action.forMs} ms`;
    case "bit-rot":
      return `${node} will read one wrong bit`;
    case "damage":
      return `the disk of ${node} is permanently damaged`;
    case "lose-batch":
      return `the disk of ${node} will lose a record of its log`;
  }
}

/** Describes damage on a disk, such as `n1's record of entries 3 to 5 is missing`. */
export function damageText(node: number, { key, how, entries }: Damage): string {
  const first = entries === "all" ? undefined : entries[0]?.index;
  const last = entries === "all" ? undefined : entries.at(-1)?.index;
  const range = first === last ? `entry ${first ?? 0}` : `entries ${first ?? 0} to ${last ?? 0}`;
  const what = first === undefined ? key : `record of ${range}`;
  const fate = {
    rot: "has a wrong bit",
    gone: "is missing",
    exchanged: "was swapped with another",
    "lost-batch": "was never written",
  }[how];
  return `${idOf(node)}'s ${what} ${fate}`;
}

function isolationText(
  { direction, clients }: Extract<Action, { type: "isolate" }>,
  node: string,
): string {
  const text = {
    both: `${node} is cut off`,
    in: `${node} receives nothing`,
    out: `nothing from ${node} arrives`,
  }[direction];
  return clients ? `${text}, and clients cannot reach it` : text;
}

/** The ids of the nodes whose bit is set. */
function namesIn(set: number): readonly string[] {
  return Array.from({ length: 32 - Math.clz32(set) }, (_, slot) => slot)
    .filter((slot) => ((set >> slot) & 1) === 1)
    .map(idOf);
}

export function listText(names: readonly string[]): string {
  if (names.length < 2) return names[0] ?? "none";
  return `${names.slice(0, -1).join(", ")} and ${names.at(-1)}`;
}
