/**
 * The profile `mistakes`: a careless team changes the code of `replicate` without a version, kills members, rolls back, and repairs members
 * that are fine. Its command uses the clock, and its bugs throw or refuse after the first change.
 *
 * Nothing may be lost, and there is no excuse. A model makes each committed payment with the code and the clock that its leader had. Each
 * caller must hear what the model says. `acknowledged-stays`: each read, and each member at the end, has every acknowledged payment as its
 * caller has heard it.
 */

import { isRaftError } from "../../../src/raft/errors.ts";
import type { AnyDefinition, AnyRun } from "../../../src/replicate/definition/definition.ts";
import { isRefusal, Refusal } from "../../../src/raft/util/refusal.ts";
import type {
  Application,
  ApplicationMember,
  MemberPlace,
  Workload,
  WorkloadWorld,
} from "../cluster/application.ts";
import { KIND } from "../engine/scheduler.ts";
import type { ApplicationChecks } from "../safety/application-checks.ts";
import { checkCommitted } from "../safety/applied.ts";
import type { Ghost } from "../safety/ghost.ts";
import type { Action } from "../schedule/action.ts";
import { generateWith, type GenerateOptions } from "../schedule/generate.ts";
import { withSmallLimits } from "../schedule/limits.ts";
import { idOf, type Fault, type Schedule } from "../schedule/schedule.ts";
import { Rng } from "../util/random.ts";
import { describeValue, differenceOf } from "../util/values.ts";
import { describeRefusal, FAILED } from "./program-model.ts";
import { NAME, Replicas, withCrowds } from "./replicas.ts";
import { isPlanned, type DirectCall, type Send } from "./workload.ts";

interface Bank {
  /** The payments by their ids, in the order in which they were made. */
  readonly payments: Map<number, { readonly amount: number; readonly at: number }>;
  total: number;
}

/** The changes of the code. The canary takes payments at which the right code throws. */
const MISTAKES = ["typo", "canary", "higher fee", "refusing"] as const;
type Code = (typeof MISTAKES)[number] | "right";

/** A payment as a leader has run it. `at` is the time of its wall clock. */
interface Payment {
  readonly id: number;
  readonly code: Code;
  readonly at: number;
}

/** One node gets this code, and restarts. */
interface Deployment {
  readonly atMs: number;
  readonly slot: number;
  readonly code: Code;
}

/** The restart of a deployment carries its code, so that shrinking moves and removes both together. */
type Step = Fault & Partial<Pick<Deployment, "code">>;

export function generateForMistakes(seed: number, options: GenerateOptions): Schedule {
  const rng = new Rng(seed, "generate mistakes");
  const { nodes = rng.pick([1, 3, 3, 3, 5]), operationsPerSecond = 20, durationMs } = options;
  const drawn = generateWith(seed, "calm", {
    nodes,
    operationsPerSecond,
    ...(durationMs && { durationMs }),
  });
  type Timed = [atMs: number, action: Action, code?: Code];
  const timed = drawDeployments(drawn).flatMap(({ atMs, slot, code }): Timed[] => {
    const type = rng.pick(["crash", "crash", "stop"] as const);
    const restart: Action = { type, target: slot, downMs: rng.pick([20, 20, 300]) };
    const leads = code !== "right" && rng.chance(700_000);
    const transfer: Timed = [atMs + 1000, { type: "transfer", to: slot }];
    return leads ? [[atMs, restart, code], transfer] : [[atMs, restart, code]];
  });
  for (let left = rng.below(6); left > 0; left -= 1) {
    const [target, forMs] = [rng.pick(["leader", rng.below(nodes)] as const), rng.between(1, 2000)];
    timed.push([
      rng.between(Math.min(1000, drawn.durationMs), drawn.durationMs),
      rng.pick<Action>([
        { type: "crash-many", target, count: rng.between(1, nodes), downMs: forMs },
        { type: "isolate", target, direction: "both", clients: false, forMs },
      ]),
    ]);
  }
  return {
    ...withCrowds(withSmallLimits(drawn, "gentle")),
    profile: "mistakes",
    programSeed: seed,
    raft: { ...drawn.raft, electionTimeoutMs: Math.max(500, drawn.raft.electionTimeoutMs ?? 0) },
    // With few snapshots, a member applies a long log with other code than its leader had.
    snapshot: rng.chance(700_000) ? { keepEntries: 50 } : drawn.snapshot,
    verifyEveryMs: rng.pick([0, 700, 700, 86_400_000]),
    faults: timed.map(([atMs, action, code], at): Step => ({
      id: at + 1,
      when: { type: "at", atMs },
      action,
      ...(code && { code }),
    })),
  };
}

