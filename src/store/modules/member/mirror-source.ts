/** The member's side of the queries in the caller's thread (`caller-queries.ts`). */

import type { MirrorUpdate, TableFeed, Tables } from "../../../raft/interfaces/tables.ts";
import type { Module } from "../protocol/define-module.ts";
import { callName, type ReleaseRecord } from "../../releases/protocol.ts";
import type { Board, MirrorMessage } from "../../protocol/shared-memory.ts";
import { ENTRIES_TABLE, ROWS_TABLE, type Index } from "../state/indexes.ts";
import type { Keys } from "../../keys/state/keys.ts";
import type { CallCounts } from "./call-counts.ts";

/** Passes a message of the client in the same process to the state machine. Other clients cannot send this query. */
export interface MirrorQuery {
  readonly type: "mirror";
  readonly message: MirrorMessage;
  /** The id of this member, and the memory that it shares with the client. */
  readonly member: string;
  readonly board: Board;
}

export interface MirrorAnswer {
  readonly update: MirrorUpdate;
  /** The keys that must not be read, and the ids of the counts that include them. `undefined` if there are too many. */
  readonly overdue: ReadonlySet<string> | undefined;
  /** Missing if it is the same as in the last answer. */
  readonly setup: Setup | undefined;
  /** Number of the queries that the member has run since its start, and of their slow reads. */
  readonly pace: Readonly<Record<"queries" | "slowReads", number>>;
}

export interface Setup {
  readonly record: ReleaseRecord;
  readonly indexes: readonly Index[];
  /** The results of `callName` for the queries whose code this member would run. */
  readonly queries: ReadonlySet<string>;
  readonly commandTimeoutMs: number;
}

interface Parts {
  readonly tables: Tables;
  readonly modules: ReadonlyMap<string, Module>;
  readonly commandTimeoutMs: number;
  readonly isHeld: () => boolean;
  readonly countsOf: (member: string) => CallCounts;
}

const NONE: ReadonlySet<string> = new Set();

export class MirrorSource {
  readonly #parts: Parts;
  readonly #queries: ReadonlySet<string>;
  #feed: TableFeed | undefined;
  #sent: Setup | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
    const names = [...parts.modules].flatMap(([module, { queries }]) =>
      Object.keys(queries).map((name) => callName({ module, name })),
    );
    this.#queries = new Set(names);
  }

  /** Throws `RAFT_CORRUPT` for a report of damage. */
  answer(
    { message, member, board }: MirrorQuery,
    keys: Keys,
    known: Pick<MirrorAnswer, "overdue" | "pace">,
  ): MirrorAnswer | undefined {
    const { tables, modules, commandTimeoutMs, isHeld, countsOf } = this.#parts;
    if (message.type === "damage") this.#feed?.onDamage(message.text, message.writes);
    if (message.type === "counts") {
      const counts = countsOf(member);
      for (const [target, end, ms] of message.calls) counts.add("query", target, end, ms);
      counts.publish();
    }
    if (message.type !== "update") return undefined;
    const isOfModule = (key: string): boolean => modules.has(key.slice(0, key.indexOf("/")));
    this.#feed ??= tables.feed?.([ROWS_TABLE, ENTRIES_TABLE], isOfModule, (writes) =>
      board.postWrites(writes),
    );
    const update = this.#feed?.take(message.after, message.isRare);
    if (update === undefined) return undefined;
    const [{ record }, { all: indexes }] = [keys.releases, keys.indexes];
    const [sent, queries] = [this.#sent, isHeld() ? NONE : this.#queries];
    const isSame = sent?.record === record && sent.indexes === indexes && sent.queries === queries;
    this.#sent = { record, indexes, queries, commandTimeoutMs };
    return { update, ...known, setup: isSame && !update.isFirst ? undefined : this.#sent };
  }
}
