/** Elections after the news that the leader is gone, and the promises that keep leases safe if this news is wrong. */

import { describe, expect, test } from "vitest";
import { hasLeaderLease } from "../../src/core/lease.ts";
import { defaultRaftOptions, validateRaftOptions } from "../../src/core/options.ts";
import { Network } from "./support/network.ts";
import { from } from "./support/say.ts";
import { ELECTION_MS, HEARTBEAT_MS, type Server, type Setup } from "./support/server.ts";
import { follower, leaderInAgreement } from "./support/story.ts";

const PROMISE_MS = 0.4 * ELECTION_MS;

/** Time between the starts of two voters. */
const RANK_MS = ELECTION_MS / 20;

/** Tells a server that `peer` is gone. Like a driver, this adds a tick if one is due. */
function tell(server: Server, peer: string): Server {
  return server.step({ type: "peerGone", from: peer }).advance(0);
}

/** Returns a cluster whose leader a has just been cut off. */
function withoutLeader(voters = "abc"): Network {
  return new Network({ voters }).elect("a").isolate("a");
}

function tellAll(network: Network, ids: string): Network {
  for (const id of ids) tell(network.server(id), "a");
  return network.settle();
}

/** Returns the leaders with their terms, such as `a1 b2`. */
function leaders(network: Network): string {
  const leading = network.all().filter(({ role }) => role === "leader");
  return leading.map(({ id, state }) => `${id}${state.currentTerm}`).join(" ");
}

/** Returns the server a, which follows c in term 3. */
function following(setup: Setup = {}): Server {
  return follower({ ...setup, leader: "c", term: 3 });
}

function promising(): Server {
  return following().receive(from("c", 3).heartbeat(0, 1, 0, true));
}

/** Whether the server a grants a pre-vote to b, and whether it then grants a vote. */
function grants(a: Server): readonly boolean[] {
  a.sent();
  a.receive(from("b", 4).preVote([3, 9])).receive(from("b", 4).requestVote([3, 9]));
  const sent = a.sent();
  return ["PreVoteResponse", "RequestVoteResponse"].map((type) =>
    sent.some((each) => each.type === type && "voteGranted" in each && each.voteGranted),
  );
}

describe("rule 108: followers start a fast failover if their leader is gone", () => {
  test.each(["abc", "abcde"])("the first of the voters %s is elected at once", (voters) => {
    expect(leaders(tellAll(withoutLeader(voters), voters.slice(1)))).toBe("a1 b2");
  });

  test("the second voter is elected a moment later if the first one is down, too", () => {
    const network = tellAll(withoutLeader("abcde").isolate("b"), "cde");
    expect(leaders(network.advance(RANK_MS - 1))).toBe("a1");
    expect(leaders(network.advance(1))).toBe("a1 c2");
  });

  test("a failed attempt is repeated soon, but only for one election timeout", () => {
    const a = tell(following(), "c");
    const pauses: number[] = [];
    for (const end = a.now + ELECTION_MS; a.now <= end; a.timeOut())
      pauses.push(a.raft.deadline - a.now);

    expect(Math.min(...pauses)).toBeGreaterThanOrEqual(0.2 * ELECTION_MS);
    expect(Math.max(...pauses)).toBeLessThan(0.4 * ELECTION_MS);
    expect(a.raft.deadline - a.now).toBeGreaterThanOrEqual(ELECTION_MS);
  });

  test("a learner forgets its leader and votes, but does not campaign", () => {
    const a = tell(following({ voters: "bc", learners: "a" }), "c").advance(ELECTION_MS / 2);
    expect(a.sent()).toEqual([]);
    expect(a.state.leader).toBeUndefined();
    expect(grants(a)).toEqual([true, true]);
  });

  test("a read that was passed to the leader is refused at once", () => {
    const a = tell(following().read(7), "c");
    expect(a.reads).toEqual([{ batch: 7, index: undefined, refusal: "not leader" }]);
  });

  test("a leader that was elected in a fast failover and steps down waits for a whole election timeout", () => {
    const b = tellAll(withoutLeader(), "bc").server("b");
    b.receive(from("c", 5, "b").vote(false));
    expect(b.raft.deadline - b.now).toBeGreaterThanOrEqual(ELECTION_MS);
  });
});

