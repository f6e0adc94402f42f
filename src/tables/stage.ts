/**
 * One command can change more than fits into memory, for example if it deletes many large records. Its changes are then *staged* in many
 * batches. The next flush marks them as complete, and moves them to their final keys. Opening the tables finishes an interrupted move, or
 * deletes the staged changes if they are incomplete. All reads of the database pass the stage.
 */

import type { Scope } from "../raft/util/scope.ts";
import { inParts, sealed, STAGED, type Database } from "./database.ts";
import { DELETED, mergePages, type Change, type Usage } from "./durable-table.ts";
import type { StoreKeys, TableChange, TableRecord } from "./records.ts";

const DELETION = new Uint8Array(0);

export class Stage {
  /** There are no staged changes, they are waiting for a flush, or a flush is moving them. */
  state: "empty" | "waiting" | "moving" = "empty";
  readonly #database: Database;
  readonly #usage: Usage;

  constructor(database: Database, usage: Usage) {
    this.#database = database;
    this.#usage = usage;
  }

  /** Splits changes into the batches that stage them. LevelDB keeps several copies of a batch in memory. */
  batchesOf(changes: Iterable<Change<Uint8Array>>): Iterable<readonly TableChange[]> {
    const staged = sealed(this.#database.prefix + STAGED, changes, DELETION);
    return inParts(staged, this.#usage.bounds.stagedBytes);
  }

  /** Reads a record with its checksum. A staged change takes precedence. */
  get(path: string): Uint8Array | undefined {
    const { store, prefix } = this.#database;
    const staged = this.state === "empty" ? undefined : store.get(prefix + STAGED + path);
    const record = staged ?? store.get(prefix + path);
    if (record === undefined || staged?.length === 0) return undefined;
    this.#usage.usedBytes += record.length;
    return record;
  }

  /** Reads pages of records with their checksums, including the staged changes. */
  pages(range: StoreKeys): AsyncGenerator<readonly TableRecord[]> {
    const { prefix } = this.#database;
    const stored = this.#pagesBelow(prefix, range, (record) => record);
    if (this.state === "empty") return stored;
    // The stage is read first, because a change can leave it at any moment.
    const staged = this.#pagesBelow(prefix + STAGED, range, (record) =>
      record.length === 0 ? DELETED : record,
    );
    return mergePages<Uint8Array>(staged, stored, range);
  }

  async *#pagesBelow<Value>(
    prefix: string,
    { start, end, ...rest }: StoreKeys,
    convert: (record: Uint8Array) => Value,
  ): AsyncGenerator<readonly (readonly [string, Value])[]> {
    const range = { start: prefix + start, end: prefix + end, ...rest };
    for await (const page of this.#database.store.pages(range))
      yield page.map(([key, record]) => {
        this.#usage.usedBytes += record.length;
        return [key.slice(prefix.length), convert(record)];
      });
  }
}

/** Moves the staged changes to their places if they are complete, and otherwise deletes them. Rejects if `running` ends first. */
export async function emptyStage(database: Database, running?: Scope): Promise<void> {
  const { meta, prefix } = database;
  const range = { start: prefix + STAGED, end: `${prefix + STAGED}~`, reverse: false };
  for await (const page of database.store.pages(range)) {
    running?.signal.throwIfAborted();
    const changes = page.flatMap(([key, value]): TableChange[] => {
      const place = prefix + key.slice(range.start.length);
      const moved: TableChange = [place, value.length === 0 ? undefined : value];
      return meta.isMoving === true ? [[key, undefined], moved] : [[key, undefined]];
    });
    await database.write(meta, changes, { sync: false });
  }
  if (meta.isMoving === true)
    await database.write({ ...meta, isMoving: false }, [], { sync: true });
}
