/** Tests that each check reports a violation of its property. */

import { beforeEach, describe, expect, test } from "vitest";
import type {
  AppendEntries,
  AppendEntriesRefusal,
  AppendEntriesResponse,
  AppendEntriesSuccess,
  PreVote,
} from "../../../../src/core/message.ts";
import type { BootstrapState } from "../../../../src/core/bootstrap.ts";
import { append as appendTo } from "../../../../src/core/log.ts";
import { defaultRaftOptions } from "../../../../src/core/options.ts";
import { newProgress } from "../../../../src/core/progress.ts";
import { Raft } from "../../../../src/core/raft.ts";
import type { RaftState } from "../../../../src/core/state.ts";
import type { Configuration, ConfigurationEntry, Entry } from "../../../../src/core/types.ts";
import { encodeCommand } from "../../../../src/store/protocol/commands.ts";
import { encodeSessionCommand } from "../../../../src/raft/codec/sessions.ts";
import type { Change } from "../../../../src/raft/storage/log/format.ts";
import { encodeEntries } from "../../../../src/raft/codec/log-entries.ts";
import { kvStore } from "../../../../src/store/member/kv-store.ts";
import { DurableState } from "../../../../sim/simulator/disk/durable-state.ts";
import { StoreChecks } from "../../../../sim/simulator/store/checks/checks.ts";
import { ClientChecks } from "../../../../sim/simulator/store/checks/client-checks.ts";
import { LeaseChecks } from "../../../../sim/simulator/store/checks/lease-checks.ts";
import { StoreModel } from "../../../../sim/simulator/store/model/store-model.ts";
import { checkCommit, checkStillDurable } from "../../../../sim/simulator/safety/commit.ts";
import {
  canDisagree,
  checkConfigurationChange,
  checkActiveConfiguration,
} from "../../../../sim/simulator/safety/configuration.ts";
import { checkCandidate, checkVotesSoFar } from "../../../../sim/simulator/safety/election.ts";
import { Ghost, type NodeView } from "../../../../sim/simulator/safety/ghost.ts";
import { checkWritten } from "../../../../sim/simulator/safety/log-checks.ts";
import { MachineChecks } from "../../../../sim/simulator/store/checks/machine-checks.ts";
import { MessageChecks } from "../../../../sim/simulator/safety/messages.ts";
import { NodeObserver } from "../../../../sim/simulator/safety/observer.ts";
import type { KeyOperation } from "../../../../sim/simulator/store/clients/operation.ts";
import { says } from "../../../../sim/simulator/store/clients/process.ts";
import { hasWritten } from "../../../../sim/simulator/store/features/lock-checks.ts";
import { findsTotal } from "../../../../sim/simulator/store/features/transfers.ts";
import { hasCopy } from "../../../../sim/simulator/store/features/watch-checks.ts";

interface Told {
  readonly property: string;
  readonly text: string;
}

const CLUSTER = "x";

let told: Told[] = [];
let views: NodeView[] = [];
let durableStates: DurableState[] = [];
let ghost: Ghost;
let machines: MachineChecks;

beforeEach(() => {
  told = [];
  durableStates = [new DurableState(), new DurableState(), new DurableState()];
  views = durableStates.map((durable, slot) => ({ slot, id: `n${slot + 1}`, durable }));
  ghost = new Ghost(
    (property, text) => told.push({ property, text }),
    () => 0,
  );
  for (const view of views) {
    ghost.add(view);
    view.durable.clusters.add(CLUSTER);
  }
  machines = new MachineChecks(ghost);
});

function viewOf(slot: number): NodeView {
  return views[slot] ?? expect.fail(`there is no node ${slot}`);
}

function properties(): string[] {
  return told.map(({ property }) => property);
}

function put(index: number, term: number, value: string): Entry {
  const payload = encodeSessionCommand({
    type: "plain",
    payload: encodeCommand({ type: "put", key: "k", value, previous: true }),
  });
  return { kind: "command", index, term, time: 0, payload, encoded: undefined };
}

/** A copy of the command with this sequence number. */
const copy = (index: number, value: string, sequence = 1): Entry => {
  const payload = encodeSessionCommand({
    type: "command",
    sessionKey: 7n,
    sessionId: 1,
    sequence,
    lowestOutstanding: 1,
    payload: encodeCommand({ type: "put", key: "k", value, previous: true }),
  });
  return { kind: "command", index, term: 1, time: 0, payload, encoded: undefined };
};

/** Opens the session of `copy`. */
const opening: Entry = {
  kind: "command",
  index: 1,
  term: 1,
  time: 0,
  payload: encodeSessionCommand({ type: "open", sessionKey: 7n }),
  encoded: undefined,
};

/** The record with which the storage writes the term, the vote and the entries. Entries after `lastIndex` are cut off. */
function batch(
  term: number,
  votedFor: string | undefined,
  entries: readonly Entry[],
  lastIndex: number,
): readonly Change[] {
  return [
    { truncateFrom: entries[0]?.index, entries: [encodeEntries(entries)] },
    {
      truncateFrom: lastIndex + 1,
      hardState: { currentTerm: term, votedFor, commitIndex: 0, promiseMs: 0 },
    },
  ];
}

