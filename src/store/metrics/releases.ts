/** The metrics of releases, migrations and indexes, which the leader reads from the store. */

import type { RaftNode } from "../../raft/node/node.ts";
import { labelOf } from "../modules/protocol/indexes.ts";
import type { AnswerTo, MachineQuery } from "../protocol/queries.ts";
import { Metric } from "../../raft/util/metrics.ts";

export async function readReleaseMetrics(member: Pick<RaftNode, "read">): Promise<string> {
  const ask = async <Query extends MachineQuery>(query: Query) =>
    (await member.read(query, { consistency: "local" })).answer as AnswerTo<Query>;
  const instances = new Metric(
    "gauge",
    "quorate_release_instances",
    "Instances of a release, by their state.",
  );
  for (const release of (await ask({ type: "releases" })).releases)
    for (const state of ["starting", "held", "ready", "unreachable"]) {
      const labels = { release: release.id, active: String(release.isActive), state };
      instances.set(labels, release.instances.filter((each) => each.state === state).length);
    }
  const passed = new Metric(
    "gauge",
    "quorate_migration_rows",
    "Rows that a running migration has passed.",
  );
  const failed = new Metric(
    "gauge",
    "quorate_migration_failed_rows",
    "Rows whose migration has failed.",
  );
  for (const { module, table, name, state, rows, failedRows } of (await ask({ type: "migrations" }))
    .migrations) {
    const labels = { table: `${module}.${table}`, migration: name };
    if (state === "running") passed.set(labels, rows);
    failed.set(labels, failedRows);
  }
  const conflicts = new Metric(
    "gauge",
    "quorate_index_conflicts",
    "Stored rows that an enforced index would refuse.",
  );
  for (const index of (await ask({ type: "indexes" })).indexes)
    if (index.isEnforced) conflicts.set({ index: labelOf(index) }, index.conflicts);
  return [instances, passed, failed, conflicts].map(String).join("");
}