describe("rule 109: wrong news does not depose a leader", () => {
  test.each([
    ["abc", "b"],
    ["abcde", "bc"],
  ])("the leader of %s stays if the links of %s flap", (voters, flapping) => {
    const network = new Network({ voters }).elect("a");
    for (let count = 0; count < 12; count += 1) {
      network.drops = ({ from: sender, to }) => sender === "a" && flapping.includes(to);
      tellAll(network, flapping).advance(count * HEARTBEAT_MS);
      network.heal().advance(HEARTBEAT_MS);
    }
    expect(network.all().map(({ state }) => `${state.leader}${state.currentTerm}`)).toEqual(
      network.all().map(() => "a1"),
    );
  });

  test("a message from the leader ends the fast failover", () => {
    const a = tell(following(), "c").receive(from("c", 3).heartbeat());
    expect(a.state).toMatchObject({ role: "follower", leader: "c" });
    expect(a.state.electionDeadline - a.now).toBeGreaterThanOrEqual(ELECTION_MS);
    expect(grants(a)).toEqual([false, false]);
  });

  test.each<readonly [string, () => Server, string]>([
    ["another follower", following, "b"],
    ["a follower of this leader", leaderInAgreement, "b"],
    ["this leader itself", leaderInAgreement, "a"],
    ["the leader of an earlier term", () => following().receive(from("b", 4).vote(false)), "c"],
    ["the leader, without PreVote,", () => following({ options: { preVote: false } }), "c"],
    ["the leader, without CheckQuorum,", () => following({ options: { checkQuorum: false } }), "c"],
  ])("the news that %s is gone changes nothing", (_, make, peer) => {
    const a = make();
    const before = a.raft.clone().state;
    expect(a.step({ type: "peerGone", from: peer }).state).toEqual(before);
  });
});

describe("rule 110: voters in a fast failover do not wait for each other or split the vote", () => {
  test("a pre-vote that arrives before the news is answered again", () => {
    const network = tellAll(withoutLeader(), "b");
    expect(leaders(network)).toBe("a1");
    expect(leaders(tellAll(network, "c"))).toBe("a1 b2");
  });

  test("a pre-vote is not answered again if the leader has sent a message since", () => {
    const a = following().receive(from("b", 4).preVote([3, 9]));
    a.receive(from("c", 3).heartbeat()).sent();
    expect(tell(a, "c").sentOf("PreVoteResponse")).toEqual([]);
  });

  test("a voter with a longer log starts as soon as it refuses a pre-vote", () => {
    const network = new Network().elect("a").isolate("b");
    network.server("a").propose("x");
    tellAll(network.settle().heal().isolate("a"), "cb");
    network.server("c").advance(0);
    expect(leaders(network.settle())).toBe("a1 c2");
  });

  test("only the lower id becomes a candidate if two pre-candidates have equal logs", () => {
    const network = withoutLeader();
    const [b, c] = [network.server("b"), network.server("c")];
    tell(b, "a");
    tell(c, "a").advance(RANK_MS);
    expect([b.role, c.role]).toEqual(["pre-candidate", "pre-candidate"]);
    expect(leaders(network.settle())).toBe("a1 b2");
  });

  test("the pre-candidate with the lower id asks again if its request was lost", () => {
    const network = withoutLeader();
    tell(network.server("b"), "a").sent();
    expect(leaders(tellAll(network, "c").advance(RANK_MS + 1))).toBe("a1 b2");
  });

  test("a voter that has granted a pre-vote does not start while the votes are being written", () => {
    const network = withoutLeader();
    const b = network.server("b").hold("writes");
    tellAll(network, "cb").advance(3 * RANK_MS);
    b.release("writes");
    expect(leaders(network.settle())).toBe("a1 b2");
  });
});

