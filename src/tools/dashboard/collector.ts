/**
 * Collects the state of a cluster: asks each member twice a second, however many pages are open. The page learns of members that were
 * added, and the endpoints can be a part of the members.
 */

import type { ClientLink, Clock, Timer } from "../../raft/index.ts";
import type { KvClient, MemberStatus } from "../../index.ts";
import { STORE_NAME } from "../../index.ts";
import { readLocks, readQueues, readTwoPhase } from "./lists.ts";
import { answerOf, checkOf, knownMembers, Probe, stateMachineOf, viewOf } from "./members.ts";
import type { DashboardState, LockList, Playground, QueueState, TwoPhaseList } from "./state.ts";
import { Load, Timeline, TIMELINE_MS } from "./timeline.ts";

const INTERVAL_MS = 500;

/** Maximum time to wait for the members before the state is published. A member that answers later is in the next state. */
const PATIENCE_MS = 100;

/** Interval at which locks and queues are read. */
const STORE_INTERVAL_MS = 2000;

export interface CollectorOptions {
  /** Addresses of members. */
  readonly endpoints: readonly string[];
  /** Reads locks and queues. */
  readonly client: KvClient;
  /** Creates a link for each client. */
  readonly link: () => ClientLink;
  readonly clock: Clock;
  /** Whether the page may change keys. */
  readonly allowsChanges: boolean;
  /** Only for a cluster on this machine. */
  readonly playground?: Playground | undefined;
}

export class Collector {
  readonly feed: Feed = new Feed();
  readonly #options: CollectorOptions;
  readonly #timeline = new Timeline();
  readonly #load = new Load();
  /** One for each address, and one for each member that is asked through an endpoint. */
  #probes: readonly Probe[];
  #known: readonly MemberStatus[] = [];
  #stateMachine: string | undefined;
  #locks: LockList | undefined;
  #queues: readonly QueueState[] | undefined;
  #twoPhase: TwoPhaseList | undefined;
  #storeReadAt = -Infinity;
  #werePagesOpen = false;
  #timer: Timer | undefined;
  #isClosed = false;