function commit(...entries: readonly Entry[]): void {
  for (const entry of entries) {
    ghost.seen(entry, entry.index === 1 ? 0 : entry.term);
    ghost.golden.push({ entry, commitTerm: entry.term, timeUs: 0 });
  }
}

/** The first append of leader n1 in term 1, without entries. */
const emptyAppend: AppendEntries = {
  type: "AppendEntries",
  from: "n1",
  to: "n2",
  term: 1,
  prevLog: { term: 0, index: 0 },
  leaderCommit: 0,
  entries: [],
};

/** A vote granted by n1. */
const vote = (to: string, term: number) =>
  ({ type: "RequestVoteResponse", from: "n1", to, term, voteGranted: true }) as const;

const write = (
  slot: number,
  term: number,
  entries: readonly Entry[],
  lastIndex: number,
): number | undefined => {
  const change = durableStates[slot]?.apply(batch(term, undefined, entries, lastIndex));
  checkWritten(ghost, viewOf(slot), change?.written ?? []);
  return change?.lostFrom;
};

const applied = (entry: Entry): Parameters<MachineChecks["onApplied"]>[1] =>
  entry.kind === "command" ? [entry] : [];
const result = (index: number, previous: unknown): unknown => ({
  type: "applied",
  index,
  result: { status: "ok", previous },
});

const member = (n: number): Configuration["voters"][number] => ({
  id: `n${n}`,
  address: `n${n}:1`,
});

/** A configuration of members by number. It is joint if there are outgoing voters. */
function configuration(voters: readonly number[], outgoing: readonly number[] = []): Configuration {
  return {
    clusterUid: CLUSTER,
    voters: voters.map(member),
    votersOutgoing: outgoing.map(member),
    learners: [],
  };
}

function changeTo(index: number, term: number, to: Configuration): ConfigurationEntry {
  return { kind: "configuration", index, term, time: 0, configuration: to, encoded: undefined };
}

/** The initial state of n1 in a cluster of three, with an empty log. */
function openState(): RaftState {
  const start = { index: 0, configuration: configuration([1, 2, 3]) };
  const nowhere = { term: 0, index: 0 };
  const raft = Raft.open(
    { ...defaultRaftOptions, id: "n1", seed: 1 },
    {
      hardState: { currentTerm: 0, votedFor: undefined, commitIndex: 0, promiseMs: 0 },
      snapshot: { id: "", lastIncluded: nowhere, time: 0, configuration: start },
      compacted: nowhere,
      lastIndex: 0,
      lastTime: 0,
      runs: [],
      configurations: [start],
    },
    0,
  );
  return raft.state;
}

const silent: ConstructorParameters<typeof NodeObserver>[4] = {
  onRole: () => undefined,
  onAppend: () => undefined,
  onTruncate: () => undefined,
  onCommit: () => undefined,
  onApply: () => undefined,
  onConfigurationDropped: () => undefined,
};

function leadershipOver(id: string): NonNullable<RaftState["leadership"]> {
  return {
    firstIndex: 1,
    clusterTimeAtStart: 0,
    startedAt: 0,
    progress: new Map([[id, newProgress(id, 0)]]),
    heartbeatDeadline: 0,
    newsDeadline: 0,
    quorumCheckDeadline: 0,
    checkedApplied: 0,
    idleApplyChecks: 0,
    isCrowded: false,
    round: 0,
    roundWanted: false,
    leaderLeaseWantedUntil: -Infinity,
    holders: new Map(),
    grantedUntil: -Infinity,
    noGrantsUntil: -Infinity,
    reads: [],
    transfer: undefined,
    hasAskedTarget: false,
    uncommittedBytes: 0,
    catchUp: undefined,
  };
}

/** A log whose entries all have the same term. */
const allOfTerm = (term: number, lastIndex: number) => ({
  termAt: (index: number) => (index <= lastIndex ? term : undefined),
});