describe("rule 111: a follower keeps its promise if it is told that its leader is gone", () => {
  test("without a promise it votes at once", () => {
    expect(grants(tell(following(), "c"))).toEqual([true, true]);
  });

  test.each<readonly [string, () => Server]>([
    ["a promise", promising],
    ["a promise and a heartbeat without one", () => promising().receive(from("c", 3).heartbeat())],
    ["a promise and an append", () => promising().receive(from("c", 3).append())],
    ["a restart and a heartbeat", () => promising().restart().receive(from("c", 3).heartbeat())],
  ])("after %s it neither votes nor campaigns until the promise ends", (_, make) => {
    const a = make();
    a.sent();
    tell(a, "c").advance(PROMISE_MS - 1);
    expect(a.sent()).toEqual([]);
    expect(grants(a)).toEqual([false, false]);

    expect(a.advance(1).role).toBe("pre-candidate");
    expect(grants(a)).toEqual([true, true]);
  });

  test("a pre-vote of the leader does not let it campaign before the end of the promise", () => {
    for (const log of [[], [3]]) {
      const a = following({ log }).receive(from("c", 3).heartbeat(0, 1, 0, true));
      tell(a, "c").receive(from("c", 4).preVote([0, 0]));
      expect(a.raft.deadline).toBe(a.now + PROMISE_MS);
    }
  });

  test("it votes in an election that the leader has asked for", () => {
    const a = tell(promising(), "c").receive(from("b", 4).requestVote([3, 9], true));
    expect(a.state.votedFor).toBe("b");
  });

  test.each(["abc", "abcde"])(
    "the voters %s elect another leader soon after the lease of a living one has ended",
    (voters) => {
      const network = new Network({ voters }).elect("a");
      const a = network.server("a").read(0, true);
      tellAll(network.settle().isolate("a"), voters.slice(1));
      expect(hasLeaderLease(a.state, a.now)).toBe(true);

      expect(leaders(network.advance(0.4 * ELECTION_MS - 1))).not.toContain("b2");
      expect(hasLeaderLease(a.state, a.now)).toBe(false);
      expect(leaders(network.advance(2))).toContain("b2");
    },
  );
});

/** Lets time pass without a message, until the server gives up on its leader. Returns the time since the last message. */
function silenceTimeoutOf(a: Server): number {
  while (a.state.leader !== undefined) a.timeOut();
  return a.now - a.state.leaderContact;
}

const heartbeat = from("c", 3).heartbeat();

describe("rule 120: followers start a fast failover if their leader is silent", () => {
  test.each(["abc", "abcde"])("the voters %s elect a leader after three heartbeats", (voters) => {
    const network = withoutLeader(voters);
    expect(leaders(network.advance(3 * HEARTBEAT_MS - 1))).toBe("a1");
    expect(leaders(network.advance(1))).toBe("a1 b2");
  });

  test("a longer election timeout makes them wait longer", () => {
    expect(silenceTimeoutOf(following({ options: { electionTimeoutMs: 1000 } }))).toBe(300);
  });

  test.each([{ preVote: false }, { checkQuorum: false }])("with %j they do not", (options) => {
    expect(silenceTimeoutOf(following({ options }))).toBeGreaterThanOrEqual(ELECTION_MS);
  });

  test("a part of a long message ends the silence", () => {
    const a = following().advance(25).step({ type: "receiving", from: "c" });
    expect(silenceTimeoutOf(a)).toBeGreaterThanOrEqual(25 + 3 * HEARTBEAT_MS);
  });

  test("a follower that has paused itself waits for one more heartbeat", () => {
    const a = following();
    a.now += 60;
    expect(silenceTimeoutOf(a)).toBe(60 + HEARTBEAT_MS);
  });

  test("a follower keeps its promise", () => {
    expect(grants(promising().advance(PROMISE_MS - 1))).toEqual([false, false]);
  });
});

describe("rule 121: followers learn how long a leader pauses", () => {
  test.each([25, 45])("after a pause of %d ms they wait twice as long", (ms) => {
    expect(silenceTimeoutOf(following().advance(ms).receive(heartbeat))).toBeCloseTo(2 * ms, 1);
  });

  test("after a long pause they wait for their election timeout", () => {
    const a = following().advance(60).receive(heartbeat);
    expect(a.state.electionDeadline - a.now).toBe(silenceTimeoutOf(a));
  });

  test("the pause of a leader that was replaced counts for the next leader", () => {
    const a = following().advance(40).receive(from("b", 4).heartbeat());
    expect(silenceTimeoutOf(a.advance(5).receive(heartbeat))).toBeCloseTo(2 * 45, 1);
  });

  test("a leader counts its own pause", () => {
    const a = leaderInAgreement();
    a.now += 40;
    expect(a.receive(heartbeat).state.longestSilence.ms).toBe(40);
  });

  test("a pause counts half after two minutes", () => {
    const a = following().advance(40).receive(heartbeat);
    a.now += 120_000;
    expect(silenceTimeoutOf(a.receive(heartbeat))).toBeCloseTo(40, 1);
  });

  test.each<readonly [string, (a: Server) => Server]>([
    ["a restart", (a) => tell(a, "c").advance(45)],
    ["a restart of a silent leader", (a) => tell(a.advance(45), "c")],
    ["an outage", (a) => a.advance(2 * ELECTION_MS)],
  ])("%s does not count", (_, interrupt) => {
    expect(silenceTimeoutOf(interrupt(following()).receive(heartbeat))).toBe(3 * HEARTBEAT_MS);
  });
});

