/**
 * The profile `definitions`: the real calls of `replicate`, for a program that the seed draws. Each result, read, watch, snapshot and restored
 * state is compared with `ProgramModel`. In some seeds the program has a release, the members change, the commands are slow, their patches go
 * in parts, or sessions expire.
 */

import { isDeepStrictEqual } from "node:util";
import { isRaftError } from "../../../src/raft/errors.ts";
import { decodeSessionCommand } from "../../../src/raft/codec/sessions.ts";
import { jsonCommand, MARK } from "../../../src/replicate/definition/commands.ts";
import type { AnyDefinition, AnyRun } from "../../../src/replicate/definition/definition.ts";
import { hasMark } from "../../../src/replicate/definition/entries.ts";
import { stateMachineOf } from "../../../src/replicate/definition/json-state.ts";
import { Machine } from "../../../src/replicate/definition/machine.ts";
import { restoreBackup } from "../../../src/raft/node/backup-log.ts";
import type { RaftNode } from "../../../src/raft/node/node.ts";
import { withClients } from "../../../src/raft/server/with-clients.ts";
import { isRefusal } from "../../../src/raft/util/refusal.ts";
import { pause } from "../../../src/raft/util/scope.ts";
import type {
  Application,
  ApplicationMember,
  MemberPlace,
  Workload,
  WorkloadWorld,
} from "../cluster/application.ts";
import type { Backup } from "../cluster/recovery.ts";
import { codeFor } from "../cluster/rollout.ts";
import { KIND } from "../engine/scheduler.ts";
import type { ApplicationChecks } from "../safety/application-checks.ts";
import { checkCommitted } from "../safety/applied.ts";
import type { Ghost } from "../safety/ghost.ts";
import { withRollout } from "../schedule/deployment.ts";
import { generateWith, type GenerateOptions } from "../schedule/generate.ts";
import { withQuotas, withSmallLimits } from "../schedule/limits.ts";
import { idOf, type Limits, type Schedule } from "../schedule/schedule.ts";
import { Rng } from "../util/random.ts";
import { describeValue, differenceOf, isObject } from "../util/values.ts";
import { administer } from "./administrator.ts";
import { copyable } from "./edits.ts";
import { withoutSessions } from "./metadata-machine.ts";
import { describeCall, describeRefusal, FAILED, ProgramModel, type Note } from "./program-model.ts";
import { countOf, describeState, EXPIRY, partsOf, Program, read } from "./program.ts";
import { SCHEMA, type Input, type Name } from "./program.ts";
import { NAME, Replicas, withCrowds, type Replica } from "./replicas.ts";
import type { SeenRun } from "./runs.ts";
import type { DirectCall, Send } from "./workload.ts";
import { inTurn } from "../util/in-turn.ts";

/** Minimum duration of the faults in milliseconds, in which a release has time for its steps. */
const MIN_DURATION_MS = 6000;
/** The position before the first command. */
const NOTHING = { count: 0, version: 1 };
/** The kinds of watches. The first two are local, and the third one follows its client from member to member. */
const [EACH_COMMAND, ONE_PART, REMOTE] = [0, 1, 2];
/** Time in milliseconds between two looks of a busy consumer at the state. */
const BUSY_MS = 100;
/** Time in milliseconds within which a local watch yields a change, even to a busy consumer. */
const IDLE_MS = 4 * BUSY_MS;
/** The codes with which faults can end any call. */
const FAULT_CODES = /^RAFT_(TIMEOUT|ABORTED|STOPPED|OVERLOADED|NO_SPACE)$/;

export function generateForDefinitions(seed: number, options: GenerateOptions): Schedule {
  const [rng, { features }] = [new Rng(seed, "generate definitions"), new Program(seed)];
  const changesMembers = features.has("members") && rng.chance(500_000);
  const size = changesMembers ? undefined : rng.pick([1, 2, 3, 3, 3, 3, 5]);
  const { nodes = size, operationsPerSecond = 20 } = options;
  const durationMs = Math.max(options.durationMs ?? 0, MIN_DURATION_MS);
  const profile = changesMembers ? "members" : "default";
  const plain = withCrowds(generateWith(seed, profile, { nodes, operationsPerSecond, durationMs }));
  const small = features.has("small limits") ? withSmallLimits(withQuotas(plain), "gentle") : plain;
  const drawn = { ...small, limits: { ...small.limits, ...drawLimits(seed) }, programSeed: seed };
  // The checks describe a single cluster.
  const faults = drawn.faults.filter(({ action }) => action.type !== "new-cluster");
  // The limits of the liveness phase count election timeouts, and a leader waits 10 seconds for a silent member.
  const electionTimeoutMs = Math.max(500, drawn.raft.electionTimeoutMs ?? 0);
  const raft = { ...drawn.raft, electionTimeoutMs };
  const schedule: Schedule = { ...drawn, profile: "definitions", raft, faults };
  const rollsBack = features.has("rollback") && !changesMembers;
  return features.has("release") ? withRollout(schedule, rollsBack) : schedule;
}

