/** Connects clients of the store, each in a simulated process of its own. */

import type { ClientOptions } from "../../src/raft/client/options.ts";
import { silentLogger } from "../../src/raft/util/logging.ts";
import type { Caller, ClientLink } from "../../src/raft/interfaces/transport.ts";
import { KvClient } from "../../src/store/client/client.ts";
import type { WorkloadWorld } from "../cluster/application.ts";
import { Oscillator, SimClock } from "../engine/clock.ts";
import type { Actor } from "../engine/scheduler.ts";
import { SimClientLink } from "../network/client-link.ts";
import type { SimClientLinkOptions } from "../network/client-link.ts";
import { addressOf } from "../schedule/schedule.ts";
import type { ClientPlan } from "../schedule/schedule.ts";
import { Rng } from "../util/random.ts";
import { AwkwardCalls } from "./awkward-calls.ts";
import { handlesOf, LEASE_TTL_MS } from "./process.ts";
import type { Handles } from "./process.ts";

const BALANCER = "balancer:1";

export interface ClientProcess extends Handles {
  readonly number: number;
  readonly actor: Actor;
  readonly clock: SimClock;
  readonly kv: KvClient;
  /** For random commands, most of which a `KvClient` only sends as a part of other calls. */
  readonly calls: AwkwardCalls;
}

/** Connects a new process. The renewals of its lease, and their answers, take up to one of `delaysMs`. */
export function connect(
  {
    scheduler,
    network,
    schedule,
  }: Pick<WorkloadWorld<never>, "scheduler" | "network" | "schedule">,
  number: number,
  plan: ClientPlan,
  driftPpm: number = 0,
  delaysMs: readonly number[] = driftPpm === 0 ? [0] : [0, 0.6 * LEASE_TTL_MS],
): ClientProcess {
  const { seed, nodes } = schedule;
  const actor: Actor = { slot: nodes + number, isAlive: true, gateUs: 0 };
  const rng = new Rng(seed, `client ${number}`);
  const clock = new SimClock(scheduler, new Oscillator(scheduler, 0, driftPpm), actor, rng);
  const addresses = Array.from({ length: nodes }, (_, slot) => addressOf(slot));
  const choose = balancer(new Rng(seed, `balancer of client ${number}`));
  const resolve: SimClientLinkOptions["resolve"] = (address) => {
    if (plan.hasBalancer !== true)
      return plan.stuckTo ?? network.network.addresses.slotForClient(address);
    if (address !== BALANCER) return "silent";
    // Like a real balancer, it leaves out nodes whose port is closed.
    return choose(network.network.running().map((node) => node.actor.slot));
  };
  const optionsWith = (own: Rng): ClientOptions => ({
    endpoints: plan.hasBalancer === true ? [BALANCER] : addresses,
    link: new SimClientLink({ clients: network, actor, seed, resolve }),
    clock,
    random: () => own.fraction(),
    attemptTimeoutMs: plan.attemptTimeoutMs,
    retryBaseMs: plan.retryBaseMs,
    retryMaxMs: 400,
    maxPending: 1000,
  });
  const kv = KvClient.connect({ ...optionsWith(rng), logger: silentLogger });
  const calls = new AwkwardCalls(
    optionsWith(new Rng(seed, `commands of client ${number}`)),
    new Rng(seed, `polls of client ${number}`),
  );
  const renewals = new Rng(seed, `renewals of client ${number}`);
  const maxDelayMs = renewals.pick(delaysMs);
  const handles = handlesOf(calls, number, renewals, maxDelayMs);
  return { number, actor, clock, kv, calls, ...handles };
}

/** Returns a link to a node that believes to lead, for a client with a role. */
export function linkToLeader(
  { network, schedule, nodeAt }: Pick<WorkloadWorld<never>, "network" | "schedule" | "nodeAt">,
  actor: Actor,
  caller: Caller,
): ClientLink {
  const slots = Array.from({ length: schedule.nodes }, (_, slot) => slot);
  const resolve = (): number | undefined => slots.find((slot) => nodeAt(slot)?.isLeader);
  return new SimClientLink({ clients: network, actor, seed: schedule.seed, resolve, caller });
}

/**
 * Returns a function that chooses one of the running nodes. Each gets a turn, in random order, before any gets another one. With independent
 * choices, a correct client could miss the only good node for any length of time.
 */
function balancer(rng: Rng): (running: readonly number[]) => number | undefined {
  const chosen = new Set<number>();
  return (running) => {
    if (running.length === 0) return undefined;
    if (running.every((slot) => chosen.has(slot))) chosen.clear();
    const slot = rng.pick(running.filter((each) => !chosen.has(each)));
    chosen.add(slot);
    return slot;
  };
}
