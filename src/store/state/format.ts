/**
 * The format version of the store. It is replicated, and decides which commands exist. So all members treat a command in the same
 * way, even while some of them run an older build.
 *
 * When all members support the next version, the leader proposes the command `format`, which raises the version. From then on, the log and
 * the state can contain data that older builds do not know. Older builds refuse such a log or state, and keep their own data.
 */

import { RaftError } from "../../raft/errors.ts";
import type { StateTable, Tables } from "../../raft/interfaces/tables.ts";
import { decode, encode, naturalFrom } from "../../raft/codec/msgpack.ts";

/** Key of the only record. Without a record, the version is 1. */
const KEY = "version";

export class Format {
  /** The current version, at least 1. */
  version = 1;
  readonly #highest: number;
  readonly #table: StateTable<number>;

  /** `highest`: the highest version that this build supports. */
  constructor(tables: Tables, highest: number) {
    this.#highest = highest;
    this.#table = tables.table<number>("format", {
      encode,
      // Also called for each record of a snapshot, which is refused if this throws.
      decode: (bytes) => this.#supported(naturalFrom(decode(bytes))),
    });
  }

  /** Reads the version from the tables, after they were opened or restored. Throws `RAFT_FORMAT_VERSION`. */
  load(): void {
    this.version = this.#table.get(KEY) ?? 1;
  }

  /**
   * Raises the version. Returns false if `version` is not the next one: two leaders can propose the same command. Throws
   * `RAFT_FORMAT_VERSION` if this build does not support it.
   */
  raise(version: number): boolean {
    if (version !== this.version + 1) return false;
    this.version = this.#supported(version);
    this.#table.set(KEY, version);
    return true;
  }

  #supported(version: number): number {
    if (version <= this.#highest) return version;
    const text = `the store has format version ${version}, and this version of quorate supports only ${this.#highest}`;
    const advice = "start the version that the other members have; it can go on with this data";
    throw new RaftError("RAFT_FORMAT_VERSION", `${text}: ${advice}`);
  }
}
