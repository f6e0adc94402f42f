/**
 * Adapts the state machine, workload and checks of a user of `quorate/sim` to the interface that the simulator runs.
 */

import type { ApplicationChecks } from "../../simulator/safety/application-checks.ts";
import { idOf } from "../../simulator/schedule/schedule.ts";
import type { LogIndex } from "../../../src/core/types.ts";
import { messageOf, rejection, type RaftError } from "../../../src/raft/errors.ts";
import type { AppliedCommand } from "../../../src/raft/interfaces/state-machine.ts";
import type {
  Application,
  ApplicationMember,
  MemberPlace,
  WorkloadWorld,
} from "../../simulator/cluster/application.ts";
import type { Ghost } from "../../simulator/safety/ghost.ts";
import { Runs } from "../../simulator/raft/runs.ts";
import { hasMark } from "../../../src/replicate/definition/entries.ts";
import { ClientChecks, type ProposedFor } from "./client-checks.ts";
import { MARK } from "../../../src/replicate/definition/commands.ts";
import { stateMachineOf } from "../../../src/replicate/definition/json-state.ts";
import type { Machine } from "../../../src/replicate/definition/machine.ts";
import { codeFor } from "../../simulator/cluster/rollout.ts";
import { definitionWorkload } from "../definition.ts";
import { DefinitionChecks, innerOf } from "./definition-checks.ts";
import { digestOf } from "./digest.ts";
import { LeaderCommands } from "./leader-commands.ts";
import { MachineChecks } from "./machine-checks.ts";
import type { RaftNode } from "../../../src/raft/node/node.ts";
import { commandText, NamedCall, stateLine, type CustomOperation } from "../operation.ts";
import type { CustomOptions } from "../options.ts";
import { Exchange, Service, type Submit } from "./connection.ts";
import { checkInvariantResult, problemAtEnd } from "../settles.ts";
import { CustomWorkload } from "./workload.ts";
import type { ExtendedMachine } from "../../../src/raft/interfaces/hooks/hooks.ts";
import { cloned } from "./release-check.ts";

/** Names of the options whose functions can find a violation. The violation has the same name. */
type Finder = "workload" | "invariant" | "digest";

/** The marks of the payloads that a definition's leader logs besides the commands. */
const DECISIONS = [MARK.start, MARK.upgrade];

