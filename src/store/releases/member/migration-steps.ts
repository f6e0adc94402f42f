/**
 * Rewrites the old rows of a table on the leader, one page after the other. Typed reads migrate such rows themselves, so they do not wait for this.
 * A step also takes the rows for which writes are waiting.
 *
 * A step replaces a row only if its log index is unchanged. Comparing values would not do: new code can write the value that an old row had.
 * The position of the pass is replicated, so any leader can continue it.
 */

import { isRaftError, messageOf } from "../../../raft/errors.ts";
import { atLimit } from "../../../raft/util/bounds.ts";
import { format } from "../../../raft/util/format.ts";
import type { StoreCommand } from "../../protocol/commands.ts";
import { tablesIn, type ModuleTable } from "../../modules/protocol/define-module.ts";
import { tableName, type AnswerOfMigrations } from "../protocol.ts";
import type { GetAnswer, KeyEntry, RangeAnswer } from "../../protocol/results.ts";
import { inspectRow, passedBy } from "../../modules/protocol/rows.ts";
import { endOfPrefix, lengthOf } from "../../protocol/values.ts";
import type { Index, Indexes } from "../../modules/state/indexes.ts";
import { startOf, type Pass, type Releases } from "../state/releases.ts";
import type { Runner } from "../../modules/member/context.ts";
import type { StoreQuery } from "../../member/state-machine.ts";
import { movedBy } from "./kept-indexes.ts";
import type { ExtendedCluster } from "../../../raft/interfaces/hooks/announcer.ts";

type Step = StoreCommand<"migrate-rows">;

/** Maximum number of rows in a step. If an index changes, each member parses them twice, and all calls wait behind that. */
const MAX_STEP_ROWS = 200;

export class MigrationSteps {
  readonly #runner: Omit<Runner, "host">;
  readonly #releases: Releases;
  readonly #indexes: Pick<Indexes, "all">;
  /** The steps that are ready for the log, at most one per table. One that is out of date has no effect. */
  readonly #prepared: Step[] = [];
  /** The prefixes of the passes whose end this member has yet to log. */
  readonly #unlogged = new Set<string>();
  #isBusy = false;
  #lastStart: string | undefined;

  constructor(runner: Omit<Runner, "host">, releases: Releases, indexes: Pick<Indexes, "all">) {
    this.#runner = runner;
    this.#releases = releases;
    this.#indexes = indexes;
  }

