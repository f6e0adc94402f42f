/**
 * The profile `definitions`: the machine and the calls of `replicate`, with sessions and batches, during a release. Some commands throw on all
 * members, and some only on a member with broken code.
 *
 * The state lists all commands, and each answer is the whole list. So the answers alone show whether the members have one history.
 */

import { isRaftError } from "../../../src/raft/errors.ts";
import type { Clock } from "../../../src/raft/interfaces/clock.ts";
import type { Supervised } from "../../../src/raft/interfaces/extension.ts";
import type { AnyDefinition, AnyRun } from "../../../src/raft/json/definition.ts";
import type {
  Application,
  ApplicationMember,
  MemberPlace,
  Workload,
  WorkloadWorld,
} from "../cluster/application.ts";
import { codeFor } from "../cluster/rollout.ts";
import type { ApplicationChecks } from "../safety/application-checks.ts";
import { checkCommitted } from "../safety/applied.ts";
import type { Ghost } from "../safety/ghost.ts";
import type { Action } from "../schedule/action.ts";
import { withRollout } from "../schedule/deployment.ts";
import { generateWith, type GenerateOptions } from "../schedule/generate.ts";
import type { Schedule } from "../schedule/schedule.ts";
import { Rng } from "../util/random.ts";
import { NAME, Replicas, type Replica } from "./replicas.ts";
import { isPlanned, type DirectCall, type Send } from "./workload.ts";

/** A command as its function has seen it. */
type Row = readonly [id: number, index: number, version: number];

interface State {
  /** Values that a snapshot encodes in ways of their own. In some seeds, they fill its first slice. */
  readonly padding: readonly unknown[];
  readonly rows: Row[];
  /** A second path to `rows`, through which commands write. A snapshot must keep the two one object. */
  paths?: Map<string, Row[]>;
}

/** The names of the commands, each with the versions that have it. */
const COMMANDS = { kept: [1, 2], removed: [1], added: [2] };
const CALLS = ["kept", "kept", "kept", "removed", "added"] as const;
/** The ids of the rows that `upgrade` and the broken code add. */
const [UPGRADED, BROKEN] = [-1, -2];
/** The message with which some attempts of `upgrade` throw, after they have changed the state. */
const BAD_UPGRADE = "a bug of upgrade";
/** The member that has broken code in half of the seeds, until a crash at this time. It is too early for a majority to go on without the others. */
const [BROKEN_SLOT, MENDED_AT_MS] = [1, 5000];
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
  readonly #replicas = new Replicas();
  /** Number of rows in the longest result that each process has got. */
  readonly #ownRows = new Map<Replica, number>();
  /** The versions in which each command may run, by its id. Rejected commands are removed. */
  readonly #proposed = new Map([[UPGRADED, [2]]]);
  /** The longest answer so far. */
  #rows: readonly Row[] = [];
  #ghost: Ghost | undefined;

  member(place: MemberPlace): ApplicationMember {
    const { schedule, slot, scheduler } = place;
    const hasBrokenCode =
      hasBrokenMember(schedule) && slot === BROKEN_SLOT && scheduler.nowUs < 1000 * MENDED_AT_MS;
    const isBroken = () => hasBrokenCode && scheduler.nowUs >= 1000 * breaksAtMs(schedule);
    const definition = codeFor(definitionOf(schedule, isBroken), place, this.#ghost);
    return this.#replicas.member(place, definition, (machine) => {
      if (hasSlices(schedule)) slowDown(machine);
    });
  }

  workload(world: WorkloadWorld<DirectCall>): Workload<DirectCall> {
    return this.#replicas.workload(world, this.#send, MENDED_AT_MS);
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
        const machines = settled.flatMap((slot) => this.#replicas.machines.get(slot) ?? []);
        const able = machines.filter(
          (each) => each.newest === 2 && each.failedUpgrade?.includes(BAD_UPGRADE) !== true,
        );
        for (const { state, cause, version } of machines) {
          this.#check("a member at the end", (state.value as State).rows, this.#rows.length);
          if (cause !== undefined)
            this.#report("members-converge", `a member is still in doubt: ${cause.problem}`);
          if (able.length === nodes && version !== 2)
            this.#report("members-converge", "all members have version 2, but it is not in force");
        }
      },
    };
  }

  readonly #send: Send = async (node, { id, kind, deadlineMs: timeoutMs }, signal) => {
    const member = this.#replicas.of(node);
    if (member === undefined) return { outcome: "rejected", error: "RAFT_STOPPED" };
    const { calls } = member;
    const minRows = kind === "local" ? (this.#ownRows.get(member) ?? 0) : this.#rows.length;
    const who = `call ${id} on ${node.id}`;
    if (kind !== "write") {
      const options = { signal, timeoutMs, consistency: kind };
      const rows = (await calls.read((state: State) => state.rows, options)) as Row[];
      this.#check(who, rows, minRows);
      return { outcome: "ok", answer: `returns ${rows.length} rows` };
    }
    const name = isPlanned(id) ? (CALLS[id % CALLS.length] ?? "kept") : "kept";
    this.#proposed.set(id, COMMANDS[name]);
    try {
      const rows = (await calls.propose(name, id, { signal, timeoutMs })) as Row[];
      if (rows.at(-1)?.[0] !== id)
        this.#report("correct-results", `${who} got the result of another command`);
      this.#check(who, rows, minRows + 1);
      this.#ownRows.set(member, Math.max(this.#ownRows.get(member) ?? 0, rows.length));
      return { outcome: "ok", answer: `returns ${rows.length} rows` };
    } catch (error) {
      const isLost = name === "kept" && isRaftError(error, "RAFT_OTHER_RELEASE");
      if (!isRaftError(error) || error.message === "broken" || isLost)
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
      if (this.#proposed.get(id)?.includes(version) !== true)
        report("correct-results", "whose command was rejected, or is not in that version");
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
  const { seed } = schedule;
  const zeros = hasSlices(schedule) ? Array.from({ length: 1100 }, () => 0) : [];
  // oxlint-disable-next-line no-restricted-globals -- A fixed date reads no clock.
  const initial: State = { padding: [new Date(0), Uint8Array.of(1), zeros, [...zeros]], rows: [] };
  const runIn =
    (version: number): AnyRun =>
    (given, input, { index }) => {
      const [state, id] = [given as State, input as number];
      state.paths ??= new Map([[NAME, state.rows]]);
      // Only a comparison of the states can tell members apart that throw at the same command.
      const breaks = isBroken() && id % 7 === 3 && id % 13 !== 5;
      state.paths.get(NAME)?.push([breaks ? BROKEN : id, index, version]);
      if (breaks) throw new TypeError("broken");
      if (seed % 3 > 0 && id % 13 === 5 && isPlanned(id))
        throw new TypeError("a bug of all members");
      return state.rows;
    };
  const codeOf = (version: number): AnyDefinition => {
    const own = Object.entries(COMMANDS).filter(([, versions]) => versions.includes(version));
    const commands = Object.fromEntries(own.map(([name]) => [name, runIn(version)]));
    return { name: NAME, version, initial, commands };
  };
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