/** The application of a single run. */
export class CustomApplication implements Application<CustomOperation> {
  /** The error thrown by the user's function that found the violation. */
  cause: unknown;
  /** Describes the state for which `invariant` has failed. */
  failedState: string | undefined;
  readonly definitionChecks: DefinitionChecks;
  machineChecks: MachineChecks | undefined;
  readonly #options: CustomOptions;
  readonly #model: unknown;
  readonly #exchange = new Exchange();
  /** State machine of the latest incarnation of each member. */
  readonly #machines = new Map<number, ExtendedMachine>();
  readonly #runs = new Runs();
  readonly #leaderCommands = new LeaderCommands((text) =>
    this.#ghost?.report("restless", text, undefined),
  );
  #world: WorkloadWorld<CustomOperation> | undefined;
  #clients: ClientChecks | undefined;
  #ghost: Ghost | undefined;

  constructor(options: CustomOptions) {
    this.#options = options;
    this.#model = options.model?.();
    this.definitionChecks = new DefinitionChecks(options, ({ property, text, cause }) => {
      this.cause ??= cause;
      this.#ghost?.report(property, text, undefined);
    });
  }

  member(
    place: MemberPlace,
    create: () => ExtendedMachine = this.#options.stateMachine,
  ): ApplicationMember {
    const { slot } = place;
    const { definition, rollsOut, whileLeading } = this.#options;
    const machine =
      definition && rollsOut === true
        ? stateMachineOf(codeFor(definition, place, this.#ghost))
        : create();
    const inner = innerOf(machine);
    if (inner !== undefined) this.#watch(slot, machine, inner);
    this.#machines.set(slot, machine);
    return {
      stateMachine: machine,
      whileLeading:
        whileLeading &&
        this.#recorded((cluster) => {
          const command = whileLeading(cluster, machine);
          if (!(command instanceof Uint8Array)) return command;
          this.#world?.onOwnCall(slot, `whileLeading proposes ${commandText(command)}`);
          return payloadOf(machine, command);
        }),
      onClient: (node, connection) =>
        new Service(this.submitTo(slot, node), connection, this.#exchange),
      observe: (index) => this.#observe(slot, machine, index),
    };
  }

  workload(world: WorkloadWorld<CustomOperation>): CustomWorkload {
    const { definition, workload, whileLeading, stateMachine } = this.#options;
    const sample: ExtendedMachine = stateMachine();
    this.#world = world;
    return new CustomWorkload({
      world,
      workload: definition ? definitionWorkload(definition, workload) : workload,
      leaderWrites: (whileLeading ?? sample.raftHooks?.supervised) !== undefined,
      untilRest: () => {
        const versions = [...(innerOf(sample)?.versions.values() ?? [])];
        // The option has priority, and may always return a command.
        const mustRest = whileLeading === undefined && versions.some((each) => each.whileLeading);
        return mustRest ? [this.#leaderCommands.untilRest()] : [];
      },
      model: this.#model,
      exchange: this.#exchange,
      onThrow: (error, client) =>
        this.#found("workload", error, `in a call of c${client + 1}`, undefined),
      onEndless: (text) => this.#ghost?.report("endless", text, undefined),
    });
  }

  /** Like `replicate`, a member parses a command before it passes it to its node. So the checks learn what the leader runs. */
  submitTo(slot: number, node: RaftNode): Submit {
    const machine = this.#machines.get(slot) as ExtendedMachine;
    return (request, handler, number) => {
      if (request.type === "read")
        return node.submitRead(request.query, handler, number, request.consistency);
      let payload: Uint8Array;
      try {
        payload = payloadOf(machine, request.command);
      } catch (error) {
        return handler.failed(number, error as RaftError);
      }
      this.#clients?.onReceived(request, payload);
      this.#leaderCommands.onProposal();
      node.submit(new Uint8Array(payload), handler, number);
    };
  }

  checks(ghost: Ghost): ApplicationChecks<CustomOperation> {
    this.#ghost = ghost;
    const machines = (this.machineChecks = new MachineChecks(ghost, this.#options));
    const clients = (this.#clients = new ClientChecks(ghost, machines, this.#proposedFor));
    return {
      duplicates: 0,
      onCommit: () => clients.onCommit(),
      onApplied: (view, batch) => machines.onApplied(view, batch),
      checkSnapshot: (view, index, chunks) => {
        machines.onSnapshot(view, index, chunks);
        return machines.settled();
      },
      onInvoke: (operation) => clients.onInvoke(operation),
      onReturn: (operation) => clients.onReturn(operation),
      checkEnd: async (_, settled) => {
        for (const slot of settled) {
          const machine = this.#machines.get(slot);
          if (machine !== undefined) machines.onEnd(slot, machine);
        }
        if ((await machines.finished()) && settled.length > 0) await this.#atEnd(ghost, settled);
      },
    };
  }

  /** Watches the runs, the decisions and the functions of a definition on one member. */
  #watch(slot: number, machine: ExtendedMachine, inner: Machine): void {
    const { runner, supervised } = machine.raftHooks ?? {};
    if (runner === undefined || supervised === undefined) return;
    this.definitionChecks.watch(inner);
    this.#runs.watch(runner, { onDone: (run) => this.definitionChecks.onRun(run, machine) });
    const whileLeading = supervised.whileLeading.bind(supervised);
    let lastTime = 0;
    supervised.decide = this.#recorded(supervised.decide.bind(supervised));
    supervised.whileLeading = this.#recorded((cluster) => {
      const command = whileLeading(cluster);
      // Periodic work can be due at each call. It has done its job if nothing is due at the time of the call before.
      if (command === undefined || !isDueAt(inner, lastTime)) this.#leaderCommands.onRest();
      lastTime = cluster.time;
      if (command === undefined) return undefined;
      const text = commandText(command, MARK.parsed);
      this.#world?.onOwnCall(slot, `whileLeading proposes ${text}`);
      this.#leaderCommands.onCommand(text);
      return command;
    });
  }

  /** The log of a definition has runs, and that of another state machine has the payloads themselves. */
  readonly #proposedFor: ProposedFor = (entry) => {
    if (!this.#hasRuns) return entry.payload;
    if (hasMark(entry.payload, MARK.part)) return undefined;
    return this.#runs.endedBy(entry)?.payload ?? entry.payload;
  };

  get #hasRuns(): boolean {
    const [machine] = this.#machines.values();
    return machine !== undefined && innerOf(machine) !== undefined;
  }

  /** Wraps a function whose commands the leader proposes, so that the checks expect them in the log. */
  #recorded<Given extends unknown[]>(
    task: (...given: Given) => Uint8Array | undefined,
  ): typeof task {
    return (...given) => {
      const command = task(...given);
      if (command instanceof Uint8Array) this.#clients?.onLeaderCommand(command);
      return command;
    };
  }

  #observe(slot: number, machine: ExtendedMachine, index: LogIndex): unknown {
    const { invariant, digest } = this.#options;
    const member = idOf(slot);
    const inner = innerOf(machine);
    if (inner !== undefined) this.definitionChecks.onApplied(inner);
    let finder: Finder = "invariant";
    const seen = { stateMachine: machine, member, index, model: this.#model };
    // Only an invariant that uses the copy pays for it.
    const get = (): unknown => cloned(inner?.state.value);
    if (inner !== undefined) Object.defineProperty(seen, "state", { get, enumerable: true });
    try {
      // The entry that logs `initial` is no command.
      if (inner?.header.changedAt !== 0) checkInvariantResult(invariant?.(seen));
      finder = "digest";
      return digest && digestOf(digest, machine);
    } catch (error) {
      this.failedState ??= stateLine(inner === undefined ? machine : inner.state.value);
      this.#found(finder, error, `on ${member} at index ${index}`, slot);
      return undefined;
    }
  }

  async #atEnd(ghost: Ghost, settled: readonly number[]): Promise<void> {
    const machines = new Map<string, ExtendedMachine>();
    for (const slot of settled) {
      const machine = this.#machines.get(slot);
      if (machine !== undefined) machines.set(idOf(slot), machine);
    }
    const commands = commandsOf(ghost, this.#proposedFor).filter(
      ({ payload }) => !this.#hasRuns || !DECISIONS.some((mark) => hasMark(payload, mark)),
    );
    const end = { stateMachines: machines, commands, model: this.#model };
    const problem = await problemAtEnd(() => this.#options.atEnd?.(end));
    if (problem === undefined) return;
    this.cause ??= problem.cause;
    ghost.report("atEnd", problem.text, undefined);
  }

  #found(finder: Finder, error: unknown, where: string, slot: number | undefined): void {
    this.cause ??= error;
    const what = finder === "workload" ? "threw an error" : "failed";
    this.#ghost?.report(finder, `${finder} ${what} ${where}: ${messageOf(error)}`, slot);
  }
}