describe("checks of messages", () => {
  test("a vote that is not on the disk violates store-before-send", () => {
    new MessageChecks(ghost).onSend(vote("n2", 1));
    expect(properties()).toContain("store-before-send");
  });

  test("a second vote in a term violates one-vote-per-term, even if the disk has lost the first", () => {
    const checks = new MessageChecks(ghost);
    durableStates[0]?.apply(batch(1, "n2", [], 0));
    checks.onSend(vote("n2", 1));
    expect(properties()).toEqual([]);
    durableStates[0]?.apply(batch(1, "n3", [], 0));
    checks.onSend(vote("n3", 1));
    expect(properties()).toEqual(["one-vote-per-term"]);
  });

  test("a vote of a member without a cluster violates only-voters-vote", () => {
    durableStates[0]?.apply(batch(1, "n2", [], 0));
    new MessageChecks(ghost).onSend(vote("n2", 1));
    expect(properties()).toEqual([]);
    durableStates[0]?.clusters.clear();
    new MessageChecks(ghost).onSend(vote("n2", 1));
    expect(properties()).toEqual(["only-voters-vote"]);
  });

  test("sending a bootstrap record or a cluster that is not on the disk violates store-before-send", () => {
    const checks = new MessageChecks(ghost);
    const record = { clusterUid: "y", attempt: 1, members: [member(1)] };
    const send = (state: Partial<BootstrapState>): void =>
      checks.onSend({
        type: "Bootstrap",
        from: "n1",
        to: "n2",
        state: { id: "n1", names: ["n1"], record: undefined, clusterUid: "", ...state },
      });
    send({});
    send({ clusterUid: CLUSTER });
    expect(properties()).toEqual([]);
    send({ clusterUid: "y" });
    send({ record });
    expect(properties()).toEqual(["store-before-send", "store-before-send"]);
    durableStates[0]?.apply([{ bootstrap: record }]);
    send({ record });
    expect(properties()).toHaveLength(2);
  });

  test("a term below an earlier one violates terms-never-decrease", () => {
    const checks = new MessageChecks(ghost);
    durableStates[0]?.apply(batch(5, undefined, [], 0));
    const heartbeat = {
      type: "HeartbeatResponse",
      from: "n1",
      to: "n2",
      round: 1,
      busy: false,
      ineligible: false,
      promiseMs: 0,
      lastApplied: 0,
    } as const;
    checks.onSend({ ...heartbeat, term: 5 });
    checks.onSend({ ...heartbeat, term: 4 });
    expect(properties()).toEqual(["terms-never-decrease"]);
  });

  test("acknowledging an entry that is not on the disk violates store-before-send", () => {
    const checks = new MessageChecks(ghost);
    durableStates[0]?.apply(batch(1, undefined, [put(1, 1, "a")], 1));
    const ack = {
      type: "AppendEntriesResponse",
      from: "n1",
      to: "n2",
      term: 1,
      success: true,
    } as const;
    checks.onSend({ ...ack, matchIndex: 1 });
    expect(properties()).toEqual([]);
    checks.onSend({ ...ack, matchIndex: 2 });
    expect(properties()).toEqual(["store-before-send"]);
  });

  test("an append with a gap and an invented commit index violate well-formed-messages", () => {
    const checks = new MessageChecks(ghost);
    durableStates[0]?.apply(batch(1, undefined, [], 0));
    const append = { ...emptyAppend, entries: [put(2, 1, "b")] };
    checks.onSend(append);
    checks.onSend({ ...append, entries: [], leaderCommit: 1 });
    expect(properties()).toEqual(["well-formed-messages", "well-formed-messages"]);
  });

  test("an answer to a snapshot that names an uncommitted entry violates well-formed-messages", () => {
    const checks = new MessageChecks(ghost);
    durableStates[0]?.apply(batch(1, undefined, [put(1, 1, "a")], 1));
    const answer = { type: "InstallSnapshotResponse", from: "n1", to: "n2", term: 1 } as const;
    checks.onSend({ ...answer, matchIndex: 0 });
    expect(properties()).toEqual([]);
    checks.onSend({ ...answer, matchIndex: 1 });
    expect(properties()).toEqual(["well-formed-messages"]);
  });

  test("an answer to a snapshot that names a replaced entry violates well-formed-messages", () => {
    const checks = new MessageChecks(ghost);
    durableStates[0]?.apply(batch(2, undefined, [put(1, 1, "a"), put(2, 1, "b")], 2));
    commit(put(1, 1, "a"), put(2, 2, "c"));
    const answer = { type: "InstallSnapshotResponse", from: "n1", to: "n2", term: 2 } as const;
    checks.onSend({ ...answer, matchIndex: 1 });
    expect(properties()).toEqual([]);
    checks.onSend({ ...answer, matchIndex: 2 });
    expect(properties()).toEqual(["well-formed-messages"]);
  });

  test("an append that follows an unknown entry violates well-formed-messages at the end of the step", () => {
    const checks = new MessageChecks(ghost);
    durableStates[0]?.apply(batch(2, undefined, [], 0));
    const append = { ...emptyAppend, term: 2, prevLog: { term: 2, index: 1 } };
    checks.onSend(append);
    ghost.seen(put(1, 2, "a"), 0);
    checks.afterStep();
    expect(properties()).toEqual([]);
    checks.onSend({ ...append, prevLog: { term: 0, index: 1 } });
    checks.afterStep();
    expect(properties()).toEqual(["well-formed-messages"]);
  });

  test("acknowledging a failed write violates silent-after-failed-write, as does any message after the failure is known", () => {
    const checks = new MessageChecks(ghost);
    durableStates[0]?.apply(batch(1, undefined, [put(1, 1, "a")], 1));
    const ack = {
      type: "AppendEntriesResponse",
      from: "n1",
      to: "n2",
      term: 1,
      success: true,
      matchIndex: 1,
    } as const;
    checks.onWriteFailed(0);
    checks.onSend(ack);
    expect(properties()).toEqual([]);
    checks.onSend({ ...ack, matchIndex: 2 });
    expect(properties()).toEqual(["silent-after-failed-write"]);
    checks.onWriteRejected(0);
    checks.onSend({ ...ack, from: "n2", to: "n1", term: 0, matchIndex: 0 });
    checks.onSend(ack);
    expect(properties()).toEqual(["silent-after-failed-write", "silent-after-failed-write"]);
    checks.onStart(0);
    checks.onSend(ack);
    expect(properties()).toEqual(["silent-after-failed-write", "silent-after-failed-write"]);
  });

  test("messages other than heartbeats between nodes at rest violate quiet-at-rest", () => {
    const checks = new MessageChecks(ghost);
    for (const durable of durableStates) durable.apply(batch(1, undefined, [], 0));
    const beat = {
      type: "HeartbeatResponse",
      from: "n1",
      to: "n2",
      term: 1,
      round: 1,
      busy: false,
      ineligible: false,
      promiseMs: 0,
      lastApplied: 0,
    } as const;
    const ask: PreVote = {
      type: "PreVote",
      from: "n1",
      to: "n2",
      term: 2,
      lastLog: { term: 0, index: 0 },
    };
    checks.onSend(ask);
    checks.silent = [0, 1];
    checks.onSend(beat);
    checks.onSend({ ...ask, to: "n3" });
    checks.onSend({ ...ask, from: "n3" });
    expect(properties()).toEqual([]);
    checks.onSend(ask);
    expect(properties()).toEqual(["quiet-at-rest"]);
    // A delayed call arrives. Some of the appends overtake others and are refused.
    checks.onSend({ ...emptyAppend, entries: [put(1, 1, "a")] });
    checks.onSend({
      type: "AppendEntriesResponse",
      from: "n2",
      to: "n1",
      term: 1,
      success: false,
      prevLogIndex: 1,
      hint: { term: 0, index: 0 },
    });
    expect(properties()).toEqual(["quiet-at-rest"]);
  });

  test("repeating a refused append more than 20 times violates bounded-retries", () => {
    const checks = new MessageChecks(ghost);
    durableStates[0]?.apply(batch(1, undefined, [], 0));
    const append = { ...emptyAppend, prevLog: { term: 1, index: 5 } };
    const refusal: AppendEntriesRefusal = {
      type: "AppendEntriesResponse",
      from: "n2",
      to: "n1",
      term: 1,
      success: false,
      prevLogIndex: 5,
      hint: { term: 1, index: 2 },
    };
    const agreement: AppendEntriesSuccess = {
      type: "AppendEntriesResponse",
      from: "n2",
      to: "n1",
      term: 1,
      success: true,
      matchIndex: 5,
    };
    const hear = (message: AppendEntriesResponse): void => checks.onDeliver(message, message);
    const refuse = (times: number): void => {
      for (let n = 0; n < times; n += 1) {
        hear(refusal);
        checks.onSend(append);
      }
    };
    refuse(20);
    hear(agreement);
    refuse(20);
    // No violation: many refusals at once, appends without new refusals, refusals of another term, and those of another
    // follower.
    for (let n = 0; n < 30; n += 1) hear(refusal);
    hear(agreement);
    hear(refusal);
    for (let n = 0; n < 30; n += 1) checks.onSend(append);
    for (let n = 0; n < 30; n += 1) {
      hear({ ...refusal, term: 2 });
      checks.onSend(append);
      hear({ ...refusal, from: "n3" });
      checks.onSend(append);
    }
    expect(properties()).toEqual([]);
    refuse(20);
    expect(properties()).toEqual([]);
    refuse(1);
    expect(properties()).toEqual(["bounded-retries"]);
  });

  describe("checks of no-flooding", () => {
    const append = { ...emptyAppend, entries: [put(1, 1, "a"), put(2, 1, "b")] };
    let checks: MessageChecks;
    beforeEach(() => {
      checks = new MessageChecks(ghost);
      durableStates[0]?.apply(batch(1, undefined, [], 0));
    });
    const send = (times: number, message: AppendEntries): void => {
      for (let n = 0; n < times; n += 1) checks.onSend(message);
    };
    const heartbeat = (to: string): void => {
      const { from, term } = append;
      checks.onSend({
        type: "Heartbeat",
        from,
        to,
        term,
        leaderCommit: 0,
        promise: false,
        round: 1,
        time: 0,
      });
    };

    test("sending an entry more than 20 times between two heartbeats violates no-flooding", () => {
      send(20, append);
      send(20, { ...append, to: "n3" });
      heartbeat("n2");
      send(20, append);
      expect(properties()).toEqual([]);
      send(1, { ...append, to: "n3" });
      expect(properties()).toEqual(["no-flooding"]);
    });

    test("sending the same entries too often in a term violates no-flooding", () => {
      // Allowed are 20 times each entry, 1000 entries more, and one append per heartbeat.
      for (let n = 0; n < 27; n += 1) {
        heartbeat("n2");
        send(20, append);
      }
      heartbeat("n2");
      send(8, append);
      expect(properties()).toEqual([]);
      send(1, append);
      expect(properties()).toEqual(["no-flooding"]);
    });
  });

  test("a message that changes on its way violates unchanged-messages", () => {
    const sent = {
      type: "Heartbeat",
      from: "n1",
      to: "n2",
      term: 1,
      leaderCommit: 0,
      promise: false,
      round: 1,
      time: 0,
    } as const;
    new MessageChecks(ghost).onDeliver(sent, { ...sent });
    expect(properties()).toEqual([]);
    new MessageChecks(ghost).onDeliver(sent, { ...sent, round: 2 });
    expect(properties()).toEqual(["unchanged-messages"]);
  });
});

