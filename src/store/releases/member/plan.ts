/**
 * Says which release should be active: a pure function of what the leader sees. Safety does not depend on it, because `apply` refuses the
 * effects of every other release.
 *
 * Simpler designs fail:
 *
 * - If each leader runs its own code, a new command `freeze` is acknowledged, and then an old `withdraw` ignores it.
 * - If a number must rise, the rollback button of a platform stops the service.
 * - If a simple majority decides, new commands fail for half of a rollout, and one restart tips blue-green into a migration.
 */

import { isDeepStrictEqual } from "node:util";
import { missingIn, newMigrationsIn } from "../protocol.ts";
import type { Release, ReleaseRecord } from "../protocol.ts";

/** If a release becomes unreachable twice within this many milliseconds, calls of its new commands do not activate it. Once may be a restart. */
const DISTRUST_MS = 600_000;

/** A member that has modules, or may have some. */
export interface Instance {
  /** `undefined` if it has not told this leader. */
  readonly release: Release | undefined;
  readonly isReady: boolean;
  readonly isUnreachable: boolean;
  /** The reasons why it is held. */
  readonly findings: readonly string[];
}

export interface View extends ReleaseRecord {
  /** Cluster time in milliseconds. */
  readonly time: number;
  readonly instances: readonly Instance[];
  /** The commands that were called just now, and that the active release lacks. */
  readonly called: readonly string[];
  /** The id of the release that an operator has just promoted. */
  readonly promoted: string | undefined;
  /** Whether the instances of the active release have been unable to lead for a long time. */
  readonly isStuck: boolean;
}

/** A release that may follow the active one. `why` is a text for operators. */
export interface Successor {
  readonly release: Release;
  readonly why: string;
  readonly isLost?: boolean;
}

/** Returns the releases that should follow the active one, the best one first. The list is usually empty. */
export function successorsIn(view: View): readonly Successor[] {
  const { active, begun, instances } = view;
  const ready = instances.flatMap(
    (each) => (each.isReady && !each.isUnreachable && each.release) || [],
  );
  const countOf = ({ id }: Release): number => ready.filter((each) => each.id === id).length;
  const migrates = (release: Release): boolean => newMigrationsIn(release, begun).length > 0;
  const isHeld = ({ id }: Release): boolean =>
    instances.some(({ release, findings }) => release?.id === id && findings.length > 0);
  const others = [...new Map(ready.map((each) => [each.id, each])).values()]
    .filter(({ id, tables }) => id !== active?.id && missingIn(tables, begun) === undefined)
    .filter((each) => !migrates(each) || !isHeld(each))
    .toSorted((a, b) => countOf(b) - countOf(a) || Number(migrates(a)) - Number(migrates(b)));
  // The leader runs all commands. So a release yields to a rival with more modules, whose additional commands would otherwise fail.
  const yields = (release: Release, rivals: readonly Release[]): boolean =>
    !view.isStuck && release.id !== view.promoted && rivals.some((each) => isSubset(release, each));
  const holders = instances.filter(({ release }) => !release || release.id === active?.id);
  if (active === undefined || holders.every(({ isUnreachable }) => isUnreachable)) {
    const why = active ? `no instance of ${active.id} responds` : "it is the first one";
    // A migration cannot be taken back, so a canary must not begin it while the others restart.
    const hasSay = ({ release }: Instance): boolean =>
      !(release && active && isSubset(release, active));
    const fit = others.filter(
      (each) =>
        each.id === view.promoted || countOf(each) > brokenBy(each, view).filter(hasSay).length,
    );
    return fit
      .filter((each) => active === undefined || !yields(each, fit))
      .map((release) => ({ release, why, isLost: holders.length > 0 }));
  }
  // A starting instance counts only if it may have the active release or a migration affects it. A restart must not change the majority.
  const counted = instances.filter(
    (each) => each.isReady || each.isUnreachable || holders.includes(each),
  );
  return others.flatMap((release): Successor | [] => {
    if (yields(release, [active, ...others])) return [];
    const checking = instances.filter(
      (each) => each.release?.id === release.id && migrates(release),
    );
    const total = new Set([...counted, ...checking, ...brokenBy(release, view)]).size;
    const why = reasonFor(release, active, countOf(release) / total, view);
    if (why !== undefined) return { release, why };
    if (!view.isStuck || migrates(release)) return [];
    return { release, why: `no instance of ${active.id} can lead`, isLost: true };
  });
}

