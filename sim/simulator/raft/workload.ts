/** Calls `propose` and `read` of the nodes directly, without connections, sessions and retries. Each command has the id of its call. */

import { isRaftError } from "../../../src/raft/errors.ts";
import type { RaftNode } from "../../../src/raft/node/node.ts";
import type { Consistency } from "../../../src/raft/node/reads.ts";
import type { FinalCall, Workload, WorkloadWorld } from "../cluster/application.ts";
import { codeOf } from "../engine/recorder.ts";
import { KIND } from "../engine/scheduler.ts";
import { onTime } from "../engine/timetable.ts";
import { newOperation, type ClientOperation } from "../engine/trace.ts";
import { allowsLeases } from "../schedule/leases.ts";
import type { PlannedOperation } from "../schedule/schedule.ts";
import { Rng } from "../util/random.ts";
import { withNumber } from "./machine.ts";

/** Ids of calls that the schedule does not plan begin here. */
const FIRST_UNPLANNED = 2 ** 30;
/** Calls with at most this deadline are aborted when it passes. Other callers only stop waiting, because a signal is slow. */
const ABORTED_WITHIN_MS = 100;
const BURST_DEADLINE_MS = 2000;
const ATTEMPT_MS = 1000;
const RETRY_US = 50_000;
/** Size of a command, unless the schedule makes it large. */
const COMMAND_BYTES = 40;

type Kind = "write" | Consistency;

export interface DirectCall extends ClientOperation {
  readonly kind: Kind;
}

interface Request extends Pick<PlannedOperation, "id" | "client" | "deadlineMs" | "bytes"> {
  readonly kind: Kind;
}

type End = Partial<Pick<ClientOperation, "outcome" | "error" | "index" | "answer">>;

/** Makes a call on a member. */
export type Send = (
  node: RaftNode,
  request: Request,
  signal: AbortSignal | undefined,
) => Promise<End>;

export class DirectWorkload implements Workload<DirectCall> {
  readonly history: DirectCall[] = [];
  readonly #world: WorkloadWorld<DirectCall>;
  readonly #rng: Rng;
  readonly #send: Send;
  readonly #forwards: boolean;
  #unplanned = FIRST_UNPLANNED;

  /** `forwards`: whether `send` passes a write on to the leader. */
  constructor(world: WorkloadWorld<DirectCall>, send: Send = sendToNode, forwards = false) {
    this.#forwards = forwards;
    this.#send = send;
    this.#world = world;
    this.#rng = new Rng(world.schedule.seed, "final calls");
  }

  start(): void {
    const { scheduler, schedule } = this.#world;
    const hasLeases = allowsLeases(schedule);
    onTime(scheduler, schedule.operations, (planned) => {
      const kind = kindOf(planned, hasLeases);
      const slot = schedule.clients[planned.client]?.stuckTo ?? this.#choose(kind, planned.id);
      this.#call(slot, { ...planned, kind });
    });
  }

  burst(slot: number, count: number): void {
    for (let n = 0; n < count; n += 1) {
      const id = this.#unplanned++;
      this.#call(slot, { id, client: 0, kind: "write", deadlineMs: BURST_DEADLINE_MS });
    }
  }

  /** Makes a write and a linearizable read, and repeats each of them until it succeeds. */
  callByAll(deadlineMs: number): readonly FinalCall[] {
    const { scheduler } = this.#world;
    const untilUs = scheduler.nowUs + 1000 * deadlineMs;
    return (["write", "linearizable"] as const).map((kind) => {
      const final: { -readonly [Key in keyof FinalCall]: FinalCall[Key] } = {
        client: 0,
        outcome: undefined,
        error: undefined,
      };
      const attempt = (): void => {
        const request = { id: this.#unplanned++, client: 0, kind, deadlineMs: ATTEMPT_MS };
        this.#call(this.#choose(kind, this.#rng.next()), request, ({ outcome, error }) => {
          if (outcome === "ok" || scheduler.nowUs >= untilUs)
            Object.assign(final, { outcome, error });
          else scheduler.after(RETRY_US, KIND.operation, undefined, attempt);
        });
      };
      attempt();
      return final;
    });
  }

  /** Chooses a node by a number. Writes and half of the reads go to a node that believes to lead, even if it was deposed. */
  #choose(kind: Kind, number: number): number {
    const { schedule, nodeAt } = this.#world;
    const all = Array.from({ length: schedule.nodes }, (_, slot) => slot);
    const leaders = all.filter((slot) => nodeAt(slot)?.state.role === "leader");
    const needsLeader = (kind === "write" && !this.#forwards) || number % 2 === 0;
    const slots = leaders.length > 0 && needsLeader ? leaders : all;
    return slots[Math.floor(number / 2) % slots.length] ?? 0;
  }

  #call(slot: number, request: Request, onEnd?: (call: DirectCall) => void): void {
    const { scheduler, nodeAt, onInvoke, onReturn } = this.#world;
    const { id, client, kind, deadlineMs } = request;
    const text = `${kind === "write" ? `propose(${id})` : `read(${kind})`} on n${slot + 1}`;
    const call: DirectCall = Object.assign(newOperation(scheduler, id, client, text), { kind });
    this.history.push(call);
    onInvoke(call);

    // An event of its own, because the checks only see at the end of a step what the node has committed in it.
    const end = (result: End): void => {
      scheduler.after(0, KIND.operation, undefined, () => {
        if (call.outcome !== undefined) return;
        timer.run = undefined;
        Object.assign(call, result, { endStep: scheduler.steps });
        onReturn(call);
        onEnd?.(call);
      });
    };
    const aborter = deadlineMs <= ABORTED_WITHIN_MS ? new AbortController() : undefined;
    // The calls of a crashed node never settle.
    const timer = scheduler.after(1000 * deadlineMs, KIND.operation, undefined, () => {
      if (nodeAt(slot) === node) aborter?.abort("the deadline has passed");
      scheduler.after(0, KIND.operation, undefined, () =>
        end({ outcome: "unknown", error: "RAFT_TIMEOUT" }),
      );
    });
    const node = nodeAt(slot);
    if (node === undefined) return end({ outcome: "rejected", error: "RAFT_STOPPED" });
    this.#send(node, request, aborter?.signal).then(end, (error: unknown) => {
      const isRejected = isRaftError(error) && error.outcome === "rejected";
      end({ outcome: isRejected ? "rejected" : "unknown", error: codeOf(error) });
    });
  }
}

/** Whether the schedule plans this call. Bursts and the calls of the liveness phase are not planned. */
export function isPlanned(id: number): boolean {
  return id < FIRST_UNPLANNED;
}

function kindOf({ type, lease }: PlannedOperation, hasLeases: boolean): Kind {
  if (type === "local-get") return "local";
  if (type !== "get") return "write";
  return lease === true && hasLeases ? "lease" : "linearizable";
}

async function sendToNode(
  node: RaftNode,
  { id, kind, bytes = COMMAND_BYTES }: Request,
  signal: AbortSignal | undefined,
): Promise<End> {
  if (kind === "write") {
    const { index, result } = await node.propose(withNumber(id, bytes), { signal });
    return { outcome: "ok", index, answer: `returns ${String(result)}` };
  }
  const { index, answer } = await node.read(undefined, { signal, consistency: kind });
  return { outcome: "ok", index, answer: `returns ${String(answer)}` };
}
