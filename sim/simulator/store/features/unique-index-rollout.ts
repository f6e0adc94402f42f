/**
 * A deployment adds a unique index together with a migration, and old code writes a duplicate next to the ready canary. The later instances
 * must be held until it is deleted, so the canary must stay one: `canary-never-migrates`.
 */

import { pause } from "../../../../src/raft/util/scope.ts";
import { defineModule, table } from "../../../../src/store/modules/protocol/define-module.ts";
import type { Module } from "../../../../src/store/modules/protocol/define-module.ts";
import { isDeployed } from "../../schedule/deployment.ts";
import type { Schedule } from "../../schedule/schedule.ts";
import { SEAL_PREFIX } from "../checks/to-history.ts";
import { broken, ignoreFault, says, type Process, type Step } from "../clients/process.ts";
import type { Feature } from "./feature.ts";

/** The profile `releases` plans it, with three nodes and no faults. */
export const seals: Feature = { type: "seal", plan: (schedule) => schedule, program: forge };

export function notaryFor(schedule: Schedule, nowUs: number): Module | undefined {
  if (!schedule.operations.some(({ type }) => type === "seal")) return undefined;
  const isNew = isDeployed(schedule, nowUs);
  const plain = table<{ code: number }>();
  const guarded = plain.migrate("same", (row: { code: number }) => row).unique("byCode", "code");
  return defineModule("notary", { tables: { seals: isNew ? guarded : plain } });
}

async function* forge({ store, clock, ending }: Process): AsyncGenerator<Step, Step> {
  /** Returns the number of ready instances of each release, the active one first. */
  const ready = async () => {
    const all = (await store.listReleases().catch(ignoreFault)) ?? [];
    return all
      .map(({ instances }) => instances.filter(({ state }) => state === "ready").length)
      .join();
  };
  const put = (key: string) => store.put(SEAL_PREFIX + key, { code: 1 }).catch(ignoreFault);
  const first = await put("a");
  while (!ending.aborted && (await ready()) !== "2,1") await pause(clock, 50, ending);
  const isForged = first && (await put("b")) && (await ready()) === "2,1";
  const hasBegun = async () => (await store.listMigrations().catch(ignoreFault))?.length;
  if (isForged && (await hasBegun()) === 0) {
    yield says("has written a duplicate next to the canary");
    while (!ending.aborted && !(await hasBegun())) await pause(clock, 50, ending);
    // Without any old instance, the canary may take over.
    if ((await hasBegun()) && (await ready()) === "2,1")
      yield broken("canary-never-migrates", "finds that the migration has begun with a duplicate");
  }
  await store.delete(`${SEAL_PREFIX}b`).catch(ignoreFault);
  return says("ends");
}