/** Returns the limits that depend on the program. */
function drawLimits(seed: number): Partial<Limits> {
  const [rng, { features }] = [new Rng(seed, "limits of definitions"), new Program(seed)];
  const sessions = rng.pick<Partial<Limits>>([
    { sessionTimeoutMs: rng.pick([100, 300, 1500]) },
    { maxSessions: rng.pick([2, 3]) },
    { maxResultsPerSession: rng.pick([1, 3]) },
  ]);
  return {
    // Only a program with this feature has no large values.
    partBytes: rng.pick(features.has("parts") ? [64, 64, 300] : [50_000, 2 ** 20]),
    ...(features.has("short sessions") && sessions),
  };
}

/** The observations of one process. */
interface Seen {
  /** Number of commands up to its last acknowledged one. */
  own: number;
  /** The root of its last read, and the number of commands in it. A selector remembers its result in this way. */
  root?: readonly [object, number];
  /** The last values of its watches. */
  readonly watched: string[];
  waitsForVersion?: boolean;
  /** Number of watches whose `return` has not resolved. */
  ending: number;
}

type Limit = { readonly signal: AbortSignal | undefined; readonly timeoutMs: number };

export class DefinitionsApplication implements Application<DirectCall> {
  readonly #replicas: Replicas<Note>;
  readonly #program: Program;
  readonly #model: ProgramModel;
  readonly #seen = new Map<Replica, Seen>();
  readonly #rejected = new Set<number>();
  /** The name of a member with the id of each call that it has applied. */
  readonly #runs = new Set<string>();
  /** The number of commands in the state after the log entries that have ended a batch. */
  readonly #counts = new Map<number, number>();
  /** The state machines whose `upgrade` has thrown. */
  readonly #failedUpgrades = new WeakSet<Machine>();
  /** The most commands that have taken effect, and the highest version, that a caller has seen. */
  readonly #newest = { count: 0, version: 1 };
  /** The highest position of a command whose caller has its outcome. */
  #answered = 0;
  #changedAtUs = 0;
  #world!: WorkloadWorld<DirectCall>;
  #ghost!: Ghost;