  /** Returns a prepared step, or begins to prepare the next ones. */
  commandDue(cluster: ExtendedCluster): Step | undefined {
    if (this.#isBusy) return undefined;
    const step = this.#prepared.shift();
    // `callSoon` lets other due commands follow without waiting for the next heartbeat.
    if (step !== undefined) cluster.callSoon?.();
    else if (this.#runner.rollout.isActive && this.#releases.passes.length > 0)
      void this.#prepareAll(cluster);
    return step;
  }

  async #prepareAll(cluster: ExtendedCluster): Promise<void> {
    this.#isBusy = true;
    try {
      for (const table of [...this.#runner.modules.values()].flatMap(tablesIn)) {
        const pass = this.#releases.passOf(table.prefix);
        // Another release can have become active meanwhile.
        if (pass === undefined || pass.name !== table.migrations.at(-1)?.name) continue;
        if (pass.next === undefined && this.#unlogged.delete(pass.prefix)) logEnd(pass, cluster);
        if (await this.#isDue(pass, cluster)) await this.#prepare(table, pass, cluster);
      }
    } catch (error) {
      // The node itself reports why it cannot read.
      if (!isRaftError(error)) cluster.logger?.error(`cannot migrate rows: ${messageOf(error)}`);
    } finally {
      this.#isBusy = false;
    }
    // Only a pass that advances skips the wait for a heartbeat, so that a repeated step cannot spin.
    const start = this.#prepared[0]?.start;
    if (start !== undefined && start > (this.#lastStart ?? start)) cluster.callSoon?.();
    this.#lastStart = start;
  }

  /**
   * Returns whether a pass needs a step. A finished pass with failed rows is repeated by each new leader, whose code may be corrected. It is
   * also repeated when all listed failures are repaired, to find the next ones.
   */
  async #isDue(pass: Pass, cluster: ExtendedCluster): Promise<boolean> {
    if (pass.next === undefined && pass.failedRows === 0) return false;
    if (pass.next !== undefined || pass.term !== cluster.term) return true;
    const at = this.#releases.passes.indexOf(pass);
    const { migrations } = await this.#read<AnswerOfMigrations>({ type: "migrations" });
    return migrations[at]?.failures.length === 0;
  }

  async #read<Answer>(query: StoreQuery): Promise<Answer> {
    return (await this.#runner.rollout.own.member?.read(query, "local")) as Answer;
  }

  async #prepare(table: ModuleTable, pass: Pass, cluster: ExtendedCluster): Promise<void> {
    const [{ prefix, name }, start] = [pass, startOf(pass)];
    const limit = Math.min(MAX_STEP_ROWS, this.#runner.bounds.indexRows);
    const range = {
      type: "range",
      start,
      end: endOfPrefix(prefix),
      limit,
      reverse: false,
    } as const;
    const kept = new Set(this.#indexes.all.filter((each) => each.prefix === prefix));
    const label = labelOf(pass);
    const page = await this.#migrate(table, await this.#read(range), kept, label, cluster);
    const entries = await this.#takeWanted(prefix, page.next);
    const wanted = await this.#migrate(table, { entries, more: false }, kept, label, cluster);
    const step = {
      ...page,
      rows: [...page.rows, ...wanted.rows],
      kept: [...kept].map(({ id }) => id),
    };
    this.#prepared.push({ type: "migrate-rows", prefix, name, term: cluster.term, start, ...step });
    this.#unlogged.add(prefix);
  }

  /** Reads the rows from `next` on for which writes are waiting. */
  async #takeWanted(prefix: string, next: string | undefined): Promise<KeyEntry[]> {
    const [{ wanted }, entries] = [this.#releases, [] as KeyEntry[]];
    let bytes = 0;
    for (const key of [...wanted].filter((each) => each.startsWith(prefix))) {
      if (bytes >= this.#runner.bounds.indexBytes) break;
      wanted.delete(key);
      if (next === undefined || key < next) continue;
      const { found } = await this.#read<GetAnswer>({ type: "get", key });
      if (found !== undefined) entries.push({ key, ...found });
      bytes += lengthOf(found?.value ?? "");
    }
    return entries;
  }

  /**
   * Migrates the old rows of a page, in turns with commands and queries. Stops early if the rows grow, or one takes too long. Removes the
   * indexes from `kept` in which an entry changes.
   */
  async #migrate(
    table: ModuleTable,
    { entries, more }: Omit<RangeAnswer, "type">,
    kept: Set<Index>,
    label: string,
    { logger }: ExtendedCluster,
  ): Promise<Pick<Step, "rows" | "next">> {
    const { timeLimit, bounds } = this.#runner;
    const { prefix, migrations } = table;
    const tasks = entries.flatMap(({ key, value, modifiedIndex: index }) => {
      const passed = passedBy(this.#releases.record.begun, prefix, index);
      return passed < migrations.length
        ? { key, value, index, passed, label, ms: 0, wasSlow: false }
        : [];
    });
    const run = ({ key, value, index, passed }: (typeof tasks)[number]) => {
      const found = inspectRow(table, key.slice(prefix.length), value, passed);
      for (const each of movedBy(found, [...kept], key, value)) kept.delete(each);
      return { key, index, value: found.migrated, problem: found.problem };
    };
    const rows: Step["rows"][number][] = [];
    for (let bytes = 0; rows.length < tasks.length;) {
      await new Promise<void>((resolve) => timeLimit.defer(() => timeLimit.waitForTurn(resolve)));
      const { results, late } = timeLimit.runSome(tasks.slice(rows.length), run, logger);
      timeLimit.endTurn();
      for (const row of results) {
        if (atLimit("indexBytes", bytes >= bounds.indexBytes)) return { rows, next: row.key };
        bytes += row.key.length + lengthOf(row.value ?? row.problem ?? "");
        rows.push(row);
      }
      if (late === undefined) continue;
      rows.push({
        key: late.key,
        index: late.index,
        problem: "takes longer than commandTimeoutMs",
      });
      return { rows, next: `${late.key}\0` };
    }
    return { rows, next: more ? `${entries.at(-1)?.key}\0` : undefined };
  }
}

function logEnd(pass: Pass, { logger }: ExtendedCluster): void {
  const [text, [first]] = [`${labelOf(pass)} has rewritten ${pass.rows} rows`, pass.failures];
  if (first === undefined) logger?.info(`${text}, and any others had the new shape already`);
  else logger?.warn(`${text}, and kept ${pass.failedRows}: ${format(first.key)} ${first.message}`);
}

function labelOf({ name, prefix }: Pass): string {
  return `the migration "${name}" of ${tableName(prefix)}`;
}
