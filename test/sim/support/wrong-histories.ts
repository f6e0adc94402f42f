/** Histories that are impossible for a correct store. Every checker must refuse them. */

import type { Operation } from "../../../sim/simulator/history/history.ts";
import { answered, nothing, unanswered } from "./histories.ts";

const key = "k";
const put = (value: string) => ({ op: "put", key, value }) as const;
const get = { op: "get", key } as const;
const a = { value: "a", index: 1 };
const b = { value: "b", index: 2 };

export interface WrongHistory {
  readonly name: string;
  readonly history: readonly Operation[];
}

/** All results have a plausible index, like those of a store with this bug. */
export const wrongHistories: readonly WrongHistory[] = [
  {
    name: "a stale read: an old value after a newer one was acknowledged",
    history: [
      answered("c1", put("a"), [1, 2], { previous: nothing, index: 1 }),
      answered("c1", put("b"), [3, 4], { previous: a, index: 2 }),
      answered("c2", get, [5, 6], { previous: a, index: 1 }),
    ],
  },
  {
    name: "a lost update: two increments that both found no value",
    history: [
      answered("c1", { op: "increment", key, value: 1 }, [1, 3], { previous: nothing, index: 1 }),
      answered("c2", { op: "increment", key, value: 1 }, [2, 4], { previous: nothing, index: 2 }),
    ],
  },
  {
    name: "a lost update: two compare-and-sets that both replaced the same value",
    history: [
      answered("c1", put("a"), [1, 2], { previous: nothing, index: 1 }),
      ...["x", "y"].map((value, at) =>
        answered(
          `c${at}`,
          { op: "cas", key, expected: { type: "value", value: "a" }, value },
          [3, 4],
          { index: at + 2 },
        ),
      ),
    ],
  },
  {
    name: "a lost write: an acknowledged value is missing",
    history: [
      answered("c1", put("a"), [1, 2], { previous: nothing, index: 1 }),
      answered("c2", get, [3, 4], { previous: nothing, index: 1 }),
    ],
  },
  {
    name: "a duplicated append: acknowledged once, but present twice",
    history: [
      answered("c1", { op: "append", key, value: "a" }, [1, 2], { previous: nothing, index: 1 }),
      answered("c2", get, [3, 4], { previous: { value: "aa", index: 2 }, index: 2 }),
    ],
  },
  {
    name: "a failed write that is visible",
    history: [
      answered("c1", put("a"), [1, 2], { status: "rejected" }),
      answered("c2", get, [3, 4], { previous: a, index: 1 }),
    ],
  },
  {
    name: "a read from the future: a value that is written only later",
    history: [
      answered("c2", get, [1, 2], { previous: a, index: 1 }),
      answered("c1", put("a"), [3, 4], { previous: nothing, index: 1 }),
    ],
  },
  {
    name: "a read that goes back: one read sees a concurrent write, a later one does not",
    history: [
      answered("c1", put("a"), [1, 2], { previous: nothing, index: 1 }),
      answered("c1", put("b"), [3, 20], { previous: a, index: 2 }),
      answered("c2", get, [5, 6], { previous: b, index: 2 }),
      answered("c2", get, [7, 8], { previous: a, index: 1 }),
    ],
  },
  {
    name: "a compare-and-set that succeeded although the value was different",
    history: [
      answered("c1", put("a"), [1, 2], { previous: nothing, index: 1 }),
      answered(
        "c1",
        { op: "cas", key, expected: { type: "value", value: "b" }, value: "c" },
        [3, 4],
        { index: 2 },
      ),
    ],
  },
  {
    name: "a compare-and-set that reported a mismatch although the value was equal",
    history: [
      answered("c1", put("a"), [1, 2], { previous: nothing, index: 1 }),
      answered(
        "c1",
        { op: "cas", key, expected: { type: "value", value: "a" }, value: "c" },
        [3, 4],
        { status: "mismatch", previous: a, index: 2 },
      ),
    ],
  },
  {
    name: "a deleted key that exists again",
    history: [
      answered("c1", put("a"), [1, 2], { previous: nothing, index: 1 }),
      answered("c1", { op: "delete", key }, [3, 4], { previous: a, index: 2 }),
      answered("c2", get, [5, 6], { previous: a, index: 2 }),
    ],
  },
  {
    name: "an unknown write that was visible and has disappeared",
    history: [
      answered("c1", put("a"), [1, 2], { previous: nothing, index: 1 }),
      unanswered("c3", put("b"), 3),
      answered("c2", get, [4, 5], { previous: b, index: 2 }),
      answered("c2", get, [6, 7], { previous: a, index: 2 }),
    ],
  },
];
