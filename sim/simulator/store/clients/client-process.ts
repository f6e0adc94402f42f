/** Connects clients of the store, each in a simulated process of its own. */

import type { Calls } from "../../../../src/raft/client/calls.ts";
import type { CallOptions } from "../../../../src/raft/client/options.ts";
import type { LogIndex } from "../../../../src/core/types.ts";
import type { Applied } from "../../../../src/raft/interfaces/results.ts";
import type { Rules } from "../../../../src/raft/util/check-options.ts";
import { Scope } from "../../../../src/raft/util/scope.ts";
import { silentLogger } from "../../../../src/raft/util/logging.ts";
import type { Caller, ClientLink } from "../../../../src/raft/interfaces/transport.ts";
import { storeCalls, type StoreCalls } from "../../../../src/store/client/calls.ts";
import { NearbyQueries } from "../../../../src/store/modules/client/nearby-queries.ts";
import { Client } from "../../../../src/store/client/client.ts";
import { ClientLeases } from "../../../../src/store/leases/client/leases.ts";
import type { StoreBounds } from "../../../../src/store/protocol/bounds.ts";
import type { StoreCommand, ResultOf } from "../../../../src/store/protocol/commands.ts";
import { encodeCommand } from "../../../../src/store/protocol/commands.ts";
import type { WorkloadWorld } from "../../cluster/application.ts";
import { Oscillator, SimClock } from "../../engine/clock.ts";
import type { Actor } from "../../engine/scheduler.ts";
import { SimClientLink, type SimClientLinkOptions } from "../../network/client-link.ts";
import { USUAL_LIMITS } from "../../schedule/limits.ts";
import { addressOf, type ClientPlan } from "../../schedule/schedule.ts";
import { Rng } from "../../util/random.ts";
import { Attempts, ObservedCalls } from "../checks/attempts.ts";
import { AwkwardCalls } from "./awkward-calls.ts";
import { LEASE_TTL_MS, type Handles } from "./process.ts";

const BALANCER = "balancer:1";

export interface ClientProcess extends Handles {
  readonly number: number;
  readonly actor: Actor;
  readonly clock: SimClock;
  readonly kv: Client;
  /** For random commands, most of which a `Client` only sends as a part of other calls. */
  readonly calls: AwkwardCalls;
}

/** The environment of the clients of the store. */
export interface ClientWorld extends Pick<
  WorkloadWorld<never>,
  "scheduler" | "network" | "schedule" | "limits" | "ghost"
> {
  readonly attempts?: Attempts;
}

/** Like `Client.connect`, with these limits. The name and the process of this host must not influence the run. */
export function clientOf(
  calls: Calls,
  bounds: StoreBounds,
  leaseTtlMs: number = LEASE_TTL_MS,
): Client {
  const process = Math.floor(calls.settings.random() * 2 ** 30) + 1;
  const encode = (command: StoreCommand): Uint8Array =>
    encodeCommand(
      command.type === "grant-lease" ? { ...command, host: "simulated", process } : command,
    );
  const settings = { ...calls.settings, leaseTtlMs, logger: silentLogger };
  return new Client(calls, new ClientLeases(storeCalls(calls, encode, bounds), settings));
}

/** Connects a new process. The renewals of its lease, and their answers, take up to one of `delaysMs`. */
export function connect(
  world: ClientWorld,
  number: number,
  plan: ClientPlan,
  driftPpm: number = 0,
  delaysMs: readonly number[] = [0],
): ClientProcess {
  const { scheduler, network, schedule, limits, attempts = new Attempts(world.ghost) } = world;
  const { seed, nodes } = schedule;
  // A client has as many places for queries that wait as all its members together.
  const bounds = { ...limits, waitingQueries: USUAL_LIMITS.waitingQueries };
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
  const optionsWith = (own: Rng) => ({
    endpoints: plan.hasBalancer === true ? [BALANCER] : addresses,
    link: new SimClientLink({ clients: network, actor, seed, resolve }),
    clock,
    random: () => own.fraction(),
    attemptTimeoutMs: plan.attemptTimeoutMs,
    retryBaseMs: plan.retryBaseMs,
    retryMaxMs: 400,
    maxPending: USUAL_LIMITS.maxPending,
    maxInFlight: limits.maxInFlight,
  });
  const observed = new ObservedCalls(optionsWith(rng), bounds, attempts);
  // Few places for calls would keep the programs from ending their work.
  if (number < schedule.clients.length)
    Object.defineProperty(observed.settings, "maxPending", { get: () => limits.maxPending });
  const kv = clientOf(observed, limits);
  const calls = new AwkwardCalls(
    new Rng(seed, `polls of client ${number}`),
    optionsWith(new Rng(seed, `commands of client ${number}`)),
    bounds,
    attempts,
  );
  const renewals = new Rng(seed, `renewals of client ${number}`);
  const maxDelayMs = renewals.pick(delaysMs);
  const member = plan.hasBalancer === true ? BALANCER : addressOf(number % nodes);
  const modules = schedule.callsNewCode === true ? new NearbyQueries(calls, member) : undefined;
  const handles = handlesOf(calls, number, renewals, maxDelayMs, { bounds: limits, modules });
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
 * Returns the handles of a client. The renewals of its lease, and the answers, take up to `maxDelayMs`. The name and process of this host
 * must not influence the run.
 */
function handlesOf(
  calls: AwkwardCalls,
  process: number,
  rng: Rng,
  maxDelayMs: number,
  { bounds, modules }: Pick<StoreCalls, "bounds" | "modules">,
): Handles {
  const delay = (): Promise<void> =>
    new Promise((resolve) => {
      clock.setTimer(rng.below(maxDelayMs), resolve);
    });
  const { clock } = calls.settings;
  /** When the last successful request for each lease was sent. */
  const renewedAt = new Map<LogIndex, number>();
  const own = Object.assign(storeCalls(calls), { modules });
  async function call<Command extends StoreCommand>(
    command: Command,
    options?: CallOptions,
    rules?: Rules,
    timeline?: string,
  ): Promise<Applied<ResultOf<Command["type"]>>> {
    const sentAt = clock.now();
    if (command.type === "grant-lease") {
      const granted = await own.call({ ...command, host: "simulated", process }, options);
      renewedAt.set(granted.index, sentAt);
      return granted;
    }
    if (command.type !== "renew-lease") return own.call(command, options, rules, timeline);
    await delay();
    const renewed = await own.call(command, options, rules, timeline);
    await delay();
    // The signal aborts when the client gives the lease up. A late answer does not undo that.
    const isGivenUp = options?.signal?.aborted === true;
    if (renewed.result.status === "ok" && !isGivenUp) renewedAt.set(command.lease, sentAt);
    return renewed;
  }
  const leases = new ClientLeases(Object.assign(storeCalls(calls, undefined, bounds), { call }), {
    ...calls.settings,
    leaseTtlMs: LEASE_TTL_MS,
  });
  const store = new Client(calls, leases);
  return {
    store,
    onlyCluster: () => calls.onlyCluster(),
    // Timers have whole milliseconds.
    liveLeases: () =>
      [...renewedAt].flatMap(([id, at]) => (clock.now() > at + 0.9 * LEASE_TTL_MS + 2 ? [] : [id])),
    async watchLease() {
      const lease = await leases.own(new Scope(clock));
      return () => (lease.isLost() ? undefined : lease.id);
    },
  };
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
