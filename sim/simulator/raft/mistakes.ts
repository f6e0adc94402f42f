// @ts-nocheck
/**
 * The profile `mistakes`: a careless team changes the code of `replicate` without a version, kills members, rolls back, and does what the status
 * advises. The check takes the callers' view. `acknowledged-stays`: each read, and each member at the end, has every acknowledged payment with
 * the amount that its caller has heard.
 *
 * There are two excuses. The operator can accept a failure. And changed code that does not throw can change a payment, unless its member
 * can know better: it has found that payment equal on the others, or it refuses a payment that it has shown before a mere kill.
 */

import { isRaftError } from "../../../src/raft/errors.ts";
import type { AnyDefinition, AnyRun } from "../../../src/raft/definition/definition.ts";
import type { Machine } from "../../../src/raft/definition/machine.ts";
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
import { withSmallLimits, withTurns } from "../schedule/limits.ts";
import { idOf, type Fault, type Schedule } from "../schedule/schedule.ts";
import { Rng } from "../util/random.ts";
import { slowDown } from "./definitions.ts";
import { NAME, Replicas } from "./replicas.ts";
import { isPlanned, type DirectCall, type Send } from "./workload.ts";

/** The amounts of the payments, by their ids. */
type Payments = Map<number, number>;

/** The changes of the code. The canary takes payments at which the right code throws. */
const MISTAKES = ["typo", "canary", "higher fee", "refusing"] as const;

/** One node gets this code, and restarts. */
interface Deployment {
  readonly atMs: number;
  readonly slot: number;
  readonly code: (typeof MISTAKES)[number] | "right";
}

/** The restart of a deployment carries its code, so that shrinking moves and removes both together. */
type Step = Fault & Partial<Pick<Deployment, "code">>;

/** Maximum time in milliseconds from an equal comparison to its snapshot. A snapshot takes up to 500 ms, and is followed by ten times that rest. */
const SAVED_WITHIN_MS = 6500;
const WATCH_MS = 500;

