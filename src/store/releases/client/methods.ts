/** The methods of `Client` for releases and migrations. */

import type { CallOptions, ReadOptions } from "../../../raft/client/options.ts";
import type { MigrationInfo, ReleaseInfo } from "../protocol.ts";
import { waitForRelease } from "../../modules/client/modules.ts";
import { PARTS, type Parts } from "../../client/parts.ts";

export abstract class ReleaseMethods {
  /** @internal */
  abstract readonly [PARTS]: Parts;

  /**
   * Waits until the code of this instance is active, and its indexes and migrations are complete. A release that only has more commands or modules counts, too. A
   * client without a member waits for all instances that respond. Do not await this before your service says ready, because the rollout
   * must go on first. The call has no time limit by default. Rejects like a read.
   */
  waitForRelease(options: CallOptions = {}): Promise<void> {
    return waitForRelease(this[PARTS].store, "", options);
  }

  /** Lists the active release, and then the other releases that instances have. Rejects like a read. */
  async listReleases(options?: CallOptions): Promise<readonly ReleaseInfo[]> {
    return (await this[PARTS].store.ask({ type: "releases" }, options)).answer.releases;
  }

  /** Lists the migrations that have begun, oldest first, with their progress and their failed rows. Rejects like a read. */
  async listMigrations(options?: ReadOptions): Promise<readonly MigrationInfo[]> {
    return (await this[PARTS].store.ask({ type: "migrations" }, options)).answer.migrations;
  }
}