  /** Starts to ask the members. */
  constructor(options: CollectorOptions) {
    const { clock, endpoints, link } = options;
    this.#options = options;
    this.#probes = endpoints.map((address) => new Probe(address, link(), clock));
    void this.#run();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.feed.close();
    await Promise.all(this.#probes.map((probe) => probe.close()));
  }

  async #run(): Promise<void> {
    const { clock } = this.#options;
    const answers = Promise.all(this.#probes.map((probe) => probe.ask()));
    await Promise.race([
      answers,
      new Promise<void>((resolve) => void clock.setTimer(PATIENCE_MS, resolve)),
    ]);
    if (this.#isClosed) return;
    this.#publish();
    void this.#readStore();
    this.#timer = clock.setTimer(INTERVAL_MS, () => void this.#run());
  }

  #publish(): void {
    const { allowsChanges, clock, playground } = this.#options;
    const arePagesOpen = this.feed.size > 0;
    if (arePagesOpen !== this.#werePagesOpen) playground?.onPages(arePagesOpen);
    this.#werePagesOpen = arePagesOpen;

    this.#known = knownMembers(this.#probes, this.#known);
    this.#updateProbes();
    this.#stateMachine = stateMachineOf(this.#probes, this.#known) ?? this.#stateMachine;
    const name = this.#stateMachine;
    const members = viewOf(this.#probes, this.#known, playground?.controls);
    const now = clock.now();
    if (this.#probes.every(({ isNew, relay }) => !isNew || relay !== undefined))
      this.#timeline.record(now, members);
    this.#load.record(now, this.#traffic());
    this.feed.publish({
      now,
      timelineMs: TIMELINE_MS,
      allowsChanges,
      stateMachine: name === undefined ? undefined : { name, isStore: name === STORE_NAME },
      members,
      check: checkOf(this.#probes),
      spans: this.#timeline.spans,
      notes: this.#timeline.notes,
      load: this.#load.points,
      locks: this.#locks,
      queues: this.#queues,
      twoPhase: this.#twoPhase,
      counter: playground?.counter,
    });
  }

  /**
   * Asks new members, and no longer those that were removed and are not an endpoint. A member that does not answer is also asked through
   * an endpoint, until it answers at its own address: behind a balancer, it never will.
   */
  #updateProbes(): void {
    const { clock, endpoints, link } = this.#options;
    const direct = this.#probes.filter(({ relay }) => relay === undefined);
    const open = endpoints.filter((each) =>
      direct.some(({ address, isAnswering }) => address === each && isAnswering),
    );
    const isNeeded = ({ address, relay }: Probe): boolean => {
      const isKnown = this.#known.some((member) => member.address === address);
      if (relay === undefined) return isKnown || endpoints.includes(address);
      const own = direct.find((probe) => probe.address === address);
      if (own?.isAnswering === true && own.status?.id === relay.id) return false;
      return isKnown && (open.length === 0 || open.includes(relay.endpoint));
    };
    const kept = this.#probes.filter(isNeeded);
    for (const probe of this.#probes) if (!kept.includes(probe)) void probe.close();
    const [endpoint] = open;
    for (const { id, address } of this.#known) {
      if (answerOf({ id, address }, kept)?.isAnswering === true) continue;
      if (!kept.some((probe) => probe.address === address))
        kept.push(new Probe(address, link(), clock));
      if (endpoint !== undefined && !kept.some(({ relay }) => relay?.id === id))
        kept.push(new Probe(address, link(), clock, { endpoint, id }));
    }
    this.#probes = kept;
  }

  #traffic(): ReadonlyMap<string, NonNullable<NonNullable<Probe["status"]>["traffic"]>> {
    const found = this.#known.flatMap((member) => {
      const traffic = answerOf(member, this.#probes)?.status?.traffic;
      return traffic === undefined ? [] : [[member.id, traffic] as const];
    });
    return new Map(found);
  }

  /** Reads locks and queues only while a page shows them. While the cluster has no leader, the page keeps the last ones. */
  async #readStore(): Promise<void> {
    const { client, clock } = this.#options;
    if (this.#stateMachine !== STORE_NAME) return;
    if (this.feed.size === 0 || clock.now() - this.#storeReadAt < STORE_INTERVAL_MS) return;
    this.#storeReadAt = clock.now();
    const options = { timeoutMs: STORE_INTERVAL_MS };
    const [locks, queues, twoPhase] = await Promise.allSettled([
      readLocks(client, options),
      readQueues(client, options),
      readTwoPhase(client, options),
    ]);
    if (locks.status === "fulfilled") this.#locks = locks.value;
    if (queues.status === "fulfilled") this.#queues = queues.value;
    if (twoPhase.status === "fulfilled") this.#twoPhase = twoPhase.value;
  }
}

// Sends the state to all open pages as server-sent events. Each event is encoded once for all of them.

/** Maximum number of open pages. */
const MAX_FOLLOWERS = 1000;

/** Number of unsent bytes at which a page is disconnected, because it reads too slowly. It connects again by itself. */
const MAX_BUFFERED_BYTES = 2 ** 20;

/** The methods of a `ServerResponse` that are needed. */
interface Follower {
  /** Number of bytes that have not left yet. */
  readonly writableLength: number;
  write(text: string): unknown;
  end(): unknown;
  destroy(): unknown;
  on(event: "close", listener: () => void): unknown;
}

export class Feed {
  readonly #followers = new Set<Follower>();
  /** The fields of the last event, as JSON. */
  readonly #sent = new Map<string, string>();
  #state: DashboardState | undefined;

  /** Number of open pages. */
  get size(): number {
    return this.#followers.size;
  }

  /** Sends the present state and then every change. Returns false if there are too many followers. */
  add(follower: Follower): boolean {
    if (this.#followers.size >= MAX_FOLLOWERS) return false;
    this.#followers.add(follower);
    follower.on("close", () => this.#followers.delete(follower));
    if (this.#state !== undefined) follower.write(eventOf(JSON.stringify(this.#state)));
    return true;
  }

  publish(state: DashboardState): void {
    this.#state = state;
    const event = eventOf(`{${this.#changedFields(state).join()}}`);
    for (const follower of this.#followers) {
      if (follower.writableLength > MAX_BUFFERED_BYTES) follower.destroy();
      else follower.write(event);
    }
  }

  /** Disconnects all pages. */
  close(): void {
    for (const follower of this.#followers) follower.end();
  }

  #changedFields(state: DashboardState): readonly string[] {
    return Object.entries({ ...state, load: state.load.slice(-1) }).flatMap(([name, value]) => {
      const json = JSON.stringify(value) as string | undefined;
      if (json === undefined || this.#sent.get(name) === json) return [];
      this.#sent.set(name, json);
      return [`"${name}":${json}`];
    });
  }
}

function eventOf(json: string): string {
  return `data: ${json}\n\n`;
}
