/** Lets `simulate` take the definition of `replicate`, with the same `propose` and `read`. */

import { messageOf } from "../../src/raft/errors.ts";
import type { StateMachine } from "../../src/raft/interfaces/state-machine.ts";
import {
  definitionRules,
  jsonCommand,
  machineOf,
  resultFrom,
} from "../../src/raft/json/definition.ts";
import type { Definition } from "../../src/raft/json/definition.ts";
import { toJson } from "../../src/raft/json/values.ts";
import type { NodeReadOptions } from "../../src/raft/node/call.ts";
import { anyFunction, isObject, throwIfInvalid } from "../../src/raft/util/check-options.ts";
import { silentLogger } from "../../src/raft/util/logging.ts";
import type { CustomOptions, SimulatedClient, SimulateOptions } from "./options.ts";

/** Options of `simulate` for the definition of `replicate`. In `invariant` and `atEnd`, `machine.query()` returns a copy of the state. */
export interface SimulateDefinitionOptions<
  State extends object,
  Command,
  Result,
  Model = undefined,
> extends Omit<SimulateOptions<{ query(): State } & StateMachine, Model>, "machine" | "workload"> {
  /** The object with `initial` and `apply`. */
  readonly machine: Definition<State, Command, Result>;
  /** Like `SimulateOptions.workload`, but `propose` and `read` take and return the same values as those of `replicate`. */
  readonly workload: (
    client: Omit<SimulatedClient<StateMachine, Model>, "propose" | "read"> & {
      readonly propose: (command: NoInfer<Command>) => Promise<Result>;
      readonly read: <Answer = State>(
        select?: (state: State) => Answer,
        options?: Pick<NodeReadOptions, "consistency">,
      ) => Promise<Answer>;
    },
  ) => unknown;
}

/** Converts options with a definition to options with a state machine. Returns all others unchanged. */
export function withMachine(options: unknown): CustomOptions {
  if (!isObject(options) || !isObject(options["machine"]) || !("initial" in options["machine"]))
    return options as CustomOptions;
  const { machine, workload } = options as object as SimulateDefinitionOptions<
    object,
    unknown,
    unknown,
    unknown
  >;
  throwIfInvalid([
    ...definitionRules.initial("machine.initial", machine.initial),
    ...definitionRules.apply("machine.apply", machine.apply),
    ...anyFunction("workload", workload),
  ]);
  return {
    ...options,
    machine: () => checkedMachine(machine),
    workload: ({ propose, read, ...client }) =>
      workload({
        ...client,
        propose: async (command) => resultFrom((await propose(jsonCommand(command))).result),
        read: async (select, given) => (await read(select, given)).answer as never,
      }),
  };
}

/** The digest of `jsonState` and of definitions. It throws with the path of a value that a snapshot would change. */
export function stateText(machine: StateMachine): string {
  return (machine as StateMachine & { stateText(): string }).stateText();
}

/** Returns a machine that also reports a command that throws after it has changed the state. */
function checkedMachine(
  definition: Definition<object, unknown, unknown>,
): StateMachine & { stateText(): string } {
  let halfDone: Error | undefined;
  const { stateMachine, whileLeading } = machineOf({
    ...definition,
    logger: silentLogger,
    apply(state, command, entry) {
      const text = (): string => JSON.stringify(toJson("state", state, () => undefined));
      const before = text();
      try {
        return definition.apply(state, command, entry);
      } catch (cause) {
        const problem = `apply has changed the state, and then thrown: ${messageOf(cause)}`;
        if (text() !== before) halfDone ??= new Error(problem, { cause });
        throw cause;
      }
    },
  });
  // All members have the same `initial`, and the checks expect only the commands of the workload in the log.
  const payload = whileLeading();
  if (payload !== undefined) stateMachine.apply([{ index: 0, term: 0, time: 0, payload }]);
  return {
    ...stateMachine,
    stateText() {
      if (halfDone !== undefined) throw halfDone;
      return stateMachine.stateText();
    },
  };
}
