/** The `tx` argument of a job handler. It collects the handler's writes and, optionally, one module command that ends the job. */

import { rejection } from "../../../raft/errors.ts";
import { throwIfInvalid } from "../../../raft/util/check-options.ts";
import { moduleRule, tablesIn, type Module } from "../../modules/protocol/define-module.ts";
import type { RowType } from "../../modules/protocol/rows.ts";
import type { Table, TableWrites } from "../../keys/client/table.ts";
import { callOf, type ModuleCall } from "../../modules/client/modules.ts";
import { CollectedWrites, type TransactionWrites } from "../../keys/client/transactions.ts";

/** The `tx` argument of a job handler. Its writes take effect atomically when the job is recorded as done, or not at all. */
export interface JobWrites extends TransactionWrites {
  /**
   * Returns the commands of a module. A handler can call one command, which runs after the handler has returned and before the handler's
   * other writes. The command takes effect only if this attempt still holds the job. If the command throws, the attempt fails. If it
   * conflicts with another write, only the command runs again, not the handler. Calling a second command throws `RAFT_INVALID_COMMAND`.
   *
   * ```ts
   * await db.queue(payments).work(async (job, tx) => {
   *   const receipt = await charge(job.data, job.idempotencyKey);
   *   tx.use(billing).markPaid(job.data.invoice, receipt);
   * });
   * ```
   */
  use<Definition extends Module>(module: Definition): LaterCommands<Definition["commands"]>;
}

type LaterCommands<All> = {
  readonly [Name in keyof All]: All[Name] extends (context: never, ...all: infer Given) => unknown
    ? (...all: Given) => void
    : never;
};

export class CollectedJobWrites extends CollectedWrites implements JobWrites {
  call: ModuleCall | undefined;
  readonly #tables: RowType[] = [];

  /** The number of migrations of each table that the handler or its command can have written, by its prefix. */
  get migrations(): ReadonlyMap<string, number> {
    return new Map(
      this.#tables.flatMap(({ prefix, migrations }) =>
        migrations ? [[prefix, migrations.length]] : [],
      ),
    );
  }

  override table<Value, Input>(table: Table<Value, Input>): TableWrites<Input> {
    const writes = super.table(table);
    this.#tables.push(table.rowType);
    return writes;
  }

  use<Definition extends Module>(module: Definition): LaterCommands<Definition["commands"]> {
    throwIfInvalid(moduleRule("the module", module));
    this.#tables.push(...tablesIn(module));
    const methods = Object.keys(module.commands).map((name) => [
      name,
      (...given: unknown[]) => this.#setCall(callOf(module.name, name, given)),
    ]);
    return Object.fromEntries(methods) as LaterCommands<Definition["commands"]>;
  }

  #setCall(call: ModuleCall): void {
    this.checkNotEnded();
    if (this.call !== undefined) {
      const text = `a job can end with only one command, and it has ${this.call.module}.${this.call.name} already`;
      throw rejection("RAFT_INVALID_COMMAND", `${text}: write one command that does both`);
    }
    this.call = call;
  }
}
