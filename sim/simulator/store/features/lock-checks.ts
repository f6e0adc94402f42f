/**
 * Compares what the owners of locks and leases believe with the model. `exclusive-locks`: a holder has its lock, not too many others have it, and a resource
 * that checks tokens accepts no write of an earlier holder. `consistent-watches`: a key belongs to the lease of its owner. `nothing-left-over`: a program that has released
 * everything owns nothing.
 */

import type { LogIndex } from "../../../../src/core/types.ts";
import { inModel, type Scene, type StepCheck } from "../clients/process.ts";

export interface Holding {
  readonly name: string;
  readonly token: LogIndex;
  /** The leases to which the lock can belong. */
  readonly leases: readonly LogIndex[];
  readonly maxHolders: number;
  /** The value of the key with the same name, for the leader of an election. */
  readonly announces?: number;
}

/** The client believes to hold a lock at this moment. */
export function holds({ name, token, leases, maxHolders, announces }: Holding): StepCheck {
  return inModel("exclusive-locks", (scene) => {
    if (leases.length === 0) return `relies on ${name} for too long after the last renewal`;
    if (mayHaveEnded(scene, leases)) return undefined;
    const { store } = scene.model;
    const holders = store.locks.requests.filter(
      (each) => each.name === name && each.token !== undefined,
    );
    if (!holders.some((each) => leases.includes(each.lease) && each.token === token))
      return `believes to hold ${name} with the token ${token}, but does not`;
    if (holders.length > maxHolders) return `is one of ${holders.length} holders of ${name}`;
    const announced: unknown = store.at(name, Infinity)?.value;
    if (announces === undefined || announced === announces) return undefined;
    return `leads, but others are told that ${String(announced)} does`;
  });
}

/** `isOverwriting`: whether the resource has accepted a write, although another holder has written since the read before it. */
export function hasWritten(isOverwriting: boolean): StepCheck {
  return ({ report }) => {
    if (isOverwriting)
      report("exclusive-locks", "has overwritten the value of a later holder of the lock");
  };
}

/** The release of an exclusive lock was confirmed. `token` is `undefined` if the lock was lost before. */
export function hasReleased(name: string, token: LogIndex | undefined): StepCheck {
  return inModel("exclusive-locks", ({ model }) => {
    if (token === undefined) return undefined;
    const isHeld = model.store.locks.requests.some(
      (each) => each.name === name && each.token === token,
    );
    return isHeld ? `has released the lock with the token ${token}, but still holds it` : undefined;
  });
}

/** The client believes that a key belongs to one of these leases at this moment. */
export function owns(key: string, leases: readonly LogIndex[]): StepCheck {
  return inModel("consistent-watches", (scene) => {
    if (mayHaveEnded(scene, leases)) return undefined;
    const end = scene.model.store.ends.get(key);
    const isOwned = end !== undefined && "lease" in end && leases.includes(end.lease);
    return isOwned ? undefined : `believes that ${key} belongs to its lease, but it does not`;
  });
}

/** The client has released all locks, and the keys of `lease`. Those of a lease that it has given up can remain until it expires. */
export function ownsNothing(lease: LogIndex | undefined, live: readonly LogIndex[]): StepCheck {
  return inModel("nothing-left-over", ({ model }) => {
    const { locks, ends } = model.store;
    const request = locks.requests.find((each) => live.includes(each.lease));
    const key = [...ends].find(([, end]) => "lease" in end && end.lease === lease)?.[0];
    const left = request === undefined ? key : `a place at the lock ${request.name}`;
    return left && `has released everything, but still has ${left}`;
  });
}

function mayHaveEnded({ model, excuses, isExcused }: Scene, leases: readonly LogIndex[]): boolean {
  const hasEnded = (lease: LogIndex): boolean =>
    model.store.locks.leases.every(({ id }) => id !== lease);
  return leases.some(hasEnded) && (isExcused() || excuses.allow("wrongClock"));
}
