/**
 * Places the programs of the basic features. The profile `raft` turns them into plain writes, so its seeds depend on them, and the playground
 * must generate these seeds without the code of the store. Every other feature has a `plan` of its own.
 */

import type { Rng } from "../util/random.ts";
import type { PlannedOperation } from "./schedule.ts";

const GROUPED = ["watch", "transfer", "lock", "work", "cache", "elect", "register"];

/** Minimum deadline of the calls of a program. With less time, most programs would end at their first call. */
const MIN_PROGRAM_MS = 2000;

/** Time in milliseconds within which the programs of a group start. */
const GROUP_MS = 300;

/** Replaces a few of the random commands by programs that make several calls. Most start in groups of one kind, so that they compete. */
export function withPrograms(
  rng: Rng,
  operations: readonly PlannedOperation[],
): readonly PlannedOperation[] {
  const types = rng.shuffled([...GROUPED, "lock", "work"]);
  let groups = 0;
  let group: Pick<PlannedOperation, "type" | "atMs" | "key">[] = [];
  return operations.map((operation, at) => {
    if (operation.type !== "command") return operation;
    // Seeds with few operations get programs, too.
    if (group.length === 0 && rng.chance(at < 60 ? 200_000 : 15_000)) {
      const type = types[groups++ % types.length] ?? "lock";
      const size =
        type === "watch" ? 1 : rng.between(type === "work" ? 1 : 2, type === "work" ? 3 : 4);
      const key = rng.below(3);
      group = Array.from({ length: size }, () => ({
        type,
        key,
        atMs: Math.max(0, operation.atMs - rng.below(GROUP_MS)),
      }));
    }
    const program = group.pop();
    const deadlineMs = Math.max(MIN_PROGRAM_MS, operation.deadlineMs);
    return program === undefined ? operation : { ...operation, ...program, deadlineMs };
  });
}

/** Replaces a few writes by programs that use a machine, in half of the seeds. They start in groups, so that they compete. */
export function withLedgers(
  rng: Rng,
  operations: readonly PlannedOperation[],
): readonly PlannedOperation[] {
  if (rng.chance(500_000)) return operations;
  const writes = operations
    .filter(({ type, bytes }) => (type === "put" || type === "append") && bytes === undefined)
    .toSorted((left, right) => left.atMs - right.atMs);
  const groups = Array.from({ length: rng.between(2, 4) }, () => {
    const first = rng.below(writes.length);
    return writes.slice(first, first + rng.between(1, 3));
  });
  const chosen = new Set(groups.flat());
  return operations.map((each) => (chosen.has(each) ? { ...each, type: "ledger" } : each));
}

/** Replaces a few reads by programs of two-phase commit, in a third of the seeds. Coordinators start together with processes that only recover. */
export function withTwoPhase(
  rng: Rng,
  operations: readonly PlannedOperation[],
): readonly PlannedOperation[] {
  if (!rng.chance(333_333)) return operations;
  const reads = operations.filter(({ type }) => type === "get");
  const programs = new Map<PlannedOperation, PlannedOperation>();
  for (let groups = rng.between(1, 3); groups > 0; groups -= 1) {
    const group = reads.splice(rng.below(reads.length), rng.between(2, 4));
    const atMs = group[0]?.atMs ?? 0;
    for (const [key, read] of group.entries())
      programs.set(read, { ...read, type: "two-phase", key, atMs });
  }
  return operations.map((each) => programs.get(each) ?? each);
}
