/** The record with which `simulate` finds a read that changes the state. */

import { expect, test } from "vitest";
import { recordState } from "../../../sim/user-code/state-machine/state-record.ts";

function newState() {
  const row = { at: new Date(1), tags: new Set([{ n: 1 }]), bytes: Buffer.of(1), none: undefined };
  const state = { rows: new Map([["a", row]]), list: [{ n: 1 }, { n: 1 }], self: {}, odd: NaN };
  state.self = state;
  return { state, row };
}

test.each<[string, (parts: ReturnType<typeof newState>) => unknown]>([
  ["state.odd", ({ state }) => (state.odd = 0)],
  ["state.list[1].n", ({ state }) => Object.assign(state.list[1] ?? {}, { n: 2 })],
  ["state.list[0]", ({ state }) => Reflect.apply(Array.prototype.reverse, state.list, [])],
  ["state.list.length", ({ state }) => state.list.pop()],
  ["state.list", ({ state }) => Object.freeze(state.list)],
  ["state.rows", ({ state, row }) => state.rows.set("b", row)],
  ["state.rows", ({ state }) => state.rows.clear()],
  ["state.rows.get('a')", ({ row }) => Reflect.deleteProperty(row, "none")],
  ["state.rows.get('a').at", ({ row }) => row.at.setTime(2)],
  ["state.rows.get('a').bytes", ({ row }) => row.bytes.fill(2)],
  ["state.rows.get('a').tags", ({ row }) => row.tags.add({ n: 2 })],
  ["an item of state.rows.get('a').tags.n", ({ row }) => row.tags.forEach((tag) => (tag.n = 2))],
  [
    "state.Symbol(cache)",
    ({ state }) => Object.defineProperty(state, Symbol("cache"), { value: 1 }),
  ],
])("a change of %s is named (%#)", (path, change) => {
  const parts = newState();
  const changedPart = recordState(parts.state);
  expect(changedPart()).toBeUndefined();

  change(parts);

  expect(changedPart()).toBe(path);
});
