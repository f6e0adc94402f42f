/**
 * Handles calls that change the members. The core carries out the changes (`core/change.ts`). This file checks a request, translates names
 * to ids, and waits until the new configuration is committed. A member that was removed then stops.
 */

import { nameOf } from "../../core/bootstrap.ts";
import {
  configurationAt,
  isRemoved,
  isSameChange,
  lastConfiguration,
  latest,
  membersOf,
  nextConfiguration,
} from "../../core/membership.ts";
import { majority } from "../../core/quorum.ts";
import type { ChangeAnswer, Input } from "../../core/ready.ts";
import { clusterUidOf, configurationOf, type RaftState } from "../../core/state.ts";
import type {
  Configuration,
  LoggedConfiguration,
  LogIndex,
  Member,
  MembershipChange,
  NodeId,
  Term,
} from "../../core/types.ts";
import { isRaftError, messageOf, RaftError, rejection } from "../errors.ts";
import type { MemberChange, MembersChanged, NewMember } from "../interfaces/members.ts";
import type { PeerIdentity } from "../interfaces/transport.ts";
import {
  checkOptions,
  duplicatesIn,
  memberAddress,
  memberName,
  must,
  throwIfInvalid,
  trueOrFalse,
  validateOptions,
} from "../util/check-options.ts";
import { format } from "../util/format.ts";
import { isObject } from "../util/objects.ts";
import {
  describeChange,
  describeObstacle,
  introductionOf,
  otherStateMachine,
} from "../cluster/peer-addresses.ts";
import type { AnyDriver } from "./driver.ts";
import type { Settings } from "./options.ts";
import { refusalError } from "./proposals.ts";
import type { Waiters } from "./call.ts";
import { Scope, withUnknownOutcome } from "../util/scope.ts";

const changeRules = {
  add: listOfItems((name, value) =>
    validateOptions(name, value, newMemberRules, ["id", "address"]),
  ),
  remove: listOfItems(must("the name of a member", (value) => typeof value === "string")),
};
const newMemberRules = { id: memberName, address: memberAddress, learner: trueOrFalse };

function listOfItems(rule: (name: string, value: unknown) => readonly string[]) {
  return (name: string, value: unknown): readonly string[] =>
    Array.isArray(value)
      ? value.flatMap((item: unknown, at) => rule(`${name}[${at}]`, item))
      : [`${name} must be a list, not ${format(value)}`];
}

export class Membership {
  readonly #settings: Settings;
  readonly #driver: AnyDriver;
  readonly #waiters: Waiters;

  constructor(settings: Settings, driver: AnyDriver, waiters: Waiters) {
    this.#settings = settings;
    this.#driver = driver;
    this.#waiters = waiters;
  }

