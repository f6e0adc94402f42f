/** All checks that depend on the key-value store. */

import type { ApplicationChecks, AppliedBatch } from "../../safety/application-checks.ts";
import type { LogIndex } from "../../../../src/core/types.ts";
import type { Changes } from "../../../../src/store/watch/protocol/changes.ts";
import { limitsOf } from "../../schedule/limits.ts";
import type { Schedule } from "../../schedule/schedule.ts";
import { historyOf } from "./to-history.ts";
import type { Ghost, NodeView } from "../../safety/ghost.ts";
import { checkWitness } from "../../history/witness.ts";
import { ClientChecks } from "./client-checks.ts";
import { LeaseChecks } from "./lease-checks.ts";
import { MachineChecks } from "./machine-checks.ts";
import type { KeyOperation } from "../clients/operation.ts";
import { problemOfWrongClock } from "./wall-clocks.ts";
import type { Scene } from "../clients/process.ts";
import type { FeatureChecks } from "../features/feature.ts";
import { FEATURES } from "../features/features.ts";
import { problemOfChanges } from "../features/watch-checks.ts";

export class StoreChecks implements ApplicationChecks<KeyOperation> {
  readonly #ghost: Ghost;
  readonly #machines: MachineChecks;
  readonly #clients: ClientChecks;
  readonly #leases: LeaseChecks;
  readonly #features: readonly FeatureChecks[];
  readonly #wrongUntilUs: number;

  /** `wrongUntilUs`: until when one wall clock can be wrong. */
  constructor(ghost: Ghost, wrongUntilUs: number = 0, schedule?: Schedule) {
    this.#wrongUntilUs = wrongUntilUs;
    this.#ghost = ghost;
    this.#machines = new MachineChecks(ghost, true, schedule && limitsOf(schedule));
    this.#clients = new ClientChecks(ghost, this.#machines);
    this.#leases = new LeaseChecks(ghost);
    this.#features = FEATURES.flatMap(({ checks = [] }) => checks).map(
      (Checks) => new Checks(ghost, this.#machines, schedule),
    );
  }

  get duplicates(): number {
    return this.#machines.model.duplicates;
  }

  /** Returns the keys that have changed since the last call, whatever has changed them. */
  takeChangedKeys(): readonly string[] {
    return this.#machines.model.store.changed.splice(0);
  }

  /** Compares the changes of all keys after a log index with the model. Returns the first difference. */
  problemOfChanges(after: LogIndex, found: Changes): string | undefined {
    this.#machines.follow();
    return problemOfChanges(this.#machines.model.store, after, found);
  }

  onCommit(): void {
    this.#clients.onCommit();
    for (const checks of this.#features) checks.onCommit?.();
    this.#leases.onCommit();
    const { golden } = this.#ghost;
    const last = golden.at(golden.lastIndex);
    if (last === undefined || last.timeUs >= this.#wrongUntilUs) return;
    const problem = problemOfWrongClock(this.#machines.model.store, last.entry.time, last.timeUs);
    if (problem !== undefined) this.#ghost.report("wrong-clock-tolerated", problem, undefined);
  }

  onApplied(view: NodeView, { commands, results, observed }: AppliedBatch): void {
    for (const each of [observed].flat())
      for (const checks of this.#features) checks.onObserved?.(each, commands);
    this.#machines.onApplied(view, commands, results);
  }

  checkSnapshot(view: NodeView, index: LogIndex, chunks: readonly Uint8Array[]): Promise<void> {
    return this.#machines.checkSnapshot(view, index, chunks);
  }

  onInvoke(operation: KeyOperation): void {
    this.#clients.onInvoke(operation);
    for (const checks of this.#features) checks.onInvoke?.(operation);
  }

  onReturn(operation: KeyOperation): void {
    this.#clients.onReturn(operation);
    this.#leases.onReturn(operation);
    const { step, error } = operation;
    if (error === "RAFT_ROLLED_BACK")
      this.#report(operation, "correct-results", "is told that the cluster was rolled back");
    if (error?.startsWith("RAFT_") === false)
      this.#report(operation, "no-uncaught-error", `fails with ${error}`);
    if (step === undefined) return;
    const scene = this.#sceneOf(operation);
    for (const check of step.checks) check(scene);
  }

  /** Checks that the whole history is linearizable, and that nothing has outlived its lease, and that all jobs have ended. */
  checkEnd(history: readonly KeyOperation[], settled: readonly number[]): void {
    const isAtRest = settled.length > 0 && history.every(({ outcome }) => outcome !== undefined);
    if (isAtRest) {
      this.#leases.checkRest(this.#machines.model.store);
      for (const checks of this.#features) checks.checkRest?.();
    } else if (settled.length > 0) this.#ghost.excuses.allow("openCall");
    const verdict = checkWitness(historyOf(history), { golden: this.#machines.executed() });
    if (verdict.type === "linearizable") return;
    const text =
      verdict.type === "undecided"
        ? `keys ${verdict.keys.join(", ")} are undecided`
        : JSON.stringify(verdict.violation);
    this.#ghost.report(
      "linearizable-history",
      `the history is not linearizable: ${text}`,
      undefined,
    );
  }

  #sceneOf(operation: KeyOperation): Scene {
    const { configuration, excuses } = this.#ghost;
    this.#machines.follow();
    const isPresent = (operation.cluster ?? "") === configuration?.clusterUid;
    return {
      operation,
      model: this.#machines.model,
      isExcused: () => !isPresent && excuses.allow("newCluster"),
      excuses,
      report: (property, text) => this.#report(operation, property, text),
      checksOf: (type) => {
        for (const checks of this.#features) if (checks instanceof type) return checks;
        throw new RangeError(`no feature lists ${type.name} in its checks`);
      },
    };
  }

  #report({ client, type }: KeyOperation, property: string, text: string | undefined): void {
    if (text !== undefined)
      this.#ghost.report(property, `client ${client + 1} (${type}) ${text}`, undefined);
  }
}
