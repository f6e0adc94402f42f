/**
 * Decides whether a starting instance may say ready. If it may not, it is held, and the platform halts the rollout by itself.
 *
 * Refusing each problem would be simpler, but one old row would then block all restarts, and the fix. So a problem only counts if the
 * instances that serve do not have it. Reads and writes protect the data in any case.
 */

import { format } from "../../../raft/util/check-options.ts";
import { describeIndex, isSameIndex } from "../../protocol/indexes.ts";
import { hasRowsOf } from "../../protocol/releases.ts";
import type { Release, ReleaseRecord } from "../../protocol/releases.ts";
import { prefixIn } from "../../protocol/values.ts";
import { indexIn } from "../../state/indexes.ts";
import type { Index } from "../../state/indexes.ts";
import { describeFinding, missingMigration } from "./check.ts";
import type { Finding, inspect, Report } from "./check.ts";
import type { Instance } from "./plan.ts";

interface Situation extends ReleaseRecord {
  readonly instances: readonly (Instance & { readonly report: Report | undefined })[];
  readonly indexes: readonly Index[];
  /** Whether an operator has accepted the findings. */
  readonly isAccepted: boolean;
  /** Reads a row with the code of the leader, if that is ready. */
  readonly inspect: (key: string) => ReturnType<typeof inspect> | undefined;
}

/** Returns the reasons to hold an instance, or `undefined` if that cannot be decided yet. */
export function findingsFor(
  release: Release,
  report: Report | undefined,
  situation: Situation,
): readonly string[] | undefined {
  const { inForce, instances, indexes, isAccepted } = situation;
  const missing = missingMigration(release, situation);
  if (missing !== undefined) return [missing];
  if (isAccepted || inForce === undefined) return [];
  // An instance that has not told this leader may be ready.
  const others = instances.filter((each) => !each.isSilent && (each.isReady || !each.release));
  // No command can run until an instance of the release in force is ready.
  if (
    release.id === inForce.id &&
    others.every((each) => each.release && each.release.id !== inForce.id)
  )
    return [];
  const served = [inForce, ...others.flatMap((each) => each.release ?? [])];
  if (!served.some(({ id }) => id === release.id)) {
    const changes = report?.findings.filter(({ kind }) => kind === "change").map(describeFinding);
    if (changes?.length !== 0) return changes;
  }
  if (others.length === 0) return [];
  const added = release.indexes
    .filter((index) => !served.some((each) => each.indexes.some((one) => isSameIndex(one, index))))
    .map((index) => indexIn(indexes, index));
  if (report?.isDone !== true || added.some((index) => index?.state !== "ready")) return undefined;
  // The leader also looks at the rows, because they may have been written after the checks of the others.
  const isOld = ({ text, key = "", lastKey = key, rows }: Finding): boolean =>
    [key, lastKey].every((each) => situation.inspect(each)?.problem !== undefined) ||
    others.some((other) =>
      other.report?.findings.some((each) => each.text === text && 2 * each.rows > rows),
    );
  const twinsOf = ({ key, path }: Report["defaults"][number]) =>
    others
      .flatMap((other) => other.report?.defaults ?? [])
      .filter((each) => each.path === path && prefixIn(each.key) === prefixIn(key));
  const isChanged = (own: Report["defaults"][number]): boolean =>
    (situation.inspect(own.key)?.defaults.get(own.path) ?? own.hash) !== own.hash &&
    !report.findings.some((each) => each.kind === "row" && each.key === own.key) &&
    !twinsOf(own).some(({ hash }) => hash === own.hash);
  // A release that is served proves nothing, because an edited schema keeps its id.
  const fresh = report.defaults.filter((own) =>
    twinsOf(own).every(({ hidden }) => hidden.length === 0),
  );
  return [
    ...fresh.flatMap((each) => renameIn(each, situation) ?? []),
    ...added.flatMap(
      (index) => (index && hasRowsOf(release, index, situation) && describeIndex(index)) || [],
    ),
    ...report.findings.filter((each) => each.kind === "row" && !isOld(each)).map(describeFinding),
    ...report.defaults
      .filter(isChanged)
      .map(
        ({ key, path }) =>
          `the default of ${path} has changed, which would change the row ${format(key)}: store the old value with a migration`,
      ),
  ];
}

/** Returns a finding if a row gets a default that the leader lacks, and loses a field that the leader knows. */
function renameIn(
  { key, path, hidden }: Report["defaults"][number],
  situation: Situation,
): string | undefined {
  const before = hidden.length > 0 ? situation.inspect(key) : undefined;
  if (before?.hidden === undefined || before.problem || before.defaults.has(path)) return undefined;
  const lost = hidden.find((each) => !before.hidden?.includes(each));
  return (
    lost &&
    `the row ${format(key)} would lose ${lost} and get a default for ${path}: if that is a rename, add a migration, and otherwise run "quorate release accept"`
  );
}
