// @ts-nocheck
/** Lets `simulate` take the definition of `replicate`, with the same calls. */

import type { StateMachine } from "../../src/raft/interfaces/state-machine.ts";
import { jsonCommand } from "../../src/raft/json/commands.ts";
import { definitionRules, REQUIRED } from "../../src/raft/json/definition.ts";
import type {
  AnyDefinition,
  CommandInfo,
  Definition,
  TypesOf,
} from "../../src/raft/json/definition.ts";
import { stateMachineOf } from "../../src/raft/json/json-state.ts";
import type { DeepReadonly } from "../../src/raft/json/values.ts";
import type { NodeReadOptions } from "../../src/raft/node/call.ts";
import { group, isObject, throwIfInvalid } from "../../src/raft/util/check-options.ts";
import type { CustomOptions, SimulatedClient, SimulateOptions } from "./options.ts";
import type { DefinitionChecks } from "./state-machine/definition-checks.ts";

/**
 * Options of `simulate` for the definition of `replicate`. In `invariant` and `atEnd`, `machine.query()` returns a copy of the state, and
 * `machine.version()` the version that it belongs to.
 */
export interface SimulateDefinitionOptions<
  State extends object,
  Command,
  Result,
  Model = undefined,
  Previous = never,
> extends Omit<
  SimulateOptions<
    { query(): State | TypesOf<Previous>["state"]; version(): number } & StateMachine,
    Model
  >,
  "machine" | "workload" | "whileLeading"
> {
  /**
   * The object with `name`, `initial` and `apply`. If it has `previous`, the members begin with that code. Some get the new code and lose it
   * again, and then all get it. `maxVersion` is ignored. The profile `"members"` runs only the new version.
   */
  readonly machine: Definition<State, Command, Result, Previous>;
  /** Like `SimulateOptions.workload`, but `propose`, `read` and `version` take and return the same values as those of `replicate`. */
  readonly workload: (
    client: Omit<SimulatedClient<StateMachine, Model>, "propose" | "read"> & {
      readonly propose: (
        command: NoInfer<Command | TypesOf<Previous>["command"]>,
        options?: { readonly version?: number | undefined },
      ) => Promise<Result | TypesOf<Previous>["result"]>;
      readonly read: <Answer = State | TypesOf<Previous>["state"]>(
        select?: (
          state: DeepReadonly<State | TypesOf<Previous>["state"]>,
          info: Pick<CommandInfo, "version">,
        ) => Answer,
        options?: Pick<NodeReadOptions, "consistency">,
      ) => Promise<Answer>;
      readonly version: () => Promise<number>;
    },
  ) => unknown;
}

type DefinitionClient = Parameters<
  SimulateDefinitionOptions<object, unknown, unknown, unknown>["workload"]
>[0];

/** Replaces a definition in the options by its state machine, and also returns the definition. Other options stay unchanged. @internal */
export function withMachine(options: unknown): [CustomOptions, AnyDefinition?] {
  if (!isObject(options) || !isObject(options["machine"]) || !("initial" in options["machine"]))
    return [options as CustomOptions];
  // The object may also have the other options of `replicate`.
  const fields = Object.entries(options["machine"]).filter(
    ([name]) => name in definitionRules && name !== "maxVersion",
  );
  const definition = Object.fromEntries(fields) as object as AnyDefinition;
  throwIfInvalid([
    ...group(definitionRules, REQUIRED)("machine", definition),
    ...(options["whileLeading"] === undefined
      ? []
      : ["whileLeading must be a part of the definition in machine"]),
  ]);
  return [
    { ...(options as object as CustomOptions), machine: () => stateMachineOf(definition) },
    definition,
  ];
}

/** Returns the client for one call of the workload. @internal */
export function definitionClient(
  { propose, read }: Pick<SimulatedClient<StateMachine>, "propose" | "read">,
  checks: DefinitionChecks,
): Pick<DefinitionClient, "propose" | "read" | "version"> {
  let hasAsked = false;
  return {
    async propose(command, { version } = {}) {
      const bytes = jsonCommand(command, version ?? checks.version);
      if (version === undefined && !hasAsked) checks.onAnyVersion(command);
      return (await propose(bytes)).result;
    },
    async read(select, options) {
      // The second parameter has the version.
      hasAsked ||= (select?.length ?? 0) > 1;
      return (await read(select, options)).answer as never;
    },
    async version() {
      hasAsked = true;
      return (await read((_: unknown, info: CommandInfo) => info.version)).answer as number;
    },
  };
}
