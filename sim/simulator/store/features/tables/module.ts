/** Makes the builds of a drawn program. Its commands and queries do what their arguments say. */

import type { Clock } from "../../../../../src/raft/interfaces/clock.ts";
import { pause } from "../../../../../src/raft/util/scope.ts";
import { defineModule, table } from "../../../../../src/store/modules/protocol/define-module.ts";
import type {
  CommandTable,
  Module,
} from "../../../../../src/store/modules/protocol/define-module.ts";
import type { TableDefinition } from "../../../../../src/store/modules/protocol/define-module.ts";
import type { IndexRangeOptions } from "../../../../../src/store/modules/protocol/index-types.ts";
import type { IndexValue } from "../../../../../src/store/modules/protocol/index-types.ts";
import type { RangePage } from "../../../../../src/store/keys/protocol/ranges.ts";
import { isDeployed } from "../../../schedule/deployment.ts";
import type { Schedule } from "../../../schedule/schedule.ts";
import { Rng } from "../../../util/random.ts";
import { changed, created, FRAGILE, isRow, levelOf, MODULE } from "./program.ts";
import { parsed, programOf, type Build, type Program, type Row, type Table } from "./program.ts";

/** Commands write their receipts to several keys, so that they can share an entry. */
export const RECEIPT_PREFIX = `${MODULE}/receipts/`;

/** The version of a build that only one member gets. */
export const CANARY = 9;

export interface Entry {
  readonly key: string;
  readonly value: unknown;
}

/** Asks the index `name`, or else the table. With a `range`, it asks for a page. Otherwise `equal` names a row or a count. */
export interface Question {
  readonly table: string;
  readonly name?: string;
  readonly equal: readonly IndexValue[];
  readonly range?: Omit<IndexRangeOptions, "equal">;
  /** The last row of the page whose cursor is in `range`. */
  readonly last?: Entry | undefined;
}

export interface Answer {
  readonly found?: unknown;
  readonly page?: RangePage<Entry>;
}

/** One part of a command. It asks, or changes rows, or else writes or deletes one. */
export type Act =
  | Question
  | { readonly table: string; readonly swap: readonly string[] }
  | {
      readonly table: string;
      readonly key: string;
      readonly row?: Row;
      readonly ttlMs?: number | undefined;
    };

/** The parts that a command has carried out, and what it has read. */
export interface Receipt {
  readonly id: string;
  readonly build: Build;
  readonly acts: readonly Act[];
  readonly found: readonly unknown[];
}

export type Rows = Pick<CommandTable<unknown>, "get" | "set" | "delete">;

interface Reader {
  get(...values: readonly unknown[]): unknown;
  range(range: object, ...options: readonly unknown[]): Promise<RangePage<Entry>>;
}

/** The parts of a member's build that clients need not know. */
interface Extras {
  readonly version?: number | undefined;
  readonly hasIndex?: (name: string) => boolean;
  readonly onMigrate?: (key: string) => void;
}

/** Returns the module of a build. Its queries wait with `clock`. */
export function moduleOf(program: Program, clock: Clock, build: Build, extras: Extras = {}) {
  const tables: Record<string, TableDefinition> = { receipts: table<object>() };
  for (const each of program.tables) tables[each.name] = definitionOf(each, build, extras);
  return defineModule(MODULE, {
    version: extras.version,
    tables,
    commands: {
      act(all, id: string, given: unknown): unknown {
        const rowsOf = (name: string) => all[name] as Rows;
        const acts = (given as Act[]).filter((act) => readerIn(rowsOf(act.table), act));
        const found = acts.map((act) => carryOut(program, build, rowsOf(act.table), id, act));
        rowsOf("receipts").set(id.slice(-1), { id, build, acts, found });
        return { build, found };
      },
    },
    queries: {
      /** A service can run a synchronous query by itself. */
      get(all, given: unknown): unknown {
        const question = given as Question;
        const reader = readerIn(all[question.table] as object, question);
        return { build, answers: [reader ? { found: reader.get(...question.equal) } : null] };
      },
      /** Waits before each question, so that its view must keep the rows that other entries change. */
      async ask(all, questions: unknown, pauseMs: number): Promise<unknown> {
        const answers: (Answer | null)[] = [];
        for (const question of questions as Question[]) {
          if (pauseMs > 0) await pause(clock, pauseMs);
          answers.push(await ask(all[question.table] as object, question));
        }
        return { build, answers };
      },
    },
  });
}

