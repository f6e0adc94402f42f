/** The view of the cluster. Its elements are in `index.html`. */

import type { DashboardState } from "../state.ts";
import { ask, repeat } from "./connection.ts";
import { find, findAs, setText } from "./dom.ts";
import { showLoad } from "./load.ts";
import { showLocks } from "./locks.ts";
import { showMembers } from "./members.ts";
import { showNotes, showSummary } from "./summary.ts";
import { showTwoPhase } from "./two-phase.ts";

/** Interval at which the state is read. On a local cluster, the user wants to see the effect of each click at once. */
const INTERVAL_MS = { local: 500, other: 1000 };

/** Timeout of a request for the state. The server answers from memory, but its first answer waits two or three seconds for the members. */
const TIMEOUT_MS = 5000;

const period = findAs(HTMLSelectElement, "#period");

let latest: DashboardState | undefined;

/** Shows each new state. Returns a function that stops the updates. */
export function followCluster(): () => void {
  find("#cluster").hidden = latest === undefined;
  const stop = repeat(async (signal) => {
    const state = await ask("state", {}, signal, TIMEOUT_MS).catch(() => undefined);
    if (signal.aborted) return 0;
    find("#cluster").classList.toggle("stale", state === undefined);
    if (state !== undefined) show(state);
    return isLocal(state) ? INTERVAL_MS.local : INTERVAL_MS.other;
  });
  return () => {
    stop();
    find("#cluster").hidden = true;
  };
}

function isLocal(state: DashboardState | undefined): boolean {
  return state?.members.some(({ control }) => control !== undefined) === true;
}

function show(state: DashboardState): void {
  // The first state selects the period: on a local cluster, the user wants to see each election.
  if (latest === undefined) period.value = isLocal(state) ? "1" : "5";
  latest = state;
  const shown = { ...state, timelineMs: Number(period.value) * 60_000 };
  find("#cluster").hidden = false;
  showSummary(shown);
  showMembers(shown);
  showLoad(shown);
  showStateMachine(shown);
  showNotes(shown);
}

/** Shows the parts of the key-value store, or only the name of another state machine. */
function showStateMachine(state: DashboardState): void {
  const { name, isStore = false } = state.stateMachine ?? {};
  const isOther = !isStore && name !== undefined;
  setText(find("#state-machine"), isOther ? `State machine: ${name}` : "");
  find("header nav").hidden = isOther;
  find("#locks").hidden = !isStore;
  if (!isStore) return;
  showLocks(state);
  showTwoPhase(state);
}

period.addEventListener("change", () => {
  if (latest !== undefined) show(latest);
});