export class MistakesApplication implements Application<DirectCall> {
  /** The code with which each node starts, if it has got a deployment. */
  readonly codes = new Map<number, Code>();
  readonly #replicas: Replicas<Payment>;
  readonly #mistake: Code;
  /** The bugs affect each payment whose id is a multiple of this. */
  readonly #every: number;
  readonly #model: Bank = { payments: new Map(), total: 0 };
  /** The outcome of each committed payment, and the number of payments that had taken effect after it. */
  readonly #outcomes = new Map<number, { readonly text: string; readonly size: number }>();
  readonly #rejected = new Set<number>();
  /** The most payments that a caller has seen, be it in a result, a refusal or a read. */
  #seen = 0;
  #ghost!: Ghost;

  constructor(schedule: Schedule) {
    const rng = new Rng(schedule.programSeed ?? schedule.seed, "affected payments");
    [this.#mistake, this.#every] = [mistakeOf(schedule), rng.pick([1, 3, 7])];
    this.#replicas = new Replicas(schedule.seed, {
      isSlow: rng.chance(400_000),
      onCommitted: ({ notes }) => notes.forEach((payment) => this.#onCommitted(payment)),
    });
  }

  member(place: MemberPlace): ApplicationMember {
    const code = this.codes.get(place.slot) ?? "right";
    const pay: AnyRun = (state, id) => {
      const payment = { id: id as number, code, at: place.clock.wallTime() };
      this.#replicas.onRun(place, payment);
      return this.#pay(state as Bank, payment);
    };
    const initial: Bank = { payments: new Map(), total: 0 };
    const definition: AnyDefinition = { name: NAME, initial, commands: { pay } };
    return this.#replicas.member(place, definition);
  }

  workload(world: WorkloadWorld<DirectCall>): Workload<DirectCall> {
    const { schedule, scheduler, nodeAt } = world;
    const after = (ms: number, run: () => void) =>
      scheduler.after(1000 * ms, KIND.fault, undefined, run);
    for (const { atMs, slot, code } of deploymentsIn(schedule))
      after(atMs, () => this.codes.set(slot, code));
    const rng = new Rng(schedule.seed, "repairs");
    for (let left = schedule.nodes > 1 ? rng.below(3) : 0; left > 0; left -= 1) {
      const [slot = 0, from = 0] = rng.shuffled(slotsOf(schedule));
      // The liveness phase stops some nodes for good, and has no time for a repair that waits for one of them.
      after(rng.below(Math.ceil(schedule.durationMs / 2)), () => {
        void nodeAt(slot)
          ?.repair({ from: [idOf(from)] })
          .catch(() => undefined);
      });
    }
    return this.#replicas.workload(world, this.#send);
  }

  checks(ghost: Ghost): ApplicationChecks<DirectCall> {
    this.#ghost = ghost;
    return {
      duplicates: 0,
      onCommit: () => this.#replicas.onCommit(ghost),
      onApplied: (view, { commands }) => void checkCommitted(ghost, view, commands),
      checkSnapshot: async () => undefined,
      onInvoke: () => undefined,
      onReturn: () => undefined,
      checkEnd: (_, settled) => {
        for (const slot of settled) {
          const bank = this.#replicas.machines.get(slot)?.state.value as Bank;
          this.#check(`${idOf(slot)} at the end`, bank, this.#model.payments.size);
        }
      },
    };
  }