describe("checks of disks", () => {
  test("two different entries with the same term and index violate log-matching", () => {
    write(0, 1, [put(1, 1, "a")], 1);
    write(1, 1, [put(1, 1, "a")], 1);
    expect(properties()).toEqual([]);
    write(2, 1, [put(1, 1, "b")], 1);
    expect(properties()).toEqual(["log-matching"]);
  });

  test("entries of two clusters on a disk violate one-cluster", () => {
    const own = configuration([1, 2, 3]);
    write(0, 1, [changeTo(1, 1, own)], 1);
    expect(properties()).toEqual([]);
    write(0, 1, [changeTo(2, 1, { ...own, clusterUid: "another" })], 2);
    expect(properties()).toEqual(["one-cluster"]);
  });

  test("the first entry can differ from an earlier one that no disk has", () => {
    ghost.seen(changeTo(1, 1, configuration([1, 2])), 0);
    write(0, 1, [changeTo(1, 1, configuration([1, 2, 3]))], 1);
    expect(properties()).toEqual([]);
    write(1, 1, [changeTo(1, 1, configuration([1, 2]))], 1);
    expect(properties()).toEqual(["log-matching"]);
  });

  test("equal entries with different predecessors violate log-matching", () => {
    write(0, 3, [put(1, 1, "a"), put(2, 3, "b")], 2);
    write(1, 3, [put(1, 2, "x"), put(2, 3, "b")], 2);
    expect(properties()).toEqual(["log-matching"]);
  });

  test("committing an entry with an earlier time violates time-never-decreases", () => {
    const entries = [5, 5, 4].map((time, at) => ({ ...put(at + 1, 1, "a"), time }));
    for (const slot of [0, 1]) write(slot, 1, entries, 3);
    const state = { ...openState(), commitIndex: 3 };
    checkCommit(ghost, viewOf(0), state, { termAt: () => 1 }, 0, configuration([1, 2, 3]));
    expect(properties()).toEqual(["time-never-decreases"]);
  });

  test("removing a committed entry from a majority of the disks violates commits-stay-durable", () => {
    const entries = [changeTo(1, 1, configuration([1, 2, 3])), put(2, 1, "a")];
    for (const slot of [0, 1]) write(slot, 1, entries, 2);
    commit(...entries);
    const lostFrom = write(1, 2, [put(2, 2, "b")], 2);
    expect(lostFrom).toBe(2);
    checkStillDurable(ghost, viewOf(1), lostFrom ?? 0);
    expect(properties()).toEqual(["commits-stay-durable"]);
  });
});

