/** The view of the cluster. */

import { render } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { DashboardState } from "../state.ts";
import { ask, partOf, repeat, textOf } from "./connection.tsx";
import { Details } from "./details.tsx";
import { Load } from "./load.tsx";
import { Members } from "./members.tsx";
import { NoState, Summary } from "./summary.tsx";

/** Interval at which the state is read. On a local cluster, the user wants to see the effect of each click at once. */
const INTERVAL_MS = { local: 500, other: 1000 };

/** Timeout of a request for the state. The server answers from memory, but its first answer waits two or three seconds for the members. */
const TIMEOUT_MS = 5000;

/** The period of the timeline, which stays while another view is open. The state does not, because it would be out of date by then. */
let period: number | undefined;

export function Cluster() {
  const [state, setState] = useState<DashboardState>();
  const [problem, setProblem] = useState<string>();
  const [minutes = 0, setMinutes] = useState(period);
  const choose = (chosen: number): void => setMinutes((period = chosen));
  const read = async (signal: AbortSignal): Promise<number> => {
    const next = await ask("state", {}, signal, TIMEOUT_MS).catch(textOf);
    if (signal.aborted) return 0;
    if (typeof next === "string") {
      setProblem(next);
      return INTERVAL_MS.other;
    }
    const isLocal = next.members.some(({ control }) => control !== undefined);
    // The first state selects the period: on a local cluster, the user wants to see each election.
    choose(period ?? (isLocal ? 1 : 5));
    setState(next);
    setProblem(undefined);
    showStateMachine(next);
    return isLocal ? INTERVAL_MS.local : INTERVAL_MS.other;
  };
  useEffect(() => repeat(read), []);
  if (state === undefined) return problem === undefined ? null : <NoState problem={problem} />;
  const shown = { ...state, timelineMs: minutes * 60_000 };
  return (
    <div id="cluster">
      {problem === undefined ? (
        <Summary {...shown} />
      ) : (
        <NoState problem={problem} lastTime={state.time} />
      )}
      <div class={problem === undefined ? "" : "stale"}>
        <Members state={shown} onPeriod={choose} />
        <Load {...shown} />
        <Details {...shown} />
      </div>
    </div>
  );
}

/** Shows the name of another state machine instead of the views of the key-value store. */
function showStateMachine({ stateMachine }: DashboardState): void {
  const isOther = stateMachine?.isStore !== true && stateMachine?.name !== undefined;
  render(isOther && `State machine: ${stateMachine.name}`, partOf("#state-machine"));
  partOf("header nav").hidden = isOther;
}
