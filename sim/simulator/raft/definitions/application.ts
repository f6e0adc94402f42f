/**
 * The profile `definitions`: the real calls of `replicate`, for a program that the seed draws. Each result, read, watch, snapshot and restored
 * state is compared with `ProgramModel`. In some seeds the program has a release, the members change, the commands are slow, their patches go
 * in parts, or sessions expire.
 */

import type { AnyDefinition, AnyRun } from "../../../../src/replicate/definition/definition.ts";
import type { Machine } from "../../../../src/replicate/definition/machine.ts";
import type {
  Application,
  ApplicationMember,
  MemberPlace,
  Workload,
  WorkloadWorld,
} from "../../cluster/application.ts";
import { codeFor } from "../../cluster/rollout.ts";
import { KIND } from "../../engine/scheduler.ts";
import type { ApplicationChecks } from "../../safety/application-checks.ts";
import { checkCommitted } from "../../safety/applied.ts";
import type { Ghost } from "../../safety/ghost.ts";
import { idOf, type Schedule } from "../../schedule/schedule.ts";
import { administer } from "../administrator.ts";
import { describeCall, type Note } from "../program-model.ts";
import { countOf, EXPIRY, Program, read, SCHEMA, type Input, type Name } from "../program.ts";
import { NAME, Replicas, type Replica } from "../replicas.ts";
import type { DirectCall } from "../workload.ts";
import { Calls } from "./calls.ts";
import { Context } from "./context.ts";
import { Reads, remoteAnswer } from "./reads.ts";
import { Snapshots } from "./snapshots.ts";
import { Watches } from "./watches.ts";

/** The position before the first command. */
const NOTHING = { count: 0, version: 1 };

export class DefinitionsApplication implements Application<DirectCall> {
  readonly #context: Context;
  readonly #reads: Reads;
  readonly #calls: Calls;
  readonly #watches: Watches;
  readonly #snapshots: Snapshots;
  /** The state machines whose `upgrade` has thrown. */
  readonly #failedUpgrades = new WeakSet<Machine>();

  constructor({ seed, programSeed = seed }: Schedule) {
    const program = new Program(programSeed);
    const replicas = new Replicas<Note>(seed, {
      isSlow: program.features.has("slices"),
      onCommitted: (run) => this.#calls.onCommitted(run),
      onApply: (slot, run) => this.#calls.onApply(slot, run),
      onReplica: (replica) => this.#watches.start(replica),
    });
    this.#context = new Context(program, replicas);
    this.#reads = new Reads(this.#context);
    this.#calls = new Calls(this.#context, this.#reads);
    this.#watches = new Watches(this.#context, this.#reads);
    this.#snapshots = new Snapshots(this.#context, (who) => this.#definitionOf(who));
  }

