/** The interface between the simulation of the store and a feature that it uses. */

import type { Module } from "../../../../src/store/modules/protocol/define-module.ts";
import type { AppliedBatch } from "../../safety/application-checks.ts";
import type { Ghost } from "../../safety/ghost.ts";
import type { Schedule } from "../../schedule/schedule.ts";
import type { MachineChecks } from "../checks/machine-checks.ts";
import type { KeyOperation } from "../clients/operation.ts";
import type { Process, Step } from "../clients/process.ts";

export interface Feature {
  /** The `type` of the planned operations that start the program. */
  readonly type: string;
  /** The place of such operations in a generated schedule. A function must use random numbers of its own. */
  readonly plan: Groups | ((schedule: Schedule) => Schedule);
  /** Uses the feature as an application does. Each step is an operation of its own, and brings its own checks. */
  readonly program: (process: Process) => AsyncGenerator<Step, Step>;
  /** The checks that follow the log, or remember earlier steps. Each cluster has an instance of each class. */
  readonly checks?: readonly (new (
    ghost: Ghost,
    machines: MachineChecks,
    schedule?: Schedule,
  ) => FeatureChecks)[];
  /** The modules that all members need for the program. */
  readonly modules?: readonly Module[];
  readonly ending?: Ending;
  /** Runs in the process of the ending, before its program. */
  readonly beforeEnding?: (process: Process) => Promise<void>;
  /** Longest time in milliseconds until something expires that the program has created. Default `LAST_RENEWAL_MS`. */
  readonly maxTtlMs?: number;
  /** Whether the program runs on the client that the schedule names. By default it has a new process, which may be killed. */
  readonly sharesClient?: boolean;
  /** Whether the renewals of its lease are never delayed. Default false. */
  readonly isPunctual?: boolean;
}

/** Programs that replace a few random commands. They start in groups of one feature, so that they compete. */
interface Groups {
  /** The features take turns, which each seed shuffles. A feature with two turns has twice as many groups. */
  readonly turns: readonly number[];
  readonly minSize: number;
  readonly maxSize: number;
}

/** A last program after the faults. It runs once, when the programs of all features with this ending have ended, if there were any. */
export interface Ending extends Pick<KeyOperation, "type" | "call"> {
  readonly program: (process: Process) => Promise<Step>;
}

export interface FeatureChecks {
  /** Called when the golden log may have grown. */
  onCommit?(): void;
  /** Called with each record that `observe` of a member returns after a batch of commands. */
  onObserved?(observed: unknown, commands: AppliedBatch["commands"]): void;
  onInvoke?(operation: KeyOperation): void;
  /** Called at the end of a run if all calls have ended, and the cluster is at rest. */
  checkRest?(): void;
}
