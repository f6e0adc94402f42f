/** Describes the releases, migrations and indexes of a cluster, for the page and for `quorate release`. */

import type { CallOptions, Client, IndexInfo, MigrationInfo, ReleaseInfo } from "../../index.ts";
import { describeIndex } from "../../store/modules/protocol/indexes.ts";

/** The result of `describeRollout`. */
export interface RolloutInfo {
  readonly releases: readonly ReleaseInfo[];
  readonly migrations: readonly MigrationInfo[];
  readonly indexes: readonly IndexInfo[];
  /** A sentence about each thing that is in progress, or needs an operator. */
  readonly remarks: readonly string[];
}

/** Collects what `quorate release` shows. Rejects like a read. */
export async function describeRollout(client: Client, options?: CallOptions): Promise<RolloutInfo> {
  const [releases, migrations, indexes, queues] = await Promise.all([
    client.listReleases(options),
    client.listMigrations(options),
    client.listIndexes(options),
    client.listQueues(options),
  ]);
  const ofIndexes = indexes.flatMap((index) => describeIndex(index)?.replace("the", "The") ?? []);
  const remarks = [
    ...releases.flatMap(aboutRelease),
    ...migrations.flatMap(aboutMigration),
    ...ofIndexes,
    ...queues
      .filter(({ parked }) => parked > 0)
      .map(
        ({ name, parked }) =>
          `The queue ${JSON.stringify(name)} has parked ${parked} of its jobs: their errors say which code they need`,
      ),
  ];
  return { releases, migrations, indexes, remarks: remarks.map((text) => `${text}.`) };
}

function aboutRelease({ id, isActive, changes, instances }: ReleaseInfo): string[] {
  const findings = new Set(instances.flatMap((each) => each.findings));
  const waits = !isActive && instances.some(({ state }) => state === "ready");
  return [
    ...(changes.length > 0 ? [`The release ${id} ${changes.join(", ")}`] : []),
    ...(waits ? [`The release ${id} runs no commands. ${adviceOn(changes)}`] : []),
    ...[...findings].map((text) => `An instance of ${id} is held, because ${text}`),
  ];
}

/** Says how a release with these differences can become active. The rules are in `store/releases/member/plan.ts`. */
function adviceOn(changes: readonly string[]): string {
  // The migrations of a table that only one of the releases has do not count.
  const relevant = changes.filter((each) => {
    const ofTable = each.replace(/migration ".*" of/s, "table");
    return ofTable === each || !changes.includes(ofTable);
  });
  const has = (start: string): boolean => relevant.some((each) => each.startsWith(start));
  if (has("lacks the migration"))
    return "It cannot, because a migration has begun: replace its instances by code with that migration";
  if (has("lacks the command") && !has("adds the command") && !has("adds the migration"))
    return "If it should, stop all instances of the active release, such as a canary whose new command was called";
  return 'If it should, go on with its rollout, or run "quorate release promote" in blue-green';
}

function aboutMigration({
  module,
  table,
  name,
  state,
  rows,
  failedRows,
  failures,
}: MigrationInfo): string[] {
  const subject = `The migration "${name}" of ${module}.${table}`;
  const examples = failures
    .map(({ key, message }) => `${JSON.stringify(key)} ${message}`)
    .join("; ");
  const advice = "Deploy a corrected function, delete these rows, or write them in the new shape";
  return [
    ...(state === "running" ? [`${subject} is running: ${rows} rows so far`] : []),
    ...(failedRows > 0
      ? [`${subject} has failed for ${failedRows} of its rows: ${examples}. ${advice}`]
      : []),
  ];
}
