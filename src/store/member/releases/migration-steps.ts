/**
 * Rewrites the old rows of a table on the leader, one page per heartbeat. Typed reads migrate such rows themselves, so no call waits for this.
 *
 * A step replaces a row only if its log index is unchanged. Comparing values would not do: new code can write the value that an old row had.
 * The position of the pass is replicated, so any leader can continue it.
 */

import { isRaftError, messageOf } from "../../../raft/errors.ts";
import type { CompletionHandler } from "../../../raft/interfaces/results.ts";
import { encodeSessionCommand } from "../../../raft/protocol/sessions.ts";
import { atLimit } from "../../../raft/util/bounds.ts";
import { format } from "../../../raft/util/check-options.ts";
import { encodeCommand } from "../../protocol/commands.ts";
import type { StoreCommand } from "../../protocol/commands.ts";
import { tablesIn } from "../../protocol/machines.ts";
import type { MachineTable } from "../../protocol/machines.ts";
import type { AnswerOfMigrations } from "../../protocol/releases.ts";
import type { RangeAnswer } from "../../protocol/results.ts";
import { inspectRow, passedBy } from "../../protocol/rows.ts";
import { endOfPrefix, lengthOf } from "../../protocol/values.ts";
import { startOf } from "../../state/releases.ts";
import type { Pass, Releases } from "../../state/releases.ts";
import type { Runner } from "../machines/context.ts";
import type { StoreQuery } from "../state-machine.ts";

type Step = StoreCommand<"migrate-rows">;

export class MigrationSteps {
  readonly #runner: Runner;
  readonly #releases: Releases;
  #isBusy = false;

  constructor(runner: Runner, releases: Releases) {
    this.#runner = runner;
    this.#releases = releases;
  }

  /** Starts the next step of each pass, unless the last ones are still in flight. */
  onLeading(term: number): void {
    const { rollout, host } = this.#runner;
    if (this.#isBusy || !rollout.isInForce || !this.#releases.passes.some(isOpen)) return;
    this.#isBusy = true;
    void this.#stepAll(term)
      .catch((error: unknown) => {
        // The node reports all other causes itself, such as a full disk or a lost leadership.
        if (!isRaftError(error) || error.code === "RAFT_TOO_LARGE")
          host.logger.warn(`a migration cannot go on: ${messageOf(error)}`);
      })
      .finally(() => (this.#isBusy = false));
  }

  async #stepAll(term: number): Promise<void> {
    for (const table of [...this.#runner.machines.values()].flatMap(tablesIn)) {
      const pass = this.#releases.passOf(table.prefix);
      // Another release can have come into force during the last step.
      if (pass === undefined || pass.name !== table.migrations.at(-1)?.name) continue;
      if (await this.#isDue(pass, term)) await this.#step(table, pass, term);
    }
  }

  /** A new leader repeats a pass with failed rows, because its code may be corrected. A repeat also finds the next rows to list. */
  async #isDue(pass: Pass, term: number): Promise<boolean> {
    if (!isOpen(pass)) return false;
    if (pass.next !== undefined || pass.term !== term) return true;
    const at = this.#releases.passes.indexOf(pass);
    const { migrations } = await this.#read<AnswerOfMigrations>({ type: "migrations" });
    return migrations[at]?.failures.length === 0;
  }

  async #step(table: MachineTable, pass: Pass, term: number): Promise<void> {
    const { host, bounds } = this.#runner;
    const [{ prefix, name }, start] = [pass, startOf(pass)];
    const range = { start, end: endOfPrefix(prefix), limit: bounds.indexRows, reverse: false };
    const page = await this.#read<RangeAnswer>({ type: "range", ...range });
    const label = `the migration ${format(name)} of ${prefix.slice(0, -1).replace("/", ".")}`;
    const step = await this.#migrate(table, page, label);
    const payload = encodeCommand({ type: "migrate-rows", prefix, name, term, start, ...step });
    const bytes = encodeSessionCommand({ type: "plain", payload });
    await completionOf((handler) => host.submitEncoded(bytes, handler, 0, true));
    const { next, rows, failedRows, failures } = this.#releases.passOf(prefix) ?? pass;
    if (next !== undefined) return;
    const [text, [first]] = [`${label} has rewritten ${rows} rows`, failures];
    if (first === undefined) host.logger.info(text);
    else host.logger.warn(`${text}, and kept ${failedRows}: ${format(first.key)} ${first.message}`);
  }

  /** Migrates the old rows of a page, in turns with commands and queries. Stops early if the rows grow, or one takes too long. */
  async #migrate(
    table: MachineTable,
    { entries, more }: RangeAnswer,
    label: string,
  ): Promise<Pick<Step, "rows" | "next">> {
    const { timeLimit, host, bounds } = this.#runner;
    const { prefix, migrations } = table;
    const tasks = entries.flatMap(({ key, value, modifiedIndex: index }) => {
      const passed = passedBy(this.#releases.record.begun, prefix, index);
      return passed < migrations.length ? { key, value, index, passed, label, wasSlow: false } : [];
    });
    const run = ({ key, value, index, passed }: (typeof tasks)[number]) => {
      const { migrated, problem } = inspectRow(table, key.slice(prefix.length), value, passed);
      return { key, index, value: migrated, problem };
    };
    const rows: Step["rows"][number][] = [];
    for (let bytes = 0; rows.length < tasks.length;) {
      await new Promise<void>((resolve) => timeLimit.defer(() => timeLimit.waitForTurn(resolve)));
      const { results, late } = timeLimit.runSome(tasks.slice(rows.length), run, host.logger);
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

  #read<Answer>(query: StoreQuery): Promise<Answer> {
    return completionOf((handler) => this.#runner.host.submitRead(query, handler, 0, "local"));
  }
}

function isOpen({ next, failedRows }: Pass): boolean {
  return next !== undefined || failedRows > 0;
}

function completionOf<Value>(
  submit: (handler: CompletionHandler<unknown>) => void,
): Promise<Value> {
  return new Promise((resolve, reject) =>
    submit({
      completed: (_, __, value) => resolve(value as Value),
      failed: (_, error) => reject(error),
    }),
  );
}
