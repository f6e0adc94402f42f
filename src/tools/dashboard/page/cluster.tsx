/** The view of the cluster. */

import { render } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { DashboardState } from "../state.ts";
import { ask, partOf, repeat } from "./connection.tsx";
import { Details } from "./details.tsx";
import { Load } from "./load.tsx";
import { Members } from "./members.tsx";
import { Summary } from "./summary.tsx";

/** Interval at which the state is read. On a local cluster, the user wants to see the effect of each click at once. */
const INTERVAL_MS = { local: 500, other: 1000 };

/** Timeout of a request for the state. The server answers from memory, but its first answer waits two or three seconds for the members. */
const TIMEOUT_MS = 5000;

/** The last state and the period of the timeline. They stay while another view is open. */
let last: { state?: DashboardState; minutes?: number; isStale?: boolean } = {};

export function Cluster() {
  const [{ state, minutes = 0, isStale }, setShown] = useState(last);
  const show = (news: typeof last): void => setShown((last = { ...last, ...news }));
  const read = async (signal: AbortSignal): Promise<number> => {
    const next = await ask("state", {}, signal, TIMEOUT_MS).catch(() => undefined);
    if (signal.aborted) return 0;
    const isLocal = next?.members.some(({ control }) => control !== undefined) === true;
    if (next === undefined) show({ isStale: true });
    else {
      // The first state selects the period: on a local cluster, the user wants to see each election.
      show({ state: next, minutes: last.minutes ?? (isLocal ? 1 : 5), isStale: false });
      showStateMachine(next);
    }
    return isLocal ? INTERVAL_MS.local : INTERVAL_MS.other;
  };
  useEffect(() => repeat(read), []);
  if (state === undefined) return null;
  const shown = { ...state, timelineMs: minutes * 60_000 };
  return (
    <div id="cluster" class={isStale ? "stale" : ""}>
      <Summary {...shown} />
      <Members state={shown} onPeriod={(chosen) => show({ minutes: chosen })} />
      <Load {...shown} />
      <Details {...shown} />
    </div>
  );
}

/** Shows the name of another state machine instead of the views of the key-value store. */
function showStateMachine({ stateMachine }: DashboardState): void {
  const isOther = stateMachine?.isStore !== true && stateMachine?.name !== undefined;
  render(isOther && `State machine: ${stateMachine.name}`, partOf("#state-machine"));
  partOf("header nav").hidden = isOther;
}
