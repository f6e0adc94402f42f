/**
 * `indexes-match-rows`: the entries of each member equal a scan of the rows. `correct-index-reads`: each read through an index equals filtering and sorting the rows, at one
 * moment of its call, or inside its command. `index-constraints-hold`: commands that obey a count never exceed it, and no unique index of the release in force gets a duplicate.
 * `used-indexes-stay`: no index of that release is dropped. `correct-results`: a write has taken effect if its caller is told so.
 */

import type { LogIndex } from "../../../../../src/raft/core/types.ts";
import type { Tables } from "../../../../../src/raft/interfaces/tables.ts";
import type { IndexValue } from "../../../../../src/store/protocol/index-types.ts";
import type { IndexDefinition, IndexTarget } from "../../../../../src/store/protocol/indexes.ts";
import type { VersionedValue } from "../../../../../src/store/protocol/results.ts";
import { fromStored, type StoredValue } from "../../../../../src/store/protocol/values.ts";
import type { AppliedBatch } from "../../../safety/application-checks.ts";
import type { Ghost } from "../../../safety/ghost.ts";
import { deepEqual } from "../../../util/deep-equal.ts";
import type { MachineChecks } from "../../checks/machine-checks.ts";
import type { KeyOperation } from "../../clients/operation.ts";
import type { Scene } from "../../clients/process.ts";
import { compareValues, isComplete, valuesIn } from "../../model/naive-indexes.ts";
import type { NaiveIndexes } from "../../model/naive-indexes.ts";
import {
  carryOut,
  GUEST_PREFIX,
  INDEXES,
  KEYS,
  RECEIPT_PREFIX,
  SUITE,
  SUITE_BEDS,
} from "./machine.ts";
import type { Answer, Guest, Guests, Question, Receipt } from "./machine.ts";

type Rows = ReadonlyMap<string, Guest>;

/** The model after one entry of the log. */
export interface State {
  readonly rows: Rows;
  readonly indexes: NaiveIndexes["all"];
  readonly listing: NaiveIndexes["listing"];
  readonly entries: ReadonlyMap<string, StoredValue>;
}

/** The entries that a member has written in one batch of commands. */
class Written extends Map<string, StoredValue | undefined> {}

/** Records the entries that a member writes. The returned function takes those since its last call. */
export function recordEntries(tables: Tables): () => unknown {
  const open = tables.table.bind(tables);
  let written = new Written();
  tables.table = (name, codec) => {
    const table = open(name, codec);
    if (name !== "index-entries") return table;
    const [set, remove] = [table.set.bind(table), table.delete.bind(table)];
    table.set = (key, record) => {
      written.set(key, (record as VersionedValue).value);
      set(key, record);
    };
    table.delete = (key) => {
      written.set(key, undefined);
      remove(key);
    };
    return table;
  };
  return () => {
    const taken = written;
    written = new Written();
    return taken;
  };
}

export class IndexChecks {
  readonly #ghost: Ghost;
  readonly #machines: MachineChecks;
  /** By log index. */
  readonly #states: State[] = [{ rows: new Map(), indexes: [], listing: [], entries: new Map() }];
  /** The last committed index when an operation began, by operation. */
  readonly #atStart = new Map<number, LogIndex>();
  /** The ids of the calls that have taken effect, and of those that were rejected. */
  readonly #taken = new Set<string>();
  readonly #rejected = new Set<string>();

