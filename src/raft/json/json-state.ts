/** Turns a definition into a `StateMachine`. */

import type { StateMachine } from "../interfaces/state-machine.ts";
import type { Wait } from "../interfaces/waiting.ts";
import { checkOptions } from "../util/check-options.ts";
import { Coordinator } from "./coordinator.ts";
import { definitionRules, MARK, REQUIRED } from "./definition.ts";
import type { AnyDefinition, Definition, JsonCommand, TypesOf } from "./definition.ts";
import { Machine } from "./machine.ts";
import type { DeepReadonly } from "./values.ts";
import type { ExtendedMachine } from "../interfaces/extension.ts";

const NEWLINE = 0x0a;

/**
 * Returns the state machine of a definition, for one `RaftNode`. It behaves as in `replicate`, which is the easier way, and logs through the
 * node's `logger`. Throws `RAFT_INVALID_OPTION`.
 *
 * ```ts
 * const stateMachine = jsonState({
 *   name: "counter",
 *   initial: { total: 0 },
 *   apply: (state, { add }: { add: number }) => (state.total += add),
 * });
 * const node = await RaftNode.start({ id, members, stateMachine, storage, transport });
 * await node.propose(jsonCommand({ add: 5 }));
 * ```
 *
 * `propose` accepts only commands of the type that `apply` takes. The same is true for a `RaftClient` from `connect<typeof stateMachine>`.
 */
export function jsonState<
  State extends object,
  Command,
  Result,
  Query = void,
  Answer = State,
  Previous = never,
>(
  definition: Definition<State, Command, Result, Previous> & {
    /** Answers a `read`, or returns a `Wait`. The caller gets a copy of the answer, which is the whole state by default. */
    readonly query?: ((state: DeepReadonly<NoInfer<State>>, query: Query) => Answer) | undefined;
  },
): {
  query(query: Query): Answer;
  /** Returns the version in force, as far as this member has applied the log. Pass it to `jsonCommand`. */
  version(): number;
} & StateMachine<
  Result | TypesOf<Previous>["result"],
  Query,
  Exclude<Answer, Wait>,
  JsonCommand<Command | TypesOf<Previous>["command"]>
> {
  checkOptions(definition, definitionRules, REQUIRED);
  return stateMachineOf(definition as object as AnyDefinition) as never;
}

/** Like `jsonState`, for a definition that satisfies `definitionRules`. @internal */
export function stateMachineOf(
  definition: AnyDefinition,
): ExtendedMachine<string> & { readonly machine: Machine; version(): number } {
  const machine = new Machine(definition);
  const coordinator = new Coordinator(machine, definition.maxVersion);
  return {
    machine,
    name: definition.name,
    formatVersion: coordinator.wanted,
    extension: { supervised: coordinator, announcer: coordinator, writesIn },
    version: () => machine.version,
    checkCommand: (payload) => machine.checkCommand(payload),
    apply: (entries) => machine.apply(entries),
    query: (asked) => machine.query(asked),
    records: () => machine.records(),
    snapshot: () => machine.snapshot(),
    restore: (chunks) => machine.restore(chunks),
  };
}

function writesIn(payload: Uint8Array): number {
  if (payload[0] !== MARK.batch.charCodeAt(0)) return 1;
  let count = 0;
  for (let at = 0; (at = payload.indexOf(NEWLINE, at + 1)) > 0;) count += 1;
  return count || 1;
}