  constructor({ seed, programSeed = seed }: Schedule) {
    this.#program = new Program(programSeed);
    this.#model = new ProgramModel(this.#program, this.#report);
    this.#replicas = new Replicas(seed, {
      isSlow: this.#program.features.has("slices"),
      onCommitted: (run) => this.#onCommitted(run),
      onApply: (slot, { notes }) => {
        for (const { call } of notes) this.#runs.add(`${idOf(slot)} ${call?.id}`);
      },
      onReplica: (replica) => this.#onReplica(replica),
    });
  }

  member(place: MemberPlace): ApplicationMember {
    const [{ slot }, who] = [place, idOf(place.slot)];
    const code = codeFor(this.#definitionOf(who, place), place, this.#ghost);
    const member = this.#replicas.member(place, code);
    const machine = this.#replicas.machines.get(slot) as Machine;
    const restore = machine.restore.bind(machine);
    machine.restore = (chunks) => restore(chunks).then(() => this.#checkView(machine, slot));
    let revision = machine.revision;
    const observe = (index: number): void => {
      const { state, header } = machine;
      if (revision !== machine.revision && header.version > 0) {
        this.#model.checkState("same-state", who, state.value, header.version);
        this.#changedAtUs = this.#world.scheduler.nowUs;
      }
      revision = machine.revision;
      // A member of another cluster has other entries at the same indexes.
      if (this.#world.nodeAt(slot) !== undefined) this.#counts.set(index, countOf(state.value));
      if (index % 4 === 0) this.#checkView(machine, slot);
    };
    return { ...member, observe };
  }

  #onCommitted({ payload, notes }: SeenRun<Note>): void {
    if (hasMark(payload, MARK.upgrade)) return this.#model.onSwitch(notes[0]);
    for (const note of notes as Required<Note>[]) {
      this.#model.onCommand(note);
      if (this.#rejected.has(note.call.id))
        this.#report("correct-results", `call ${note.call.id} was rejected, but is committed`);
    }
  }

  /** Reads get a view of the root. It must follow each change, although few reads come before the next one. */
  #checkView(machine: Machine, slot: number): void {
    const seen = machine.answerTo(countOf) as number;
    if (seen !== countOf(machine.state.value))
      this.#report("fresh-reads", `a read on ${idOf(slot)} would get an old root`);
  }

  workload(world: WorkloadWorld<DirectCall>): Workload<DirectCall> {
    const { schedule, scheduler, restart } = (this.#world = world);
    // Faults can make a node miss its restart, and the cluster rightly refuses a new member with older code.
    const finishRelease = (): void => {
      for (const [slot, { newest }] of this.#replicas.machines)
        if (newest === 1) restart(slot, `gives ${idOf(slot)} the release that it has missed`);
    };
    if (schedule.deployAtMs !== undefined)
      scheduler.after(1000 * (schedule.durationMs - 1), KIND.fault, undefined, finishRelease);
    if (schedule.initialMembers === undefined)
      void administer(world, {
        onAnswer: (who, answer) => this.#checkAnswer(who, remoteAnswer(answer), NOTHING),
        look: (who, slot) => void this.#look(who, world.nodeAt(slot)).catch(ignore),
        onBackup: (who, backup) => this.#checkBackup(who, backup),
      });
    const checkIdle = (): void => {
      if (scheduler.nowUs < this.#changedAtUs + 1000 * IDLE_MS) return;
      for (const [replica, { watched: last }] of this.#seen)
        if (this.#replicas.of(world.nodeAt(replica.slot)) === replica)
          // A remote watch, or one without a first value, can still wait for a connection.
          for (const choice of this.#watches.filter((each) => each !== REMOTE && last[each]))
            this.#checkWatch(`${idOf(replica.slot)} after a drill`, replica, choice);
    };
    const changedAtUs = (): number => this.#changedAtUs;
    return { ...this.#replicas.workload(world, this.#send), changedAtUs, checkIdle };
  }

  checks(ghost: Ghost, { nodes }: Schedule): ApplicationChecks<DirectCall> {
    this.#ghost = ghost;
    return {
      duplicates: 0,
      onCommit: () => this.#replicas.onCommit(ghost),
      onApplied: (view, { commands }) => void checkCommitted(ghost, view, commands),
      checkSnapshot: ({ id }, index, chunks) => this.#checkSnapshot(id, index, chunks),
      onInvoke: () => undefined,
      onReturn: () => undefined,
      checkEnd: (_, settled) => {
        const machines = settled.flatMap((slot) => this.#replicas.machines.get(slot) ?? []);
        const able = machines.filter(
          (each) => each.newest === 2 && !this.#failedUpgrades.has(each),
        );
        for (const [replica, seen] of this.#seen)
          if (machines.includes(replica.machine)) this.#checkRest(replica, seen);
        if (able.length === nodes && machines.some(({ version }) => version !== 2))
          this.#report("members-converge", "all members have version 2, but it is not active");
      },
    };
  }

  /** Without a place, the definition only restores snapshots. */
  #definitionOf(who: string, place?: MemberPlace): AnyDefinition {
    const program = this.#program;
    const machine = (): Machine => this.#replicas.machines.get(place?.slot ?? -1) as Machine;
    /** Tells the model about a run, and returns the time of the wall clock. */
    const note = (fields: Pick<Note, "info" | "call">): number => {
      if (place === undefined) throw new TypeError("a restore must run no command");
      const now = place.clock.wallTime() + place.slot;
      this.#replicas.onRun(place, { who, now, ...fields });
      return now;
    };
    const runOf =
      (name: Name, version: number): AnyRun =>
      (state, given, info) => {
        const input = given as Input;
        const call = { id: input.id, seen: describeCall(state, name, input) };
        const now = note({ info: { ...info, version }, call });
        if (countOf(state) > countOf(machine().state.value)) this.#world.count("runsAheadOfState");
        return program.run(state, input, info, now);
      };
    const codeOf = (version: number): AnyDefinition => {
      const commands = program.namesIn(version).map((name) => {
        const run = runOf(name, version);
        return [name, program.hasSchema(name) ? { input: SCHEMA, run } : run] as const;
      });
      return {
        name: NAME,
        version,
        initial: program.initial(version),
        commands: Object.fromEntries(commands),
        query: (state, asked) => ({
          ...this.#select(who, state, version, Number(asked)),
          part: asked,
        }),
        whileLeading: (state, info) =>
          Number(read(state, "dueAt")) <= Reflect.get(info, "time") && ["kept", EXPIRY],
      };
    };
    const upgrade: AnyDefinition["upgrade"] = (state: object, info) => {
      try {
        return program.upgrade(state, info, note({ info }));
      } catch (error) {
        this.#failedUpgrades.add(machine());
        throw error;
      }
    };
    if (!program.features.has("release")) return codeOf(1);
    return {
      ...codeOf(2),
      previous: codeOf(1),
      ...(program.upgradeKind !== "none" && { upgrade }),
    };
  }

  /** Returns the `select` of a read. Its argument is a shortcut to the state of the member, and must never differ from it. */
  #selector(replica: Replica, choice: number): (state: unknown, info: unknown) => Answer {
    const [seen, who] = [this.#seen.get(replica) as Seen, idOf(replica.slot)];
    return (given, info) => {
      const [state, count] = [given as object, countOf(replica.machine.state.value)];
      const [root, before] = seen.root ?? [];
      const isOldRoot = root === state && before !== count;
      if (isOldRoot || countOf(state) !== count)
        this.#report("fresh-reads", `a read on ${who} gets an old root after command ${count}`);
      seen.root = [state, count];
      return this.#select(who, state, (info as Position).version, choice);
    };
  }

  /** Checks the state that a read gets, and returns a part of it with its description. */
  #select(who: string, state: object, version: number, choice: number): Answer {
    this.#model.checkView("same-state", `a read on ${who}`, state, version);
    const parts = partsOf(state);
    const part = copyable(parts[choice % parts.length]);
    return { count: countOf(state), version, part, text: describeValue(part) };
  }

  #checkAnswer(who: string, { count, version, part, text }: Answer, least: Position): void {
    if (describeValue(part) !== text)
      this.#report("correct-results", `${who} returns ${differenceOf(describeValue(part), text)}`);
    if (count < least.count || version < least.version)
      this.#report(
        "fresh-reads",
        `${who} has ${count} commands in version ${version}, expected at least ${least.count} in version ${least.version}`,
      );
    // A member that has applied nothing shows `initial` of its own version.
    if (count > 0) this.#onSeen(count, version);
  }

  #onSeen(count: number, version = 1): void {
    this.#newest.count = Math.max(this.#newest.count, count);
    this.#newest.version = Math.max(this.#newest.version, version);
  }

  readonly #send: Send = async (node, { id, kind, deadlineMs: timeoutMs }, signal) => {
    const replica = this.#replicas.of(node);
    if (replica === undefined) return { outcome: "rejected", error: "RAFT_STOPPED" };
    const isRemote = this.#program.features.has("remote") && id % 3 === 0;
    const [who, options] = [`call ${id} on ${node.id}`, { signal, timeoutMs }];
    if (kind === "write") return this.#write(who, replica, id, isRemote, options);
    const seen = this.#seen.get(replica) as Seen;
    const own = { count: isRemote ? 0 : seen.own, version: 1 };
    const least = kind === "local" ? own : { ...this.#newest };
    const unsafeBareState = id % 5 === 0;
    const bare = (state: object, { version }: Position) => this.#select(who, state, version, id);
    const select = unsafeBareState ? bare : this.#selector(replica, id);
    const asked = { ...options, consistency: kind };
    const answer = isRemote
      ? replica.client.read(id, asked).then((each) => remoteAnswer(each.answer))
      : (replica.calls.read(select, { ...asked, unsafeBareState }) as Promise<Answer>);
    const got = await answer.catch((error: unknown) => this.#onError(who, replica, error));
    this.#checkAnswer(who, got, least);
    spoil(got.part);
    if (kind !== "local") this.#ghost.onChecked("linearizable");
    return { outcome: "ok", answer: `has ${got.count} commands` };
  };

  async #write(who: string, replica: Replica, id: number, isRemote: boolean, options: Limit) {
    const { name, input } = this.#program.callOf(id);
    const before = { ...this.#newest, number: this.#answered };
    const own = replica.machine.header.version || 1;
    const { clock } = replica.member.calls.settings;
    const deadline = clock.now() + options.timeoutMs;
    const isLate = (): boolean => options.signal?.aborted === true || clock.now() + 1 >= deadline;
    const call = isRemote
      ? replica.member.propose(jsonCommand(name, input), options)
      : replica.calls.propose(name, input, options);
    spoil(input.value);
    // A member keeps the results for which their batch had no room, but it can get a command in a snapshot instead.
    const mayLackResult = (): boolean => !this.#runs.has(`${idOf(replica.slot)} ${id}`) || isLate();
    const outcome = await call.then(describeValue, (error: unknown) => {
      if (isRefusal(error)) return describeRefusal(error);
      if (isRaftError(error, "RAFT_APPLY_FAILED")) {
        if (error.outcome === "rejected") return FAILED;
        if (/large result/.test(error.message) && mayLackResult()) return undefined;
      }
      if (isRaftError(error) && error.outcome === "rejected") {
        if (this.#model.applied.has(id))
          this.#report("correct-results", `${who} is applied, but rejected`);
        this.#rejected.add(id);
        this.#ghost.onChecked("honest");
      }
      const versions = [before.version, own, this.#model.version, replica.machine.version];
      const mayLack = versions.some((each) => !this.#program.namesIn(each).includes(name));
      const isRight =
        (isRaftError(error, "RAFT_INVALID_COMMAND") && input.isInvalid) ||
        (isRaftError(error, "RAFT_VERSION_MISMATCH") && mayLack);
      if (isRight && (isRemote || error.outcome === "rejected")) throw error;
      return this.#onError(who, replica, error);
    });
    const count = this.#checkOutcome(who, id, outcome, before);
    const seen = this.#seen.get(replica) as Seen;
    if (!isRemote) seen.own = Math.max(seen.own, count);
    return outcome === FAILED
      ? ({ outcome: "rejected", error: "RAFT_APPLY_FAILED" } as const)
      : ({ outcome: "ok", answer: `leaves ${count} commands` } as const);
  }

  /**
   * Compares what a caller has heard with the model, and checks its place in the order. A refusal and a failure have seen a state, too, so no
   * later call may miss it. Returns the number of commands in that state.
   */
  #checkOutcome(who: string, id: number, heard: string | undefined, before: Before): number {
    const { number = 0, count = 0, outcome = "no effect" } = this.#model.applied.get(id) ?? {};
    if (heard !== undefined && heard !== outcome)
      this.#report("correct-results", `${who} ends with ${differenceOf(heard, outcome)}`);
    const hasEffect = outcome !== FAILED && !outcome.startsWith("refuses with");
    if (number <= before.number || count - Number(hasEffect) < before.count)
      this.#report(
        "linearizable-history",
        `${who} is at position ${number} and leaves ${count} commands, but began after position ${before.number} and ${before.count} commands`,
      );
    this.#answered = Math.max(this.#answered, number);
    this.#onSeen(count);
    return count;
  }

  #onError(who: string, { member }: Replica, error: unknown): never {
    if (isRaftError(error) && error.code === member.node.failure?.code) throw error;
    const isLost = isRaftError(error, "RAFT_SESSION_EXPIRED") && error.outcome === "unknown";
    if (
      !(isRaftError(error) && FAULT_CODES.test(error.code)) &&
      !(isLost && this.#ghost.excuses.allow("lostSession"))
    )
      this.#report("explained-errors", `${who} failed with ${String(error)}`);
    throw error;
  }

  /** The watches of each process. */
  get #watches(): number[] {
    const { features } = this.#program;
    if (!features.has("watch")) return [];
    return features.has("remote") ? [EACH_COMMAND, ONE_PART, REMOTE] : [EACH_COMMAND, ONE_PART];
  }

  /** Starts what a service does for as long as its process lives. */
  #onReplica(replica: Replica): void {
    const { calls, machine, slot } = replica;
    const seen: Seen = { own: 0, watched: [], ending: 0 };
    this.#seen.set(replica, seen);
    const who = `a watch on ${idOf(slot)}`;
    const busy = new Rng(this.#program.seed, `busy consumer ${this.#seen.size}`);
    const busyPpm = busy.pick([0, 0, 300_000, 1_000_000]);
    const watch = async (choice: number): Promise<void> => {
      let least = { ...this.#newest };
      const select = this.#selector(replica, choice);
      const values =
        choice === REMOTE
          ? remoteAnswers(replica.client.watch(choice))
          : calls.watch((...given) => watched(choice, select(...given)));
      try {
        for await (const value of values) {
          const text = describeValue(value);
          if (text === seen.watched[choice])
            this.#report("consistent-watches", `${who} repeats a value`);
          seen.watched[choice] = text;
          if (choice === ONE_PART) continue;
          this.#checkAnswer(who, value as Answer, least);
          least = value as Answer;
          if (choice === EACH_COMMAND && busy.chance(busyPpm)) await missChange(replica, least);
        }
      } catch (error) {
        // Only the first value has a time limit.
        if (isRaftError(error) && /TIMEOUT|OVERLOADED/.test(error.code) && !seen.watched[choice])
          return calls.ready().then(() => watch(choice));
        this.#onError(who, replica, error);
      }
    };
    for (const choice of this.#watches) watch(choice).catch(ignore);
    if (machine.newest === 1) return;
    seen.waitsForVersion = true;
    const onSwitch = async (): Promise<void> => {
      seen.waitsForVersion = false;
      if ((await calls.version()) !== 2)
        this.#report("fresh-reads", `${idOf(slot)} has waited for version 2 in vain`);
    };
    calls.waitForVersion(2).then(onSwitch).catch(ignore);
  }

  /** Reads and watches without a `select`, which fails for a state without a copy. Ends the watch while it waits for a change. */
  async #look(who: string, node: RaftNode | undefined): Promise<void> {
    const replica = this.#replicas.of(node);
    if (!replica || !isObject(copyable(replica.machine.state.value))) return;
    const [seen, least] = [this.#seen.get(replica) as Seen, this.#newest.count];
    // The state can have a value without a copy, or get one while these calls wait.
    const onError = (error: unknown): never => {
      if (isRaftError(error, "RAFT_QUERY_FAILED") && error.message.includes(": answer"))
        throw error;
      return this.#onError(who, replica, error);
    };
    const state = await replica.calls.read(undefined).catch(onError);
    const watch = replica.calls.watch();
    const counts = [state, (await watch.next().catch(onError)).value].map((each) =>
      countOf(each as object),
    );
    if (counts.some((count) => count < least))
      this.#report("fresh-reads", `${who} has ${counts.join(" and ")} commands, expected ${least}`);
    seen.ending += 1;
    await Promise.allSettled([watch.next(), watch.return?.()]);
    seen.ending -= 1;
  }

  #checkRest(replica: Replica, { waitsForVersion, ending }: Seen): void {
    const [{ state, version }, who] = [replica.machine, `${idOf(replica.slot)} at the end`];
    this.#checkAnswer(who, this.#select(who, state.value, version, 0), this.#model);
    if (read(state.value, "dueAt") !== undefined)
      this.#report("work-finishes", `${who} has a command that whileLeading has never proposed`);
    if (waitsForVersion === true && version === 2)
      this.#report("queries-wake", `${who} still waits for version 2`);
    if (ending > 0) this.#report("consistent-watches", `${who} has a watch that does not end`);
    for (const choice of this.#watches) this.#checkWatch(who, replica, choice);
  }

  /** Checks that a watch has yielded the present value. */
  #checkWatch(who: string, replica: Replica, choice: number): void {
    const { state, version } = replica.machine;
    const last = this.#seen.get(replica)?.watched[choice] ?? "nothing";
    const expected = describeValue(
      watched(choice, this.#select(who, state.value, version, choice)),
    );
    if (last !== expected)
      this.#report("consistent-watches", `${who} has last watched ${differenceOf(last, expected)}`);
  }

  /** Restores a snapshot twice, and compares it with the model. Then a comparison must tell the two apart if one of them was edited. */
  async #checkSnapshot(who: string, index: number, chunks: readonly Uint8Array[]): Promise<void> {
    const definition = this.#definitionOf(who);
    const [one, other] = [new Machine(definition), new Machine(definition)];
    const own = await withoutSessions(inTurn(chunks));
    for (const machine of [one, other]) await machine.restore(inTurn(own));
    if (one.header.version === 0) return;
    if (isPart(this.#ghost, index)) this.#world.count("snapshotsBetweenParts");
    const [state, place] = [one.state.value, `the snapshot of ${who} at ${index}`];
    this.#model.checkState("faithful-snapshots", place, state, one.version);
    if ((this.#counts.get(index) ?? countOf(state)) !== countOf(state))
      this.#report(
        "faithful-snapshots",
        `${place} has ${countOf(state)} commands, expected ${this.#counts.get(index)}`,
      );
    const rng = new Rng(index, "edit");
    const edit = rng.pick(["replace", "put", "remove", "touch"] as const);
    this.#program.edit(state, { ...this.#program.callOf(index).input, edit }, rng, 0);
    const [before, after] = [await recordsOf(other), await recordsOf(one)];
    // For Node, two invalid dates can differ.
    const differs =
      !isDeepStrictEqual(state, other.state.value) &&
      describeState(state) !== describeState(other.state.value);
    if (before === after && differs)
      this.#report("divergence-found", `no comparison would notice a ${edit} in ${place}`);
    this.#ghost.onChecked("compared");
  }

  async #checkBackup(who: string, { captured, chunks }: Backup): Promise<void> {
    const restored = stateMachineOf(this.#definitionOf(who));
    const { stateMachine } = withClients(restored);
    await restoreBackup(stateMachine, { ...captured, chunks: inTurn(chunks) });
    const { state, version, header } = restored.machine;
    const count = countOf(state.value);
    if (header.version > 0) this.#model.checkState("safe-recovery", who, state.value, version);
    for (const [index, least] of this.#counts)
      if (index <= captured.index && count < least)
        this.#report("safe-recovery", `${who} has ${count} commands, expected at least ${least}`);
  }

  readonly #report = (property: string, text: string): void =>
    this.#ghost.report(property, text, undefined);
}

interface Position {
  readonly count: number;
  readonly version: number;
}

/** The newest position that any caller had seen when a write began. */
interface Before extends Position {
  readonly number: number;
}

interface Answer extends Position {
  readonly part: unknown;
  readonly text: string;
}

/** Keeps the consumer of a watch busy until the state has changed, and the other watches have seen that. */
async function missChange({ machine, member }: Replica, seen: Position): Promise<void> {
  const { clock } = member.calls.settings;
  while (countOf(machine.state.value) === seen.count && machine.version === seen.version)
    await pause(clock, BUSY_MS);
  await pause(clock, BUSY_MS);
}

/** A remote client gets plain data only, so its answer has the query instead of a part of the state. */
function remoteAnswer(answer: unknown): Answer {
  return { ...(answer as Answer), text: describeValue((answer as Answer).part) };
}

async function* remoteAnswers(watch: AsyncIterable<{ answer: unknown }>): AsyncGenerator<Answer> {
  for await (const { answer } of watch) yield remoteAnswer(answer);
}

/** Returns what a watch yields for the answer of its selector. */
function watched(choice: number, answer: Answer): unknown {
  if (choice === REMOTE) return remoteAnswer({ ...answer, part: choice });
  return choice === ONE_PART ? answer.part : answer;
}

/** Changes a value that belongs to the caller, which must have no effect on the cluster. */
function spoil(value: unknown): void {
  if (value instanceof Uint8Array) value.fill(0);
  else if (isObject(value)) {
    for (const part of value instanceof Map || value instanceof Set
      ? value.values()
      : Object.values(value))
      spoil(part);
    Reflect.set(value, "spoiled", true);
  }
}

async function recordsOf(machine: Machine): Promise<string> {
  let text = "";
  for await (const page of machine.records()) text += page.join();
  return text;
}

/** Whether the committed entry at this index is a part of a run, and not its last one. */
function isPart({ golden }: Ghost, index: number): boolean {
  const entry = golden.at(index)?.entry;
  const command = entry?.kind === "command" ? decodeSessionCommand(entry.payload) : undefined;
  return command?.type === "plain" && hasMark(command.payload, MARK.part);
}

function ignore(): void {}
