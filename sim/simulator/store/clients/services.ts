/**
 * The services that embed the members: on each node, a client in a thread of its own reads through the member, as after `embed`. It outlives
 * the member, whose thread can crash alone. Each thread also runs while the other one is paused.
 */

import { Calls } from "../../../../src/raft/client/calls.ts";
import type { Confirmation } from "../../../../src/core/types.ts";
import { silentLogger } from "../../../../src/raft/util/logging.ts";
import { survivable } from "../../../../src/store/jobs/client/unhandled-rejections.ts";
import { partsOf, type Client } from "../../../../src/store/client/client.ts";
import { CallerQueries } from "../../../../src/store/modules/member/caller-queries.ts";
import { STORE_BOUNDS, type StoreBounds } from "../../../../src/store/protocol/bounds.ts";
import { InProcessReads } from "../../../../src/store/client/in-process-reads.ts";
import { serveOwnClient } from "../../../../src/store/member/own-client.ts";
import { Board } from "../../../../src/store/protocol/shared-memory.ts";
import type { OwnAnswers, OwnRequest, Port } from "../../../../src/store/protocol/shared-memory.ts";
import { STORE_NAME } from "../../../../src/store/protocol/commands.ts";
import type { StartedMember, WorkloadWorld } from "../../cluster/application.ts";
import { SimClock } from "../../engine/clock.ts";
import { KIND, type Actor, type Scheduler } from "../../engine/scheduler.ts";
import { newOperation } from "../../engine/trace.ts";
import { SimClientLink } from "../../network/client-link.ts";
import { isDeployed } from "../../schedule/deployment.ts";
import { allowsLeases } from "../../schedule/leases.ts";
import { addressOf } from "../../schedule/schedule.ts";
import { Rng } from "../../util/random.ts";
import { clientOf } from "./client-process.ts";
import type { StoreChecks } from "../checks/checks.ts";
import { checkErrors } from "../checks/error-checks.ts";
import {
  CELL_PREFIX,
  CELLS,
  cellWith,
  DEPLOYED,
  ledgerOf,
  NOTE_PREFIX,
  type Labels,
} from "../features/ledger/module.ts";
import type { KeyOperation, OwnRead } from "./operation.ts";

/** The services read the keys that were written last. */
const MAX_KEYS = 12;
const QUIET_KEYS = ["a", "b", "c", "d"].map((name) => `_quiet/${name}`);

/** Some boards are so small that keys share their marks. */
const BOARD_WORDS = [12, 513, 513];

const PORT_DELAY_US = 20;
const FIRST_CLIENT = 1000;
const FIRST_ID = 2_000_000;

interface Service {
  readonly slot: number;
  readonly actor: Actor;
  readonly clock: SimClock;
  readonly kv: Client;
  readonly reads: InProcessReads;
  detach: (() => void) | undefined;
  /** It reads nothing before this time in microseconds, so that its member gives up the lease. */
  restsUntilUs: number;
}

export class Services {
  readonly #world: WorkloadWorld<KeyOperation>;
  readonly #rng: Rng;
  readonly #services = new Map<number, Service>();
  #keys: readonly string[] = [];
  #lastId = FIRST_ID;

  constructor(world: WorkloadWorld<KeyOperation>) {
    this.#world = world;
    this.#rng = new Rng(world.schedule.seed, "services");
  }

  onStarted(member: StartedMember): void {
    const { scheduler, schedule } = this.#world;
    if (schedule.servicesReadEveryMs === undefined) return;
    const service = this.#services.get(member.slot) ?? this.#start(member);
    service.detach?.();
    service.detach = undefined;
    if (member.isForeign) return;
    service.detach = attach(
      scheduler,
      service,
      member,
      this.#rng.pick(BOARD_WORDS),
      this.#world.limits,
    );
  }

