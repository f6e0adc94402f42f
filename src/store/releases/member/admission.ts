/**
 * Decides whether a starting instance may say ready. If it may not, it is held, and the platform halts the rollout by itself.
 *
 * Refusing each problem would be simpler, but one old row would then block all restarts, and the fix. So a problem only counts if the
 * instances that serve do not have it. Reads and writes protect the data in any case.
 */

import { describeIndex, isSameIndex } from "../../modules/protocol/indexes.ts";
import { hasRowsOf, newMigrationsIn } from "../protocol.ts";
import type { Release, ReleaseRecord } from "../protocol.ts";
import { indexIn, type Index } from "../../modules/state/indexes.ts";
import { gistOf } from "../../util/findings.ts";
import { describeFinding, missingMigration, type Finding, type Report } from "./check.ts";
import type { Instance } from "./plan.ts";

interface Situation extends ReleaseRecord {
  readonly instances: readonly (Instance & { readonly report: Report | undefined })[];
  readonly indexes: readonly Index[];
  /** The gists of the findings that an operator has accepted. */
  readonly accepted: readonly string[];
  /** Whether the active release comes from a backup, so that any number of deployments may have followed it. */
  readonly isRestored: boolean;
  /** Returns whether the leader is ready, and cannot read a row either. */
  readonly isInvalidRow: (key: string) => boolean;
}

/** Returns the reasons to hold an instance, or `undefined` if that cannot be decided yet. */
export function findingsFor(
  release: Release,
  report: Report | undefined,
  situation: Situation,
): readonly string[] | undefined {
  const { active, instances, indexes, accepted, isRestored } = situation;
  const missing = missingMigration(release, situation);
  if (missing !== undefined) return [missing];
  if (active === undefined) return [];
  // An instance whose release this leader does not know yet may be ready, so it counts as one that serves.
  const others = instances.filter((each) => !each.isUnreachable && (each.isReady || !each.release));
  const isOpen = (text: string): boolean => !accepted.includes(gistOf(text));
  const losses = others.some((each) => each.isReady)
    ? []
    : lossesIn(release, report, situation)?.filter(isOpen);
  if (losses === undefined) return undefined;
  // No command can run until an instance of the active release is ready. So only lost defaults and fields hold the first one.
  if (
    release.id === active.id &&
    others.every((each) => each.release && each.release.id !== active.id)
  )
    return losses;
  const served = [active, ...others.flatMap((each) => each.release ?? [])];
  const isServed = served.some(({ id }) => id === release.id);
  if (report === undefined) return isServed && others.length === 0 ? [] : undefined;
  // If this release already serves, only new findings count. Old code can have written such rows since the other instances' dry runs.
  const known = others.flatMap(
    (each) => (each.release?.id === release.id && each.report?.findings) || [],
  );
  const isLate = ({ text, rows }: Finding): boolean =>
    newMigrationsIn(release, situation.begun).length > 0 &&
    !known.some((each) => each.text === text && each.rows >= rows);
  const changes = report.findings
    .filter(({ kind }) => kind === "change" || (kind === "rename" && !isRestored))
    .filter((each) => !isServed || isLate(each))
    .map(describeFinding)
    .filter(isOpen);
  if (others.length === 0) return [...changes, ...losses];
  const added = release.indexes
    .filter((index) => !served.some((each) => each.indexes.some((one) => isSameIndex(one, index))))
    .map((index) => indexIn(indexes, index));
  if (!report.isDone) return undefined;
  if (changes.length === 0 && added.some((index) => index?.state !== "ready")) return undefined;
  // A problem is old if a serving instance has it, too. The leader also reads the rows itself, because they can be newer than any report.
  const isOld = ({ kind, text, key = "", lastKey = key, rows, values }: Finding): boolean =>
    (kind === "row" && [key, lastKey].every(situation.isInvalidRow)) ||
    others.some((other) =>
      other.report?.findings.some(
        (each) =>
          each.text === text && (kind === "row" ? 2 * each.rows > rows : each.values === values),
      ),
    );
  return [
    ...changes,
    ...added.flatMap(
      (index) =>
        (index?.state === "ready" &&
          hasRowsOf(release, index, situation) &&
          describeIndex(index)) ||
        [],
    ),
    ...report.findings
      .filter((each) => (each.kind === "row" || each.kind === "default") && !isOld(each))
      .map(describeFinding),
  ].filter(isOpen);
}

/** Returns the lost defaults and fields, or `undefined` without a report. They hold even a sole instance, because no read would reveal them. */
function lossesIn(
  release: Release,
  report: Report | undefined,
  { schemas = [], begun, isRestored }: Situation,
): readonly string[] | undefined {
  if (schemas.length === 0) return [];
  // A restored release can be many deployments old, and those have passed this check. Only new migrations count, as they are irreversible.
  const tables = isRestored ? newMigrationsIn(release, begun) : release.tables;
  return report?.findings
    .filter(
      ({ key, values }) =>
        values !== undefined && tables.some(({ prefix }) => key?.startsWith(prefix)),
    )
    .map(describeFinding);
}