/** Returns the bytes that a member proposes for a command. Throws a `RaftError` if the member rejects it. */
function payloadOf(machine: ExtendedMachine, command: Uint8Array | NamedCall): Uint8Array {
  if (!(command instanceof NamedCall))
    return machine.raftHooks?.admission?.prepareCommand?.(command) ?? command;
  const inner = innerOf(machine) as Machine;
  // `replicate` waits here, and the simulated client retries.
  if (inner.header.version === 0 && inner.versions.size > 1)
    throw rejection("RAFT_NOT_LEADER", "this member does not know the active version yet");
  return Buffer.from(inner.parse(command.name, command.input));
}

function commandsOf({ golden }: Ghost, proposedFor: ProposedFor): readonly AppliedCommand[] {
  const commands: AppliedCommand[] = [];
  for (let at = 1; at <= golden.lastIndex; at += 1) {
    const entry = golden.at(at)?.entry;
    if (entry?.kind !== "command") continue;
    const [{ index, term, time }, payload] = [entry, proposedFor(entry)];
    if (payload !== undefined) commands.push({ index, term, time, payload });
  }
  return commands;
}

function isDueAt(machine: Machine, time: number): boolean {
  const { definition, version } = machine;
  return Boolean(machine.view((state) => definition.whileLeading?.(state, { time, version })));
}
