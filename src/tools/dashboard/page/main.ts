/** Shows each new state of the cluster. */

import type { DashboardState } from "../state.ts";
import { follow } from "./connection.ts";
import { find, findAs, setText } from "./dom.ts";
import { showKeys } from "./keys.ts";
import { showLoad } from "./load.ts";
import { showLocks } from "./locks.ts";
import { showMembers } from "./members.ts";
import { showQueues } from "./queues.ts";
import { showNotes, showSummary } from "./summary.ts";
import { showTwoPhase } from "./two-phase.ts";

const connection = find("#connection");
const period = findAs(HTMLSelectElement, "#period");

let latest: DashboardState | undefined;

function show(state: DashboardState): void {
  // The first state selects the period: on a local cluster, the user wants to see each election.
  const isLocal = state.members.some(({ control }) => control !== undefined);
  if (latest === undefined) period.value = isLocal ? "1" : "5";
  latest = state;
  const shown = { ...state, timelineMs: Number(period.value) * 60_000 };
  showSummary(shown);
  showMembers(shown);
  showLoad(shown);
  showStateMachine(shown);
  showNotes(shown);
}

/** Shows the content of the key-value store, or only the name of another state machine. */
function showStateMachine(state: DashboardState): void {
  const { name, isStore = false } = state.stateMachine ?? {};
  setText(find("#state-machine"), isStore || name === undefined ? "" : `State machine: ${name}`);
  for (const section of ["#keys", "#locks", "#queues"]) find(section).hidden = !isStore;
  if (!isStore) return;
  showKeys(state);
  showLocks(state);
  showQueues(state);
  showTwoPhase(state);
}

period.addEventListener("change", () => {
  if (latest !== undefined) show(latest);
});

follow(
  (state) => {
    document.body.className = "live";
    setText(connection, state.allowsChanges ? "Live" : "Live, read-only");
    show(state);
  },
  () => {
    document.body.className = "lost";
    setText(
      connection,
      "Not connected, trying again. If quorate was restarted, open the link that it has printed.",
    );
  },
);
