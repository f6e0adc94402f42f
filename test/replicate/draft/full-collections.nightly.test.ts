/** V8 refuses to add to a very large `Map` or `Set`. A command must fail before its patch meets that limit. */

import { expect, test } from "vitest";
import { Draft } from "../../../src/replicate/draft/draft.ts";

test("a command fails if a collection would exceed 8,388,608 entries", () => {
  const state = { seen: new Set<number>() };
  for (let id = 0; id < 2 ** 23; id += 1) state.seen.add(id);
  const run = (command: (draft: typeof state) => unknown) => () =>
    new Draft(state).run((draft) => void command(draft as typeof state));

  expect(run(({ seen }) => seen.add(-1))).toThrow("state.seen has more than 8388608 entries");
  expect(run(({ seen }) => [seen.add(-1), seen.delete(0)])).not.toThrow();

  state.seen.add(-1).add(-2);
  expect(run(({ seen }) => seen.delete(0))).not.toThrow();
  expect(run((draft) => Object.assign(draft, { more: state.seen }))).toThrow(
    "state.more has more than 8388608 entries",
  );
});
