/**
 * An operator, who changes the members through the API of the leader. If a call ends without a result, the operator repeats the
 * same request on the next leader. As soon as a removal is confirmed, most removed members lose their disks, and their nodes start
 * again with empty ones.
 */

import { idOf } from "../schedule/schedule.ts";
import { nameOf } from "../../../src/core/bootstrap.ts";
import { has, isElectable, lastConfiguration, membersOf } from "../../../src/core/membership.ts";
import type { Configuration, Member, NodeId } from "../../../src/core/types.ts";
import { isRaftError, messageOf, type RaftError } from "../../../src/raft/errors.ts";
import { idOf as memberId } from "../../../src/raft/cluster/peer-addresses.ts";
import type { MemberChange, MembersChanged } from "../../../src/raft/interfaces/members.ts";
import type { RaftNode } from "../../../src/raft/node/node.ts";
import type { SimDisk } from "../disk/disk.ts";
import { codeOf } from "../engine/recorder.ts";
import { isQuorum, type Ghost } from "../safety/ghost.ts";
import { checkMembersAnswered } from "../safety/members.ts";
import type { SimProcess } from "./process.ts";
import type { Rng } from "../util/random.ts";

/** Maximum number of calls for one request. */
const ATTEMPTS = 8;
const RETRY_US = 200_000;
/** Errors after which the same request can succeed later. */
const REPEATED = ["RAFT_NOT_LEADER", "RAFT_CHANGE_UNSAFE"];
/** Chance that the process of a removed member goes on running. It must stop by itself then, or do no harm. */
const KEPT_PPM = 300_000;
/** Time until the node of a removed member starts with an empty disk. */
const RENEWAL_US = 50_000;

interface OperatorWorld {
  readonly processes: readonly SimProcess[];
  readonly ghost: () => Ghost;
  readonly leader: () => number | undefined;
  readonly crash: (slot: number) => void;
  readonly start: (slot: number) => void;
  readonly newDisk: (slot: number) => SimDisk;
  /** Whether a member still has its disk. */
  readonly isSound: (id: NodeId) => boolean;
  readonly rng: Rng;
  readonly later: (delayUs: number, run: () => void) => void;
  readonly onAnswer: (slot: number, text: string, isDone: boolean) => void;
  /** Lets the checks see what the nodes have committed in the current step. */
  readonly look: () => void;
  readonly onDestroyed: (id: NodeId) => void;
}

/** A call that has not ended. */
interface OpenCall {
  readonly slot: number;
  readonly what: string;
  /** Called if the node of the call crashes, because the call then never ends. */
  readonly onCrash: () => void;
}

export class Operator {
  /** The slots of the nodes that a script has crashed. They get new disks, but no start. */
  readonly keptDown = new Set<number>();
  readonly #world: OperatorWorld;
  readonly #open = new Set<OpenCall>();

  constructor(world: OperatorWorld) {
    this.#world = world;
  }