  /** Lets all services read a key whose write was just acknowledged, and again after its lifetime. */
  onWritten(key: string, ttlMs?: number): void {
    this.#keys = [...this.#keys.filter((each) => each !== key), key].slice(-MAX_KEYS);
    for (const service of this.#services.values())
      for (const delayMs of ttlMs === undefined ? [0] : [0, ttlMs / 2, ttlMs + 10, ttlMs + 150])
        service.clock.setTimer(delayMs, () => this.#get(service, key));
  }

  /** Returns the client of a random service, if there is any. */
  pick(): Client | undefined {
    return this.#services.size === 0 ? undefined : this.#rng.pick([...this.#services.values()]).kv;
  }

  #start({ slot, oscillator }: StartedMember): Service {
    const { network, scheduler, schedule } = this.#world;
    const { seed, nodes, durationMs, servicesReadEveryMs: everyMs = 0 } = schedule;
    const actor: Actor = { slot: nodes + FIRST_CLIENT + slot, isAlive: true, gateUs: 0 };
    const rng = new Rng(seed, `service ${slot}`);
    const clock = new SimClock(scheduler, oscillator, actor, rng);
    const resolve = (address: string) => network.network.addresses.slotForClient(address);
    const options = {
      endpoints: Array.from({ length: nodes }, (_, each) => addressOf(each)),
      link: new SimClientLink({ clients: network, actor, seed, resolve }),
      clock,
      random: () => rng.fraction(),
      consistency: allowsLeases(schedule) && rng.chance(800_000) ? "lease" : "linearizable",
      timeoutMs: 600,
    } as const;
    const calls = new Calls(options, {}, STORE_NAME);
    const read = calls.read.bind(calls);
    calls.read = (query, accept, given, confirmation) => {
      this.#checkConfirmation(confirmation);
      return read(query, accept, given, confirmation);
    };
    const kv = clientOf(calls, this.#world.limits);
    checkErrors(kv, this.#world);
    const reads = new InProcessReads(kv);
    const service = { slot, actor, clock, kv, reads, detach: undefined, restsUntilUs: 0 };
    this.#services.set(slot, service);
    const next = (): void => {
      if (scheduler.nowUs >= 1000 * durationMs) return void kv.close();
      this.#act(service, rng);
      clock.setTimer(rng.between(1, 2 * everyMs), next);
    };
    clock.setTimer(0, next);
    return service;
  }

  #act(service: Service, rng: Rng): void {
    const { nowUs } = this.#world.scheduler;
    this.#checkConfirmation(service.reads.confirmation());
    this.#followChanges();
    if (rng.chance(3000)) service.restsUntilUs = nowUs + 1000 * rng.between(500, 2000);
    if (rng.chance(10_000)) service.actor.gateUs = nowUs + 1000 * rng.between(10, 400);
    const isDeploying = isDeployed(this.#world.schedule, nowUs);
    if (rng.chance(20_000)) this.#writeBriefKey(service, rng.between(100, 600));
    else if (rng.chance(isDeploying ? 600_000 : 150_000)) this.#look(service, rng);
    else if (rng.chance(200_000)) this.#useQuietKeys(service, rng);
    else if (rng.chance(50_000)) this.#getInTurn(service, this.#keys.slice(-3));
    else if (this.#keys.length > 0) this.#get(service, rng.pick(this.#keys));
  }

  /** `fresh-confirmed-reads`: a service names no term that its member has left. */
  #checkConfirmation(confirmation: Confirmation | undefined): void {
    const ghost = this.#world.ghost();
    const view = confirmation && ghost.view(confirmation.id);
    if (view !== undefined && view.durable.hardState.currentTerm > (confirmation?.term ?? 0))
      ghost.report(
        "fresh-confirmed-reads",
        `${view.id} confirms its former term ${confirmation?.term}`,
        view.slot,
      );
  }

  /** Reads what jobs, steps, commands and expiries have changed. A key always has the same reader, which so has its former value. */
  #followChanges(): void {
    const all = [...this.#services.values()];
    for (const key of new Set((this.#world.checks() as StoreChecks).takeChangedKeys()))
      if (!/^(count-)?k\d/.test(key)) this.#get(all[key.length % all.length] as Service, key);
  }

  /** The keys of the workload rarely expire, because they are written again before. Half of these keys later get a longer or shorter life. */
  #writeBriefKey({ kv, clock }: Service, ttlMs: number): void {
    const key = `_brief/${(this.#lastId += 1)}`;
    kv.put(key, 0, { ttlMs }).then(
      () => this.onWritten(key, ttlMs),
      () => undefined,
    );
    // These keys share its log entry, and one shares its deadline.
    for (const more of [0, 50])
      kv.put(`${key}+${more}`, 0, { ttlMs: ttlMs + more }).catch(() => undefined);
    if (ttlMs % 2 === 0)
      clock.setTimer(ttlMs / 2, () => void kv.expire(key, 200).catch(() => undefined));
  }

  /** These keys are rarely written. So a member that was away can get their last changes with a snapshot. */
  #useQuietKeys(service: Service, rng: Rng): void {
    if (rng.chance(200_000)) service.kv.put(rng.pick(QUIET_KEYS), 0).catch(() => undefined);
    else if (rng.chance(50_000)) service.kv.expire(rng.pick(QUIET_KEYS), 20).catch(() => undefined);
    else for (const key of QUIET_KEYS) this.#get(service, key);
  }

  #get(service: Service, key: string): void {
    this.#track(service, `get ${key}`, async () => {
      const { index, modifiedIndex } = await service.kv.get(key);
      return { key, index, modifiedIndex };
    });
  }

  /** Linearizable reads that follow each other go straight to the leader, if they have time for the other ways, too. */
  #getInTurn(service: Service, [key, ...later]: readonly string[]): void {
    if (key === undefined) return;
    this.#track(service, `get ${key}`, async () => {
      const options = { consistency: "linearizable", timeoutMs: 1000 } as const;
      const { index, modifiedIndex } = await service.kv.get(key, options);
      service.clock.setTimer(0, () => this.#getInTurn(service, later));
      return { key, index, modifiedIndex };
    });
  }

  /** The code of a service can be older or newer than that of its member. */
  #look(service: Service, rng: Rng): void {
    const isNew = this.#world.schedule.deployAtMs !== undefined && rng.chance(500_000);
    const ledger = service.kv.use(ledgerOf(service.clock, isNew ? DEPLOYED : undefined));
    const read = (prefix: string, query: () => Promise<Labels>): void =>
      this.#track(service, `look at ${prefix}`, async () => ({ prefix, labels: await query() }));
    if (rng.chance(600_000)) return read(CELL_PREFIX, ledger.look);
    // The first query pauses while the member may flush the writes. The second one must see them.
    read(NOTE_PREFIX, () => ledger.notes(rng.below(200)));
    const write = (cell: string) =>
      service.kv.put(NOTE_PREFIX + cell, cellWith(`${(this.#lastId += 1)}`, "small"));
    const other = this.#rng.pick([...this.#services.values()]);
    const later = (): void =>
      this.#track(other, `look at ${NOTE_PREFIX}`, async () => ({
        prefix: NOTE_PREFIX,
        labels: await other.kv.use(ledgerOf(other.clock)).notes(0),
      }));
    Promise.all(CELLS.map(write)).then(
      () => other.clock.setTimer(0, later),
      () => undefined,
    );
  }

  /** These reads are no part of the history, because there are too many. `fresh-embedded-reads` checks each of them. */
  #track(service: Service, call: string, read: () => Promise<OwnRead>): void {
    const { scheduler, schedule, onInvoke, onReturn } = this.#world;
    const { nowUs } = scheduler;
    if (nowUs < service.restsUntilUs || nowUs >= 1000 * schedule.durationMs) return;
    const client = FIRST_CLIENT + service.slot;
    const operation: KeyOperation = {
      type: "watch",
      key: "",
      value: undefined,
      expected: undefined,
      status: undefined,
      found: undefined,
      foundIndex: undefined,
      ...newOperation(scheduler, (this.#lastId += 1), client, `${call} on n${service.slot + 1}`),
    };
    const end = (ownRead: OwnRead | undefined): void => {
      const answer = ownRead && `finds ${JSON.stringify(ownRead)}`;
      const outcome = ownRead === undefined ? "rejected" : "ok";
      onReturn(Object.assign(operation, { outcome, answer, ownRead, endStep: scheduler.steps }));
    };
    onInvoke(operation);
    read().then(end, () => end(undefined));
  }
}

