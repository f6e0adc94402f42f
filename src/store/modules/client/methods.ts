/** The methods of `Client` for modules and their indexes. */

import type { ReadOptions } from "../../../raft/client/options.ts";
import type { IndexInfo } from "../protocol/indexes.ts";
import type { Module, ModuleClient } from "../protocol/define-module.ts";
import { moduleClient } from "./modules.ts";
import { PARTS, type Parts } from "../../client/parts.ts";

export abstract class ModuleMethods {
  /** @internal */
  abstract readonly [PARTS]: Parts;

  /**
   * Returns the commands and queries of a module as methods. `options` apply to each call, `consistency` only to queries. Throws
   * `RAFT_INVALID_OPTION`.
   *
   * ```ts
   * await db.use(seats).reserve("A1", "ann");
   * ```
   *
   * If a command or a query throws, the call rejects with an error that has the same `name`, `message`, `cause` and fields, plus the
   * `outcome` `"rejected"`. The `code` is `RAFT_COMMAND_FAILED` unless the thrown error has a code. Calls also reject like writes and
   * reads, and with `RAFT_INVALID_COMMAND` or `RAFT_VERSION_MISMATCH` if the leader does not know the command or query. With `embed`, the
   * caller's own member runs a query that the leader does not know.
   */
  use<Definition extends Module>(
    module: Definition,
    options: ReadOptions = {},
  ): ModuleClient<Definition> {
    const { store, ids, own } = this[PARTS];
    return moduleClient(store, ids, module, options, own);
  }

  /** Returns the indexes of all tables with the progress of their builds, oldest first. Rejects like a read. */
  async listIndexes(options?: ReadOptions): Promise<readonly IndexInfo[]> {
    return (await this[PARTS].store.ask({ type: "indexes" }, options)).answer.indexes;
  }
}
