/** The release in force, and the migrations that have begun. `member/releases/plan.ts` decides when another release follows. */

import type { StateTable, Tables } from "../../raft/interfaces/tables.ts";
import type { StoreCommand } from "../protocol/commands.ts";
import { missingIn, newMigrationsIn } from "../protocol/releases.ts";
import type { ReleaseRecord } from "../protocol/releases.ts";
import type { Moment } from "./moment.ts";
import { plainCodec } from "./record-codecs.ts";

/** Key of the only record. */
const KEY = "all";

export class Releases {
  /** Each change replaces the record. */
  record: ReleaseRecord = { begun: [] };
  readonly #table: StateTable<ReleaseRecord>;

  constructor(tables: Tables) {
    this.#table = tables.table("releases", plainCodec());
  }

  /** Reads the record, after the tables were opened or restored. */
  load(): void {
    this.record = this.#table.get(KEY) ?? { begun: [] };
  }

  /** Brings a release into force, if it may follow the present one. Returns whether it has done so. */
  begin(
    { release, after, isLost }: StoreCommand<"begin-release">,
    { index, time }: Moment,
  ): boolean {
    const { inForce, begun, lost } = this.record;
    if (after !== inForce?.id || missingIn(release.tables, begun) !== undefined) return false;
    this.record = {
      inForce: release,
      begun: [...begun, ...newMigrationsIn(release, begun).map((each) => ({ ...each, index }))],
      lost: isLost === true && after !== undefined ? { id: after, time } : lost,
    };
    this.#table.set(KEY, this.record);
    return true;
  }

  isMigrating(prefix: string): boolean {
    return this.record.begun.some((each) => each.prefix === prefix);
  }

  /** Returns whether the release that a command names is in force. */
  allow({ release }: StoreCommand<"effects" | "declare-indexes">): boolean {
    return release === this.record.inForce?.id;
  }
}
