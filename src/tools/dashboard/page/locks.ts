/** The locks with their holders and the processes that wait. */

import type { DashboardState, LockHolder, LockState } from "../state.ts";
import { duration, find, make, Rows, setText } from "./dom.ts";

const rows = new Rows<LockState>(
  find("#locks ul"),
  ({ name }) => name,
  ({ name }) => {
    const [holding, queue] = [make("span"), make("small")];
    return {
      element: make("li", "", make("strong", "", name), holding, queue),
      update({ holders, isShared, waiters, waiting }) {
        const verb = isShared ? "shared by" : "held by";
        setText(holding, `${verb} ${holders.map(textOf).join(", ")}`);
        const more = waiting > waiters.length ? `, and ${waiting - waiters.length} more` : "";
        const names = waiters.map(textOf).join(", ");
        setText(queue, waiting === 0 ? "" : `${waiting} waiting: ${names}${more}`);
      },
    };
  },
);

export function showLocks({ locks }: DashboardState): void {
  rows.show(locks?.locks ?? []);
  const empty =
    locks?.locks.length === 0 ? "No lock is held. Programs take one with client.lock(name)." : "";
  const text = locks?.isPartial === true ? "There are more. List them with quorate locks." : empty;
  setText(find("#locks .empty"), locks === undefined ? "Not read yet." : text);
}

function textOf({ durationMs, process }: LockHolder): string {
  return `${process} for ${duration(durationMs)}`;
}
