/** `queries-wake`: no query sleeps although it has an answer. Its caller would hide that, because it gives up or asks another member after a while. */

import type { Clock } from "../../../../src/raft/interfaces/clock.ts";
import type { StateMachine } from "../../../../src/raft/interfaces/state-machine.ts";
import { Wait } from "../../../../src/raft/interfaces/waiting.ts";
import type { StoreQuery } from "../../../../src/store/member/state-machine.ts";
import { attempt } from "../../../../src/store/modules/protocol/error-fields.ts";
import type { MachineAnswer } from "../../../../src/store/protocol/queries.ts";
import type { Excuses } from "../../safety/excuses.ts";

/** These queries wait for nothing but a change, and a repetition has no effect. */
const REPEATABLE = ["releases", "request", "worker", "job", "journal", "dead-letters", "aside"];
const REPEAT_EVERY_MS = 100;

/** Repeats the sleeping queries of a member before it applies commands. Each must wait again, and none may be older than a restore. */
export function checkWakeUps(
  machine: StateMachine<unknown, StoreQuery>,
  clock: Clock,
  excuses: Excuses,
  report: (property: string, text: string) => void,
): void {
  const [query, apply] = [machine.query.bind(machine), machine.apply.bind(machine)];
  const restore = machine.restore.bind(machine);
  const sleepers = new Map<Wait, { asked: StoreQuery; restores: number }>();
  let [restores, dueAt] = [0, 0];
  const hasAnswer = (asked: StoreQuery): boolean => {
    // A member that has just stepped down refuses to list the releases.
    const again = (asked.type === "releases" ? attempt(() => query(asked)) : query(asked)) as
      MachineAnswer | Wait | undefined;
    if (again === undefined) return false;
    if (again instanceof Wait) again.cancel();
    // A worker knows the other entries of its journal.
    else if (again.type === "journal") return again.entries.some(({ kind }) => kind === "signal");
    return !(again instanceof Wait);
  };
  machine.query = (asked, ...rest) => {
    const wait = query(asked, ...rest);
    if (!(wait instanceof Wait)) return wait;
    const [wake, cancel] = [wait.wake.bind(wait), wait.cancel.bind(wait)];
    sleepers.set(wait, { asked, restores });
    wait.wake = (answer) => sleepers.delete(wait) && wake(answer);
    wait.cancel = () => sleepers.delete(wait) && cancel();
    return wait;
  };
  machine.restore = async (chunks) => {
    await restore(chunks);
    [restores, dueAt] = [restores + 1, 0];
  };
  machine.apply = (...batch) => {
    if (clock.now() < dueAt) return apply(...batch);
    dueAt = clock.now() + REPEAT_EVERY_MS;
    // In the turn in which a leader steps down, the repetition itself ends the stream of broadcasts, and so wakes their queries.
    for (const [wait, { asked, restores: before }] of sleepers)
      if (
        before < restores ||
        (REPEATABLE.includes(asked.type) &&
          hasAnswer(asked) &&
          sleepers.has(wait) &&
          !(asked.type === "aside" && excuses.allow("forgottenBroadcast")))
      )
        report("queries-wake", `has not woken the query ${JSON.stringify(asked)}`);
    return apply(...batch);
  };
}