/** Returns whether `release` has all commands of `base` and at least one more, and the same migrations for the tables of `base`. */
function isExtension(release: Release, base: Release): boolean {
  return release.commands.length > base.commands.length && hasAllOf(release, base);
}

/** Returns whether `active` is this release, or only has more commands or modules. It then stays active, and runs the same code. */
export function standsFor(active: Release, release: Release): boolean {
  if (active.id === release.id) return true;
  const versions = new Map(active.modules.map(({ name, version }) => [name, version]));
  return (
    (isExtension(active, release) || (isSubset(release, active) && hasAllOf(active, release))) &&
    release.modules.every(({ name, version }) => versions.get(name) === version)
  );
}

function hasAllOf(release: Release, base: Release): boolean {
  const commands = new Set(release.commands);
  const migrations = new Map(release.tables.map((each) => [each.prefix, each.migrations]));
  return (
    base.commands.every((name) => commands.has(name)) &&
    base.tables.every((each) =>
      isDeepStrictEqual(migrations.get(each.prefix) ?? each.migrations, each.migrations),
    )
  );
}

/** Returns a warning if some commands must fail, whichever release is active. */
export function splitIn(instances: readonly Instance[]): string | undefined {
  // A starting or unreachable instance may be the one that has all modules.
  const names = new Set(
    instances
      .flatMap(
        ({ release, isReady, isUnreachable }) =>
          (isReady && !isUnreachable && release?.modules) || [],
      )
      .map(({ name }) => name),
  );
  const lacksOne = ({ release }: Instance): boolean =>
    release !== undefined &&
    release.modules.filter(({ name }) => names.has(name)).length < names.size;
  if (names.size === 0 || !instances.every(lacksOne)) return undefined;
  return `no instance loads all of the modules ${[...names].toSorted().join(", ")}, so the commands of some will fail: let one deployment load all of them`;
}

/** Returns whether `other` has all modules of a release, and at least one more. */
function isSubset({ modules }: Release, other: Release): boolean {
  const names = new Set(other.modules.map(({ name }) => name));
  return names.size > modules.length && modules.every(({ name }) => names.has(name));
}

function reasonFor(
  release: Release,
  active: Release,
  share: number,
  view: View,
): string | undefined {
  const { called, promoted, lost, time } = view;
  // The remaining instances may still call a command that this release has removed.
  if (isExtension(active, release)) return undefined;
  if (release.id === promoted && share >= 1 / 2) return "an operator has promoted it";
  if (share >= 2 / 3) return "two thirds of the instances have it";
  const command = called.find((name) => release.commands.includes(name));
  const isDistrusted = release.id === lost?.id && time < (lost.before ?? -Infinity) + DISTRUST_MS;
  if (command === undefined || isDistrusted || !isExtension(release, active)) return undefined;
  if (brokenBy(release, view).length > 0) return undefined;
  return `its new command ${command.replace("/", ".")} was called. It now runs all commands, until its instances stop`;
}

/** Returns the responding instances that could not use a table after the new migrations of this release. */
function brokenBy(release: Release, { instances, begun }: View): readonly Instance[] {
  const added = newMigrationsIn(release, begun);
  const lacks = ({ prefix, migrations }: Release["tables"][number]): boolean =>
    added.some((each) => each.prefix === prefix && !migrations.includes(each.name));
  return instances.filter((each) => !each.isUnreachable && each.release?.tables.some(lacks));
}
