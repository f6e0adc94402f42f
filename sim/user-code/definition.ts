/** Lets `simulate` take the definition of `replicate`, with the same calls. */

import { isRaftError } from "../../src/raft/errors.ts";
import type { StateMachine } from "../../src/raft/interfaces/state-machine.ts";
import { resultFrom } from "../../src/replicate/definition/commands.ts";
import {
  definitionRules,
  REQUIRED,
  versionsOf,
} from "../../src/replicate/definition/definition.ts";
import type {
  AllCommands,
  AnyDefinition,
  CheckedDefinition,
  CommandInfo,
  CommandsOf,
  StatesOf,
} from "../../src/replicate/definition/definition.ts";
import { stateMachineOf } from "../../src/replicate/definition/json-state.ts";
import type { StateReadOptions } from "../../src/replicate/member/options.ts";
import { callRules, checkOptions, group } from "../../src/raft/util/check-options.ts";
import { isObject } from "../../src/raft/util/objects.ts";
import { optional, throwIfInvalid, trueOrFalse } from "../../src/raft/util/check-options.ts";
import { bareRead, isKept, NamedCall, type DefinitionCalls } from "./operation.ts";
import type {
  CustomOptions,
  StateMachineSeen,
  SimulatedClient,
  SimulateOptions,
} from "./options.ts";
import { raftErrorIn } from "./planned-calls.ts";
import type { Calls } from "./state-machine/workload.ts";

/**
 * Options of `simulate` for the definition of `replicate`. In `invariant` and `atEnd`, `stateMachine.query()` returns a copy of the state, and
 * `stateMachine.version()` the version that it belongs to.
 */
export interface SimulateDefinitionOptions<
  State extends object,
  Commands,
  Schemas = unknown,
  Model = undefined,
  Previous = never,
> extends Omit<
  SimulateOptions<MachineOf<State | StatesOf<Previous>>, Model>,
  "stateMachine" | "workload" | "whileLeading" | "invariant"
> {
  /**
   * The object with `name`, `initial` and `commands`. If it has `previous`, the members begin with that code. Some get the new code and lose
   * it again, and then all get it. `maxVersion` is ignored. The profile `"members"` runs only the new version.
   */
  readonly stateMachine: CheckedDefinition<State, Commands, Previous, Schemas>;
  /**
   * Like `SimulateOptions.workload`, with the calls of `replicate`. If a release adds or removes a command, the workload need not catch its
   * `RAFT_VERSION_MISMATCH`. That error then ends the call of the workload.
   */
  readonly workload: (
    client: Omit<SimulatedClient<StateMachine, Model>, "propose" | "read"> &
      NoInfer<DefinitionCalls<State | StatesOf<Previous>, AllCommands<Commands, Previous>>>,
  ) => unknown;
  /** Like `SimulateOptions.invariant`. It also gets `state`, a copy of the member's state. */
  readonly invariant?:
    | ((
        seen: StateMachineSeen<MachineOf<State | StatesOf<Previous>>, Model> & {
          readonly state: NoInfer<State | StatesOf<Previous>>;
        },
      ) => unknown)
    | undefined;
  /**
   * The commands whose effect this version changes on purpose, as in a bug fix. All other commands that `previous` has, too, must give the
   * same result and the same state before and after the switch.
   */
  readonly changed?: readonly NoInfer<keyof CommandsOf<Previous> & string>[] | undefined;
}

type MachineOf<State> = { query(): State; version(): number } & StateMachine;

/** The argument of a workload in `simulate` and in `quorate bench --state-machine`, as in `(client: DefinitionClient<typeof till>) => ...`. */
export type DefinitionClient<Given extends { readonly commands: object }, Model = undefined> = Omit<
  SimulatedClient<StateMachine, Model>,
  "propose" | "read"
> &
  DefinitionCalls<StatesOf<Given>, CommandsOf<Given>>;

/** Replaces a definition in the options by its state machine, and also returns the definition. Other options stay unchanged. @internal */
export function withMachine(options: unknown): [CustomOptions, AnyDefinition?] {
  if (
    !isObject(options) ||
    !isObject(options["stateMachine"]) ||
    !("initial" in options["stateMachine"])
  )
    return [options as CustomOptions];
  // The object may also have the other options of `replicate`.
  const fields = Object.entries(options["stateMachine"]).filter(
    ([name]) => name in definitionRules && name !== "maxVersion",
  );
  const definition = Object.fromEntries(fields) as object as AnyDefinition;
  throwIfInvalid([
    ...group(definitionRules, REQUIRED)("stateMachine", definition),
    ...(options["whileLeading"] === undefined
      ? []
      : ["whileLeading must be a part of the definition in stateMachine"]),
  ]);
  return [
    { ...(options as object as CustomOptions), stateMachine: () => stateMachineOf(definition) },
    definition,
  ];
}

/** Returns the workload of a definition as one that gets the calls of any state machine. @internal */
export function definitionWorkload(
  definition: AnyDefinition,
  workload: (client: never) => unknown,
): (client: Calls) => Promise<void> {
  const names = [...versionsOf(definition).values()].flatMap((each) => Object.keys(each.commands));
  const addedOrRemoved = new Set(
    definition.previous === undefined ? [] : names.filter((name) => !isKept(definition, name)),
  );
  return async (client) => {
    const calls = definitionCalls(client);
    const expected = new Set<unknown>();
    const propose: typeof calls.propose = (name, ...rest) =>
      calls.propose(name, ...rest).catch((error: unknown) => {
        if (isRaftError(error, "RAFT_VERSION_MISMATCH") && addedOrRemoved.has(name))
          expected.add(error);
        throw error;
      });
    try {
      await workload({ ...client, ...calls, propose } as never);
    } catch (error) {
      // Unlike a fault, it is an answer. The last calls of a run must get one, whichever version is active.
      if (!expected.has(raftErrorIn(error))) throw error;
    }
  };
}

/** Returns the `DefinitionCalls` for the calls of any state machine. @internal */
export function definitionCalls({ propose, read }: Calls) {
  return {
    propose: async (name: string, input?: unknown, options: object = {}): Promise<unknown> => {
      checkOptions(options, callRules);
      return (await propose(new NamedCall(name, input), resultFrom)).result;
    },
    async read(select?: unknown, { unsafeBareState, ...options }: StateReadOptions = {}) {
      throwIfInvalid(optional(trueOrFalse)("unsafeBareState", unsafeBareState));
      return (await read(unsafeBareState === true ? bareRead(select) : select, options)).answer;
    },
    version: async () => (await read((_: unknown, info: CommandInfo) => info.version)).answer,
  };
}
