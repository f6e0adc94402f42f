/** The suite for state machines, without its wait of one second. */

import type { ConformanceCase } from "../../src/raft/conformance/cases.ts";
import { stateMachineConformance } from "../../src/raft/conformance/state-machine.ts";

/** Like `stateMachineConformance`, but waits only 2 ms. That finds every use of a clock that has milliseconds, as those of JavaScript do. */
export const quickConformance: typeof stateMachineConformance = (fixture, seeds) =>
  stateMachineConformance(fixture, seeds).map(withShortWaits);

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
