// @ts-nocheck
/**
 * The profile `definitions`: the machine and the calls of `replicate`, with sessions and batches, during a release. Some commands throw on all
 * members, and some only on a member with broken code.
 *
 * The state lists all commands, and each answer is the whole list. So the answers alone show whether the members have one history.
 */

import { Calls } from "../../../src/raft/client/calls.ts";
import { withClients } from "../../../src/raft/client/index.ts";
import { isRaftError } from "../../../src/raft/errors.ts";
import type { Clock } from "../../../src/raft/interfaces/clock.ts";
import type { Supervised } from "../../../src/raft/interfaces/extension.ts";
import type { AnyDefinition } from "../../../src/raft/json/definition.ts";
import { stateMachineOf } from "../../../src/raft/json/json-state.ts";
import type { Machine } from "../../../src/raft/json/machine.ts";
import type { RaftNode } from "../../../src/raft/node/node.ts";
import { DefinitionCalls, MemberCalls } from "../../../src/raft/service/calls.ts";
import type {
  Application,
  ApplicationMember,
  MemberPlace,
  StartedMember,
  Workload,
  WorkloadWorld,
} from "../cluster/application.ts";
import { codeFor } from "../cluster/rollout.ts";
import { Oscillator, SimClock } from "../engine/clock.ts";
import { SimClientLink } from "../network/client-link.ts";
import type { ApplicationChecks } from "../safety/application-checks.ts";
import { checkCommitted } from "../safety/applied.ts";
import type { Ghost } from "../safety/ghost.ts";
import type { Action } from "../schedule/action.ts";
import { withRollout } from "../schedule/deployment.ts";
import { generateWith, type GenerateOptions } from "../schedule/generate.ts";
import { addressOf, type Schedule } from "../schedule/schedule.ts";
import { Rng } from "../util/random.ts";
import { DirectWorkload, type DirectCall, type Send } from "./workload.ts";

/** A command as `apply` has seen it. */
type Row = readonly [id: number, index: number, version: number];

interface State {
  /** Values that a snapshot encodes in ways of their own. In some seeds, they fill its first slice. */
  readonly padding: readonly unknown[];
  readonly rows: Row[];
  /** A second path to `rows`, through which commands write. A snapshot must keep the two one object. */
  paths?: Map<string, Row[]>;
}

const NAME = "rows";
/** The ids of the rows that `upgrade` and the broken code add. */
const [UPGRADED, BROKEN] = [-1, -2];
/** The message with which some attempts of `upgrade` throw, after they have changed the state. */
const BAD_UPGRADE = "a bug of upgrade";
/** The member that has broken code in half of the seeds, until a crash at this time. It is too early for a majority to go on without the others. */
const [BROKEN_SLOT, MENDED_AT_MS] = [1, 5000];
const MAX_BURST = 8;
/** Time in milliseconds that each step of a snapshot, a comparison or a batch takes in a seed with slices. */
const STEP_MS = 10;

export function generateForDefinitions(seed: number, options: GenerateOptions): Schedule {
  const {
    nodes = new Rng(seed, "generate definitions").pick([1, 2, 3, 3, 3, 3, 5]),
    operationsPerSecond = 20,
  } = options;
  const durationMs = Math.max(options.durationMs ?? 0, MENDED_AT_MS + 1000);
  const drawn = generateWith(seed, "default", { nodes, operationsPerSecond, durationMs });
  // The checks describe a single cluster.
  const faults = drawn.faults.filter(({ action }) => action.type !== "new-cluster");
  let lastId = Math.max(0, ...drawn.faults.map(({ id }) => id));
  const add = (atMs: number, action: Action) =>
    faults.push({ id: ++lastId, when: { type: "at", atMs }, action });
  if (hasBrokenMember(drawn)) {
    add(MENDED_AT_MS, { type: "crash", target: BROKEN_SLOT, downMs: 20 });
    if (breaksAtMs(drawn) > 0) add(breaksAtMs(drawn) - 100, { type: "transfer", to: BROKEN_SLOT });
  }
  return withRollout({
    ...drawn,
    profile: "definitions",
    // The limits of the liveness phase count election timeouts, and a leader waits 10 seconds for a silent member.
    raft: { ...drawn.raft, electionTimeoutMs: Math.max(500, drawn.raft.electionTimeoutMs ?? 0) },
    faults,
  });
}