describe("rule 122: leaderGraceMs makes followers wait longer", () => {
  test.each([10, 60, ELECTION_MS])("a leader that is gone has %d ms", (leaderGraceMs) => {
    const a = tell(following({ options: { leaderGraceMs } }).advance(5), "c");
    expect(grants(a)).toEqual([false, false]);
    expect(silenceTimeoutOf(a)).toBe(leaderGraceMs);
  });

  test("a silent leader has this time, too", () => {
    expect(silenceTimeoutOf(following({ options: { leaderGraceMs: 60 } }))).toBe(60);
  });

  test("a leader that returns in time stays", () => {
    const network = new Network({ options: { leaderGraceMs: 60 } }).elect("a").isolate("a");
    tellAll(network, "bc").advance(45).heal();
    expect(leaders(network.advance(ELECTION_MS))).toBe("a1");
  });
});

const promises = (a: Server): unknown[] => [
  ...new Set(a.sentOf("Heartbeat").map(({ promise }) => promise)),
];

/** Advances the time by one heartbeat interval. b answers the last heartbeat. */
const beat = (a: Server): Server =>
  a.advance(HEARTBEAT_MS).receive(from("b", 1).heartbeatResponse(a.state.leadership?.round));

describe("rule 112: a lease rests only on promises", () => {
  test("a leader without lease reads asks for no promises and has no lease", () => {
    const a = beat(leaderInAgreement().read(0).receive(from("b", 1).readIndex(1)));
    expect(promises(a)).toEqual([false]);
    expect(hasLeaderLease(a.state, a.now)).toBe(false);
  });

  test.each<readonly [string, (a: Server) => Server]>([
    ["its own", (a) => a.read(0, true)],
    ["a follower's", (a) => a.receive(from("b", 1).readIndex(1, true))],
  ])("a leader asks for promises for two election timeouts after %s lease read", (_, read) => {
    const a = read(leaderInAgreement());
    for (const end = a.now + 2 * ELECTION_MS - HEARTBEAT_MS; a.now < end;) beat(a);
    expect(promises(a)).toEqual([true]);
    beat(a).sent();
    expect(promises(beat(a))).toEqual([false]);
  });

  test("the response to a heartbeat without a promise does not confirm a lost one that asked for it", () => {
    const a = leaderInAgreement().read(0, true);
    const start = a.now;
    while (a.now < start + ELECTION_MS) beat(a);
    // The last heartbeats that ask for a promise are lost. Only CheckQuorum is satisfied.
    while (a.now < start + 2 * ELECTION_MS - HEARTBEAT_MS)
      a.advance(HEARTBEAT_MS).receive(from("b", 1).agrees(1));
    beat(a);
    expect(hasLeaderLease(a.state, start + 1.4 * ELECTION_MS)).toBe(false);
  });

  test("a late response to a heartbeat without a promise gives no lease", () => {
    const a = leaderInAgreement();
    const { round } = a.state.leadership ?? {};
    a.read(0, true).receive(from("b", 1).heartbeatResponse(round));
    expect(hasLeaderLease(a.state, a.now)).toBe(false);
  });
});

test.each([-1, 501, NaN])("rule 122: a leaderGraceMs of %d is refused", (leaderGraceMs) => {
  expect(validateRaftOptions({ ...defaultRaftOptions, id: "a", seed: 1, leaderGraceMs })).toEqual([
    `leaderGraceMs must be a number from 0 to electionTimeoutMs (500), not ${leaderGraceMs}`,
  ]);
});
