/** The actions of faults: what happens to which nodes. */

import type { PeerMessage } from "../../../src/raft/interfaces/transport.ts";

/**
 * A node, resolved when the fault happens: a fixed node, the trigger's subject, the leader of the highest term, or the
 * nth other node after one of the last two.
 */
export type Target =
  number | "subject" | "leader" | `after-subject-${number}` | `after-leader-${number}`;

export type MessageType = PeerMessage["type"];

/** The profiles that only choose faults, and so work with any state machine. */
export type FaultProfile =
  "default" | "calm" | "network" | "disk" | "clock" | "crash" | "snapshots" | "tiny" | "members";

/** The actions of a platform. `count` instances are the target and those after it. */
export type PlatformAction =
  /** Asks the target to bootstrap the cluster, and then other instances, until there is a leader. */
  | { readonly type: "bootstrap"; readonly target: Target }
  /** Starts instances with new names and empty disks. */
  | { readonly type: "launch"; readonly count: number }
  /** Lets instances leave and stop. With `downMs` they start again; otherwise their disks are deleted. */
  | {
      readonly type: "close";
      readonly target: Target;
      readonly count: number;
      readonly downMs?: number;
    }
  /** Kills instances and deletes their disks, if a majority stays. `keepsName`: an empty instance of the same name starts. */
  | {
      readonly type: "kill";
      readonly target: Target;
      readonly count: number;
      readonly keepsName: boolean;
    }
  /** Kills the instances that are getting a vote. */
  | { readonly type: "kill-successor" }
  /** Lets the name lead to an instance of another cluster too, and starts an empty instance. */
  | { readonly type: "second-cluster"; readonly forMs: number }
  /** Replaces all instances, `surge` at a time. `isHasty`: closes the old ones before the new ones are members. */
  | { readonly type: "deploy"; readonly surge: number; readonly isHasty: boolean };

export function isPlatformAction(action: Action): action is PlatformAction {
  const types = [
    "bootstrap",
    "launch",
    "close",
    "kill",
    "kill-successor",
    "second-cluster",
    "deploy",
  ];
  return types.includes(action.type);
}

