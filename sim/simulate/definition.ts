/** Lets `simulate` take the definition of `replicate`, with the same `propose` and `read`. */

import type { StateMachine } from "../../src/raft/interfaces/state-machine.ts";
import { definitionRules, jsonCommand, resultFrom } from "../../src/raft/json/definition.ts";
import type { Definition } from "../../src/raft/json/definition.ts";
import { jsonState } from "../../src/raft/json/json-state.ts";
import type { NodeReadOptions } from "../../src/raft/node/call.ts";
import { anyFunction, isObject, throwIfInvalid } from "../../src/raft/util/check-options.ts";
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
    machine: () => jsonState(machine) as never,
    workload: ({ propose, read, ...client }) =>
      workload({
        ...client,
        propose: async (command) =>
          resultFrom((await propose(jsonCommand(command))).result as string),
        read: async (select, given) => (await read(select, given)).answer as never,
      }),
  };
}

/** The digest of `jsonState` and of definitions. It throws with the path of a value that a snapshot would change. */
export function stateText(machine: StateMachine): string {
  return (machine as StateMachine & { stateText(): string }).stateText();
}
