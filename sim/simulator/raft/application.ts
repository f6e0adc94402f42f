/** Simulates Raft alone: a trivial state machine, and calls that go directly to the nodes. */

import { durableTables } from "../../../src/raft/tables/durable.ts";
import { memoryTables } from "../../../src/raft/tables/memory.ts";
import type { Application } from "../cluster/application.ts";
import { limitsOf } from "../schedule/limits.ts";
import { ChecksumChecks } from "./checks.ts";
import { checksumMachine, jsonChecksumMachine, usesJson } from "./machine.ts";
import { notedMachine, usesNotes } from "./noted-machine.ts";
import { DirectWorkload } from "./workload.ts";
import type { DirectCall } from "./workload.ts";

export const raftApplication: Application<DirectCall> = {
  member({ clock, store, schedule }) {
    if (usesJson(schedule)) return { stateMachine: jsonChecksumMachine() };
    const limits = limitsOf(schedule);
    const machine = checksumMachine(
      store === undefined ? memoryTables() : durableTables(store, clock, limits),
    );
    return { stateMachine: usesNotes(schedule) ? notedMachine(machine, clock, limits) : machine };
  },
  isRecoverable: true,
  workload: (world) => new DirectWorkload(world),
  checks: (ghost, schedule) => new ChecksumChecks(ghost, usesJson(schedule), usesNotes(schedule)),
};
