/**
 * The wall clocks of a run, and what users observe of them. They all jump together, or all are correct, or one is wrong from time to time.
 * `no-expired-reads`: with correct clocks, no linearizable read returns a key after its lifetime. `wrong-clock-tolerated`: one wrong clock changes no schedule and ends no key.
 */

import type { LogIndex } from "../../../../src/core/types.ts";
import type { Client } from "../../../../src/store/client/client.ts";
import { correctMs, type SteadyClocks } from "../../engine/wall-clock.ts";
import type { ActionType } from "../../schedule/action.ts";
import type { Schedule } from "../../schedule/schedule.ts";
import { Rng } from "../../util/random.ts";
import { momentText } from "../model/naive-schedules.ts";
import type { StoreModel } from "../model/store-model.ts";
import { broken, says, type Step } from "../clients/process.ts";

/** After these actions, the wrong clock may be that of the only voter. */
const SHRINKING: ReadonlySet<ActionType> = new Set([
  "change-members",
  "remove-member",
  "new-cluster",
  "short-list",
  "recover",
  "restore",
]);

/** Far less than the error of a wrong clock, and more than that of any comparison. */
const SLACK_MS = 600_000;

/** Returns `undefined` if the wall clocks jump. */
export function steadyClocksOf(schedule: Schedule): SteadyClocks | undefined {
  const { seed, nodes, initialMembers = nodes, faults, durationMs } = schedule;
  if (schedule.drills !== undefined) return {};
  const rng = new Rng(seed, "wall clocks");
  const kind = rng.pick(["jumping", "correct", "one wrong"]);
  if (kind === "jumping") return undefined;
  const hasMajority =
    initialMembers >= 3 && !faults.some(({ action }) => SHRINKING.has(action.type));
  if (kind === "correct" || !hasMajority) return {};
  return { wrong: { slot: rng.below(initialMembers), untilUs: 1000 * durationMs } };
}

/** Reads a key whose lifetime is over. `index` is that of its write. */
export async function readEnded(kv: Client, key: string, index: LogIndex): Promise<Step> {
  const options = { timeoutMs: 3000 };
  const found =
    index % 2 === 0
      ? (await kv.get(key, options)).modifiedIndex
      : (await kv.range({ start: key, end: `${key}\0` }, options)).entries[0]?.modifiedIndex;
  if (found === index)
    return broken("no-expired-reads", `reads ${key} of entry ${index} after its lifetime`);
  return says(`does not find ${key} of entry ${index}`);
}

/** Returns what a wrong clock has done to the store, if anything. `time` and `committedUs` are those of its last entry. */
export function problemOfWrongClock(
  store: StoreModel,
  time: number,
  committedUs: number,
): string | undefined {
  const isWrong = (wallTime: number): boolean =>
    wallTime > correctMs(committedUs) + SLACK_MS || wallTime < correctMs(0) - SLACK_MS;
  for (const { name, decision } of store.schedules.all.values())
    if (decision !== undefined && isWrong(decision.time))
      return `the schedule ${name} was changed as if it were ${momentText(decision.time)}`;
  const wallTime = store.origin + time;
  return isWrong(wallTime) ? `keys end as if it were ${momentText(wallTime)}` : undefined;
}