  /** The command. Each of its exceptions comes after a change. */
  #pay(bank: Bank, { id, code, at }: Payment): unknown {
    const isAffected = isPlanned(id) && id % this.#every === 0;
    const amount = isAffected && code === "higher fee" ? 2 : 1;
    bank.total += amount;
    if (isPlanned(id) && id % 11 === 4) throw new Refusal("TOO_MUCH", { total: bank.total });
    const throws = this.#mistake === "canary" ? code === "right" && id % 7 === 0 : code === "typo";
    if (throws && isAffected) throw new TypeError("a bug");
    bank.payments.set(id, { amount, at });
    if (isAffected && code === "refusing") throw new Refusal("NOT_ALLOWED", { total: bank.total });
    return { amount, at, total: bank.total };
  }

  #onCommitted(payment: Payment): void {
    const [{ id }, model] = [payment, this.#model];
    if (this.#outcomes.has(id)) this.#report("applied-once", `payment ${id} is applied again`);
    if (this.#rejected.has(id))
      this.#report("correct-results", `payment ${id} was rejected, but is committed`);
    const { total } = model;
    let text: string;
    try {
      text = describeValue(this.#pay(model, payment));
    } catch (error) {
      text = isRefusal(error) ? describeRefusal(error) : FAILED;
      model.total = total;
      model.payments.delete(id);
    }
    this.#outcomes.set(id, { text, size: model.payments.size });
  }

  readonly #send: Send = async (node, { id, kind, deadlineMs: timeoutMs }, signal) => {
    const replica = this.#replicas.of(node);
    if (replica === undefined) return { outcome: "rejected", error: "RAFT_STOPPED" };
    const [{ calls }, who, before] = [replica, `call ${id} on ${node.id}`, this.#seen];
    if (kind !== "write") {
      const options = { signal, timeoutMs, consistency: kind };
      const bank = (await calls.read((state: Bank) => state, options)) as Bank;
      this.#check(who, bank, kind === "local" ? 0 : before);
      this.#seen = Math.max(this.#seen, bank.payments.size);
      if (kind !== "local") this.#ghost.onChecked("linearizable");
      return { outcome: "ok", answer: `returns ${bank.payments.size} payments` };
    }
    const heard = await calls
      .propose("pay", id, { signal, timeoutMs })
      .then(describeValue, (error: unknown) => this.#outcomeOf(who, id, error));
    const { text = "no effect", size = 0 } = this.#outcomes.get(id) ?? {};
    if (heard !== text)
      this.#report("correct-results", `${who} ends with ${differenceOf(heard, text)}`);
    if (size - Number(this.#model.payments.has(id)) < before)
      this.#report("linearizable-history", `${who} misses one of ${before} earlier payments`);
    this.#seen = Math.max(this.#seen, size);
    return heard === FAILED
      ? { outcome: "rejected", error: "RAFT_APPLY_FAILED" }
      : { outcome: "ok", answer: heard };
  };

  /** Describes an error that the command has thrown. Throws any other one. */
  #outcomeOf(who: string, id: number, error: unknown): string {
    if (isRefusal(error)) return describeRefusal(error);
    if (!isRaftError(error)) this.#report("correct-results", `${who} failed with ${String(error)}`);
    else if (error.outcome === "rejected") {
      if (error.code === "RAFT_APPLY_FAILED") return FAILED;
      if (this.#outcomes.has(id))
        this.#report("correct-results", `${who} is applied, but rejected`);
      this.#rejected.add(id);
      this.#ghost.onChecked("honest");
    }
    throw error;
  }

  /** Checks that a state has the first payments of the model, at least `least` of them, and nothing else. */
  #check(who: string, bank: Bank, least: number): void {
    const first = [...this.#model.payments].slice(0, Math.max(least, bank.payments.size));
    const total = first.reduce((sum, [, { amount }]) => sum + amount, 0);
    const [found, expected] = [bank, { payments: new Map(first), total }].map((each) =>
      describeValue(each),
    ) as [string, string];
    if (found !== expected)
      this.#report("acknowledged-stays", `${who} has ${differenceOf(found, expected)}`);
  }

  #report(property: string, text: string): void {
    this.#ghost.report(property, text, undefined);
  }
}

function mistakeOf({ seed, programSeed = seed }: Schedule): Code {
  return new Rng(programSeed, "mistake").pick(MISTAKES);
}

function slotsOf({ nodes }: Schedule): number[] {
  return Array.from({ length: nodes }, (_, slot) => slot);
}

function deploymentsIn({ faults }: Schedule): readonly Deployment[] {
  return faults.flatMap(({ when, action, code }: Step) =>
    code !== undefined && when.type === "at" && "target" in action
      ? { atMs: when.atMs, slot: Number(action.target), code }
      : [],
  );
}

/** In each half of the run, one, some or all nodes get the changed code. Mostly they lose it again. */
function drawDeployments(schedule: Schedule): readonly Deployment[] {
  const { seed, nodes, durationMs } = schedule;
  const [rng, code] = [new Rng(seed, "deployments"), mistakeOf(schedule)];
  const timeIn = (half: number, from: number, to: number): number =>
    Math.floor((durationMs * (50 * half + rng.between(from, to))) / 100);
  return [0, 1].flatMap((half) => {
    const slots = rng
      .shuffled(slotsOf(schedule))
      .slice(0, rng.pick([1, nodes, rng.between(1, nodes)]));
    const gapMs = rng.pick([0, 0, Math.floor(durationMs / 200)]);
    const wave = (atMs: number, given: Code): Deployment[] =>
      slots.map((slot, at) => ({ atMs: atMs + at * gapMs, slot, code: given }));
    const isKept = rng.chance(250_000);
    const [deployed, withdrawn] = [timeIn(half, 15, 25), timeIn(half, 30, 45)];
    return [...wave(deployed, code), ...(isKept ? [] : wave(withdrawn, "right"))];
  });
}
