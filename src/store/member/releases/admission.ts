/**
 * Decides whether a starting instance may say ready. If it may not, it is held, and the platform halts the rollout by itself.
 *
 * Refusing each problem would be simpler, but one old row would then block all restarts, and the fix. So a problem only counts if the
 * instances that serve do not have it. Reads and writes protect the data in any case.
 */

import { describeIndex, isSameIndex } from "../../protocol/indexes.ts";
import { missingIn, tableName } from "../../protocol/releases.ts";
import type { Release, ReleaseRecord } from "../../protocol/releases.ts";
import { indexIn } from "../../state/indexes.ts";
import type { Index } from "../../state/indexes.ts";
import type { Instance } from "./plan.ts";

interface Situation extends ReleaseRecord {
  readonly instances: readonly Instance[];
  readonly indexes: readonly Index[];
  /** Whether an operator has accepted the findings. */
  readonly isAccepted: boolean;
}

/** Returns the reasons to hold an instance, or `undefined` if that cannot be decided yet. */
export function findingsFor(release: Release, situation: Situation): readonly string[] | undefined {
  const { inForce, begun, instances, indexes, isAccepted } = situation;
  const missing = missingIn(release.tables, begun);
  if (missing !== undefined) {
    const text = `the table ${tableName(missing.prefix)} lacks the migration "${missing.name}", which has changed its rows`;
    return [`${text}: keep that migration, and append one that reverses it`];
  }
  const others = instances.filter((each) => !each.isSilent && (each.isReady || !each.release));
  if (isAccepted || others.length === 0) return [];
  const served = [inForce, ...others.map((each) => each.release)].flatMap(
    (each) => each?.indexes ?? [],
  );
  const added = release.indexes
    .filter((index) => !served.some((each) => isSameIndex(each, index)))
    .map((index) => indexIn(indexes, index));
  if (added.some((index) => index?.state !== "ready")) return undefined;
  return added.flatMap((index) => (index?.awaitsMigration === false && describeIndex(index)) || []);
}