/**
 * Returns the module of a member that starts now, if the run needs one. The deployment brings a version with more migrations. The first build
 * may lack some indexes. A later restart then adds some, and rolls others back. The deployment adds and drops some, and its late builds add dropped ones again.
 */
export function moduleFor(
  schedule: Schedule,
  clock: Clock,
  time: { readonly nowUs: number },
): Module | undefined {
  const { nowUs } = time;
  const program = programOf(schedule);
  if (program === undefined) return undefined;
  const { seed, features } = program;
  const isLater = isDeployed(schedule, nowUs);
  const isNew = isLater || nowUs >= 1000 * (schedule.repairAtMs ?? Infinity);
  const isShared = nowUs < 1000 * (isLater ? lateBuildsMs(schedule) : firstBuildMs(schedule));
  const luck = new Rng(seed, `start at ${nowUs}`);
  let runs = 0;
  const build = { isNew, isWide: luck.chance(500_000) };
  return moduleOf(program, clock, build, {
    version: isLater ? (schedule.isCanary ? CANARY : 2) : undefined,
    hasIndex: (name) =>
      !features.has("other indexes") ||
      new Rng(seed, `${name} in ${isShared ? isLater : nowUs}`).chance(600_000),
    onMigrate(key) {
      // This stands for a bug that a later leader may not have. The first dry run misses it, but a later one halts the rollout.
      // So it ends with the other faults.
      const isOver = time.nowUs >= 1000 * schedule.durationMs;
      const isAtRisk = features.has("failing migrations") && key === FRAGILE && !isOver;
      if (isAtRisk && (runs += 1) > program.tables.length && luck.chance(400_000))
        throw new Error("a bug");
    },
  });
}

/** Returns how long all members have the first build, so that later indexes meet rows. */
export function firstBuildMs({ durationMs }: Schedule): number {
  return Math.floor(durationMs / 10);
}

/** Returns from when on the builds of the deployed version differ. By then, that version is usually active. */
export function lateBuildsMs({ durationMs }: Schedule): number {
  return Math.floor(durationMs * 0.8);
}

/** Asks the table of a query or a client. Resolves with `null` if it lacks the index. */
export async function ask(
  rows: object,
  question: Question,
  ...options: [options?: object]
): Promise<Answer | null> {
  const [reader, { name, equal, range }] = [readerIn(rows, question), question];
  if (reader === undefined) return null;
  if (range === undefined) return { found: await reader.get(...equal, ...options) };
  const page = await reader.range(name === undefined ? range : { ...range, equal }, ...options);
  return { page: { ...page, entries: page.entries.map(({ key, value }) => ({ key, value })) } };
}

/** Carries out one part of a command, and returns what it has read. The checks run it on the rows of the model. */
export function carryOut(program: Program, build: Build, rows: Rows, id: string, act: Act) {
  if ("equal" in act) return readerIn(rows, act)?.get(...act.equal) ?? null;
  const own = program.table(act.table);
  if ("swap" in act) {
    const found = act.swap.map((key) => rows.get(key));
    for (const [key, row] of swapped(own, act.swap, found, id)) rows.set(key, row);
  } else if (act.row === undefined) rows.delete(act.key);
  else rows.set(act.key, created(own, build, act.row), { ttlMs: act.ttlMs });
  return null;
}

/** Returns the writes with which rows swap their first field, if all exist. */
export function swapped(own: Table, keys: readonly string[], rows: readonly unknown[], id: string) {
  const [name = ""] = own.fields.keys();
  if (!rows.every(isRow)) return [];
  return rows.map(
    (row, at) =>
      [keys[at] ?? "", changed(own, row, id, { [name]: rows.at(at - 1)?.[name] })] as const,
  );
}

function definitionOf(own: Table, build: Build, { hasIndex, onMigrate }: Extras): TableDefinition {
  const validate = (value: unknown) => ({ value: parsed(own, build, value) });
  let made = own.hasSchema ? table({ "~standard": { version: 1, validate } }) : table();
  for (const { name, kind, fields } of own.indexes)
    if (hasIndex?.(name) !== false)
      made = (made[kind] as (...all: string[]) => typeof made)(name, ...fields);
  for (const [at, run] of own.migrations.slice(0, levelOf(own, build)).entries())
    made = made.migrate(`step-${at}`, (value: Row, key) => {
      if (at === own.first) onMigrate?.(key);
      return isRow(value) ? run(value) : value;
    });
  return made.storedAs(own.storedName);
}

function readerIn(rows: object, act: Act): Reader | undefined {
  const name = "name" in act ? act.name : undefined;
  return (name === undefined ? rows : Reflect.get(rows, name)) as Reader | undefined;
}
