/**
 * The worlds that were reached, each as a row of numbers, so that tens of millions fit into memory.
 *
 * A situation is a world without its messages and its budget. Of two worlds in the same situation, the one with more messages
 * and a higher budget can do everything that the other one can do, so only this one has to be explored.
 */

import { covers } from "./budget.ts";
import type { Interned } from "./interner.ts";
import type { Site } from "./sites.ts";
import type { World } from "./world.ts";
import type { Past } from "./world-properties.ts";

/** The number of the world before a world, and the position of the world in the results of `Worlds.after`. */
export interface Origin {
  readonly parent: number;
  readonly position: number;
}

/** A world with other names for its servers. */
interface Renamed {
  readonly naming: number;
  /** In the order of the new names. */
  readonly sites: readonly Site[];
  readonly past: number;
  readonly left: number;
}

/** The columns of a row, before those for the sites. */
const [PAST, LEFT, PARENT, POSITION, NAMING, NEXT, SITES] = [0, 1, 2, 3, 4, 5, 6];
/** Special values in the column NEXT: this is the last row of its situation; another world can do more. */
const [LAST, SURPASSED] = [-1, -2];

export class Visited {
  /** Number of worlds. */
  count = 0;
  /** Number of different situations. */
  situations = 0;
  readonly #orders: readonly (readonly number[])[];
  readonly #width: number;
  #rows = new Int32Array(2 ** 16);
  /** A hash table of situations with two numbers per place: the hash, and the number of the first row plus 1. */
  #table = new Int32Array(2 ** 12);
  readonly #sites: Site[] = [];
  readonly #pasts = new Map<number, Interned<Past>>();

  /** `orders`: for each naming, the positions of the servers that are then called n1, n2 and so on. */
  constructor(orders: readonly (readonly number[])[]) {
    this.#orders = orders;
    this.#width = SITES + (orders[0]?.length ?? 0);
  }

  /** Adds a world. Returns `false` if it cannot lead to anything new, because another one can do at least as much. */
  add(world: World, { parent, position }: Origin): boolean {
    const renamed = this.#withLowestNumbers(world);
    const hash = hashOf(renamed);
    const place = this.#find(renamed, hash);
    let first = this.#rowAt(place);
    const isNew = first === LAST;
    let previous = LAST;
    for (let row = first; row !== LAST;) {
      const next = this.#get(row, NEXT);
      const other = this.#renamedRow(row);
      if (surpasses(other, renamed)) return false;
      if (!surpasses(renamed, other)) {
        previous = row;
      } else {
        this.#set(row, NEXT, SURPASSED);
        if (previous === LAST) first = next;
        else this.#set(previous, NEXT, next);
      }
      row = next;
    }
    const row = this.#append(world);
    this.#set(row, PARENT, parent);
    this.#set(row, POSITION, position);
    this.#set(row, NAMING, renamed.naming);
    this.#set(row, NEXT, first);
    this.#table[place] = hash;
    this.#table[place + 1] = row + 1;
    if (isNew) this.#countSituation();
    return true;
  }

  isSurpassed(number: number): boolean {
    return this.#get(number, NEXT) === SURPASSED;
  }

  get(number: number): World {
    const past = this.#pasts.get(this.#get(number, PAST));
    if (past === undefined) throw new RangeError(`there is no world ${number}`);
    const sites = this.#orders[0]?.map((_, slot) => this.#siteAt(number, slot)) ?? [];
    return { sites, past, left: this.#get(number, LEFT) };
  }

  originOf(number: number): Origin {
    return { parent: this.#get(number, PARENT), position: this.#get(number, POSITION) };
  }

  #append({ sites, past, left }: World): number {
    const row = this.count;
    this.count += 1;
    if (this.count * this.#width > this.#rows.length) {
      const rows = new Int32Array(this.#rows.length * 2);
      rows.set(this.#rows);
      this.#rows = rows;
    }
    for (const [slot, site] of sites.entries()) {
      this.#sites[site.number] = site;
      this.#set(row, SITES + slot, site.number);
    }
    const number = numberIn(past, 0);
    this.#pasts.set(number, past);
    this.#set(row, PAST, number);
    this.#set(row, LEFT, left);
    return row;
  }

  /** Chooses the names so that all worlds that differ only in names are in the same situation. */
  #withLowestNumbers(world: World): Renamed {
    let best = this.#rename(world, 0);
    for (let naming = 1; naming < this.#orders.length; naming += 1) {
      const renamed = this.#rename(world, naming);
      if (isLower(renamed, best)) best = renamed;
    }
    return best;
  }

  #rename({ sites, past, left }: World, naming: number): Renamed {
    const order = this.#orders[naming] ?? [];
    const inOrder = naming === 0 ? sites : order.flatMap((slot) => sites[slot] ?? []);
    return { naming, sites: inOrder, past: numberIn(past, naming), left };
  }

  #renamedRow(row: number): Renamed {
    return this.#rename(this.get(row), this.#get(row, NAMING));
  }

