/** The transactions of two-phase commit that wait for a source. The section is hidden if there are none. */

import type { DashboardState, UnfinishedTransaction } from "../state.ts";
import { duration, find, make, Rows, setText } from "./dom.ts";

const rows = new Rows<UnfinishedTransaction>(
  find("#two-phase ul"),
  ({ id }) => id,
  ({ id, name }) => {
    const state = make("span");
    return {
      element: make("li", "", make("strong", "", name), state, make("small", "", id)),
      update({ ageMs, pending }) {
        setText(state, `decided ${duration(ageMs)} ago, waits for ${pending.join(", ")}`);
      },
    };
  },
);

export function showTwoPhase({ twoPhase }: DashboardState): void {
  const { transactions = [], isPartial = false } = twoPhase ?? {};
  find("#two-phase").hidden = transactions.length === 0;
  rows.show(transactions);
  const more = isPartial ? "There are more. List them with quorate two-phase." : "";
  setText(find("#two-phase .empty"), more);
}