export type Action =
  | PlatformAction
  /**
   * Crashes a node; writes that are not synced may be lost. A node that is down when the safety phase ends stays down,
   * unless it is needed for the liveness phase.
   */
  | { readonly type: "crash"; readonly target: Target; readonly downMs: number }
  /** Stops a node in an orderly way. Then its host loses power, and starts again after `downMs`. */
  | { readonly type: "stop"; readonly target: Target; readonly downMs: number }
  /** Crashes `count` nodes at once: the target and those after it. */
  | {
      readonly type: "crash-many";
      readonly target: Target;
      readonly count: number;
      readonly downMs: number;
    }
  /** Crashes the node when it passes its nth next synced write to the disk. The rest of that turn does not happen. */
  | {
      readonly type: "crash-on-write";
      readonly target: Target;
      readonly writes: number;
      readonly downMs: number;
    }
  /** Crashes the node when its nth next disk operation completes, reads included, before the node is notified. */
  | {
      readonly type: "crash-on-io";
      readonly target: Target;
      readonly operations: number;
      readonly downMs: number;
    }
  | { readonly type: "pause"; readonly target: Target; readonly forMs: number }
  | {
      readonly type: "slow";
      readonly target: Target;
      readonly turnCostUs: number;
      readonly forMs: number;
    }
  | { readonly type: "clock-jump"; readonly target: Target; readonly byMs: number }
  | {
      readonly type: "clock-drift";
      readonly target: Target;
      readonly ppm: number;
      readonly forMs: number;
    }
  /**
   * Cuts the target off from all nodes. `"in"`: it only receives nothing. `"out"`: the others only receive nothing from
   * it.
   */
  | {
      readonly type: "isolate";
      readonly target: Target;
      readonly direction: "both" | "in" | "out";
      /** Whether clients cannot reach it either. */
      readonly clients: boolean;
      readonly forMs: number;
    }
  /** Separates the nodes whose bit is set in `side` from all others. */
  | {
      readonly type: "partition";
      readonly side: number;
      readonly clients: boolean;
      readonly forMs: number;
    }
  /** The nodes whose bit is set in `side` receive nothing from the others, but the others receive their messages. */
  | { readonly type: "one-way"; readonly side: number; readonly forMs: number }
  /** Cuts one directed link. */
  | { readonly type: "cut"; readonly from: Target; readonly to: Target; readonly forMs: number }
  /** Separates the other nodes into two halves, which are both connected to the target. */
  | { readonly type: "bridge"; readonly target: Target; readonly forMs: number }
  /** Connects each node only to two neighbours. */
  | { readonly type: "ring"; readonly forMs: number }
  /** Cuts and heals a directed link in turns, every `periodMs`. */
  | {
      readonly type: "flapping";
      readonly from: Target;
      readonly to: Target;
      readonly periodMs: number;
      readonly forMs: number;
    }
  /** Holds back all messages on a directed link until the fault ends, then delivers them. */
  | { readonly type: "clog"; readonly from: Target; readonly to: Target; readonly forMs: number }
  /** Clogs the links of `nodes` nodes, one node after the other, and releases them in another order. */
  | {
      readonly type: "swizzle";
      readonly nodes: number;
      readonly stepMs: number;
      readonly forMs: number;
    }
  | {
      readonly type: "quality";
      readonly lossPpm: number;
      readonly duplicatePpm: number;
      readonly maxDelayUs: number;
      readonly forMs: number;
    }
  /** Changes the quality of one directed link. */
  | {
      readonly type: "bad-link";
      readonly from: Target;
      readonly to: Target;
      readonly lossPpm: number;
      readonly duplicatePpm: number;
      readonly maxDelayUs: number;
      readonly forMs: number;
    }
  /** Delivers each message of the target a second time, `afterMs` later. Only for datagrams. */
  | {
      readonly type: "echo";
      readonly target: Target;
      readonly afterMs: number;
      readonly forMs: number;
    }
  /** Limits the bandwidth of a directed link, so that a large message delays all later ones. */
  | {
      readonly type: "narrow";
      readonly from: Target;
      readonly to: Target;
      readonly bytesPerMs: number;
      readonly forMs: number;
    }
  /** Loses the messages of more than `maxBytes` to and from the target. */
  | {
      readonly type: "max-size";
      readonly target: Target;
      readonly maxBytes: number;
      readonly forMs: number;
    }
  /** Loses the messages of these types from a node to all others. */
  | {
      readonly type: "filter";
      readonly from: Target;
      readonly messages: readonly MessageType[];
      readonly forMs: number;
    }
  /** Tells the `count` nodes after the target that it is gone, although it runs. */
  | { readonly type: "report-gone"; readonly target: Target; readonly count: number }
  /** Resets a directed link: all its messages in flight are lost. */
  | { readonly type: "reset"; readonly from: Target; readonly to: Target }
  | { readonly type: "disk-stall"; readonly target: Target; readonly forMs: number }
  | {
      readonly type: "disk-slow";
      readonly target: Target;
      readonly factor: number;
      readonly forMs: number;
    }
  /**
   * The next synced write fails. The node stops, and is restarted after `downMs`. `isApplied`: the data is on the disk
   * all the same.
   */
  | {
      readonly type: "disk-fail";
      readonly target: Target;
      readonly code: "EIO" | "ENOSPC";
      readonly isApplied: boolean;
      readonly downMs: number;
    }
  /** The next sync fails. Its data never reaches the disk, even if later syncs succeed. */
  | { readonly type: "sync-fail"; readonly target: Target; readonly downMs: number }
  | { readonly type: "read-fail"; readonly target: Target; readonly downMs: number }
  /** The next write to the guard file fails, which holds a second copy of term and vote. */
  | { readonly type: "guard-fail"; readonly target: Target; readonly downMs: number }
  /**
   * Writes that need space fail. The node stops, and cannot be restarted until there is space. The log only needs
   * space for new files.
   */
  | { readonly type: "disk-full"; readonly target: Target; readonly forMs: number }
  /** The storage reports little or no room for new data, as if its quota were reached. Writes still succeed. */
  | {
      readonly type: "quota";
      readonly target: Target;
      readonly level: "low" | "full" | "exhausted";
      readonly forMs: number;
    }
  /**
   * The next log or snapshot record is read with one wrong bit. The stored record is intact, so the next read is
   * correct.
   */
  | { readonly type: "bit-rot"; readonly target: Target; readonly downMs: number }
  /**
   * Damages a file permanently. The log is damaged when it is next opened. A node that notices the damage stops for the
   * rest of the run. `isBudgeted`: skips damage that the other nodes cannot make up for.
   */
  | {
      readonly type: "damage";
      readonly target: Target;
      readonly how: DamageKind;
      readonly records: DamagedRecords;
      readonly isBudgeted: boolean;
    }
  /** Removes one of the last batches from the disk permanently, but not the later ones, when the disk is next opened. */
  | { readonly type: "lose-batch"; readonly target: Target; readonly isBudgeted: boolean }
  /** Restarts the node with an empty disk, as another member. Skipped unless a majority stays intact. */
  | { readonly type: "replace-disk"; readonly target: Target; readonly downMs: number }
  /** Gives the address to a member of another cluster with the same name. */
  | { readonly type: "foreign-member"; readonly target: Target; readonly forMs: number }
  /** Restarts the node with a shorter list of members until the fault ends: the first `count` ones and itself. */
  | {
      readonly type: "short-list";
      readonly target: Target;
      readonly count: number;
      readonly forMs: number;
    }
  /** Restarts the node at a new address, with a list of the current addresses. The old one is no longer in use. */
  | { readonly type: "move"; readonly target: Target; readonly downMs: number }
  /** Moves all nodes while all of them are down. */
  | { readonly type: "move-all"; readonly downMs: number }
  /** Replaces the cluster by a new, empty one at the same addresses. The clients continue with their sessions. */
  | { readonly type: "new-cluster"; readonly downMs: number }
  /** Stops all nodes, and recovers a new cluster from some of their disks. The other disks are lost. */
  | { readonly type: "recover"; readonly downMs: number }
  /** Takes a backup from the target. `afterMs` later all disks are lost, and a new cluster is restored from the backup. */
  | {
      readonly type: "restore";
      readonly target: Target;
      readonly afterMs: number;
      readonly downMs: number;
    }
  /** Holds back all frames between the target and its clients until the fault ends, then delivers them. */
  | { readonly type: "clog-clients"; readonly target: Target; readonly forMs: number }
  /** Pauses a client. When it continues, its deadlines may have passed. */
  | { readonly type: "pause-client"; readonly client: number; readonly forMs: number }
  /** Asks the leader to transfer its leadership. */
  | { readonly type: "transfer"; readonly to: Target }
  /**
   * Asks the leader for a change after which the nodes whose bit is set in `voters` or `learners` are the members. `times`: number
   * of calls at once.
   */
  | {
      readonly type: "change-members";
      readonly voters: number;
      readonly learners: number;
      readonly times: number;
    }
  | { readonly type: "remove-member"; readonly target: Target }
  /** Replaces a member by another node, or by its own new disk if `by` is the same node. */
  | { readonly type: "replace-member"; readonly target: Target; readonly by: number }
  /** Replaces a member by its own new disk on another node. The old process keeps running. */
  | { readonly type: "rebuild-member"; readonly target: Target; readonly by: number }
  | { readonly type: "cancel-change" }
  /** A client that is connected to the target sends `count` writes at once. With `senders`, this many clients do. */
  | {
      readonly type: "propose";
      readonly target: Target;
      readonly count: number;
      readonly senders?: number;
    };

/** Kinds of damage: a wrong bit, a part that is missing, or two parts that have changed places. */
export const DAMAGE_KINDS = ["rot", "gone", "exchanged"] as const;

export type DamageKind = (typeof DAMAGE_KINDS)[number];

/** Files that can be damaged: records of the log, headers of its segments (`"state"`), the current snapshot, or the guard. */
export const DAMAGED_RECORDS = ["log", "snapshot", "state", "guard"] as const;

export type DamagedRecords = (typeof DAMAGED_RECORDS)[number];

export type ActionType = Action["type"];

/** Faults that replace a disk, a member or the cluster, or disturb its bootstrap. */
export type ReplacementType =
  | "replace-disk"
  | "foreign-member"
  | "short-list"
  | "move"
  | "move-all"
  | "new-cluster"
  | "recover"
  | "restore";
/** Requests of an operator who changes the members. */
export type MemberActionType =
  "change-members" | "remove-member" | "replace-member" | "rebuild-member" | "cancel-change";

/** A limit on the size of messages that passes heartbeats, votes and a no-op entry, but no command. */
export const SMALL_BYTES = 112;
