/** Turns a definition into a `StateMachine`. */

import { whenDiskIsFull, type StateMachine } from "../../raft/interfaces/state-machine.ts";
import type { Wait } from "../../raft/interfaces/waiting.ts";
import type { Bounds } from "../../raft/util/bounds.ts";
import { checkOptions } from "../../raft/util/check-options.ts";
import { checkBackupNote } from "./backup-note.ts";
import { MARK, type JsonCommand } from "./commands.ts";
import { Coordinator } from "./coordinator.ts";
import { definitionRules, REQUIRED } from "./definition.ts";
import type {
  AllCommands,
  AnyDefinition,
  Call,
  CheckedDefinition,
  CommandResult,
  CommandsOf,
  StatesOf,
} from "./definition.ts";
import { isParsed, Machine, writesIn } from "./machine.ts";
import { hasMark } from "./entries.ts";
import { RemoteReads } from "./remote-reads.ts";
import { CommandRunner } from "./runner.ts";
import { EarlierFormats } from "../../migrations/replicate/earlier-formats.ts";
import { MixedCluster } from "../../migrations/replicate/mixed-cluster.ts";
import type { ExtendedMachine } from "../../raft/interfaces/hooks/hooks.ts";

/** The state machine of a definition. It accepts the bytes of `jsonCommand` for its own commands, each with its own result. */
type JsonState<Commands, Query, Answer> = {
  /** Returns the active version, as far as this member has applied the log. */
  version(): number;
  query(query: Query): Answer;
} & StateMachine<
  CommandResult<Commands[keyof Commands]>,
  Query,
  Exclude<Answer, Wait>,
  {
    [Name in keyof Commands]: JsonCommand<Call<Pick<Commands, Name>>> & {
      readonly "~result"?: [CommandResult<Commands[Name]>];
    };
  }[keyof Commands]
>;

/** The type of a state machine, or that of the state machine of a definition. */
export type MachineOf<Given> = Given extends StateMachine
  ? Given
  : QueryIn<Given> extends (state: never, query: infer Query) => infer Answer
    ? [Answer] extends [never]
      ? JsonState<CommandsOf<Given>, void, StatesOf<Given>>
      : JsonState<CommandsOf<Given>, unknown extends Query ? Query | void : Query, Answer>
    : never;

type QueryIn<Given> = "query" extends keyof Given ? NonNullable<Given["query"]> : () => never;

/**
 * Returns the state machine of a definition, for one `RaftNode`. It behaves as in `replicate`, which is the easier way, and logs through the
 * node's `logger`. Throws `RAFT_INVALID_OPTION`.
 *
 * ```ts
 * const stateMachine = jsonState({
 *   name: "counter",
 *   initial: { total: 0 },
 *   commands: { add: (state, amount: number) => (state.total += amount) },
 * });
 * const node = await RaftNode.start({ id, members, stateMachine, storage, transport });
 * await node.propose(jsonCommand("add", 5));
 * ```
 *
 * `propose` accepts only these commands with their inputs. The same is true for a `RaftClient` from `connect<typeof stateMachine>`.
 */
export function jsonState<
  State extends object,
  Commands,
  Schemas,
  Query = void,
  Answer = State,
  Previous = never,
>(
  definition: CheckedDefinition<State, Commands, Previous, Schemas, Query, Answer>,
): JsonState<AllCommands<Commands, Previous>, Query, Answer> {
  checkOptions(definition, definitionRules, REQUIRED);
  return stateMachineOf(definition as object as AnyDefinition) as never;
}

/** The state machine of a definition, with its parts. @internal */
export interface DefinedMachine extends ExtendedMachine<string> {
  readonly machine: Machine;
  readonly formats: EarlierFormats;
  version(): number;
}

/** Like `jsonState`, for a definition that satisfies `definitionRules`. @internal */
export function stateMachineOf(definition: AnyDefinition, bounds?: Bounds): DefinedMachine {
  const machine = new Machine(definition, bounds);
  const runner = new CommandRunner(machine);
  const coordinator = new Coordinator(machine, runner, definition);
  const formats = new EarlierFormats(machine);
  const cluster = new MixedCluster(formats, coordinator, runner);
  const query = (asked: unknown): unknown => formats.query(asked);
  const remote = new RemoteReads(machine, query);
  return {
    machine,
    formats,
    name: definition.name,
    formatVersion: coordinator.wanted,
    raftHooks: {
      supervised: cluster,
      announcer: cluster,
      runner: cluster,
      admission: {
        prepareCommand: (payload) =>
          hasMark(payload, MARK.backup)
            ? checkBackupNote(payload, machine.header.version > 0 && !formats.isActive)
            : machine.prepare(payload),
        writesIn,
      },
      serving: {
        isPrepared: isParsed,
        remark: () => coordinator.remark,
        // If the user has wrapped `query`, the wrapper must get the original query and not a function. The early check is then skipped.
        checkingAnswer: (outer, asked, check) =>
          outer.query === query ? () => check(machine.answerTo(asked)) : asked,
        exactQueries: (outer) => (outer.query === query ? remote : undefined),
      },
    },
    version: () => machine.version,
    // Only its run shows whether a command makes the state smaller. The client sends the commands of a refused batch one by one.
    whenDiskIsFull: (payload) =>
      formats.isActive
        ? whenDiskIsFull({}, payload)
        : hasMark(payload, MARK.batch)
          ? "refuse"
          : "accept",
    apply: (entries) => formats.apply(entries),
    query,
    records: () => formats.records(),
    snapshot: () => formats.snapshot(),
    restore: (chunks) => formats.restore(chunks),
  };
}
