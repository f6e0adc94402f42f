/** A machine with one table, in builds that have different indexes. Its commands and queries do what their arguments say. */

import type { Clock } from "../../../../../src/raft/interfaces/clock.ts";
import { pause } from "../../../../../src/raft/util/scope.ts";
import type {
  IndexRangeOptions,
  IndexRanges,
  IndexValue,
  Row,
} from "../../../../../src/store/protocol/index-types.ts";
import type { IndexDefinition } from "../../../../../src/store/protocol/indexes.ts";
import { defineMachine, table } from "../../../../../src/store/protocol/define-machine.ts";
import type {
  CommandTable,
  Machine,
  TableDefinition,
} from "../../../../../src/store/protocol/define-machine.ts";
import type { RangePage } from "../../../../../src/store/protocol/ranges.ts";
import { isDeployed } from "../../../schedule/deployment.ts";
import type { Schedule } from "../../../schedule/schedule.ts";
import { Rng } from "../../../util/random.ts";

export const GUEST_PREFIX = "hotel/guests/";

/** Commands write their receipts to several keys, so that they can share an entry. */
export const RECEIPT_PREFIX = "hotel/receipts/";

/** The keys of the guests. The last two have another order in UTF-8. */
export const KEYS: readonly string[] = ["a", "a/", "aa", "b", "c", "d", "e", "f", "😀", "\uffff"];

/** Only commands that obey its count put guests into this room. */
export const SUITE = "suite";
export const SUITE_BEDS = 2;

export const INDEXES: readonly IndexDefinition[] = [
  { name: "byCard", kind: "unique", fields: ["card"] },
  { name: "byBed", kind: "unique", fields: ["room", "bed"] },
  { name: "byRoom", kind: "index", fields: ["room", "card"] },
  { name: "perRoom", kind: "count", fields: ["room"] },
  { name: "total", kind: "count", fields: [] },
];

/** `id` names the call that has written the row. */
export type Guest = { id: string } & {
  [Field in "card" | "room" | "bed"]?: IndexValue | null | undefined;
};

/** Asks for a page if it has a `range`, and otherwise for a unique row or a count. */
export interface Question {
  readonly name: string;
  readonly equal: readonly IndexValue[];
  readonly range?: Omit<IndexRangeOptions, "equal">;
  /** The last row of the page whose cursor is in `range`. */
  readonly last?: Row<Guest> | undefined;
}

export interface Answer {
  readonly found?: unknown;
  readonly page?: RangePage<Row<Guest>>;
}

/** One part of a command. With the index `name`, it only writes its guest if the suite has room. */
export type Act =
  | Question
  | { readonly swap: readonly string[] }
  | {
      readonly key: string;
      readonly guest?: Guest;
      readonly ttlMs?: number | undefined;
      readonly name?: string;
    };

/** The parts that a command has carried out, and what it has read. */
export interface Receipt {
  readonly id: string;
  readonly acts: readonly Act[];
  readonly found: readonly unknown[];
}

export type Guests = Pick<CommandTable<Guest>, "get" | "set" | "delete">;

type Index = IndexRanges<Guest, readonly IndexValue[], [options?: object]> & {
  get(...values: readonly unknown[]): unknown;
};

/** Returns the build with these indexes. Its queries wait with `clock`. */
export function hotelOf(clock: Clock, indexes: readonly IndexDefinition[], version?: number) {
  return defineMachine("hotel", {
    version,
    tables: { guests: guestsWith(indexes), receipts: table<object>() },
    commands: {
      act({ guests, receipts }, id: string, all: unknown) {
        const acts = (all as Act[]).filter((act) => !("name" in act) || indexIn(guests, act.name));
        const found = acts.map((act) => carryOut(guests, id, act) ?? null);
        receipts.set(id.slice(-1), { id, acts, found });
      },
    },
    queries: {
      /** A service can run a synchronous query by itself. */
      get({ guests }, question: unknown) {
        const { name, equal } = question as Question;
        const index = indexIn(guests, name);
        return index && { found: index.get(...equal) };
      },
      /** Waits between the questions, so that the member applies other entries. */
      async ask({ guests }, questions: unknown, pauseMs: number) {
        const answers: (Answer | null)[] = [];
        for (const question of questions as Question[]) {
          answers.push((await ask(guests, question)) ?? null);
          await pause(clock, pauseMs);
        }
        return answers;
      },
    },
  });
}

/**
 * Returns the machine of a member that starts now, if the run needs one. The first build lacks some indexes. A later restart adds some, and
 * rolls others back. The deployment brings a version that adds and drops some. Its late builds add dropped ones again.
 */
export function hotelFor(schedule: Schedule, clock: Clock, nowUs: number): Machine | undefined {
  if (!schedule.operations.some(({ type }) => type === "index")) return undefined;
  const some = (build: string, ppm: number): readonly IndexDefinition[] => {
    const rng = new Rng(schedule.seed, `indexes of the ${build} build`);
    return INDEXES.filter(() => rng.chance(ppm));
  };
  const build = nowUs < 1000 * lateBuildsMs(schedule) ? "deployed" : `${nowUs}`;
  if (isDeployed(schedule, nowUs)) return hotelOf(clock, some(build, 600_000), 2);
  const isFirst = nowUs < 1000 * firstBuildMs(schedule);
  return hotelOf(clock, isFirst ? some("first", 400_000) : some(`${nowUs}`, 700_000));
}

/** Returns how long all members have the first build, so that later indexes meet rows. */
export function firstBuildMs({ durationMs }: Schedule): number {
  return Math.floor(durationMs / 10);
}

/** Returns from when on the builds of the deployed version differ. By then, that version is usually in force. */
export function lateBuildsMs({ durationMs }: Schedule): number {
  return Math.floor(durationMs * 0.8);
}

/** Asks the table of a query or a client. Resolves with `undefined` if it lacks the index. */
export async function ask(
  guests: object,
  { name, equal, range }: Question,
  ...options: [options?: object]
): Promise<Answer | undefined> {
  const index = indexIn(guests, name);
  if (index === undefined) return undefined;
  if (range === undefined) return { found: await index.get(...equal, ...options) };
  return { page: await index.range({ ...range, equal }, ...options) };
}

/** Carries out one part of a command, and returns what it has read through an index. The checks run it on a table without entries. */
export function carryOut(guests: Guests, id: string, act: Act): unknown {
  if ("equal" in act) return indexIn(guests, act.name)?.get(...act.equal);
  if ("swap" in act) {
    const rows = act.swap.map((key) => guests.get(key));
    for (const [key, guest] of swapped(act.swap, rows, id)) guests.set(key, guest);
    return undefined;
  }
  const { key, guest, ttlMs, name } = act;
  const count = indexIn(guests, name)?.get(SUITE);
  if (guest === undefined) guests.delete(key);
  else if (Number(count ?? 0) < SUITE_BEDS) guests.set(key, guest, { ttlMs });
  return count;
}

/** Returns the writes with which two guests swap their cards, if both exist. */
export function swapped(
  keys: readonly string[],
  rows: readonly (Guest | undefined)[],
  id: string,
): readonly (readonly [string, Guest])[] {
  if (rows.some((row) => row?.id === undefined)) return [];
  return keys.map((key, at) => [key, { ...rows[at], id, card: rows[1 - at]?.card }]);
}

function guestsWith(indexes: readonly IndexDefinition[]): TableDefinition<Guest> {
  return { ...table<Guest>(), indexes };
}

function indexIn(guests: object, name = ""): Index | undefined {
  return Reflect.get(guests, name) as Index | undefined;
}
