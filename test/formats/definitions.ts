/**
 * The program whose data the recordings of `replicate` hold. Recordings never change, so neither may these commands.
 *
 * The recorder also runs it with earlier builds. So this file imports no code of quorate.
 */

import type { CommandInfo, Refusal } from "../../src/raft/index.ts";

/** Returns a value of each type that can be stored. */
export function eachValue(): Record<string, unknown> {
  return {
    text: "grüße\t\n😀",
    numbers: [0, -0, -1.5, 2 ** 53, Infinity, -Infinity, NaN],
    others: [true, false, null, undefined],
    bigint: -(2n ** 70n),
    date: new Date(Date.UTC(2030, 0, 15)),
    map: new Map<unknown, unknown>([
      ["b", new Date(1)],
      [1, new Set([2n])],
    ]),
    set: new Set(["z", "a"]),
    bytes: Uint8Array.of(0, 255),
    buffer: Buffer.from("buffer"),
    bare: Object.assign(Object.create(null) as object, { a: 1 }),
    tags: { $Date: "no date", $$Set: [1] },
    proto: JSON.parse('{"__proto__":{"a":1}}') as unknown,
  };
}

interface Shared {
  count: number;
  self?: Shared;
}

export interface Archive {
  values: Record<string, unknown>;
  /** `left` and `right` are one object, which contains itself. */
  shared: { left?: Shared; right?: Shared; holes?: unknown[]; frozen?: object };
  total: number;
  /** The number of the last `add`, as a fencing token. */
  fence: number;
  /** The recording of the preview adds this field without a new version. */
  late: string;
}

/** The number of calls of `add` that share a batch. */
export const BATCH = 50;

/** Returns both versions of the definition "archive". `Refused` is the class `Refusal` of the build that runs them. */
export function archives(Refused: typeof Refusal) {
  const commands = {
    put(state: Archive, [key, value]: [string, unknown]): unknown {
      return (state.values[key] = value);
    },
    add(state: Archive, amount: number, { index }: CommandInfo): number {
      state.total += amount;
      return (state.fence = index);
    },
    share({ shared }: Archive): void {
      const one: Shared = { count: 0 };
      one.self = one;
      const holes = Object.assign([], { 2: "third" });
      Object.assign(shared, { left: one, right: one, holes, frozen: Object.freeze({ a: 1 }) });
    },
    /** Counts through one path, and reads through the others. */
    touch({ shared: { left, right } }: Archive): unknown[] {
      if (left) left.count += 1;
      return [right?.count, right?.self?.count];
    },
    refuse(state: Archive): never {
      throw new Refused("SOLD_OUT", { total: state.total, since: new Date(5) });
    },
    /** In 0.4.0 and before, the change before the exception stays. */
    crash(state: Archive): never {
      state.total += 1000;
      throw new TypeError("the command has a bug");
    },
  };
  const initial: Archive = { values: {}, shared: {}, total: 0, fence: 0, late: "added" };
  const first = { name: "archive", initial, commands };
  const second = {
    name: "archive",
    version: 2,
    previous: first,
    initial: { ...initial, totalAtSwitch: -1 },
    upgrade: (state: Archive) => ({ ...state, totalAtSwitch: state.total }),
    commands,
  };
  return { first, second };
}

type Run = (state: Archive, input: unknown, info: CommandInfo) => unknown;

/** Returns the function `apply` of the preview, whose commands are `[name, input]`. */
export function applyOf(commands: object) {
  return (state: Archive, [name, input]: [string, unknown?], info: CommandInfo): unknown =>
    (Reflect.get(commands, name) as Run)(state, input, info);
}

export class Money {
  cents: number;

  constructor(cents: number) {
    this.cents = cents;
  }
}

/** A definition with two faults that 0.4.0 lets into the log. */
export const faulty = {
  name: "faulty",
  initial: { total: 0, price: undefined as unknown },
  commands: {
    add: (state: { total: number }, amount: number) => (state.total += amount),
    /** No snapshot can hold the result. */
    setPrice: (state: { price: unknown }, cents: number) => void (state.price = new Money(cents)),
    /** Repairs the state after `setPrice`. */
    flattenPrice: (state: { price: unknown }) =>
      void (state.price = { cents: (state.price as Money).cents }),
    crash(state: { total: number }): never {
      state.total += 1000;
      throw new TypeError("the command has a bug");
    },
  },
};
