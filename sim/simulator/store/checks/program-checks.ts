/**
 * Compares what programs see and believe with the model of the store. S32: a holder has its lock, and not too many others have it. S33: a
 * copy of some keys equals the store at one log index, which never decreases. S34: a transaction takes effect as often as its caller is
 * told. S57: an instance stays in the registry unless its lease expires. L12: a program that has released everything owns nothing.
 */

import type { LogIndex } from "../../../../src/raft/core/types.ts";
import type { StoredValue } from "../../../../src/store/protocol/values.ts";
import type { Ghost } from "../../safety/ghost.ts";
import type { MachineChecks } from "./machine-checks.ts";
import type { KvOperation } from "../clients/operation.ts";
import { LOCK } from "../clients/process.ts";
import type { Holding, Step, View } from "../clients/process.ts";
import { isDataOf } from "../model/store-model.ts";
import type { StoreModel } from "../model/store-model.ts";

export class ProgramChecks {
  readonly #ghost: Ghost;
  readonly #machines: MachineChecks;
  readonly #hasSimilarClocks: boolean;
  /** The lowest log index that the last view of a client can show, by client and prefix. */
  readonly #reached = new Map<string, LogIndex>();

  /** Without `hasSimilarClocks`, a lease can end before its holder knows. */
  constructor(ghost: Ghost, machines: MachineChecks, hasSimilarClocks: boolean) {
    this.#ghost = ghost;
    this.#machines = machines;
    this.#hasSimilarClocks = hasSimilarClocks;
  }

  onReturn({ client, type, step, error, cluster }: KvOperation): void {
    const report = (property: string, text: string | undefined): void => {
      if (text !== undefined)
        this.#ghost.report(property, `client ${client + 1} (${type}) ${text}`, undefined);
    };
    if (error === "RAFT_ROLLED_BACK") report("S17", "is told that the cluster was rolled back");
    if (error?.startsWith("RAFT_") === false) report("S27", `fails with ${error}`);
    if (step === undefined) return;
    if (step.problem !== undefined) report(step.problem, step.answer);
    // The model only describes the present cluster.
    if (cluster === undefined || cluster !== this.#ghost.configuration?.clusterUid) return;
    this.#machines.follow();
    report("S32", step.held && this.#problemOfHolder(step.held));
    report("S32", this.#problemOfRelease(step.released));
    report("S33", step.view && this.#problemOfView(client, step.view));
    report("S33", step.owns && this.#problemOfOwner(step.owns));
    if (step.listed !== undefined && this.#store.givenUp.has(step.listed))
      report("S57", "was missing in the registry, although its lease had not expired");
    report("S34", step.counted && this.#problemOfCount(step.counted));
    report("L12", step.idle && this.#leftOverOf(step.idle));
  }

  get #store(): StoreModel {
    return this.#machines.model.store;
  }

  #valueOf(key: string): unknown {
    return this.#store.at(key, Infinity)?.value;
  }

  #mayHaveEnded(leases: readonly LogIndex[]): boolean {
    const hasEnded = (lease: LogIndex): boolean =>
      this.#store.locks.leases.every(({ id }) => id !== lease);
    return !this.#hasSimilarClocks && leases.some(hasEnded);
  }

  #problemOfHolder({ name, token, leases, maxHolders, announces }: Holding): string | undefined {
    if (leases.length === 0) return `relies on ${name} for too long after the last renewal`;
    if (this.#mayHaveEnded(leases)) return undefined;
    const { requests } = this.#store.locks;
    const holders = requests.filter((each) => each.name === name && each.token !== undefined);
    if (!holders.some((each) => leases.includes(each.lease) && each.token === token))
      return `believes to hold ${name} with the token ${token}, but does not`;
    if (holders.length > maxHolders) return `is one of ${holders.length} holders of ${name}`;
    if (announces === undefined || this.#valueOf(name) === announces) return undefined;
    return `leads, but others are told that ${String(this.#valueOf(name))} does`;
  }

  #problemOfRelease(token: LogIndex | undefined): string | undefined {
    if (token === undefined) return undefined;
    const isHeld = this.#store.locks.requests.some(
      (each) => each.name === LOCK && each.token === token,
    );
    return isHeld ? `has released the lock with the token ${token}, but still holds it` : undefined;
  }

  #problemOfOwner({ key, leases }: NonNullable<Step["owns"]>): string | undefined {
    if (this.#mayHaveEnded(leases)) return undefined;
    const end = this.#store.ends.get(key);
    const isOwned = end !== undefined && "lease" in end && leases.includes(end.lease);
    return isOwned ? undefined : `believes that ${key} belongs to its lease, but it does not`;
  }

  #problemOfView(client: number, { prefix, keys, from, until }: View): string | undefined {
    const store = this.#store;
    const viewer = `${client}/${prefix}`;
    const first = until === undefined ? Math.max(from, this.#reached.get(viewer) ?? 0) : from;
    const last = until ?? this.#machines.model.lastIndex;
    const all = [...store.keys.filter((key) => key.startsWith(prefix)), ...keys.keys()];
    const valueAt = (key: string, index: LogIndex): StoredValue | undefined =>
      key.startsWith(prefix) ? store.at(key, index)?.value : undefined;
    let wrong: string | undefined;
    for (let index = first; index <= last; index += 1) {
      const differs = (key: string): boolean => !isDataOf(valueAt(key, index), keys.get(key));
      if (wrong === undefined || !differs(wrong)) wrong = all.find(differs);
      if (wrong !== undefined) continue;
      if (until === undefined) this.#reached.set(viewer, index);
      return undefined;
    }
    return `has keys with the prefix "${prefix}" that the store had at no index from ${first} to ${last}; at the last one, ${wrong} differs`;
  }

  #problemOfCount({ key, min, max }: NonNullable<Step["counted"]>): string | undefined {
    const count = Number(this.#valueOf(key) ?? 0);
    if (count >= min && count <= max) return undefined;
    return `expects ${min} to ${max} transactions on ${key}, but ${count} have taken effect`;
  }

  /** The keys and locks of a lease that the client has given up can remain until it expires. */
  #leftOverOf({ lease, live }: NonNullable<Step["idle"]>): string | undefined {
    const { locks, ends } = this.#store;
    const request = locks.requests.find((each) => live.includes(each.lease));
    const key = [...ends].find(([, end]) => "lease" in end && end.lease === lease)?.[0];
    const left = request === undefined ? key : `a place at the lock ${request.name}`;
    return left && `has released everything, but still has ${left}`;
  }
}