  constructor(ghost: Ghost, machines: MachineChecks) {
    this.#ghost = ghost;
    this.#machines = machines;
    machines.listeners.push((entry) => this.#follow(entry.index));
  }

  /** The indexes of the release in force. */
  get inForce(): readonly IndexTarget[] {
    return this.#machines.model.store.releases.at(-1)?.release.indexes ?? [];
  }

  onInvoke({ id, type }: KeyOperation): void {
    if (type === "index") this.#atStart.set(id, this.#ghost.golden.lastIndex);
  }

  /** `faithful-snapshots` compares the entries with which a member starts. So it is enough to check the changes of each batch, after which reads can see them. */
  onObserved(written: unknown, commands: AppliedBatch["commands"]): void {
    if (!(written instanceof Written)) return;
    this.#machines.follow();
    const [first = 0, last = 0] = [commands[0]?.index, commands.at(-1)?.index];
    const [before, after] = [this.#states[first - 1], this.#states[last]];
    if (before === undefined || after === undefined) return;
    for (const key of [...written.keys(), ...before.entries.keys(), ...after.entries.keys()]) {
      const index = after.indexes.find(({ id }) => key.startsWith(id));
      const found = (written.has(key) ? written : before.entries).get(key);
      if (
        index?.machine !== "hotel" ||
        index.state === "dropping" ||
        deepEqual(found, after.entries.get(key))
      )
        continue;
      const text = `the entry ${JSON.stringify(key)} of ${index.name} is ${JSON.stringify(found)} at index ${last}`;
      return this.#report(
        "indexes-match-rows",
        `${text}, but a scan finds ${JSON.stringify(after.entries.get(key))}`,
      );
    }
  }

  /** Checks a claim that must be true at some moment of an operation. */
  onClaim({ operation, isExcused, report }: Scene, isTrue: (state: State) => boolean): void {
    const first = this.#atStart.get(operation.id) ?? 0;
    // Until a new cluster has committed an entry, a service can still read from the one that it replaces.
    if (first === 0 || this.#states.slice(first).some(isTrue) || isExcused()) return;
    report(
      "correct-index-reads",
      `${operation.call} ${operation.answer}, which is true at no index from ${first} on`,
    );
  }

  onWritten({ isExcused, report }: Scene, id: string, isRejected: boolean): void {
    if (isRejected) this.#rejected.add(id);
    if (isRejected && this.#taken.has(id))
      report("correct-results", `is rejected, but ${id} has taken effect`);
    if (!isRejected && !this.#taken.has(id) && !isExcused())
      report("correct-results", `is acknowledged, but ${id} has not taken effect`);
  }

  #follow(at: LogIndex): void {
    const { store } = this.#machines.model;
    const before = this.#states.at(-1) as State;
    this.#checkCommands(at);
    const hasChanged = (key: string): boolean =>
      store.at(GUEST_PREFIX + key, at)?.modifiedIndex !==
      store.at(GUEST_PREFIX + key, at - 1)?.modifiedIndex;
    const indexes = store.indexes.all;
    if (deepEqual(indexes, before.indexes) && !KEYS.some(hasChanged))
      return void (this.#states[at] = before);
    const rows = rowsOf((key) => store.at(key, at));
    this.#states[at] = {
      rows,
      indexes,
      listing: store.indexes.listing,
      entries: store.indexes.scanAll(),
    };
    for (const { id } of rows.values()) this.#onEffect(id);
    if (select(rows, { name: "perRoom", equal: [SUITE] }).length > SUITE_BEDS)
      this.#report(
        "index-constraints-hold",
        `the suite has more than ${SUITE_BEDS} guests at index ${at}`,
      );
    for (const { name, kind, machine } of this.inForce) {
      if (machine !== "hotel") continue;
      if (!indexes.some((each) => each.name === name && each.state !== "dropping"))
        this.#report(
          "used-indexes-stay",
          `${name} is dropped at index ${at}, but its release is in force`,
        );
      if (kind !== "unique") continue;
      for (const { equal } of select(rows, { name, equal: [] })) {
        const countIn = (all: Rows): number =>
          isComplete(equal) ? select(all, { name, equal }).length : 0;
        if (countIn(rows) > Math.max(1, countIn(before.rows)))
          this.#report(
            "index-constraints-hold",
            `${name} gets ${JSON.stringify(equal)} again at index ${at}`,
          );
      }
    }
  }