export class DefinitionsApplication implements Application<DirectCall> {
  readonly #machines = new Map<number, Machine>();
  readonly #calls = new Map<
    RaftNode,
    { calls: DefinitionCalls; machine: Machine; ownRows: number }
  >();
  /** The version for which each command was proposed, by its id. Rejected commands are removed. */
  readonly #proposed = new Map([[UPGRADED, 2]]);
  /** The longest answer so far. */
  #rows: readonly Row[] = [];
  #ghost: Ghost | undefined;

  member(place: MemberPlace): ApplicationMember {
    const { schedule, slot, scheduler, clock } = place;
    const hasBrokenCode =
      hasBrokenMember(schedule) && slot === BROKEN_SLOT && scheduler.nowUs < 1000 * MENDED_AT_MS;
    const isBroken = () => hasBrokenCode && scheduler.nowUs >= 1000 * breaksAtMs(schedule);
    const stateMachine = stateMachineOf(
      codeFor(definitionOf(schedule, isBroken), place, this.#ghost),
    );
    this.#machines.set(slot, stateMachine.machine);
    if (hasSlices(schedule)) slowDown(stateMachine.extension?.supervised as Supervised);
    return withClients(stateMachine, { clock }) as ApplicationMember;
  }

  workload(world: WorkloadWorld<DirectCall>): Workload<DirectCall> {
    const direct = new DirectWorkload(world, this.#send);
    return {
      history: direct.history,
      // Sessions and comparisons write by themselves.
      isNeverSilent: true,
      endsInAgreement: true,
      onStarted: (member) => this.#connect(world, member),
      start: () => direct.start(),
      burst: (slot, count) => direct.burst(slot, Math.min(count, MAX_BURST)),
      callByAll: (deadlineMs) => direct.callByAll(deadlineMs),
    };
  }

  checks(ghost: Ghost, { nodes }: Schedule): ApplicationChecks<DirectCall> {
    this.#ghost = ghost;
    return {
      duplicates: 0,
      onCommit: () => undefined,
      onApplied: (view, { commands }) => void checkCommitted(ghost, view, commands),
      async checkSnapshot({ id }, index, chunks) {
        if (Buffer.concat(chunks).includes(`["Array"],${BROKEN},`))
          ghost.report(
            "faithful-snapshots",
            `${id} has a snapshot at ${index} with a change of broken code`,
            undefined,
          );
      },
      onInvoke: () => undefined,
      onReturn: () => undefined,
      checkEnd: (_, settled) => {
        const machines = settled.flatMap((slot) => this.#machines.get(slot) ?? []);
        const able = machines.filter(
          (each) => each.newest === 2 && each.failedUpgrade !== BAD_UPGRADE,
        );
        for (const { state, doubt, version } of machines) {
          this.#check("a member at the end", (state.value as State).rows, this.#rows.length);
          if (doubt !== undefined)
            this.#report("members-converge", `a member is still in doubt: ${doubt}`);
          if (able.length === nodes && version !== 2)
            this.#report("members-converge", "all members have version 2, but it is not in force");
        }
      },
    };
  }

  #connect(
    { schedule, scheduler, network }: WorkloadWorld<DirectCall>,
    member: StartedMember,
  ): void {
    const { seed, nodes } = schedule;
    if (member.isForeign) return;
    const actor = {
      slot: nodes + this.#calls.size,
      gateUs: 0,
      get isAlive() {
        return member.actor.isAlive;
      },
    };
    const rng = new Rng(seed, `client ${actor.slot}`);
    const resolve = (address: string): number | undefined => {
      const slot = network.network.addresses.hostAt(address);
      return slot >= 0 && slot < nodes ? slot : undefined;
    };
    const client = new Calls({
      endpoints: [addressOf(member.slot)],
      stateMachine: NAME,
      link: new SimClientLink({ clients: network, actor, seed, resolve }),
      clock: new SimClock(scheduler, new Oscillator(scheduler, 0, 0), actor, rng),
      random: () => rng.fraction(),
    });
    const machine = this.#machines.get(member.slot) as Machine;
    const calls = new DefinitionCalls(new MemberCalls(member.node, client), machine);
    this.#calls.set(member.node, { calls, machine, ownRows: 0 });
  }

  readonly #send: Send = async (node, { id, kind, deadlineMs: timeoutMs }, signal) => {
    const member = this.#calls.get(node);
    if (member === undefined) return { outcome: "rejected", error: "RAFT_STOPPED" };
    const {
      calls,
      machine: { version },
    } = member;
    const minRows = kind === "local" ? member.ownRows : this.#rows.length;
    const who = `call ${id} on ${node.id}`;
    if (kind !== "write") {
      const options = { signal, timeoutMs, consistency: kind };
      const rows = (await calls.read((state: State) => state.rows, options)) as Row[];
      this.#check(who, rows, minRows);
      return { outcome: "ok", answer: `returns ${rows.length} rows` };
    }
    this.#proposed.set(id, version);
    try {
      const rows = (await calls.propose(id, { signal, timeoutMs, version })) as Row[];
      if (rows.at(-1)?.[0] !== id)
        this.#report("correct-results", `${who} got the result of another command`);
      this.#check(who, rows, minRows + 1);
      member.ownRows = Math.max(member.ownRows, rows.length);
      return { outcome: "ok", answer: `returns ${rows.length} rows` };
    } catch (error) {
      if (!isRaftError(error) || error.message === "broken")
        this.#report("correct-results", `${who} failed with ${String(error)}`);
      else if (error.outcome === "rejected") this.#proposed.delete(id);
      throw error;
    }
  };

  #check(who: string, rows: readonly Row[], minRows: number): void {
    const ids = new Set<number>();
    for (const [at, row] of rows.entries()) {
      const [id, index, version] = row;
      const report = (property: string, text: string): void =>
        this.#report(property, `${who} has the row [${row.join()}], ${text}`);
      if (id === BROKEN) report("same-state", "which only broken code has added");
      if (this.#rows[at]?.some((part, n) => part !== row[n]))
        report("same-state", `but an earlier answer had [${this.#rows[at].join()}]`);
      if (ids.has(id)) report("applied-once", "whose command was applied before");
      ids.add(id);
      if (index <= (rows[at - 1]?.[1] ?? 0)) report("same-state", "whose index does not ascend");
      if (version !== (ids.has(UPGRADED) ? 2 : 1))
        report("same-state", "whose version was not in force");
      if (version !== this.#proposed.get(id))
        report("correct-results", "whose command was rejected, or is for another version");
    }
    if (rows.length < minRows)
      this.#report("fresh-reads", `${who} has ${rows.length} rows, expected at least ${minRows}`);
    if (rows.length > this.#rows.length) this.#rows = rows;
  }

  #report(property: string, text: string): void {
    this.#ghost?.report(property, text, undefined);
  }
}

function hasBrokenMember({ seed, nodes }: Schedule): boolean {
  return nodes >= 3 && seed % 2 === 0;
}

/** In half of its seeds, the broken code works until its member leads. */
function breaksAtMs({ seed }: Schedule): number {
  return seed % 4 === 0 ? MENDED_AT_MS / 2 : 0;
}

function hasSlices({ seed }: Schedule): boolean {
  return seed % 5 < 2;
}

/** Makes the machine's own work take time, so that other events come between its slices. */
function slowDown(machine: Supervised): void {
  const start = machine.start.bind(machine);
  let workedMs = 0;
  machine.start = ({ clock, ...host }) => {
    const slow: Clock = {
      now: () => clock.now() + (workedMs += STEP_MS),
      defer: (callback) => void clock.setTimer(STEP_MS, callback),
      soon: (callback) => clock.soon(callback),
      setTimer: (delayMs, callback) => clock.setTimer(delayMs, callback),
      wallTime: () => clock.wallTime(),
    };
    start({ ...host, clock: slow });
  };
}

function definitionOf(schedule: Schedule, isBroken: () => boolean): AnyDefinition {
  const { seed, operations } = schedule;
  const zeros = hasSlices(schedule) ? Array.from({ length: 1100 }, () => 0) : [];
  // oxlint-disable-next-line no-restricted-globals -- A fixed date reads no clock.
  const initial: State = { padding: [new Date(0), Uint8Array.of(1), zeros, [...zeros]], rows: [] };
  const codeOf = (version: number): AnyDefinition => ({
    name: NAME,
    version,
    initial,
    apply(given, command, { index }) {
      const [state, id] = [given as State, command as number];
      state.paths ??= new Map([[NAME, state.rows]]);
      // Only a comparison of the states can tell members apart that throw at the same command.
      const breaks = isBroken() && id % 7 === 3 && id % 13 !== 5;
      state.paths.get(NAME)?.push([breaks ? BROKEN : id, index, version]);
      if (breaks) throw new TypeError("broken");
      // The calls of the liveness phase have higher ids.
      if (seed % 3 > 0 && id % 13 === 5 && id < operations.length)
        throw new TypeError("a bug of all members");
      return state.rows;
    },
  });
  return {
    ...codeOf(2),
    previous: codeOf(1),
    upgrade(state: State, { index }) {
      state.rows.push([UPGRADED, index, 2]);
      if (index % 4 === 0) throw new TypeError(BAD_UPGRADE);
      return { ...state };
    },
  };
}
