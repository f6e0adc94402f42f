/** A calm cluster in which a drill makes one fault, with clients that have the default options. */

import { Calls } from "../../../../src/raft/client/calls.ts";
import { MemberClient } from "../../../../src/raft/client/member-client.ts";
import { pause } from "../../../../src/raft/util/scope.ts";
import { partsOf, type Client } from "../../../../src/store/client/client.ts";
import { InProcessReads } from "../../../../src/store/client/in-process-reads.ts";
import { NearbyQueries } from "../../../../src/store/modules/client/nearby-queries.ts";
import { STORE_BOUNDS } from "../../../../src/store/protocol/bounds.ts";
import { STORE_NAME } from "../../../../src/store/protocol/commands.ts";
import type { SimProcess } from "../../cluster/process.ts";
import type { Simulation } from "../../cluster/simulation.ts";
import { Oscillator, SimClock } from "../../engine/clock.ts";
import type { Actor } from "../../engine/scheduler.ts";
import { SimClientLink } from "../../network/client-link.ts";
import { addressOf } from "../../schedule/schedule.ts";
import { Rng } from "../../util/random.ts";
import { clientOf } from "../clients/client-process.ts";
import { attach } from "../clients/services.ts";
import type { Tourist } from "../features/every-call/session.ts";

const FIRST_CLIENT = 100;

/** Time in milliseconds after which the promises and the read leases of the last round have ended. */
const REST_MS = 1200;

/** A client in a process of its own. */
export interface LabClient {
  readonly db: Client;
  readonly actor: Actor;
  /** Ends the process. Its connections close. */
  readonly kill: () => void;
}

export class Lab {
  readonly simulation: Simulation;
  /** The address of this node drops the packets of clients, until the end of the round. */
  silent: SimProcess | undefined;
  /** Whether all nodes restart before the next round, so that they forget their longer timeouts. */
  restartsAll = false;
  readonly clock: SimClock;
  readonly #rng: Rng;
  #clients: LabClient[] = [];
  #count = 0;

  constructor(simulation: Simulation) {
    this.simulation = simulation;
    this.#rng = new Rng(simulation.schedule.seed, "lab");
    this.clock = this.#newProcess().clock;
  }

  /** The time in milliseconds. */
  get now(): number {
    return this.simulation.scheduler.nowUs / 1000;
  }

  get leader(): SimProcess {
    return this.simulation.processes[this.simulation.leader() ?? 0] as SimProcess;
  }

  /** The other nodes, in random order. */
  get followers(): readonly [SimProcess, ...SimProcess[]] {
    const others = this.simulation.processes.filter((each) => each !== this.leader);
    return this.#rng.shuffled(others) as [SimProcess, ...SimProcess[]];
  }

  /** Returns a name for a key, a lock or a queue that no other round uses. */
  name(): string {
    return `_lab${(this.#count += 1)}`;
  }

  sleep(durationMs: number): Promise<void> {
    return pause(this.clock, durationMs);
  }

  /** Returns the time in milliseconds until a promise has resolved. */
  async time(promise: Promise<unknown>): Promise<number> {
    const startedAt = this.now;
    await promise;
    return this.now - startedAt;
  }

  async until(condition: () => boolean): Promise<void> {
    while (!condition()) await this.sleep(2);
  }