  /** Checks the commands that have taken effect in an entry, in their order. */
  #checkCommands(at: LogIndex): void {
    const { store } = this.#machines.model;
    const command = this.#machines.readings.at(at)?.command;
    if (command?.type !== "effects") return;
    const { parts } = command;
    let rows: Map<string, Guest> | undefined;
    for (const operation of parts.flatMap(({ operations }) => operations)) {
      if (operation.type !== "put" || !operation.key.startsWith(RECEIPT_PREFIX)) continue;
      if (store.at(operation.key, at)?.modifiedIndex !== at) continue;
      rows ??= rowsOf((key) => store.beforeCommand(key, at));
      this.#checkCommand(at, fromStored(operation.value) as never, rows);
    }
  }

  /** Runs a command again, on the rows that it has met in the log, and changes them. */
  #checkCommand(at: LogIndex, { id, acts, found }: Receipt, rows: Map<string, Guest>): void {
    const guests: Guests = {
      get: (key) => rows.get(key),
      set: (key, guest) => void rows.set(key, guest),
      delete: (key) => void rows.delete(key),
    };
    const expected: unknown[] = [];
    for (const { name } of INDEXES)
      Reflect.set(guests, name, {
        get: (...equal: IndexValue[]) => lookUp(rows, { name, equal }, found[expected.length]),
      });
    for (const act of acts) expected.push(carryOut(guests, id, act) ?? null);
    const text = `the command ${JSON.stringify(acts)} at index ${at} has read ${JSON.stringify(found)}`;
    if (!deepEqual(found, expected))
      this.#report("correct-index-reads", `${text}, but the rows say ${JSON.stringify(expected)}`);
    this.#onEffect(id);
  }

  #onEffect(id: string): void {
    this.#taken.add(id);
    if (this.#rejected.has(id))
      this.#report("correct-results", `${id} was rejected, but has taken effect`);
  }

  #report(property: string, text: string): void {
    this.#ghost.report(property, text, undefined);
  }
}

/** Returns whether the rows give this answer. If `mayBeShort`, a page may end early because of its size. */
export function gives(
  rows: Rows,
  question: Question,
  answer: Answer,
  mayBeShort: boolean,
): boolean {
  const { found, page } = answer;
  if (page === undefined) return deepEqual(found, lookUp(rows, question, found));
  const all = select(rows, question).map(({ row }) => row);
  const { limit = 100 } = question.range ?? {};
  const length = mayBeShort ? Math.min(limit, Math.max(1, page.entries.length)) : limit;
  const hasMore = all.length > length;
  const isEndRight = page.more === hasMore && (page.next !== undefined) === hasMore;
  return isEndRight && deepEqual(page.entries, all.slice(0, length));
}

/** Returns a count or a unique row. Until a command ends, several rows can have the same values, and any of them may be `found`. */
function lookUp(rows: Rows, question: Question, found: unknown): unknown {
  const all = select(rows, question).map(({ row }) => row);
  if (definitionOf(question).kind === "count") return all.length;
  return all.find((row) => deepEqual(row, found)) ?? all[0];
}

/** Filters and sorts the rows. */
function select(rows: Rows, question: Question) {
  const { equal, range: { start, end, reverse = false } = {}, last } = question;
  const placed = (key: string, value: Guest) => {
    const values = valuesIn(definitionOf(question), value);
    const isTooLong = values?.some((each) => typeof each === "string" && each.length > 256);
    return values === undefined || isTooLong ? [] : [{ row: { key, value }, equal: values }];
  };
  type Placed = ReturnType<typeof placed>[number];
  // In a unique index, a row that takes the values of a cursor also takes its position.
  const positionOf = (each: Placed) =>
    definitionOf(question).kind === "unique" && isComplete(each.equal)
      ? each.equal
      : [...each.equal, each.row.key];
  const order = (left: Placed, right: Placed): number =>
    (reverse ? -1 : 1) * compareValues(positionOf(left), positionOf(right));
  const [cursor] = last === undefined ? [] : placed(last.key, last.value);
  return [...rows]
    .flatMap(([key, value]) => placed(key, value))
    .filter((each) => compareValues(each.equal, equal) === 0)
    .filter((each) => (start ?? end) === undefined || each.equal[equal.length] !== undefined)
    .filter((each) => start === undefined || compareValues(each.equal, [...equal, start]) >= 0)
    .filter((each) => end === undefined || compareValues(each.equal, [...equal, end]) < 0)
    .filter((each) => cursor === undefined || order(each, cursor) > 0)
    .toSorted(order);
}

function definitionOf({ name }: Question): IndexDefinition {
  return INDEXES.find((each) => each.name === name) as IndexDefinition;
}

function rowsOf(get: (key: string) => VersionedValue | undefined): Map<string, Guest> {
  return new Map(
    KEYS.flatMap((key) => {
      const found = get(GUEST_PREFIX + key);
      return found === undefined ? [] : [[key, fromStored(found.value) as Guest] as const];
    }),
  );
}
