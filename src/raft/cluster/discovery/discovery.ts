/**
 * Implements the option `discover` on each instance: finds the other instances, reports to the leader, bootstraps a cluster at an operator's
 * request, and leaves it.
 *
 * The addresses are only hints. An instance never bootstraps a cluster by itself, because an empty disk cannot tell a first start from a
 * cluster that is lost or unreachable. A missing address removes no member.
 *
 * All constants for times are in election timeouts, which are half a second by default.
 */

import { MAX_LISTED_MEMBERS, nameOf } from "../../../core/bootstrap.ts";
import { isStalled } from "../../../core/health.ts";
import { configurationAt, configurationsSince, has, membersOf } from "../../../core/membership.ts";
import { clusterUidOf, configurationOf, type RaftState } from "../../../core/state.ts";
import type { Member } from "../../../core/types.ts";
import { messageOf, RaftError, rejection } from "../../errors.ts";
import type { FirstState } from "../../interfaces/state-machine.ts";
import type { Discover, DiscoveryMessage, Presence } from "../../interfaces/transport.ts";
import { privateError, privateText } from "../../util/logging.ts";
import { abortable, Scope, withUnknownOutcome } from "../../util/scope.ts";
import type { Handlers, Host, Part, PartSettings } from "../part.ts";
import { inChunks } from "../../interfaces/storage.ts";
import type { Bootstrapper } from "../bootstrap.ts";
import { isAbsence, lookUp, nameIn, withoutUnusedFamily } from "./addresses.ts";
import type { Addresses, Answer } from "./addresses.ts";
import { Healing, type HealingParts } from "./healing.ts";
import { Leaving } from "./graceful-leave.ts";
import { otherStateMachine } from "../peer-addresses.ts";
import { ABSENT_AFTER, DEAD_AFTER } from "./voter-plan.ts";
import { firstSnapshot } from "../first-snapshot.ts";

type OtherParts = HealingParts & { readonly bootstrapper: Bootstrapper };

/** Time between two steps: of the leader's plan, of a bootstrap, and of an instance that is leaving. */
const STEP = 0.25;

/** Time between two reports to the leader, and between two searches while there is no leader. */
const INTERVAL = 2;

/** Time between two searches of a leader. Instances find the leader by themselves, so it only looks for a second cluster. */
const LEADER_INTERVAL = 60;

/** Maximum time for the addresses, and then for the answers at them. */
const ANSWER_WITHIN = 4;

/** Maximum time for the answers before a bootstrap. It needs all of them, and instances that have just started are busy. */
const BOOTSTRAP_ANSWERS_WITHIN = 20;

/** Time for which an instance that has answered stays known. A name server may return other addresses each time. */
const REMEMBERED_FOR = 10;

/** Maximum time for a bootstrap. */
const BOOTSTRAP_WITHIN = 30;

/** Maximum number of addresses that are asked. A deployment can double the instances for a while. */
const MAX_ADDRESSES = 2 * MAX_LISTED_MEMBERS;

const JOINING = "it is joining the cluster";

export class Discovery implements Part {
  readonly messages: Handlers<DiscoveryMessage> = {
    Invitation: ({ members }) => this.#accept(members),
    Presence: (presence) => this.#onPresence(presence),
    PresenceResponse: ({ advice }) => this.#leaving?.onAdvice(advice),
  };
  readonly #settings: PartSettings;
  readonly #discover: Discover;
  readonly #node: Host;
  readonly #parts: OtherParts;
  readonly #running: Scope;
  readonly #startedAt: number;
  /** The instances that have answered recently or take part in a bootstrap, by id. Only the former have a `clusterUid`. */
  readonly #found = new Map<string, Member & { clusterUid?: string; readonly at: number }>();
  #searchedAt = -Infinity;
  #isSearching = false;
  /** The time since which all searches have found exactly one cluster. */
  #joiningSince = Infinity;
  /** The last report, and the leader that it was for. */
  #reported = { at: -Infinity, leader: undefined as string | undefined };
  #healing: Healing | undefined;
  /** When the instance at each address has last said that it is leaving. */
  readonly #leavingAt = new Map<string, number>();
  #leaving: Leaving | undefined;
  #left: Promise<void> | undefined;

