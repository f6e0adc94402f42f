import { isRaftError } from "../../../../src/raft/errors.ts";
import type { WorkloadWorld } from "../../cluster/application.ts";
import type { Ghost } from "../../safety/ghost.ts";
import { ProgramModel, type Note } from "../program-model.ts";
import type { Program } from "../program.ts";
import type { Replica, Replicas } from "../replicas.ts";
import type { DirectCall } from "../workload.ts";

/** The codes with which faults can end any call. */
const FAULT_CODES = /^RAFT_(TIMEOUT|ABORTED|STOPPED|OVERLOADED|NO_SPACE)$/;

/** The objects that all checks of a run use. The application sets `world` and `ghost` before the first member starts. */
export class Context {
  readonly program: Program;
  readonly model: ProgramModel;
  readonly replicas: Replicas<Note>;
  world!: WorkloadWorld<DirectCall>;
  ghost!: Ghost;

  constructor(program: Program, replicas: Replicas<Note>) {
    this.program = program;
    this.model = new ProgramModel(program, (property, text) => this.report(property, text));
    this.replicas = replicas;
  }

  report(property: string, text: string): void {
    this.ghost.report(property, text, undefined);
  }

  /** Reports an error that no fault explains, and throws it again. */
  onError(who: string, { member }: Replica, error: unknown): never {
    if (isRaftError(error) && error.code === member.node.failure?.code) throw error;
    const isLost = isRaftError(error, "RAFT_SESSION_EXPIRED") && error.outcome === "unknown";
    if (
      !(isRaftError(error) && FAULT_CODES.test(error.code)) &&
      !(isLost && this.ghost.excuses.allow("lostSession"))
    )
      this.report("explained-errors", `${who} failed with ${String(error)}`);
    throw error;
  }
}
