/** The suite for state machines, without its wait of one second. */

import type { ConformanceCase } from "../../src/raft/conformance/cases.ts";
import { stateMachineConformance } from "../../src/raft/conformance/state-machine.ts";
import type { StateMachineFixture } from "../../src/raft/conformance/state-machine.ts";

/** Like `stateMachineConformance`, but waits only 2 ms. That finds every use of a clock that has milliseconds, as those of JavaScript do. */
export const quickConformance: typeof stateMachineConformance = (fixture, seeds) =>
  stateMachineConformance(fixture, seeds).map(withShortWaits);

/** Returns each case twice: with the first two histories for the fast tier, and with the other eight for the slow tier. */
export function conformanceInTiers<Result, Query, Answer>(
  fixture: Required<
    Pick<StateMachineFixture<Result, Query, Answer>, "create" | "commands" | "queries">
  >,
): (ConformanceCase & { readonly isSlow: boolean })[] {
  const later = {
    ...fixture,
    commands: (seed: number) => fixture.commands(seed + 2),
    queries: (seed: number) => fixture.queries(seed + 2),
  };
  return [
    ...quickConformance(fixture, 2).map((each) => ({ ...each, isSlow: false })),
    ...quickConformance(later, 8).map((each) => ({ ...each, isSlow: true })),
  ];
}

function withShortWaits({ name, run }: ConformanceCase): ConformanceCase {
  return {
    name,
    run() {
      // oxlint-disable-next-line typescript/unbound-method
      const { wait } = Atomics;
      Object.assign(Atomics, { wait: (cells: Int32Array) => wait(cells, 0, 0, 2) });
      return run().finally(() => Object.assign(Atomics, { wait }));
    },
  };
}