  member(place: MemberPlace): ApplicationMember {
    const [{ slot }, who] = [place, idOf(place.slot)];
    const code = codeFor(this.#definitionOf(who, place), place, this.#context.ghost);
    const member = this.#context.replicas.member(place, code);
    const machine = this.#context.replicas.machines.get(slot) as Machine;
    const restore = machine.restore.bind(machine);
    machine.restore = (chunks) =>
      restore(chunks).then(() => {
        this.#watches.onChange();
        this.#reads.checkView(machine, slot);
      });
    let revision = machine.revision;
    const observe = (index: number): void => {
      const { state, header } = machine;
      if (revision !== machine.revision && header.version > 0) {
        this.#context.model.checkState("same-state", who, state.value, header.version);
        this.#watches.onChange();
      }
      revision = machine.revision;
      // A member of another cluster has other entries at the same indexes.
      if (this.#context.world.nodeAt(slot) !== undefined)
        this.#snapshots.onApplied(index, countOf(state.value));
      if (index % 4 === 0) this.#reads.checkView(machine, slot);
    };
    return { ...member, observe };
  }

  workload(world: WorkloadWorld<DirectCall>): Workload<DirectCall> {
    const { schedule, scheduler, restart } = (this.#context.world = world);
    // Faults can make a node miss its restart, and the cluster rightly refuses a new member with older code.
    const finishRelease = (): void => {
      for (const [slot, { newest }] of this.#context.replicas.machines)
        if (newest === 1) restart(slot, `gives ${idOf(slot)} the release that it has missed`);
    };
    if (schedule.deployAtMs !== undefined)
      scheduler.after(1000 * (schedule.durationMs - 1), KIND.fault, undefined, finishRelease);
    if (schedule.initialMembers === undefined)
      void administer(world, {
        onAnswer: (who, answer) => this.#reads.checkAnswer(who, remoteAnswer(answer), NOTHING),
        look: (who, slot) =>
          void this.#watches.look(who, world.nodeAt(slot)).catch(() => undefined),
        onBackup: (who, backup) => this.#snapshots.checkBackup(who, backup),
      });
    return {
      ...this.#context.replicas.workload(world, this.#calls.send),
      changedAtUs: () => this.#watches.changedAtUs,
      checkIdle: () => this.#watches.checkIdle(),
    };
  }

  checks(ghost: Ghost, { nodes }: Schedule): ApplicationChecks<DirectCall> {
    this.#context.ghost = ghost;
    return {
      duplicates: 0,
      onCommit: () => this.#context.replicas.onCommit(ghost),
      onApplied: (view, { commands }) => void checkCommitted(ghost, view, commands),
      checkSnapshot: ({ id }, index, chunks) => this.#snapshots.checkSnapshot(id, index, chunks),
      onInvoke: () => undefined,
      onReturn: () => undefined,
      checkEnd: (_, settled) => {
        const machines = settled.flatMap((slot) => this.#context.replicas.machines.get(slot) ?? []);
        const able = machines.filter(
          (each) => each.newest === 2 && !this.#failedUpgrades.has(each),
        );
        for (const replica of this.#watches.replicas)
          if (machines.includes(replica.machine)) this.#checkEnd(replica);
        if (able.length === nodes && machines.some(({ version }) => version !== 2))
          this.#context.report(
            "members-converge",
            "all members have version 2, but it is not active",
          );
      },
    };
  }

  #checkEnd(replica: Replica): void {
    const [{ state, version }, who] = [replica.machine, `${idOf(replica.slot)} at the end`];
    this.#reads.checkAnswer(
      who,
      this.#reads.select(who, state.value, version, 0),
      this.#context.model,
    );
    if (read(state.value, "dueAt") !== undefined)
      this.#context.report(
        "work-finishes",
        `${who} has a command that whileLeading has never proposed`,
      );
    this.#watches.checkEnd(who, replica);
  }

  /** Without a place, the definition only restores snapshots. */
  #definitionOf(who: string, place?: MemberPlace): AnyDefinition {
    const program = this.#context.program;
    const machine = (): Machine =>
      this.#context.replicas.machines.get(place?.slot ?? -1) as Machine;
    /** Tells the model about a run, and returns the time of the wall clock. */
    const note = (fields: Pick<Note, "info" | "call">): number => {
      if (place === undefined) throw new TypeError("a restore must run no command");
      const now = place.clock.wallTime() + place.slot;
      this.#context.replicas.onRun(place, { who, now, ...fields });
      return now;
    };
    const runOf =
      (name: Name, version: number): AnyRun =>
      (state, given, info) => {
        const input = given as Input;
        const call = { id: input.id, seen: describeCall(state, name, input) };
        const now = note({ info: { ...info, version }, call });
        if (countOf(state) > countOf(machine().state.value))
          this.#context.world.count("runsAheadOfState");
        return program.run(state, input, info, now);
      };
    const codeOf = (version: number): AnyDefinition => {
      const commands = program.namesIn(version).map((name) => {
        const run = runOf(name, version);
        return [name, program.hasSchema(name) ? { input: SCHEMA, run } : run] as const;
      });
      return {
        name: NAME,
        version,
        initial: program.initial(version),
        commands: Object.fromEntries(commands),
        query: (state, asked) => ({
          ...this.#reads.select(who, state, version, Number(asked)),
          part: asked,
        }),
        whileLeading: (state, info) =>
          Number(read(state, "dueAt")) <= Reflect.get(info, "time") && ["kept", EXPIRY],
      };
    };
    const upgrade: AnyDefinition["upgrade"] = (state: object, info) => {
      try {
        return program.upgrade(state, info, note({ info }));
      } catch (error) {
        this.#failedUpgrades.add(machine());
        throw error;
      }
    };
    if (!program.features.has("release")) return codeOf(1);
    return {
      ...codeOf(2),
      previous: codeOf(1),
      ...(program.upgradeKind !== "none" && { upgrade }),
    };
  }
}
