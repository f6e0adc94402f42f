/** The versions of machines that are in force. Versions only increase. `member/machines/deployment.ts` decides when to raise them. */

import type { StateTable, Tables } from "../../raft/interfaces/tables.ts";
import type { Effects } from "../protocol/machine-calls.ts";
import { textOfVersions, versionsIn } from "../protocol/machine-versions.ts";
import type { Versions } from "../protocol/machine-versions.ts";
import { plainCodec } from "./record-codecs.ts";

/** Key of the only record. */
const KEY = "all";

export class VersionsInForce {
  /** The versions, in the order in which they came into force. Each change replaces the map. */
  all: Versions = new Map();
  readonly #table: StateTable<string>;

  constructor(tables: Tables) {
    this.#table = tables.table("machine-versions", plainCodec<string>());
  }

  /** Reads the versions from the tables, after they were opened or restored. */
  load(): void {
    this.all = versionsIn(this.#table.get(KEY) ?? "");
  }

  /** Returns the version of the machine that is in force, or 0 if there is none. */
  of(machine: string): number {
    return this.all.get(machine) ?? 0;
  }

  /**
   * Raises the versions in force. Ignores versions that are not higher, because a leader may have missed an entry of the previous leader.
   */
  raise(text: string): void {
    const higher = [...versionsIn(text)].filter(([name, version]) => version > this.of(name));
    const others = [...this.all].filter(([name]) => !higher.some(([each]) => each === name));
    this.all = new Map([...others, ...higher]);
    this.#table.set(KEY, textOfVersions(this.all));
  }

  /** Returns whether the code that has computed these effects is in force. */
  allow({ by }: Effects): boolean {
    if (by === undefined) return this.all.size === 0;
    return by.version === this.of(by.machine);
  }
}