  /** Returns a client that has a session. With `only`, it runs on this node, knows no other one, and has made no call. */
  async client(only?: SimProcess, consistency?: "lease"): Promise<LabClient> {
    const { actor, clock, link } = this.#newProcess(only?.oscillator);
    const slots = only === undefined ? this.simulation.processes : [only];
    const endpoints = slots.map(({ slot }) => addressOf(slot));
    const options = { endpoints, link, clock, consistency, random: () => this.#rng.fraction() };
    const db = clientOf(new Calls(options, {}, STORE_NAME), STORE_BOUNDS);
    const kill = (): void => {
      void link.close();
      actor.isAlive = false;
    };
    this.#clients.push({ db, actor, kill });
    if (only === undefined) await db.put(this.name(), 0);
    return { db, actor, kill };
  }

  /** Returns a client for the operator of one member. */
  memberClient({ slot }: SimProcess): MemberClient {
    const { clock, link } = this.#newProcess();
    return MemberClient.connect(addressOf(slot), { clock, link });
  }

  /** Returns a client that reads through a member, as after `embed`. */
  async service(member: SimProcess, consistency?: "lease"): Promise<LabClient> {
    const { incarnation, node } = member;
    const client = await this.client(member, consistency);
    await client.db.status();
    if (incarnation === undefined || node === undefined) return client;
    const service = { actor: client.actor, kv: client.db, reads: new InProcessReads(client.db) };
    const { calls, leases } = partsOf(client.db);
    leases.calls.modules = new NearbyQueries(calls, member.address, () => service.reads.isLate);
    attach(this.simulation.scheduler, service, { ...incarnation, node }, 512);
    return client;
  }

  /** Returns the clients for a tour. The first one reads through a follower. */
  async tourist(): Promise<Tourist> {
    const rng = this.#rng;
    const { db: store } = await this.service(this.followers[0], rng.pick([undefined, "lease"]));
    return { store, kv: (await this.client()).db, clock: this.clock, rng, hasCorrectClocks: true };
  }

  /** Starts a service that reads through a member all the time. Resolves when the member has a read lease. */
  async startReader(member: SimProcess): Promise<void> {
    const { incarnation, node } = member;
    const { db, actor } = await this.service(member);
    if (incarnation === undefined || node === undefined) return;
    const read = async (): Promise<void> => {
      for (; actor.isAlive; await this.sleep(20)) await db.get("_lab", { consistency: "lease" });
    };
    read().catch(() => undefined);
    await this.until(() => node.state.readLease.until > incarnation.clock.now());
  }

  /** Stops a process without closing its connections, as if its host had lost power. */
  freeze(process: SimProcess): void {
    process.pauseUntil(Number.MAX_SAFE_INTEGER);
  }

  /** Cuts all links between a node and the others. */
  isolate({ slot }: SimProcess): void {
    const { network, processes } = this.simulation;
    for (const other of processes.filter((each) => each.slot !== slot)) {
      network.link(slot, other.slot).cut();
      network.link(other.slot, slot).cut();
    }
  }

  /** Ends all faults and clients, and waits for a random moment at which the cluster is calm again. */
  async reset(): Promise<void> {
    const { simulation } = this;
    for (const { kill } of this.#clients.splice(0)) kill();
    for (const process of simulation.processes) {
      const { slot, incarnation, disk } = process;
      // If a leader spoke again after a silence, its followers would raise their timeouts.
      const isIsolated = simulation.processes.every(
        (other) => other.slot === slot || simulation.network.link(slot, other.slot).isCut,
      );
      const isStuck = incarnation?.actor.gateUs !== 0 || incarnation.isHurt || process.applyUs > 0;
      if (isStuck || isIsolated || this.restartsAll) simulation.crash(slot);
      process.applyUs = 0;
      disk.heal();
    }
    simulation.network.heal();
    [this.silent, this.restartsAll] = [undefined, false];
    for (const { slot } of simulation.processes) simulation.start(slot);
    await this.until(() => simulation.leader() !== undefined);
    await this.sleep(REST_MS + this.#rng.below(500));
  }

  #newProcess(oscillator?: Oscillator): { actor: Actor; clock: SimClock; link: SimClientLink } {
    const { scheduler, clients, network, schedule } = this.simulation;
    const actor = { slot: FIRST_CLIENT + (this.#count += 1), isAlive: true, gateUs: 0 };
    const clock = new SimClock(
      scheduler,
      oscillator ?? new Oscillator(scheduler, 0, 0),
      actor,
      this.#rng,
    );
    const resolve = (address: string) =>
      address === this.silent?.address ? "silent" : network.addresses.slotForClient(address);
    return {
      actor,
      clock,
      link: new SimClientLink({ clients, actor, seed: schedule.seed, resolve }),
    };
  }
}
