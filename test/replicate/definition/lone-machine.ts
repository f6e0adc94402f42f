/** The state machine of a definition without a node. It leads, and applies each entry at once. */

import { resultFrom } from "../../../src/replicate/definition/commands.ts";
import type { AnyDefinition } from "../../../src/replicate/definition/definition.ts";
import { stateMachineOf } from "../../../src/replicate/definition/json-state.ts";
import type { Runner } from "../../../src/raft/interfaces/hooks/runner.ts";
import type { Supervised } from "../../../src/raft/interfaces/hooks/supervised.ts";
import type { AppliedCommand } from "../../../src/raft/interfaces/state-machine.ts";
import { Lines } from "../../store/embed/members.ts";
import { ManualTimers } from "../../support/manual-clock.ts";

export function loneMachine(definition: object, maxBytes = 2 ** 20) {
  const [defined, logger] = [stateMachineOf(definition as AnyDefinition), new Lines()];
  const { supervised, runner } = defined.raftHooks as { supervised: Supervised; runner: Runner };
  const log: AppliedCommand[] = [];
  supervised.start({
    id: "n1/a",
    logger,
    clock: new ManualTimers(),
    watermark: undefined,
    logAtStart: { index: 0, term: 0 },
    savedIndex: () => 0,
    leader: () => "n1/a",
    compare: () => true,
  });
  /** Runs a payload, and returns its encoded result. */
  const run = (payload: Uint8Array): string => {
    const from = log.length;
    const open = runner.begin(payload, { index: from + 1, term: 1, time: 0, maxBytes });
    for (const each of open.step() ?? [])
      log.push({ index: log.length + 1, term: 1, time: 0, payload: each });
    open.end(log.length);
    return (defined.apply(log.slice(from)) as string[]).at(-1) as string;
  };
  run(
    supervised.decide({ term: 1, time: 0, formatVersion: 1 }, { all: [] } as never) as Uint8Array,
  );
  const propose = (name: string, input?: unknown): unknown =>
    resultFrom(run(Buffer.from(defined.machine.parse(name, input))));
  return { ...defined, logger, log, run, propose };
}

/** Like `loneMachine`, with the only command `change`. */
export function member<State extends object>(
  initial: State,
  change: (state: State) => unknown = () => 0,
) {
  const lone = loneMachine({ name: "test", initial, commands: { change } });
  return {
    ...lone,
    change: () => lone.propose("change"),
    read: (select?: (state: State) => unknown) => lone.query(select),
    /** Returns the size in bytes of the last entry. */
    lastBytes: () => lone.log.at(-1)?.payload.length,
  };
}
