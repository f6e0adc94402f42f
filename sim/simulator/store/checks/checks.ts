/** All checks that depend on the key-value store. */

import type { ApplicationChecks, AppliedBatch } from "../../safety/application-checks.ts";
import type { LogIndex } from "../../../../src/raft/core/types.ts";
import type { Limits } from "../../schedule/schedule.ts";
import { historyOf } from "./to-history.ts";
import type { Ghost, NodeView } from "../../safety/ghost.ts";
import { checkWitness } from "../../history/witness.ts";
import { ClaimChecks } from "../features/jobs/claim-checks.ts";
import { ClientChecks } from "./client-checks.ts";
import { JobChecks } from "../features/jobs/job-checks.ts";
import { LeaseChecks } from "./lease-checks.ts";
import { LedgerChecks } from "../features/ledger/ledger-checks.ts";
import { MachineChecks } from "./machine-checks.ts";
import type { KvOperation } from "../clients/operation.ts";
import { ProgramChecks } from "./program-checks.ts";
import { TwoPhaseChecks } from "../features/two-phase/two-phase-checks.ts";
import { problemOfWrongClock } from "./wall-clocks.ts";

export class KvChecks implements ApplicationChecks<KvOperation> {
  readonly #ghost: Ghost;
  readonly #machines: MachineChecks;
  readonly #clients: ClientChecks;
  readonly #leases: LeaseChecks;
  readonly #jobs: JobChecks;
  readonly #claims: ClaimChecks;
  readonly #programs: ProgramChecks;
  readonly #ledger: LedgerChecks;
  readonly #twoPhase: TwoPhaseChecks;
  readonly #hasSimilarClocks: boolean;
  readonly #wrongUntilUs: number;

  /** `hasSimilarClocks`: whether the clocks run at such similar speeds that leases are reliable. `wrongUntilUs`: until when one wall clock can be wrong. */
  constructor(
    ghost: Ghost,
    hasSimilarClocks: boolean = true,
    wrongUntilUs: number = 0,
    limits?: Limits,
  ) {
    this.#wrongUntilUs = wrongUntilUs;
    this.#ghost = ghost;
    this.#machines = new MachineChecks(ghost, true, limits);
    this.#clients = new ClientChecks(ghost, this.#machines);
    this.#leases = new LeaseChecks(ghost);
    this.#jobs = new JobChecks(ghost, this.#machines);
    this.#claims = new ClaimChecks(ghost, this.#machines);
    this.#programs = new ProgramChecks(ghost, this.#machines, hasSimilarClocks);
    this.#ledger = new LedgerChecks(ghost, this.#machines);
    this.#twoPhase = new TwoPhaseChecks(ghost, this.#machines);
    this.#hasSimilarClocks = hasSimilarClocks;
  }

  get duplicates(): number {
    return this.#machines.model.duplicates;
  }

  onCommit(): void {
    this.#clients.onCommit();
    this.#ledger.onCommit();
    this.#twoPhase.onCommit();
    if (this.#hasSimilarClocks) this.#leases.onCommit();
    const { golden } = this.#ghost;
    const last = golden.at(golden.lastIndex);
    if (last === undefined || last.timeUs >= this.#wrongUntilUs) return;
    const problem = problemOfWrongClock(this.#machines.model.store, last.entry.time, last.timeUs);
    if (problem !== undefined) this.#ghost.report("S48", problem, undefined);
  }

  onApplied(view: NodeView, { commands, results, observed }: AppliedBatch): void {
    this.#claims.onObserved(observed);
    this.#machines.onApplied(view, commands, results);
  }

  checkSnapshot(view: NodeView, index: LogIndex, chunks: readonly Uint8Array[]): Promise<void> {
    return this.#machines.checkSnapshot(view, index, chunks);
  }

  onInvoke(operation: KvOperation): void {
    this.#clients.onInvoke(operation);
    this.#ledger.onInvoke(operation);
  }

  onReturn(operation: KvOperation): void {
    this.#clients.onReturn(operation);
    this.#leases.onReturn(operation);
    this.#programs.onReturn(operation);
    this.#claims.onReturn(operation);
    this.#ledger.onReturn(operation);
    this.#twoPhase.onReturn(operation);
    if (this.#hasSimilarClocks) this.#jobs.checkClaim(operation);
  }

  /** Checks that the whole history is linearizable, and that nothing has outlived its lease, and that all jobs have ended. */
  checkEnd(history: readonly KvOperation[], settled: readonly number[]): void {
    const isAtRest = settled.length > 0 && history.every(({ outcome }) => outcome !== undefined);
    if (isAtRest) {
      this.#leases.checkRest(this.#machines.model.store);
      this.#jobs.checkRest(history);
    }
    const verdict = checkWitness(historyOf(history), { golden: this.#machines.executed() });
    if (verdict.type === "linearizable") return;
    const text =
      verdict.type === "undecided"
        ? `keys ${verdict.keys.join(", ")} are undecided`
        : JSON.stringify(verdict.violation);
    this.#ghost.report("LIN", `the history is not linearizable: ${text}`, undefined);
  }
}