/** Lets a client read through a member, as after `embed`. Returns a function that ends this. */
export function attach(
  scheduler: Scheduler,
  { actor, reads, kv }: Pick<Service, "actor" | "reads" | "kv">,
  member: Pick<StartedMember, "actor" | "node" | "clock" | "readerFor">,
  boardWords: number,
  bounds: StoreBounds = STORE_BOUNDS,
): () => void {
  const memory = new ArrayBuffer(8 * boardWords);
  const [near, far] = ports(scheduler, actor, member.actor);
  const [store, { clock }] = [member.readerFor?.(actor), partsOf(kv).calls.settings];
  const detach = reads.attach(
    new Board(memory, 1),
    near,
    store &&
      ((link) =>
        new CallerQueries(link, { store, clock, bounds, logger: silentLogger, survivable })),
  );
  serveOwnClient(member.node, member.clock, new Board(memory, 1), far);
  return detach;
}

function ports(
  scheduler: Scheduler,
  client: Actor,
  member: Actor,
): [Port<readonly OwnRequest[], OwnAnswers>, Port<OwnAnswers, readonly OwnRequest[]>] {
  const listeners = new Map<Actor, (message: never) => void>();
  const end = <Sent, Received>(own: Actor, other: Actor): Port<Sent, Received> => ({
    postMessage(message) {
      if (!own.isAlive) return;
      const deliver = (): void => listeners.get(other)?.(message as never);
      scheduler.after(PORT_DELAY_US, KIND.clientFrame, other, deliver);
    },
    on: (_, listener) => listeners.set(own, listener),
  });
  return [end(client, member), end(member, client)];
}