describe("checks of the state of a node", () => {
  test("counting a vote for another candidate or term violates elected-by-quorum", () => {
    const state = openState();
    state.currentTerm = 2;
    state.votes = new Set(["n2"]);
    ghost.recordVote("n2", 2, "n1");
    checkVotesSoFar(ghost, viewOf(0), state);
    expect(properties()).toEqual([]);
    state.votes = new Set(["n2", "n3"]);
    ghost.recordVote("n3", 1, "n1");
    checkVotesSoFar(ghost, viewOf(0), state);
    expect(properties()).toEqual(["elected-by-quorum"]);
  });

  test("counting a vote of a member outside of the configuration violates only-voters-vote", () => {
    const state = openState();
    state.currentTerm = 2;
    state.votes = new Set(["n4"]);
    ghost.recordVote("n4", 2, "n1");
    checkVotesSoFar(ghost, viewOf(0), state);
    expect(properties()).toEqual(["only-voters-vote"]);
  });

  test("a candidate that no configuration since the last committed one lists as a voter violates only-voters-vote", () => {
    const state = openState();
    const without = configuration([2, 3]);
    state.configurations = [
      { index: 1, configuration: configuration([1, 2, 3]) },
      { index: 5, configuration: without },
    ];
    state.commitIndex = 4;
    checkCandidate(ghost, viewOf(0), state);
    expect(properties()).toEqual([]);
    state.commitIndex = 5;
    checkCandidate(ghost, viewOf(0), state);
    expect(properties()).toEqual(["only-voters-vote"]);
  });

  test("another disk under the same id violates only-voters-vote", () => {
    ghost.add(viewOf(0));
    expect(properties()).toEqual([]);
    ghost.add({ ...viewOf(0), durable: new DurableState() });
    expect(properties()).toEqual(["only-voters-vote"]);
  });

  test("using a configuration that is not the latest in the log violates valid-configuration", () => {
    const state = openState();
    const next = changeTo(2, 1, configuration([1, 2, 3, 4]));
    checkActiveConfiguration(ghost, viewOf(0), state, allOfTerm(1, 1));
    ghost.seen(next, 1);
    // The entry is no longer in the log, or never was.
    checkActiveConfiguration(ghost, viewOf(0), state, allOfTerm(1, 1));
    checkActiveConfiguration(ghost, viewOf(0), state, allOfTerm(3, 2));
    expect(properties()).toEqual([]);
    checkActiveConfiguration(ghost, viewOf(0), state, allOfTerm(1, 2));
    expect(properties()).toEqual(["valid-configuration"]);
    state.configurations = [...state.configurations, next];
    checkActiveConfiguration(ghost, viewOf(0), state, allOfTerm(1, 2));
    checkActiveConfiguration(ghost, viewOf(0), state, allOfTerm(1, 1));
    expect(properties()).toEqual(["valid-configuration", "valid-configuration"]);
  });

  test("a snapshot without the latest committed configuration violates valid-configuration", () => {
    const state = openState();
    const next = changeTo(1, 1, configuration([1, 2, 3, 4]));
    commit(next, put(2, 1, "a"));
    const lastIncluded = { term: 1, index: 2 };
    state.snapshot = { ...state.snapshot, lastIncluded, configuration: next };
    state.configurations = [next];
    checkActiveConfiguration(ghost, viewOf(0), state, allOfTerm(1, 2));
    expect(properties()).toEqual([]);
    const [start] = openState().configurations;
    if (start === undefined) return expect.fail();
    state.snapshot = { ...state.snapshot, configuration: start };
    state.configurations = [start];
    checkActiveConfiguration(ghost, viewOf(0), state, allOfTerm(1, 2));
    expect(properties()).toEqual(["valid-configuration"]);
  });

  test("a change before the previous one is committed violates valid-configuration, as does a change to disjoint quorums", () => {
    const state = openState();
    const first = changeTo(1, 1, configuration([1, 2, 3, 4]));
    const second = changeTo(2, 1, configuration([1, 2, 4]));
    const begin = (entry: ConfigurationEntry): void =>
      checkConfigurationChange(ghost, viewOf(0), state, allOfTerm(1, entry.index), entry);
    begin(first);
    ghost.seen(first, 0);
    expect(properties()).toEqual([]);
    begin(second);
    expect(properties()).toEqual(["valid-configuration"]);
    ghost.golden.push({ entry: first, commitTerm: 1, timeUs: 0 });
    begin(second);
    expect(properties()).toEqual(["valid-configuration"]);
    begin(changeTo(2, 1, configuration([1, 5])));
    expect(properties()).toEqual(["valid-configuration", "valid-configuration"]);
  });

  test("the request for the first change can follow an uncommitted configuration, but a second request violates valid-configuration", () => {
    const state = openState();
    const bootstrapped = configuration([1, 2, 3]);
    const change = { add: [], remove: ["n3"], state: "pending" } as const;
    const request = (index: number): void => {
      const entry = changeTo(index, 1, { ...bootstrapped, change });
      checkConfigurationChange(ghost, viewOf(0), state, allOfTerm(1, index), entry);
      ghost.seen(entry, 1);
    };
    ghost.seen(changeTo(1, 1, bootstrapped), 0);
    request(2);
    expect(properties()).toEqual([]);
    request(3);
    expect(properties()).toEqual(["valid-configuration"]);
  });

  test("canDisagree finds quorums without a common server", () => {
    expect(canDisagree(configuration([1, 2, 3]), configuration([1, 2, 3, 4]))).toBe(false);
    expect(canDisagree(configuration([1, 2, 3]), configuration([1, 4, 5]))).toBe(true);
    expect(canDisagree(configuration([1, 2, 3]), configuration([3, 4, 5], [1, 2, 3]))).toBe(false);
    expect(canDisagree(configuration([1, 2]), configuration([1, 2, 3, 4]))).toBe(false);
    expect(canDisagree(configuration([1, 2]), configuration([2, 3]))).toBe(false);
    expect(canDisagree(configuration([1, 2, 3]), configuration([1, 2, 3, 4, 5]))).toBe(true);
  });

  test("a match index beyond the peer's disk violates sound-indexes, unless the peer is in a newer term", () => {
    const state = openState();
    const observer = new NodeObserver(ghost, new StoreChecks(ghost), viewOf(0), state, silent);
    state.currentTerm = 2;
    appendTo(state.log, put(1, 2, "a"));
    appendTo(state.log, put(2, 2, "b"));
    state.leadership = leadershipOver("n2");
    const progress = state.leadership.progress.get("n2");
    if (progress === undefined) return expect.fail();
    durableStates[1]?.apply(batch(3, undefined, [], 0));
    Object.assign(progress, { matchIndex: 1, nextIndex: 3 });
    observer.look(state);
    expect(properties()).toEqual([]);
    durableStates[1]?.apply(batch(2, undefined, [], 0));
    progress.matchIndex = 2;
    observer.look(state);
    expect(properties()).toEqual(["sound-indexes"]);
  });

  test("an append in flight beyond nextIndex violates no-forgotten-work, and compaction beyond the snapshot log-without-gaps", () => {
    const state = openState();
    const observer = new NodeObserver(ghost, new StoreChecks(ghost), viewOf(0), state, silent);
    state.leadership = leadershipOver("n2");
    const progress = state.leadership.progress.get("n2");
    if (progress === undefined) return expect.fail();
    progress.nextIndex = 3;
    progress.inflight = [{ lastIndex: 2, bytes: 1 }];
    observer.look(state);
    expect(properties()).toEqual([]);
    progress.nextIndex = 2;
    observer.look(state);
    expect(properties()).toEqual(["no-forgotten-work"]);

    state.leadership = undefined;
    commit(put(1, 1, "a"));
    state.snapshot = { ...state.snapshot, lastIncluded: { term: 1, index: 1 } };
    state.commitIndex = 1;
    state.log = { ...state.log, compacted: { term: 1, index: 2 }, lastIndex: 2, tailFirst: 3 };
    observer.look(state);
    // `valid-configuration`, because the snapshot has no configuration.
    expect(properties()).toEqual(["no-forgotten-work", "log-without-gaps", "valid-configuration"]);
  });
});