  /** Returns the place of the situation in the table, or the free place for it. */
  #find(renamed: Renamed, hash: number): number {
    const mask = this.#table.length - 1;
    let place = (hash << 1) & mask;
    for (; this.#rowAt(place) !== LAST; place = (place + 2) & mask) {
      const isLike = this.#table[place] === hash;
      if (isLike && isSameSituation(this.#renamedRow(this.#rowAt(place)), renamed)) break;
    }
    return place;
  }

  #countSituation(): void {
    this.situations += 1;
    if (this.situations * 4 < this.#table.length) return;
    const old = this.#table;
    this.#table = new Int32Array(old.length * 2);
    const mask = this.#table.length - 1;
    for (let at = 0; at < old.length; at += 2) {
      const [hash = 0, row = 0] = old.subarray(at, at + 2);
      if (row === 0) continue;
      let place = (hash << 1) & mask;
      while (this.#rowAt(place) !== LAST) place = (place + 2) & mask;
      this.#table[place] = hash;
      this.#table[place + 1] = row;
    }
  }

  /** Returns the first row of the situation at this place of the table, or `LAST` if the place is free. */
  #rowAt(place: number): number {
    return (this.#table[place + 1] ?? 0) - 1;
  }

  #siteAt(row: number, slot: number): Site {
    const site = this.#sites[this.#get(row, SITES + slot)];
    if (site === undefined) throw new RangeError(`there is no world ${row}`);
    return site;
  }

  #get(row: number, column: number): number {
    return this.#rows[row * this.#width + column] ?? 0;
  }

  #set(row: number, column: number, value: number): void {
    this.#rows[row * this.#width + column] = value;
  }
}

function numberIn({ numbers }: Interned<unknown>, naming: number): number {
  return numbers[naming] ?? 0;
}

function hashOf({ sites, past, naming }: Renamed): number {
  let hash = past;
  for (const { member } of sites) {
    hash = Math.imul(hash ^ numberIn(member, naming), 0x9e3779b1);
    hash ^= hash >>> 15;
  }
  return hash;
}

function isLower(one: Renamed, other: Renamed): boolean {
  if (one.past !== other.past) return one.past < other.past;
  const at = one.sites.findIndex((_, slot) => memberAt(one, slot) !== memberAt(other, slot));
  return at >= 0 && memberAt(one, at) < memberAt(other, at);
}

function isSameSituation(one: Renamed, other: Renamed): boolean {
  return (
    one.past === other.past &&
    one.sites.every((_, slot) => memberAt(one, slot) === memberAt(other, slot))
  );
}

function memberAt({ sites, naming }: Renamed, slot: number): number {
  const site = sites[slot];
  return site === undefined ? 0 : numberIn(site.member, naming);
}

/** Whether `more` can do everything that `less` can do. Both are in the same situation. */
function surpasses(more: Renamed, less: Renamed): boolean {
  if (!covers(more.left, less.left)) return false;
  return less.sites.every((site, slot) => {
    const other = more.sites[slot];
    if (other === undefined || (other === site && more.naming === less.naming)) return true;
    return site.inbox.every((packet) =>
      other.inbox.some((each) => numberIn(each, more.naming) === numberIn(packet, less.naming)),
    );
  });
}