  /** Implements `RaftNode.changeMembers`. */
  async change(
    change: MemberChange,
    repeated: boolean,
    signal: AbortSignal | undefined,
  ): Promise<MembersChanged> {
    checkChange(change);
    await this.#waiters.admit(signal, this.#driver.availability.notLeaderError);
    const { add = [], remove = [] } = change;
    const found = await Promise.all(
      add.map((member) =>
        this.#identify(member, { isReplaced: remove.includes(member.id), repeated }, signal),
      ),
    );
    await this.#waiters.admit(signal, this.#driver.availability.notLeaderError);
    const request = this.#requestFor(add, remove, found);
    await this.#assertMajority(request, found, signal);
    const { peers } = this.#driver.raft.status();
    const addresses = this.#driver.members.addresses(configurationOf(this.#state), peers);
    const input = { type: "changeMembers", change: request, repeated, addresses } as const;
    return this.#carryOut(input, signal, ({ change: last }) => {
      if (last === undefined || !isSameChange(last, request)) return false;
      if (last.state === "cancelled")
        throw rejection(
          "RAFT_PROPOSAL_DROPPED",
          `the change was cancelled: ${describeChange(last)}`,
        );
      return last.state === "done";
    });
  }

  /** Implements `RaftNode.cancelMemberChange`. */
  async cancel(signal: AbortSignal | undefined): Promise<MembersChanged> {
    await this.#waiters.admit(signal, this.#driver.availability.notLeaderError);
    return this.#carryOut(
      { type: "cancelChange" },
      signal,
      // A later change begins only when the cancelled one has ended.
      (configuration) =>
        configuration.change?.state !== "cancelled" ||
        nextConfiguration(configuration) === undefined,
    );
  }

  get #state(): Readonly<RaftState> {
    return this.#driver.raft.state;
  }

  /**
   * Returns the id and the address of a member to add, by contacting it at its address. If a known member does not answer, takes its id
   * from the log. `isReplaced`: the member gets a new disk. `repeated`: the request is a retry, and may have been cancelled.
   */
  async #identify(
    { id: name, address }: NewMember,
    request: { readonly isReplaced: boolean; readonly repeated: boolean },
    signal: AbortSignal | undefined,
  ): Promise<Found> {
    const { clock, raft, transport } = this.#settings;
    if (name === this.#settings.name && this.#isKnownAddress(raft.id, address))
      return { id: raft.id, address: this.#forLog(raft.id) ?? address, answers: true };
    const deadline = new Scope(clock, signal).endAfter(2 * raft.electionTimeoutMs);
    try {
      const peer = await transport.identify(address, deadline.signal);
      this.#checkIdentity(peer, name, address);
      this.#driver.onPeer(peer);
      if (peer.address === address) this.#driver.members.onReached({ id: peer.nodeId, address });
      return { id: peer.nodeId, address, answers: true };
    } catch (error) {
      if (signal?.aborted === true)
        throw rejection("RAFT_ABORTED", "the caller has given up", { cause: signal.reason });
      const isSilent =
        isRaftError(error, "RAFT_CONNECTION_LOST") || isRaftError(error, "RAFT_ABORTED");
      if (!isSilent) throw error;
      const id = this.#knownId(name, request);
      // The request can be an old one, from before the member has moved.
      if (id !== undefined && this.#isKnownAddress(id, address))
        return { id, address: this.#forLog(id) ?? address, answers: false };
      const advice =
        id === undefined
          ? ": start it first, and wait until it listens"
          : `, but is already a member at ${this.#addressOf(id)}: choose another name for a new member, or correct the address`;
      const text = `${name} does not answer at ${address}${advice} (${messageOf(error)})`;
      throw rejection("RAFT_CHANGE_UNSAFE", text, { cause: error });
    } finally {
      deadline.dispose();
    }
  }

  #checkIdentity(peer: PeerIdentity, expected: string, address: string): void {
    const { name, nodeId, clusterUid, formatVersion } = peer;
    const mismatch = otherStateMachine(introductionOf(this.#state, this.#settings), peer);
    if (mismatch !== undefined) throw rejection(mismatch.code, mismatch.reason);
    if (name !== expected) {
      const text = `the member at ${address} is ${name}, not ${expected}: correct the name or the address`;
      throw rejection("RAFT_WRONG_NODE", text);
    }
    const { configurations, commitIndex, leadership } = this.#state;
    if (clusterUid !== "" && clusterUid !== clusterUidOf(this.#state)) {
      const text = `${name} at ${address} belongs to another cluster: to add it to this one, start it with an empty storage`;
      throw rejection("RAFT_WRONG_CLUSTER", text);
    }
    if (isRemoved(configurations, commitIndex, nodeId)) {
      const text = `${name} at ${address} was a member before: delete its data, so that it starts with an empty storage`;
      throw rejection("RAFT_CHANGE_UNSAFE", text);
    }
    const lowest = leadership && this.#driver.members.lowestFormatVersion(leadership);
    if (lowest === undefined || formatVersion >= lowest) return;
    const text = `${name} at ${address} runs an older version of the program than all members (format ${formatVersion}, not ${lowest})`;
    throw rejection("RAFT_CHANGE_UNSAFE", `${text}: start it with the same version`);
  }

  /** Whether a member has this address according to the log, or according to the member itself. */
  #isKnownAddress(id: NodeId, address: string): boolean {
    const configuration = configurationOf(this.#state);
    const { change } = configuration;
    const logged = [
      ...membersOf(configuration),
      ...(change?.add ?? []).map(({ member }) => member),
    ];
    return (
      (id === this.#settings.raft.id && address === this.#settings.address) ||
      address === this.#addressOf(id) ||
      logged.some((member) => member.id === id && member.address === address)
    );
  }

  #forLog(id: NodeId): string | undefined {
    const { raft, members } = this.#driver;
    return members.addresses(configurationOf(raft.state), raft.status().peers).get(id);
  }

  #addressOf(id: NodeId): string | undefined {
    const { raft, members } = this.#driver;
    return members.addressOf(id, configurationOf(raft.state), raft.status().peers);
  }

  /** Returns the id of a member that was already added, possibly by an earlier attempt of the same request. */
  #knownId(
    name: string,
    { isReplaced, repeated }: { readonly isReplaced: boolean; readonly repeated: boolean },
  ): NodeId | undefined {
    const configuration = configurationOf(this.#state);
    const { change } = configuration;
    const hasEnded = change?.state === "cancelled" || (isReplaced && change?.state === "done");
    // For a replacement, the last change counts only if it also removed this name. Otherwise the old disk would be mistaken for the new one.
    const isSame = !isReplaced || change?.remove.some((id) => nameOf(id) === name) === true;
    const added = isSame && (repeated || !hasEnded) ? (change?.add ?? []) : [];
    const members = [
      ...added.map(({ member }) => member),
      ...(isReplaced ? [] : membersOf(configuration)),
    ];
    return members.find(({ id }) => nameOf(id) === name)?.id;
  }

  /** Translates names to ids. The last change counts too, so that a repeated request is recognized. */
  #requestFor(
    add: readonly NewMember[],
    remove: readonly string[],
    found: readonly Found[],
  ): MembershipChange {
    const configuration = configurationOf(this.#state);
    const { change } = configuration;
    const members = membersOf(configuration);
    const names = members.map((member) => nameOf(member.id));
    const removedBefore = change?.state === "cancelled" ? [] : (change?.remove ?? []);
    const problems: string[] = [];

    const removed = remove.flatMap((name) => {
      const ids = [...members.map(({ id }) => id), ...removedBefore];
      const id = ids.find((each) => nameOf(each) === name && !found.some((one) => one.id === each));
      if (id !== undefined) return [id];
      problems.push(
        names.includes(name)
          ? `${name} cannot be replaced by itself: start it with an empty storage first`
          : `${format(name)} is not a member: the members are ${names.join(", ")}`,
      );
      return [];
    });
    for (const { id } of found) {
      const name = nameOf(id);
      const other = members.find((member) => nameOf(member.id) === name && member.id !== id);
      if (other !== undefined && !remove.includes(name))
        problems.push(
          `${name} is already a member, with another disk: choose another name for a new member, or replace ${name} if its old disk is lost`,
        );
    }
    throwIfInvalid(problems);
    return {
      add: found.map(({ id, address }, at) => ({
        member: { id, address },
        learner: add[at]?.learner ?? false,
      })),
      remove: removed,
    };
  }

  /**
   * Rejects if too few of the new voters respond: the change would never end. A new leader first gets the time to hear from
   * the others. The core checks this again before the new voters take part in decisions.
   */
  async #assertMajority(
    request: MembershipChange,
    found: readonly Found[],
    signal: AbortSignal | undefined,
  ): Promise<void> {
    const { electionTimeoutMs, id: self } = this.#settings.raft;
    await this.#waiters.until(signal, () => {
      const { leadership, now } = this.#state;
      const configuration = configurationOf(this.#state);
      const { change } = configuration;
      const isKnown = change !== undefined && isSameChange(change, request);
      // In these cases, the core decides about the request.
      if (leadership === undefined || isKnown || nextConfiguration(configuration) !== undefined)
        return true;
      const { voters } = lastConfiguration({
        ...configuration,
        change: { ...request, state: "pending" },
      });
      const responds = ({ id }: Member): boolean =>
        id === self ||
        found.some((each) => each.id === id && each.answers) ||
        now - (leadership.progress.get(id)?.heardAt ?? -Infinity) < electionTimeoutMs;
      const silent = voters.filter((voter) => !responds(voter));
      if (voters.length === 0) throw this.#refusalOf("no voters");
      if (voters.length - silent.length >= majority(voters.length)) return true;
      if (now - leadership.startedAt < electionTimeoutMs) return undefined;
      const names = silent.map(({ id }) => nameOf(id)).join(", ");
      const text = `only ${voters.length - silent.length} of the ${voters.length} voters after this change would respond: start ${names} first, or remove more members`;
      throw rejection("RAFT_CHANGE_UNSAFE", text);
    });
  }

  /**
   * Passes a request to the core, and resolves when `isDone` returns true for the last committed configuration. Ignores
   * configurations from before the request.
   */
  async #carryOut(
    input: Input & { type: "changeMembers" | "cancelChange" },
    signal: AbortSignal | undefined,
    isDone: (configuration: Configuration) => boolean,
  ): Promise<MembersChanged> {
    let accepted: { readonly term: Term; readonly index: LogIndex } | undefined;
    let refusal: RaftError | undefined;
    this.#driver.requestChange(input, (answer) => {
      const { currentTerm: term, configurations } = this.#state;
      if (answer === "accepted") accepted = { term, index: latest(configurations).index };
      else refusal = this.#refusalOf(answer);
    });
    try {
      return await this.#waiters.until(signal, () => {
        if (refusal !== undefined) throw refusal;
        if (accepted === undefined) return undefined;
        const { role, currentTerm, configurations, commitIndex } = this.#state;
        const committed = configurationAt(configurations, commitIndex);
        // This test comes first, because a leader that has removed itself may already have stepped down.
        if (committed.index >= accepted.index && isDone(committed.configuration))
          return this.#changed(committed);
        if (role === "leader" && currentTerm === accepted.term) return undefined;
        const text =
          "the leadership has ended: repeat the request, which the next leader continues";
        throw new RaftError("RAFT_LEADERSHIP_LOST", text, { outcome: "unknown" });
      });
    } catch (error) {
      if (error === refusal || isRaftError(error, "RAFT_PROPOSAL_DROPPED")) throw error;
      // The caller has given up or the node has stopped, but the core has the request.
      return withUnknownOutcome(error);
    }
  }

  #changed({ index, configuration }: LoggedConfiguration): MembersChanged {
    const { peers } = this.#driver.raft.status();
    return { index, members: this.#driver.members.list(configuration, peers) };
  }

  #refusalOf(answer: Exclude<ChangeAnswer, "accepted">): RaftError {
    switch (answer) {
      case "not leader":
      case "transferring":
        return refusalError(answer, this.#driver.leaderHint);
      case "no change":
        return rejection("RAFT_INVALID_OPTION", "no membership change is in progress");
      case "no voters":
        return rejection("RAFT_CHANGE_UNSAFE", "no voter would be left: keep or add at least one");
      case "contradiction":
        return rejection("RAFT_INVALID_OPTION", "a member to add or remove was removed before");
      case "pending": {
        const { configuration, waitsFor } = this.#driver.raft.status();
        const { change } = configuration;
        if (change === undefined || nextConfiguration(configuration) === undefined)
          return rejection(
            "RAFT_CHANGE_PENDING",
            "the last configuration is not committed yet: try again",
          );
        const why = waitsFor === undefined ? "" : `: ${describeObstacle(waitsFor)}`;
        const text = `another change is in progress (${describeChange(change)})${why}; wait until it ends, or cancel it`;
        return rejection("RAFT_CHANGE_PENDING", text);
      }
    }
  }
}

