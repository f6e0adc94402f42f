/**
 * Collects the state of a cluster by asking each member twice a second, no matter how many pages are open. It discovers new members, so the
 * endpoints need not list all members.
 */

import type { ClientLink, Clock, Connection, Timer } from "../../raft/index.ts";
import { STORE_NAME, type Client, type MemberStatus } from "../../index.ts";
import { partsOf } from "../../store/client/client.ts";
import { readLocks, readTwoPhase } from "./lists.ts";
import { answerOf, checkOf, knownMembers, Probe, stateMachineOf, viewOf } from "./members.ts";
import type { DashboardState, LockList, Demo, TwoPhaseList } from "./state.ts";
import { Load, Timeline, TIMELINE_MS } from "./timeline.ts";
import { CAN_PAUSE } from "../../raft/util/platform.ts";

const INTERVAL_MS = 500;

/** Maximum time to wait for the members before the state is published. A member that answers later is in the next state. */
const TIMEOUT_MS = 100;

/** Interval at which locks and transactions are read. */
const STORE_INTERVAL_MS = 2000;

/** Time in milliseconds for which a page counts as open after its last request for the state. */
const OPEN_MS = 2500;

export class Collector {
  readonly #client: Client;
  readonly #demo: Demo | undefined;
  readonly #clock: Clock;
  readonly #endpoints: readonly string[];
  readonly #link: () => ClientLink;
  readonly #timeline = new Timeline();
  readonly #load = new Load();
  /** One probe for each address, plus one for each member that is asked through an endpoint. */
  #probes: readonly Probe[];
  #known: readonly MemberStatus[] = [];
  #stateMachine: string | undefined;
  #locks: LockList | undefined;
  #twoPhase: TwoPhaseList | undefined;
  #storeReadAt = -Infinity;
  #werePagesOpen = false;
  #timer: Timer | undefined;
  #isClosed = false;
  #askedAt = -Infinity;
  #state: DashboardState | undefined;
  readonly #firstState = Promise.withResolvers<void>();

  /** Starts to ask the members, with the endpoints and the credentials of the client. `demo` is only for a cluster on this host. */
  constructor(client: Client, demo?: Demo) {
    const { clock, endpoints, link } = partsOf(client).calls.settings;
    this.#client = client;
    this.#demo = demo;
    this.#clock = clock;
    this.#endpoints = endpoints;
    this.#link = () => borrowed(link);
    this.#probes = endpoints.map((address) => new Probe(address, this.#link(), clock));
    void this.#run();
  }

  /**
   * Returns the latest state. The first call waits until each member has answered or counts as unreachable. Returns `undefined` if the collector
   * is closed before it has a state.
   */
  async state(): Promise<DashboardState | undefined> {
    this.#askedAt = this.#clock.now();
    await this.#firstState.promise;
    return this.#state;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#firstState.resolve();
    await Promise.all(this.#probes.map((probe) => probe.close()));
  }

  async #run(): Promise<void> {
    const clock = this.#clock;
    const answers = Promise.all(this.#probes.map((probe) => probe.ask()));
    await Promise.race([
      answers,
      new Promise<void>((resolve) => void clock.setTimer(TIMEOUT_MS, resolve)),
    ]);
    if (this.#isClosed) return;
    this.#publish();
    void this.#readStore();
    this.#timer = clock.setTimer(INTERVAL_MS, () => void this.#run());
  }

  #publish(): void {
    const [now, time, demo] = [this.#clock.now(), this.#clock.wallTime(), this.#demo];
    const arePagesOpen = now - this.#askedAt < OPEN_MS;
    if (arePagesOpen !== this.#werePagesOpen) demo?.onPages(arePagesOpen);
    this.#werePagesOpen = arePagesOpen;

    this.#known = knownMembers(this.#probes, this.#known);
    this.#updateProbes();
    this.#stateMachine = stateMachineOf(this.#probes, this.#known) ?? this.#stateMachine;
    const name = this.#stateMachine;
    const members = viewOf(this.#probes, this.#known, demo?.controls);
    const isComplete = this.#probes.every(({ isNew, relay }) => !isNew || relay !== undefined);
    if (isComplete) this.#timeline.record(now, time, members);
    if (isComplete) this.#firstState.resolve();
    this.#load.record(now, this.#traffic());
    this.#state = {
      now,
      time,
      timelineMs: TIMELINE_MS,
      stateMachine: name === undefined ? undefined : { name, isStore: name === STORE_NAME },
      members,
      check: checkOf(this.#probes),
      spans: this.#timeline.spans,
      events: this.#timeline.events,
      load: this.#load.points,
      locks: this.#locks,
      twoPhase: this.#twoPhase,
      canPause: CAN_PAUSE,
      counter: demo?.counter,
    };
  }

  /**
   * Adds probes for new members, and closes the probes of removed members that are not endpoints. An unreachable member is also asked through an
   * endpoint until it answers at its own address. Behind a load balancer, it may never answer there.
   */
  #updateProbes(): void {
    const [clock, endpoints, link] = [this.#clock, this.#endpoints, this.#link];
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

  /** Reads locks and transactions only while a page shows them. While the cluster has no leader, the page keeps the last results. */
  async #readStore(): Promise<void> {
    const [client, clock] = [this.#client, this.#clock];
    if (this.#stateMachine !== STORE_NAME) return;
    if (!this.#werePagesOpen || clock.now() - this.#storeReadAt < STORE_INTERVAL_MS) return;
    this.#storeReadAt = clock.now();
    const options = { timeoutMs: STORE_INTERVAL_MS };
    const [locks, twoPhase] = await Promise.allSettled([
      readLocks(client, options),
      readTwoPhase(client, options),
    ]);
    if (locks.status === "fulfilled") this.#locks = locks.value;
    if (twoPhase.status === "fulfilled") this.#twoPhase = twoPhase.value;
  }
}

/** Returns a link that connects like `link`, but closes only its own connections. */
export function borrowed(link: ClientLink): ClientLink {
  const open = new Set<Connection>();
  let isClosed = false;
  return {
    async connect(address, handler, ...rest) {
      const connection: Connection = await link.connect(
        address,
        {
          onFrame: (frame) => handler.onFrame(frame),
          onProgress: () => handler.onProgress?.(),
          onDrained: () => handler.onDrained?.(),
          onClose(error) {
            open.delete(connection);
            handler.onClose(error);
          },
        },
        ...rest,
      );
      if (isClosed) connection.close();
      else open.add(connection);
      return connection;
    },
    close() {
      isClosed = true;
      for (const connection of open) connection.close();
      return Promise.resolve();
    },
  };
}
