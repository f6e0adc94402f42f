/**
 * `unsent-job-keeps-attempts`: a job that was never sent to a worker loses no attempt, if its leader had a second to notice that, and no job is taken back that was
 * sent. `exclusive-claims`: two handlers of one key never overlap while both workers have their leases.
 */

import { unpackNews } from "../../../../../src/store/jobs/protocol/packed-claims.ts";
import type { Entry, LogIndex } from "../../../../../src/core/types.ts";
import type { StoreParts } from "../../../../../src/store/member/kv-store.ts";
import type { MachineAnswer, MachineQuery } from "../../../../../src/store/protocol/queries.ts";
import type { ApplicationMember } from "../../../cluster/application.ts";
import type { Ghost } from "../../../safety/ghost.ts";
import type { MachineChecks } from "../../checks/machine-checks.ts";
import type { Scene } from "../../clients/process.ts";
import type { ExtendedMachine } from "../../../../../src/raft/interfaces/hooks/hooks.ts";

/** Time in milliseconds in which a leader that has nothing else to do must take back a claim. */
const NOTICED_MS = 1000;

/** The record of one member's dealings with workers. */
class Deliveries {
  /** The names of the claims that it has sent. */
  readonly sent = new Set<string>();
  /** For each worker, the highest claim that it has said to have. An odd query can name one that was never sent. */
  readonly confirmed = new Map<string, number>();
  /** The moments at which it has led and had no command to propose. */
  readonly idle: { readonly term: number; readonly time: number; readonly applied: LogIndex }[] =
    [];
  /** For each worker, the length of `idle` at its last claim. A worker that still fetches earlier claims is not away. */
  readonly servedAt = new Map<string, number>();
  applied: LogIndex = 0;
}

/** Records what a member sends to workers. The checks get the record with each batch of commands. */
export function withDeliveries(store: StoreParts): ApplicationMember {
  const deliveries = new Deliveries();
  const { onClient } = store;
  const stateMachine: ExtendedMachine<unknown, never> = store.stateMachine;
  const query = stateMachine.query.bind(stateMachine);
  stateMachine.query = (given, index, agreedTime) => {
    const result = query(given, index, agreedTime);
    const [asked, answer] = [given as MachineQuery, result as MachineAnswer];
    if (asked.type !== "worker") return result;
    const worker = `${asked.lease}/${asked.request}`;
    deliveries.confirmed.set(worker, Math.max(asked.after, deliveries.confirmed.get(worker) ?? 0));
    for (const { claim } of answer.type === "worker" ? (unpackNews(answer).jobs ?? []) : []) {
      deliveries.sent.add(`${worker}/${claim}`);
      deliveries.servedAt.set(worker, deliveries.idle.length);
    }
    return result;
  };
  const whileLeading: StoreParts["whileLeading"] = (cluster) => {
    const command = store.whileLeading(cluster);
    const { term, time } = cluster;
    if (command === undefined) deliveries.idle.push({ term, time, applied: deliveries.applied });
    return command;
  };
  const observe = (applied: LogIndex): Deliveries => Object.assign(deliveries, { applied });
  return { stateMachine, onClient, whileLeading, observe };
}

interface RunningHandler {
  /** The key of its job. */
  readonly key: string;
  /** The leases to which its worker can belong. */
  readonly leases: readonly LogIndex[];
}

/** A claim, with the entry that has made it. */
interface Claim extends Pick<Entry, "index" | "term"> {
  readonly id: string;
  readonly lease: LogIndex;
}

export class ClaimChecks {
  readonly #ghost: Ghost;
  readonly #machines: MachineChecks;
  readonly #members = new Set<Deliveries>();
  readonly #handlers = new Set<RunningHandler>();
  /** The claims after the last entry, by name. */
  #claims = new Map<string, Claim>();

  constructor(ghost: Ghost, machines: MachineChecks) {
    this.#ghost = ghost;
    this.#machines = machines;
    machines.listeners.push((entry) => this.#onEntry(entry));
  }

  onObserved(observed: unknown): void {
    if (observed instanceof Deliveries) this.#members.add(observed);
  }

  onHandlerEnd(handler: RunningHandler): void {
    this.#handlers.delete(handler);
  }

  onHandlerBegin(handler: RunningHandler, { operation: { client }, isExcused }: Scene): void {
    if (isExcused()) return;
    const isLeased = ({ leases }: RunningHandler): boolean =>
      leases.length > 0 && leases.every((lease) => this.#hasLease(lease));
    const overlaps = [...this.#handlers].some((each) => each.key === handler.key && isLeased(each));
    this.#handlers.add(handler);
    if (!overlaps || !isLeased(handler)) return;
    const text = `client ${client + 1} begins a handler for the key ${handler.key} while another one runs, and both have their leases`;
    this.#ghost.report("exclusive-claims", text, undefined);
  }

  #onEntry({ index, term }: Entry): void {
    const before = this.#claims;
    this.#claims = new Map();
    for (const { id, worker, claim } of this.#machines.model.store.jobs.jobs) {
      if (worker === undefined) continue;
      const name = `${worker.lease}/${worker.request}/${claim}`;
      this.#claims.set(name, before.get(name) ?? { id, lease: worker.lease, index, term });
    }
    for (const [name, claim] of before) {
      const problem = this.#claims.has(name) ? undefined : this.#problemOfEnd(name, claim, index);
      if (problem !== undefined)
        this.#ghost.report(
          "unsent-job-keeps-attempts",
          `the job ${claim.id} ${problem}`,
          undefined,
        );
    }
  }

  #problemOfEnd(name: string, claim: Claim, index: LogIndex): string | undefined {
    const members = [...this.#members];
    const isSent = members.some(({ sent }) => sent.has(name));
    if (this.#hasLease(claim.lease)) {
      const isTakenBack = this.#machines.readings.at(index)?.command?.type === "attendance";
      return isTakenBack && isSent
        ? "is taken back, although it was sent to its worker"
        : undefined;
    }
    const [lease, request, number] = name.split("/");
    if (
      members.some(({ confirmed }) => Number(number) <= (confirmed.get(`${lease}/${request}`) ?? 0))
    )
      return undefined;
    const times = members
      .flatMap(({ idle, servedAt }) => idle.slice(servedAt.get(`${lease}/${request}`)))
      .filter(
        ({ term, applied }) => term === claim.term && applied >= claim.index && applied < index,
      )
      .map(({ time }) => time);
    if (isSent || (times.at(-1) ?? 0) - (times[0] ?? 0) < NOTICED_MS) return undefined;
    return "loses an attempt, although it was never sent to a worker";
  }

  #hasLease(lease: LogIndex): boolean {
    return this.#machines.model.store.locks.leases.some(({ id }) => id === lease);
  }
}