  constructor(settings: PartSettings, node: Host, discover: Discover, parts: OtherParts) {
    this.#settings = settings;
    this.#discover = discover;
    this.#node = node;
    this.#parts = parts;
    this.#running = new Scope(settings.clock);
    this.#startedAt = settings.clock.now();
    node.members.setHints([]);
  }

  /** The state of the plan, if this member leads. */
  get healing(): Healing | undefined {
    const { leadership } = this.#state;
    if (leadership === undefined) return (this.#healing = undefined);
    if (this.#healing?.leadership !== leadership)
      this.#healing = new Healing(this.#settings, this.#node, this.#parts, leadership);
    return this.#healing;
  }

  /** Explains to an operator why this instance has not left yet, or what its plan waits for. */
  get remark(): string | undefined {
    return this.#leaving?.waitingFor ?? this.healing?.waitingFor;
  }

  /** Takes steps until `stop` is called. */
  async run(): Promise<void> {
    this.#parts.bootstrapper.explain("it is looking for the other instances");
    while (!this.#running.hasEnded) {
      const interval = this.healing === undefined ? INTERVAL : LEADER_INTERVAL;
      const follows = this.#leader !== undefined && this.healing === undefined;
      if (!follows && !this.#isSearching && this.#since(this.#searchedAt) >= interval)
        void this.#search();
      if (follows) this.#parts.bootstrapper.explain(JOINING);
      this.#forget();
      this.#report();
      this.healing?.step();
      await this.#pause();
    }
  }

  stop(): void {
    this.#running.end(rejection("RAFT_STOPPED", "the node has stopped"));
  }

  #onPresence(presence: Presence): void {
    const { clock, raft, transport } = this.#settings;
    const { from, leavingMs } = presence;
    const { address = "" } = this.#node.members.introductionOf(from) ?? {};
    this.#leavingAt.delete(address);
    if (leavingMs === undefined) this.#leaving?.onStayingInstance();
    else if (this.#leavingAt.size < MAX_ADDRESSES) this.#leavingAt.set(address, clock.now());
    const advice = this.healing?.onPresence(presence);
    if (advice === undefined) return;
    if (from === raft.id) this.#leaving?.onAdvice(advice);
    else transport.send({ type: "PresenceResponse", from: raft.id, to: from, advice });
  }

  /** Implements `RaftNode.bootstrap`. */
  async bootstrap(signal: AbortSignal | undefined, backup: FirstState | undefined): Promise<void> {
    const members = await this.#initialMembers();
    if (signal?.aborted === true) throw rejection("RAFT_ABORTED", "the caller has given up");
    const hasLeader = (): boolean => this.#leader !== undefined && this.#state.commitIndex > 0;
    // The caller can give up at any time, so the bootstrap goes on without it.
    await abortable(
      () => (backup === undefined ? this.#invite(members, hasLeader) : this.#bootstrapFrom(backup)),
      signal,
    );
  }

  /** Invites the members of a new cluster until `isDone`. */
  async #invite(members: readonly Member[], isDone: () => boolean): Promise<void> {
    const { clock, raft, transport } = this.#settings;
    const startedAt = clock.now();
    while (!isDone()) {
      if (this.#running.hasEnded) withUnknownOutcome(this.#running.signal.reason);
      if (this.#since(startedAt) >= BOOTSTRAP_WITHIN) {
        const why = this.#parts.bootstrapper.obstacle ?? "no leader was elected";
        const text =
          this.#state.log.lastIndex > 0
            ? 'the cluster is bootstrapped, but has no working leader yet, and it goes on by itself: see "quorate status"'
            : `the cluster is not bootstrapped yet, so try again: ${why}`;
        throw new RaftError("RAFT_TIMEOUT", text, { outcome: "unknown" });
      }
      this.#accept(members);
      for (const { id: to } of members)
        if (to !== raft.id) transport.send({ type: "Invitation", from: raft.id, to, members });
      await this.#pause();
    }
  }

  /**
   * Stages the backup, and coordinates a bootstrap as usual, which keeps all instances out of other bootstraps. Then this instance becomes the
   * only voter, and its plan adds the others.
   */
  async #bootstrapFrom(backup: FirstState): Promise<void> {
    const { address, clock, raft, random, stateMachineName, storage } = this.#settings;
    if (backup.stateMachine !== stateMachineName) {
      const text = `the backup belongs to the state machine "${backup.stateMachine}", but the instances run "${stateMachineName}"`;
      throw rejection("RAFT_WRONG_CLUSTER", text);
    }
    const self = { id: raft.id, address };
    const snapshot = firstSnapshot(self, backup, clock.wallTime(), random);
    const isUsed = (): boolean => this.#parts.bootstrapper.bootstrappedFrom === snapshot;
    try {
      await this.#stage(snapshot.id, backup.chunks);
      // Looks up the members again, because the upload may have taken long.
      const members = [self, ...(await this.#initialMembers()).filter(({ id }) => id !== raft.id)];
      const hasLog = (): boolean => this.#state.log.lastIndex > 0;
      await this.#parts.bootstrapper.withBackup(snapshot, () => this.#invite(members, hasLog));
    } finally {
      if (!isUsed() && !this.#running.hasEnded) await storage.dropSnapshot(snapshot.id);
    }
    if (!isUsed())
      throw rejection(
        "RAFT_INVALID_OPTION",
        "another request has bootstrapped a cluster, without this backup",
      );
    await this.#untilFilled().catch(withUnknownOutcome);
  }

  async #stage(id: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    let [chunk, size] = [0, 0];
    for await (const bytes of inChunks(chunks)) {
      this.#running.signal.throwIfAborted();
      if (!this.#parts.space.canReceive((size += bytes.length)))
        throw rejection(
          "RAFT_NO_SPACE",
          `the disk of ${this.#settings.name} has no room for the backup`,
        );
      await this.#settings.storage.stageChunk(id, chunk++, bytes);
    }
  }

  /** Waits until the cluster has all its voters. A learner gets a vote only when it has the data, which can take long. */
  async #untilFilled(): Promise<void> {
    const { clock, voters: wanted } = this.#settings;
    for (
      let hopefulAt = clock.now();
      this.#since(hopefulAt) < BOOTSTRAP_WITHIN;
      await this.#pause()
    ) {
      this.#running.signal.throwIfAborted();
      const { configurations, commitIndex, lastApplied, leadership } = this.#state;
      const { voters, votersOutgoing } = configurationAt(configurations, commitIndex).configuration;
      if (voters.length >= wanted && votersOutgoing.length === 0) return;
      const working = [...(leadership?.progress.values() ?? [])].filter(
        (peer) =>
          this.#since(peer.heardAt) < ABSENT_AFTER &&
          !isStalled(this.#state, peer) &&
          !peer.health.isIneligible &&
          (this.#parts.space.levelOf(peer.id) ?? "ok") === "ok",
      );
      // This instance can send the state only when it has restored it.
      if (lastApplied === 0 || working.length + 1 >= wanted) hopefulAt = clock.now();
    }
    const text = `the cluster is bootstrapped, but fewer than ${wanted} voters have the data, and it goes on by itself`;
    throw new RaftError(
      "RAFT_TIMEOUT",
      `${text}: ${this.healing?.waitingFor ?? "see its members"}`,
    );
  }

  /** Returns the members of a new cluster, sorted by name, or rejects with the reason why there must be none. */
  async #initialMembers(): Promise<readonly Member[]> {
    const { address, raft, voters } = this.#settings;
    if (this.#state.log.lastIndex > 0) refuseCluster(`${nameOf(raft.id)} at ${address}`);
    const answers = await this.#ask(BOOTSTRAP_ANSWERS_WITHIN).catch((cause: unknown) => {
      throw rejection("RAFT_CHANGE_UNSAFE", messageOf(cause), { cause });
    });
    const peers = answers.filter((answer) => typeof answer !== "string");
    for (const peer of peers)
      if (peer.clusterUid !== "") refuseCluster(`${peer.name} at ${peer.address}`);
    const addresses = new Map(peers.map((peer) => [peer.nodeId, peer.address]));
    const members = [...addresses.set(raft.id, address)].map(([id, at]) => ({ id, address: at }));
    const places = members.map((each) => `${nameOf(each.id)} at ${each.address}`).join(", ");
    const problems = answers.filter((answer) => typeof answer === "string");
    if (problems.length > 0)
      problems.push(
        "an instance of this service must answer at each address, because a silent one may have a cluster already: start it, or remove its address from the option discover or from the DNS name",
      );
    if (members.length < voters || members.length > MAX_LISTED_MEMBERS)
      problems.push(
        `a cluster needs ${voters} to ${MAX_LISTED_MEMBERS} instances, but found ${members.length}: ${places}`,
      );
    if (new Set(members.map(({ id }) => nameOf(id))).size < members.length)
      problems.push(`each instance needs a name of its own, but found ${places}`);
    if (problems.length > 0) throw rejection("RAFT_CHANGE_UNSAFE", problems.join("; "));
    return members.toSorted((a, b) => (nameOf(a.id) < nameOf(b.id) ? -1 : 1));
  }

  /** Takes part in the bootstrap of a cluster with these members. */
  #accept(members: readonly Member[]): void {
    if (!this.#parts.bootstrapper.invite(members)) return;
    const at = this.#settings.clock.now();
    for (const member of members)
      if (!this.#found.has(member.id)) this.#found.set(member.id, { ...member, at });
    this.#forget();
  }

  /** Implements `RaftNode.leave`. */
  leave(): Promise<void> {
    return (this.#left ??= this.#leave());
  }

  async #leave(): Promise<void> {
    const leaving = (this.#leaving = new Leaving(this.#settings));
    using waiting = new Scope(this.#settings.clock, this.#running);
    this.#report();
    void this.#searchWhile(waiting, leaving);
    while (this.#isListed && !waiting.hasEnded && !leaving.mayStop(this.#state))
      await this.#pause();
    waiting.end();
  }

  /** Looks for instances that stay, and for silent addresses at which no instance has left. */
  async #searchWhile(waiting: Scope, leaving: Leaving): Promise<void> {
    const { raft, transport } = this.#settings;
    const ifSilent = async (address: string): Promise<string | undefined> => {
      try {
        const peer = await this.#inTime((signal) => transport.identify(address, signal));
        const stays = this.#since(this.#leavingAt.get(peer.address) ?? -Infinity) >= ABSENT_AFTER;
        if (stays && peer.nodeId !== raft.id && this.#mayConnect(peer)) leaving.onStayingInstance();
      } catch (error) {
        if (!isAbsence(error) && !this.#leavingAt.has(address)) return address;
      }
      return undefined;
    };
    for (;;) {
      await waiting.sleep(INTERVAL * raft.electionTimeoutMs);
      if (waiting.hasEnded) return;
      const { found, problems } = await this.#addresses().catch((error: unknown): Addresses => ({
        found: [],
        problems: [messageOf(error)],
      }));
      const silent = (await Promise.all(found.toSorted().map(ifSilent))).find(
        (each) => each !== undefined,
      );
      leaving.onSearch(problems.length > 0 ? nameIn(this.#discover) : silent);
    }
  }

  get #state(): Readonly<RaftState> {
    return this.#node.state;
  }

  /** The leader, if it is in contact with this member. */
  get #leader(): string | undefined {
    const { leader, leadership, leaderContact } = this.#state;
    return leadership !== undefined || this.#since(leaderContact) < 1 ? leader : undefined;
  }

  /** Whether the last committed configuration or a later one lists this member. */
  get #isListed(): boolean {
    const { configurations, commitIndex, options } = this.#state;
    return configurationsSince(configurations, commitIndex).some(({ configuration }) =>
      has(membersOf(configuration), options.id),
    );
  }

  /**
   * Reports to the leader. Without one, reports to all instances of the cluster, so that their leader adds this one. An instance that is
   * leaving tells all members.
   */
  #report(): void {
    const { clock, raft, transport, zone } = this.#settings;
    const [leader, isLeaving, now] = [this.#leader, this.#leaving !== undefined, clock.now()];
    const isDue = leader !== this.#reported.leader || this.#since(this.#reported.at) >= INTERVAL;
    // The first report of a new instance is lost if its connection is not open yet, and a voter may be looking for a successor.
    if (!isDue && !isLeaving && this.#isListed) return;
    this.#reported = { at: now, leader };
    const uptimeMs = Math.floor(now - this.#startedAt);
    const leavingMs = this.#leaving && Math.floor(now - this.#leaving.startedAt);
    const about = { zone, uptimeMs, leavingMs, isEphemeral: this.#settings.ephemeralDisk };
    const receivers = leader === undefined ? this.#ownCluster() : [leader];
    const members = isLeaving ? membersOf(configurationOf(this.#state)).map(({ id }) => id) : [];
    for (const to of new Set([...receivers, ...members])) {
      const presence = { type: "Presence", from: raft.id, to, ...about } as const;
      if (to === raft.id) this.#onPresence(presence);
      else transport.send(presence);
    }
  }

  /** Returns the known instances of this member's cluster. An empty instance that sees two clusters joins neither. */
  #ownCluster(): readonly string[] {
    const [first, second] = this.#clusters();
    const own = clusterUidOf(this.#state) || (second === undefined ? first : undefined);
    const all = [...this.#found.values()];
    return own === undefined
      ? []
      : all.filter((each) => each.clusterUid === own).map(({ id }) => id);
  }

  #clusters(): readonly string[] {
    const all = [...this.#found.values()].map(({ clusterUid = "" }) => clusterUid);
    return [...new Set([clusterUidOf(this.#state), ...all])].filter((uid) => uid !== "");
  }

  async #search(): Promise<void> {
    const { clock, logger } = this.#settings;
    this.#isSearching = true;
    this.#searchedAt = clock.now();
    const answers = await this.#ask().catch((error: unknown): readonly Answer[] => [
      typeof this.#discover === "function"
        ? privateText("RAFT_UNAVAILABLE", messageOf(error))
        : messageOf(error),
    ]);
    this.#isSearching = false;
    if (this.#running.hasEnded) return;
    for (const peer of answers.filter((answer) => typeof answer !== "string")) {
      const { nodeId: id, address, clusterUid } = peer;
      this.#found.set(id, { id, address, clusterUid, at: clock.now() });
      if (this.#mayConnect(peer)) this.#node.onPeer(peer);
    }
    this.#forget();
    const [clusters, name] = [this.#clusters(), nameIn(this.#discover)];
    this.#joiningSince =
      clusters.length === 1 ? Math.min(this.#joiningSince, clock.now()) : Infinity;
    if (clusters.length > 1) {
      const text = `${name} leads to the clusters ${clusters.join(" and ")}, so new instances join neither: stop the instances of one of them`;
      logger.error(`RAFT_WRONG_CLUSTER: ${text}`);
      return this.#parts.bootstrapper.explain(text);
    }
    if (clusters.length === 1) return this.#parts.bootstrapper.explain(this.#whyNotJoined());
    const command =
      typeof this.#discover === "string" ? `"quorate bootstrap ${name}"` : '"quorate bootstrap"';
    // Sorted, because a name server may shuffle its answer, and each new text is logged.
    const problems = answers.filter((answer) => typeof answer === "string").toSorted();
    const text = `no instance that answers has a cluster: if this is the first start, run ${command} once, and if the data was lost, add --backup FILE`;
    this.#parts.bootstrapper.explain([...problems.slice(0, 3), text].join("; "));
  }

  /** Explains why this instance has not joined. Just "joining" could make an operator wait, or restart the last instances with the data. */
  #whyNotJoined(): string {
    const hopefulAt = Math.max(this.#joiningSince, this.#state.leaderContact);
    if (this.#since(hopefulAt) < DEAD_AFTER) return JOINING;
    return 'this instance hears from no leader, so the cluster cannot reach it or has no leader: keep all instances running, and see "quorate members"';
  }

  /** Forgets the instances that have not answered for a while, and tells the transport about the others if they may be needed. */
  #forget(): void {
    for (const [id, { at }] of this.#found)
      if (this.#since(at) >= REMEMBERED_FOR) this.#found.delete(id);
    // The address may soon belong to a new instance.
    for (const [address, at] of this.#leavingAt)
      if (!this.#leaving && this.#since(at) >= DEAD_AFTER) this.#leavingAt.delete(address);
    const needsAll = this.#leader === undefined || !this.#isListed;
    const all = [...this.#found.values()].filter((each) => needsAll && this.#mayConnect(each));
    this.#node.setHints(all);
  }

  #mayConnect({ clusterUid = "" }: { readonly clusterUid?: string }): boolean {
    const own = clusterUidOf(this.#state);
    return own === "" || clusterUid === "" || clusterUid === own;
  }

  /** Returns the addresses of the other instances, and a text for each name that leads to none. Rejects if there is no address at all. */
  async #addresses(): Promise<Addresses> {
    const { address: own, transport } = this.#settings;
    const { found, problems } = await lookUp(this.#discover, transport, (call) =>
      this.#inTime(call),
    );
    const others = [...new Set(found)].filter((each) => each !== own);
    return { found: others.slice(0, MAX_ADDRESSES), problems };
  }

  /** Asks each other address who is there. Rejects if there are no addresses. */
  async #ask(within = ANSWER_WITHIN): Promise<readonly Answer[]> {
    const { address: own, name, raft, stateMachineName, transport } = this.#settings;
    const self = { name, address: own, stateMachine: stateMachineName };
    const { found: others, problems } = await this.#addresses();
    const answers = others.map((address) =>
      this.#inTime((signal) => transport.identify(address, signal), within).catch(
        (error: unknown) => `${address} does not answer: ${privateError(error)}`,
      ),
    );
    return [...problems, ...withoutUnusedFamily(others, await Promise.all(answers), raft.id)]
      .map((each) =>
        typeof each === "string" ? each : (otherStateMachine(self, each)?.reason ?? each),
      )
      .filter((each) => typeof each === "string" || each.nodeId !== raft.id);
  }

  async #inTime<Value>(
    call: (signal: AbortSignal) => Promise<Value>,
    within = ANSWER_WITHIN,
  ): Promise<Value> {
    const limitMs = within * this.#settings.raft.electionTimeoutMs;
    const late = (): Error => new Error(`there is no answer after ${limitMs} ms`);
    using scope = new Scope(this.#settings.clock, this.#running).endAfter(limitMs, late);
    return await scope.race(call(scope.signal));
  }

  #pause(): Promise<void> {
    return this.#running.sleep(STEP * this.#settings.raft.electionTimeoutMs);
  }

  /** Returns the number of election timeouts since a time of the clock. */
  #since(time: number): number {
    return (this.#settings.clock.now() - time) / this.#settings.raft.electionTimeoutMs;
  }
}

function refuseCluster(place: string): never {
  const text = `there is a cluster already, with ${place}. If it has lost its majority, run "quorate backup FILE --without-leader", replace all its instances by empty ones, and run "quorate bootstrap" with --backup FILE`;
  throw rejection("RAFT_INVALID_OPTION", text);
}