  /** Descriptions of the calls that have not ended, although their nodes run. */
  get openCalls(): readonly string[] {
    return [...this.#open].map(({ slot, what }) => `${what} on ${idOf(slot)}`);
  }

  /** The nodes that the operator lists in the options of others. Of two nodes with the same name, it is the member. */
  get places(): readonly SimProcess[] {
    return this.#world.processes.filter(
      ({ slot }) => !this.hasNamesake(slot) || this.isInvolved(this.#idAt(slot)),
    );
  }

  /**
   * The nodes of former members that still run, although they have committed their removal, or must learn of it: according to their
   * logs, they are voters, so they ask the others for votes, and one of these is still a member at the same address.
   */
  get removed(): readonly number[] {
    return this.#world.processes.flatMap(({ slot, node }) => {
      const id = this.#idAt(slot);
      if (node === undefined || this.isInvolved(id)) return [];
      const { configurations, commitIndex } = node.state;
      // This does not call `isRemoved`, because a bug in that function would then hide itself.
      const committed = configurations.findLast(({ index }) => index <= commitIndex);
      if (committed?.configuration.removed?.includes(id) === true) return slot;
      const known = configurations.at(-1)?.configuration.voters ?? [];
      const asks = isElectable(configurations, commitIndex, id);
      const isThere = (voter: Member): boolean =>
        this.isInvolved(voter.id) &&
        this.#placeOf(this.#slotOf(voter.id)).address === voter.address;
      return asks && known.some(isThere) ? slot : [];
    });
  }

  onCrash(slot: number): void {
    for (const call of this.#open) {
      if (call.slot !== slot) continue;
      this.#open.delete(call);
      call.onCrash();
    }
  }

  /** Asks for a change after which these nodes are the members. Returns whether there is anything to change. */
  change(voters: readonly number[], learners: readonly number[], times: number): boolean {
    const slot = this.#world.leader();
    const before = this.#configurationOf(slot);
    if (slot === undefined || before === undefined) return false;
    for (const each of [...voters, ...learners]) this.#prepare(each);
    const wanted = [
      ...voters.map((each) => ({ slot: each, learner: false })),
      ...learners.map((each) => ({ slot: each, learner: true })),
    ];
    const present = membersOf(before);
    const add = wanted.flatMap(({ slot: each, learner }) => {
      const id = this.#idAt(each);
      const isSame = learner ? has(before.learners, id) : has(before.voters, id);
      return isSame ? [] : [{ ...this.#placeOf(each), learner }];
    });
    const kept = wanted.map(({ slot: each }) => this.#idAt(each));
    const removed = present.map(({ id }) => id).filter((id) => !kept.includes(id));
    const change = { add, remove: [...new Set(removed.map(nameOf))] };
    if (add.length + removed.length === 0) return false;
    for (let n = 0; n < times; n += 1) this.request(change, removed);
    return true;
  }

  /** Replaces a node among the members by another one, or removes it if `by` is `undefined`. */
  replace(target: number, by: number | undefined): boolean {
    const before = this.#configurationOf(this.#world.leader());
    if (before === undefined) return false;
    const [learners = [], others = []] = [before.learners, before.voters].map((members) =>
      members.map(({ id }) => this.#slotOf(id)).filter((slot) => slot !== target && slot !== by),
    );
    const voters = by === undefined ? others : [...others, by];
    return voters.length > 0 && this.change(voters, learners, 1);
  }

  /** Replaces a member by its own new disk on the node `by`. The old process keeps running. */
  rebuild(slot: number, by: number): boolean {
    const [id, other] = [this.#idAt(slot), this.#idAt(by)];
    const before = this.#configurationOf(this.#world.leader());
    if (before === undefined || !has(membersOf(before), id) || this.hasNamesake(slot)) return false;
    if (this.isInvolved(other) && !this.canSpare(other)) return false;
    // A leader cannot add a member that has its own name.
    if (this.#world.leader() === slot)
      this.#nodeAt(slot)
        ?.transferLeadership()
        .catch(() => undefined);
    this.renew(by, nameOf(id));
    const add = [{ ...this.#placeOf(by), learner: has(before.learners, id) }];
    // Nothing is destroyed: the old process must notice by itself that it was replaced.
    this.#world.later(2 * RENEWAL_US, () => this.request({ add, remove: [nameOf(id)] }));
    return true;
  }

  /** Cancels the change in progress. */
  cancel(): boolean {
    const slot = this.#world.leader();
    const node = this.#nodeAt(slot);
    if (slot === undefined || node === undefined) return false;
    this.#call(slot, "cancelMemberChange", () => node.cancelMemberChange()).then(
      (answer) => this.#check(slot, undefined, answer),
      () => undefined,
    );
    return true;
  }

  /** Gives a node an empty disk, because its member was removed. Gives it another name if another node has the same one. */
  renew(slot: number, name: string = this.#freeName(slot)): void {
    const { processes, ghost, crash, newDisk, start, later } = this.#world;
    const process = processes[slot];
    if (process === undefined) return;
    crash(slot);
    process.replaceDisk(newDisk(slot), ghost().isBootstrapped);
    process.name = name;
    later(RENEWAL_US, () => {
      if (!this.keptDown.has(slot)) start(slot);
    });
  }

  #freeName(slot: number): string {
    const { processes } = this.#world;
    const names = processes.map(({ name }) => name);
    const free = processes.map((_, at) => idOf(at)).find((name) => !names.includes(name));
    return (this.hasNamesake(slot) ? free : undefined) ?? names[slot] ?? idOf(slot);
  }

  /** Whether another node has the same name, because its disk replaces the one of this node. */
  hasNamesake(slot: number): boolean {
    const { processes } = this.#world;
    return processes.some((other) => other.slot !== slot && other.name === processes[slot]?.name);
  }

  #placeOf(slot: number): { readonly id: string; readonly address: string } {
    const { name: id = "", address = "" } = this.#world.processes[slot] ?? {};
    return { id, address };
  }

  /** Asks the leader for a change. Afterwards, most of `removed` lose their disks. `onRefused` is called if the leader refuses it for good, and no attempt can have had an effect. */
  request(
    change: MemberChange,
    removed: readonly NodeId[] = [],
    onRefused?: (error: RaftError) => void,
    attempts: number = ATTEMPTS,
  ): void {
    const slot = this.#world.leader();
    const node = this.#nodeAt(slot);
    const again = (next?: typeof onRefused): void => {
      if (attempts > 1)
        this.#world.later(RETRY_US, () => this.request(change, removed, next, attempts - 1));
    };
    if (slot === undefined || node === undefined) return again(onRefused);
    this.ask(slot, node, change).then(
      (answer) => {
        const left = answer.members.map(({ id, storageId }) => memberId(id, storageId));
        for (const id of removed) if (!left.includes(id)) this.#destroy(id);
      },
      (error: unknown) => {
        if (!isRaftError(error) || error.outcome !== "rejected") again();
        else if (REPEATED.includes(error.code)) again(onRefused);
        else onRefused?.(error);
      },
    );
  }

  /** Asks one node for a change, once, and checks its answer. */
  ask(slot: number, node: RaftNode, change: MemberChange): Promise<MembersChanged> {
    const { requests } = this.#world.ghost();
    const request = { ...change };
    requests.add(request);
    const call = this.#call(slot, "changeMembers", () => node.changeMembers(change));
    call.then(
      (answer) => this.#check(slot, change, answer),
      (error: unknown) => {
        // A change that was cancelled is in the log.
        if (
          isRaftError(error) &&
          error.outcome === "rejected" &&
          error.code !== "RAFT_PROPOSAL_DROPPED"
        )
          requests.delete(request);
      },
    );
    return call;
  }

  #check(slot: number, request: MemberChange | undefined, answer: MembersChanged): void {
    this.#world.look();
    checkMembersAnswered(this.#world.ghost(), slot, request, answer);
  }

  /** Makes a call on a node. Rejects if the node crashes. */
  #call<Result>(slot: number, what: string, run: () => Promise<Result>): Promise<Result> {
    const { onAnswer } = this.#world;
    return new Promise((resolve, reject) => {
      const onCrash = (): void => reject(new Error("the node has crashed"));
      const call: OpenCall = { slot, what, onCrash };
      this.#open.add(call);
      run().then(
        (result) => {
          if (!this.#open.delete(call)) return;
          onAnswer(slot, `${what} succeeds`, true);
          resolve(result);
        },
        (error: unknown) => {
          if (!this.#open.delete(call)) return;
          onAnswer(slot, `${what} fails with ${codeOf(error)}: ${messageOf(error)}`, false);
          reject(error);
        },
      );
    });
  }

  /** Destroys the disk of a removed member, if its node still has it. */
  #destroy(id: NodeId): void {
    const slot = this.#slotOf(id);
    const { rng } = this.#world;
    if (this.#idAt(slot) !== id || rng.chance(KEPT_PPM)) return;
    this.renew(slot);
    this.#world.onDestroyed(id);
  }

  /** Whether a node runs, and is a member or can be added without a new disk. */
  isUsable(slot: number): boolean {
    const process = this.#world.processes[slot];
    if (process?.node === undefined) return false;
    const id = this.#idAt(slot);
    if (this.isInvolved(id)) return true;
    const { configuration, openConfigurations } = this.#world.ghost();
    const wasRemoved = openConfigurations.some(({ removed }) => removed?.includes(id));
    const clusters = [...process.disk.durable.clusters];
    const isForeign = clusters.some((uid) => uid !== configuration?.clusterUid);
    return !wasRemoved && !isForeign && !this.hasNamesake(slot);
  }

  /** A member that was removed, or has data of another cluster, needs an empty disk before it can be added. */
  #prepare(slot: number): void {
    const process = this.#world.processes[slot];
    if (process?.node !== undefined && !process.isForeign && !this.isUsable(slot)) this.renew(slot);
  }

  /** Whether a configuration that may be active now, or the end of its change, lists this member. */
  isInvolved(id: NodeId): boolean {
    return this.#world
      .ghost()
      .openConfigurations.some((each) =>
        [each, lastConfiguration(each)].some((one) => has(membersOf(one), id)),
      );
  }

  /** Whether every change can go on without this member, and a majority remains after it. */
  canSpare(id: NodeId): boolean {
    const { ghost, isSound } = this.#world;
    return ghost()
      .openConfigurations.flatMap((each) => [each, lastConfiguration(each)])
      .every((each) => isQuorum(each, (other) => other !== id && isSound(other)));
  }

  #configurationOf(slot: number | undefined): Configuration | undefined {
    return this.#nodeAt(slot)?.state.configurations.at(-1)?.configuration;
  }

  #nodeAt(slot: number | undefined): RaftNode | undefined {
    return slot === undefined ? undefined : this.#world.processes[slot]?.node;
  }

  /** The id of the member whose disk a node has. */
  #idAt(slot: number): NodeId {
    const process = this.#world.processes[slot];
    return memberId(process?.name ?? "", process?.memberDisk.durable.storageId ?? "");
  }

  #slotOf(id: NodeId): number {
    return this.#world.ghost().view(id)?.slot ?? -1;
  }
}