/** A member to add, and whether it has answered at its address. */
interface Found extends Member {
  readonly answers: boolean;
}

function checkChange(change: MemberChange): void {
  checkOptions(change, changeRules);
  const { add = [], remove = [] } = change;
  const names = add.filter(isObject).map(({ id }) => id);
  throwIfInvalid([
    ...duplicatesIn("add", names),
    ...duplicatesIn("remove", remove),
    ...(add.length + remove.length === 0 ? ["add or remove must name a member"] : []),
  ]);
}

/** Stops a member that its cluster has removed. */
export class Removal {
  readonly #settings: Settings;
  readonly #driver: AnyDriver;
  /** When this member first knew that it was removed. */
  #removedAt: number | undefined;

  constructor(settings: Settings, driver: AnyDriver) {
    this.#settings = settings;
    this.#driver = driver;
  }

  /**
   * Called after each turn. Returns the error with which this member must stop if it was removed. A leader first hands over, and
   * every member first applies what is committed, so that callers get their answers.
   */
  onTurn(): RaftError | undefined {
    const { configurations, role, commitIndex, lastApplied, leaderContact, now } =
      this.#driver.raft.state;
    const { id, electionTimeoutMs } = this.#settings.raft;
    if (role === "leader" || !isRemoved(configurations, commitIndex, id)) return undefined;
    this.#removedAt ??= now;
    // Runs for another election timeout, so that callers can learn who leads now.
    const stopAt = Math.max(this.#removedAt, leaderContact) + electionTimeoutMs;
    if (lastApplied < commitIndex || now < stopAt) return undefined;
    return removedError(`${this.#settings.name} was removed from the cluster`);
  }
}

/** Returns the error that stops a removed member. */
export function removedError(reason: string): RaftError {
  return new RaftError("RAFT_REMOVED", `${reason}; to add it again, delete its data first`);
}