export function generateForMistakes(seed: number, options: GenerateOptions): Schedule {
  const rng = new Rng(seed, "generate mistakes");
  const { nodes = rng.pick([1, 3, 3, 3, 5]), operationsPerSecond = 20, durationMs } = options;
  const drawn = generateWith(seed, "calm", {
    nodes,
    operationsPerSecond,
    ...(durationMs && { durationMs }),
  });
  // Each snapshot keeps what such code has done, except those after comparisons.
  const refuses = mistakeOf(drawn) === "refusing";
  type Timed = [atMs: number, action: Action, code?: Deployment["code"]];
  const timed = drawDeployments(drawn).flatMap(({ atMs, slot, code }): Timed[] => {
    const type = refuses ? "crash" : rng.pick(["crash", "crash", "stop"] as const);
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
  const small = withSmallLimits(drawn, "gentle");
  return {
    ...(small.limits?.longHoldMs === undefined ? small : withTurns(small)),
    profile: "mistakes",
    programSeed: seed,
    raft: { ...drawn.raft, electionTimeoutMs: Math.max(500, drawn.raft.electionTimeoutMs ?? 0) },
    snapshot: refuses || rng.chance(700_000) ? { keepEntries: 50 } : drawn.snapshot,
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
  readonly #replicas = new Replicas(() => undefined, ["typo", "refusing"]);
  /** The payments that callers have heard of, each with its number, an upper bound for its log index, and the number of earlier acceptances. */
  readonly #acknowledged = new Map<
    number,
    Record<"amount" | "number" | "index" | "accepted", number>
  >();
  /** The amount with which each payment was first booked, on any node. */
  readonly #amounts = new Map<number, number>();
  /** The payments that each node has shown to a reader since its last power cut. */
  readonly #shown = new Map<number, Set<number>>();
  /** The log index up to which each node has found the states equal, and has had the time to save that. */
  readonly #agreed = new Map<number, number>();
  /** The payments to which changed code may have given another outcome. */
  readonly #changed = new Set<number>();
  /** The number of power cuts that each node had met at its last start. */
  readonly #powerCuts = new Map<number, number | undefined>();
  #mayRefuse = false;
  #ghost: Ghost | undefined;

  member(place: MemberPlace): ApplicationMember {
    const { slot, powerCuts } = place;
    if (this.#powerCuts.get(slot) !== powerCuts) this.#shown.set(slot, new Set());
    this.#powerCuts.set(slot, powerCuts);
    return this.#replicas.member(place, this.#definitionOf(place), (machine) => {
      if (place.schedule.limits?.longHoldMs !== undefined) slowDown(machine);
    });
  }

  workload(world: WorkloadWorld<DirectCall>): Workload<DirectCall> {
    const { schedule, scheduler, nodeAt } = world;
    const after = (ms: number, run: () => void) =>
      scheduler.after(1000 * ms, KIND.fault, undefined, run);
    for (const { atMs, slot, code } of deploymentsIn(schedule))
      after(atMs, () => this.#replicas.deploy(slot, code));
    // This also checks that no snapshot waits for its turn longer than it may.
    const { longHoldMs, turnWaitMs = 0 } = schedule.limits ?? {};
    const withinMs = SAVED_WITHIN_MS + (longHoldMs === undefined ? 0 : turnWaitMs);
    const watch = (slot: number): void => {
      const node = nodeAt(slot);
      const { outcome, index = 0, members = [] } = node?.status().verification ?? {};
      const isEqual = members.some(({ id, result }) => id === idOf(slot) && result === "equal");
      after(WATCH_MS, () => watch(slot));
      // A member saves no snapshot while the members differ.
      const isUndisputed = () =>
        nodeAt(slot) === node && node?.status().verification?.outcome === "equal";
      if (outcome === "equal" && isEqual)
        after(withinMs, () => isUndisputed() && this.#agreed.set(slot, index));
    };
    for (let slot = 0; slot < schedule.nodes; slot += 1) after(0, () => watch(slot));
    return this.#replicas.workload(world, this.#send, 0);
  }

  checks(ghost: Ghost, schedule: Schedule): ApplicationChecks<DirectCall> {
    this.#ghost = ghost;
    this.#mayRefuse = mistakeOf(schedule) === "refusing";
    return {
      duplicates: 0,
      onCommit: () => undefined,
      onApplied: (view, { commands }) => void checkCommitted(ghost, view, commands),
      checkSnapshot: async () => undefined,
      onInvoke: () => undefined,
      onReturn: () => undefined,
      checkEnd: (_, settled) => {
        // The rollback has brought back all that was refused.
        if (mistakeOf(schedule) === "refusing") this.#changed.clear();
        for (const slot of settled) {
          const { state, cause } = this.#replicas.machines.get(slot) as Machine;
          if (cause !== undefined)
            ghost.report("members-converge", `no advice has ended a doubt: ${cause.problem}`, slot);
          const { payments } = state.value as { payments: Payments };
          this.#check(`${idOf(slot)} at the end`, payments, [...this.#acknowledged.keys()]);
        }
      },
    };
  }

  #definitionOf({ schedule, slot }: MemberPlace): AnyDefinition {
    const [code, mistake] = [this.#replicas.codeOf(slot), mistakeOf(schedule)];
    const every = new Rng(schedule.programSeed ?? schedule.seed, "affected payments").pick([
      1, 3, 7,
    ]);
    const pay: AnyRun = (state, input, { index }) => {
      const id = input as number;
      const isAffected = isPlanned(id) && id % every === 0;
      // After a refusal in a replay, a member need not save the snapshots that keep a new fee away.
      if (mistake !== "higher fee" && isPlanned(id) && id % 11 === 4) throw new Refusal("TOO_MUCH");
      const throws = mistake === "canary" ? code === "right" && id % 7 === 0 : code === "typo";
      if (throws && isAffected) throw new TypeError("a bug");
      const amount = isAffected && code === "higher fee" ? 2 : 1;
      const refuses = isAffected && code === "refusing";
      if (refuses || amount !== 1) this.#ghost?.excuses.record("changed code");
      const at = this.#acknowledged.get(id)?.index ?? Infinity;
      if (!refuses && !this.#amounts.has(id)) this.#amounts.set(id, amount);
      const knows = refuses ? this.#shown.get(slot)?.has(id) : at <= (this.#agreed.get(slot) ?? 0);
      if ((refuses || amount !== this.#amounts.get(id)) && knows !== true) this.#changed.add(id);
      if (refuses) throw new Refusal("NOT_ALLOWED");
      (state as { payments: Payments }).payments.set(id, amount);
      return { amount, number: index };
    };
    return { name: NAME, initial: { payments: new Map() }, commands: { pay } };
  }

  readonly #send: Send = async (node, { id, kind, deadlineMs: timeoutMs }, signal) => {
    const replica = this.#replicas.of(node);
    if (replica === undefined) return { outcome: "rejected", error: "RAFT_STOPPED" };
    const { calls, member, slot } = replica;
    if (kind !== "write") {
      const expected = kind === "local" ? [] : [...this.#acknowledged.keys()];
      const select = ({ payments }: { payments: Payments }) => payments;
      const options = { signal, timeoutMs, consistency: kind };
      const payments = (await calls.read(select, options)) as Payments;
      for (const shown of payments.keys()) this.#shown.get(slot)?.add(shown);
      this.#check(`call ${id} on ${node.id}`, payments, expected);
      if (kind !== "local") this.#ghost?.onChecked("linearizable");
      return { outcome: "ok", answer: `returns ${payments.size} payments` };
    }
    try {
      const accepted = this.#replicas.acceptedFrom.length;
      const paid = await calls.propose("pay", id, { signal, timeoutMs });
      const { amount, number } = paid as { amount: number; number: number };
      this.#acknowledged.set(id, { amount, number, index: member.acknowledged, accepted });
      return { outcome: "ok", answer: `returns ${amount}` };
    } catch (error) {
      if (isRefusal(error)) return { outcome: "ok", answer: "is refused" };
      if (!isRaftError(error))
        this.#ghost?.report("correct-results", `call ${id} failed with ${String(error)}`, slot);
      throw error;
    }
  };

  #check(who: string, payments: Payments, ids: readonly number[]): void {
    const ghost = this.#ghost as Ghost;
    for (const id of ids) {
      const { amount, number = 0, accepted } = this.#acknowledged.get(id) ?? {};
      const found = payments.get(id);
      if (found === amount) continue;
      const later = this.#replicas.acceptedFrom.slice(accepted);
      const isGivenUp = found === undefined && later.some((from) => number >= from);
      if (isGivenUp && ghost.excuses.allow("acceptedFailure")) continue;
      // Another fee cannot make a payment vanish.
      const isChanged = this.#changed.has(id) && (found !== undefined || this.#mayRefuse);
      if (isChanged && ghost.excuses.allow("changedCode")) continue;
      const text = `${who} has ${found ?? "nothing"} for payment ${id}, which was acknowledged with ${amount} as command ${number}`;
      return ghost.report("acknowledged-stays", text, undefined);
    }
  }
}

function mistakeOf({ seed, programSeed = seed }: Schedule): (typeof MISTAKES)[number] {
  return new Rng(programSeed, "mistake").pick(MISTAKES);
}

/** Leaves out failing code whose rollback a shrunk schedule lacks, because even a correct cluster would not pass the liveness phase with it. */
function deploymentsIn({ faults, liveness }: Schedule): readonly Deployment[] {
  const all = faults.flatMap(({ when, action, code }: Step) =>
    code !== undefined && when.type === "at" && "target" in action
      ? { atMs: when.atMs, slot: Number(action.target), code }
      : [],
  );
  const mayStay = ({ code }: Deployment) => !liveness || code === "right" || code === "higher fee";
  return all.filter(({ slot }, at) =>
    all.slice(at).some((one) => one.slot === slot && mayStay(one)),
  );
}

/** In each half of the run, one, some or all nodes get the changed code, and lose it again. A team that raises the fee may keep it. */
function drawDeployments(schedule: Schedule): readonly Deployment[] {
  const { seed, nodes, durationMs } = schedule;
  const [rng, code] = [new Rng(seed, "deployments"), mistakeOf(schedule)];
  const timeIn = (half: number, from: number, to: number): number =>
    Math.floor((durationMs * (50 * half + rng.between(from, to))) / 100);
  return [0, 1].flatMap((half) => {
    const all = rng.shuffled(Array.from({ length: nodes }, (_, slot) => slot));
    const slots = all.slice(0, rng.pick([1, nodes, rng.between(1, nodes)]));
    const gapMs = rng.pick([0, 0, Math.floor(durationMs / 200)]);
    const wave = (atMs: number, given: Deployment["code"]): Deployment[] =>
      slots.map((slot, at) => ({ atMs: atMs + at * gapMs, slot, code: given }));
    const isKept = code === "higher fee" && rng.chance(500_000);
    const [deployed, withdrawn] = [timeIn(half, 15, 25), timeIn(half, 30, 45)];
    return [...wave(deployed, code), ...(isKept ? [] : wave(withdrawn, "right"))];
  });
}