describe("checks of results", () => {
  test("applying an uncommitted command, a different command or a wrong result violates same-state", () => {
    const view = viewOf(0);
    machines.onApplied(view, applied(copy(2, "a")), [result(2, undefined)]);
    expect(properties()).toEqual(["same-state"]);
    commit(opening, copy(2, "a"), copy(3, "b", 2));
    machines.onApplied(view, applied(copy(2, "a")), [result(2, undefined)]);
    expect(properties()).toEqual(["same-state"]);
    machines.onApplied(view, applied(copy(3, "x", 2)), [
      result(3, { value: "a", modifiedIndex: 2 }),
    ]);
    machines.onApplied(view, applied(copy(3, "b", 2)), [result(3, undefined)]);
    expect(properties()).toEqual(["same-state", "same-state", "same-state"]);
  });

  test("executing a copy again, or returning another result or index for it, violates applied-once", () => {
    const { once } = machines;
    const apply = (slot: number, entry: Entry, answer: unknown): void => {
      for (const command of applied(entry)) once.onApplied(viewOf(slot), command, answer);
    };
    apply(0, copy(2, "a"), result(2, undefined));
    apply(0, copy(3, "a"), result(2, undefined));
    apply(1, copy(2, "a"), result(2, undefined));
    apply(1, copy(3, "a"), { type: "refused", reason: "sequence-forgotten" });
    expect(properties()).toEqual([]);
    apply(2, copy(3, "a"), result(2, { value: "a", modifiedIndex: 2 }));
    expect(properties()).toEqual(["applied-once"]);
    apply(2, copy(3, "a"), result(3, undefined));
    expect(properties()).toEqual(["applied-once", "applied-once"]);
    // A new sequence number, as if the client had repeated the command without knowing its outcome.
    apply(0, copy(4, "a", 2), result(4, undefined));
    expect(properties()).toEqual(["applied-once", "applied-once", "applied-once"]);
    once.onReply(operation(1, "put", { value: "a", index: 2 }), 2);
    expect(properties()).toHaveLength(3);
    once.onReply(operation(1, "put", { value: "a", index: 3 }), 3);
    expect(properties()).toEqual(["applied-once", "applied-once", "applied-once", "applied-once"]);
  });

  test("a snapshot with the state of another index violates faithful-snapshots", async () => {
    commit(put(1, 1, "a"), put(2, 1, "b"));
    const { stateMachine: machine } = kvStore();
    await machine.apply(applied(put(1, 1, "a")));
    const chunks: Uint8Array[] = [];
    for await (const chunk of machine.snapshot()) chunks.push(chunk);
    await machines.checkSnapshot(viewOf(0), 1, chunks);
    expect(properties()).toEqual([]);
    await machines.checkSnapshot(viewOf(0), 2, chunks);
    await machines.checkSnapshot(viewOf(0), 1, chunks.slice(1));
    expect(properties()).toEqual(["faithful-snapshots", "faithful-snapshots"]);
  });

  test("a stale read and a read of an invented value violate fresh-reads", () => {
    commit(opening, copy(2, "a"), copy(3, "b", 2));
    const checks = new ClientChecks(ghost, machines);
    const written = operation(1, "put", {
      value: "b",
      index: 3,
      status: "ok",
      found: "a",
      foundIndex: 2,
    });
    checks.onInvoke(written);
    checks.onReturn(written);
    const stale = operation(2, "get", { index: 2, found: "a", foundIndex: 2 });
    checks.onInvoke(stale);
    checks.onReturn(stale);
    const invented = operation(3, "get", { index: 3, found: "c", foundIndex: 3 });
    checks.onInvoke(invented);
    checks.onReturn(invented);
    expect(properties()).toEqual(["fresh-reads", "fresh-reads"]);
  });

  test("a result without its committed command, and a visible rejected write, violate correct-results", () => {
    const checks = new ClientChecks(ghost, machines);
    const rejected = { ...operation(1, "put", { value: "a" }), outcome: "rejected" as const };
    checks.onReturn(rejected);
    expect(properties()).toEqual([]);
    commit(opening, copy(2, "a"));
    checks.onCommit();
    checks.onReturn(operation(2, "put", { value: "z", index: 2, status: "ok" }));
    checks.onReturn(operation(3, "put", { value: "z", index: 9, status: "ok" }));
    expect(properties()).toEqual(["correct-results", "correct-results", "correct-results"]);
  });

  test("a copy of the store that lacks a change violates consistent-watches, and a copy older than an acknowledged write fresh-reads", () => {
    commit(opening, copy(2, "a"), copy(3, "b", 2));
    const checks = new StoreChecks(ghost);
    const watch = (id: number, index: number, value: string, isRead: boolean): void => {
      const step = { ...says("", hasCopy(new Map([["k", value]]), index)), index, isRead };
      const event = operation(id, "watch", { index, step });
      checks.onInvoke(event);
      checks.onReturn(event);
    };
    watch(1, 2, "a", true);
    watch(2, 3, "b", false);
    watch(3, 2, "a", false);
    expect(properties()).toEqual([]);
    watch(4, 3, "a", false);
    watch(5, 2, "a", true);
    expect(properties()).toEqual(["consistent-watches", "fresh-reads"]);
  });

  test("accounts with another total than 0 violate atomic-transactions", () => {
    const checks = new StoreChecks(ghost);
    checks.onReturn(operation(1, "transfer", { step: says("", findsTotal(0)) }));
    expect(properties()).toEqual([]);
    checks.onReturn(operation(2, "transfer", { step: says("", findsTotal(1)) }));
    expect(properties()).toEqual(["atomic-transactions"]);
  });

  test("a write that the resource accepts from an earlier holder of its lock violates exclusive-locks", () => {
    const checks = new StoreChecks(ghost);
    checks.onReturn(operation(1, "lock", { step: says("", hasWritten(false)) }));
    expect(properties()).toEqual([]);
    checks.onReturn(operation(2, "lock", { step: says("", hasWritten(true)) }));
    expect(properties()).toEqual(["exclusive-locks"]);
  });

  test("cluster time that advances faster than any clock after a write was sent violates leases-last", () => {
    const checks = new LeaseChecks(ghost);
    const commitAt = (index: number, time: number, timeUs: number): void => {
      ghost.golden.push({ entry: { ...put(index, 1, "a"), time }, commitTerm: 1, timeUs });
      checks.onCommit();
    };
    commitAt(1, 5000, 15_000);
    checks.onReturn(operation(1, "put", { index: 1, status: "ok", startUs: 10_000 }));
    // The fastest clock counts 2,100 ms in two seconds.
    commitAt(2, 7100, 2_010_000);
    expect(properties()).toEqual([]);
    ghost.excuses.onClock(2_010_000, { byMs: 100 });
    commitAt(3, 7200, 2_010_500);
    expect(properties()).toEqual([]);
    commitAt(4, 7205, 2_011_000);
    expect(properties()).toEqual(["leases-last"]);
  });

  test("a key that still exists at rest after its time violates nothing-left-over", () => {
    const checks = new LeaseChecks(ghost);
    const store = new StoreModel();
    store.apply({ type: "put", key: "k", value: 1, ttlMs: 5 }, { index: 1, time: 0 });
    checks.checkRest(store);
    expect(properties()).toEqual(["nothing-left-over"]);
    store.apply({ type: "tick" }, { index: 2, time: 6 });
    checks.checkRest(store);
    expect(properties()).toEqual(["nothing-left-over"]);
  });
});

function operation(
  id: number,
  type: KeyOperation["type"],
  rest: Partial<KeyOperation>,
): KeyOperation {
  return {
    id,
    client: 0,
    type,
    key: "k",
    call: `${type} k`,
    answer: undefined,
    value: undefined,
    expected: undefined,
    startStep: 0,
    startUs: 0,
    endStep: 1,
    outcome: "ok",
    error: undefined,
    index: undefined,
    status: undefined,
    found: undefined,
    foundIndex: undefined,
    ...rest,
  };
}
