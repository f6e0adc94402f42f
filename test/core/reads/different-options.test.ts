/** Leases between members that have different options, as during a rolling restart. */

import { describe, expect, test } from "vitest";
import { hasLeaderLease } from "../../../src/core/lease.ts";
import type { RaftOptions } from "../../../src/core/options.ts";
import { Network } from "../support/network.ts";
import { from } from "../support/say.ts";
import { ELECTION_MS, HEARTBEAT_MS, type Server } from "../support/server.ts";
import { follower } from "../support/story.ts";

type Options = Partial<RaftOptions>;

const LONG = { electionTimeoutMs: 20 * ELECTION_MS };
const SHORT = { electionTimeoutMs: ELECTION_MS };

/** Returns a network in which the leader a and the learner d have wanted leases for a while. */
function leased(leader: Options, followers: Options): Network {
  const servers = { a: { options: leader } };
  const network = new Network({ learners: "d", options: followers, servers }).elect("a");
  for (let ms = 0; ms < 4 * HEARTBEAT_MS; ms += 1) {
    for (const id of "ad") network.server(id).step({ type: "reading" });
    network.advance(1);
  }
  return network;
}

function holds({ state, now }: Server): boolean {
  return hasLeaderLease(state, now) || now < state.readLease.until;
}

/** Waits until a server leads in a later term than a does now. Returns the other servers that still hold a lease then. */
function holdersAtNextElection(network: Network): string[] {
  const term = network.server("a").state.currentTerm;
  const isNext = ({ role, state }: Server): boolean =>
    role === "leader" && state.currentTerm > term;
  for (let ms = 0; !network.all().some(isNext); ms += 1) {
    expect(ms).toBeLessThan(3 * LONG.electionTimeoutMs);
    network.advance(1);
  }
  return network.all().flatMap((server) => (holds(server) && !isNext(server) ? [server.id] : []));
}

describe("rule 112: all leases have ended when the next leader is elected", () => {
  test.each<[Options, Options]>([
    [LONG, SHORT],
    [SHORT, LONG],
    [LONG, { ...SHORT, preVote: false }],
    [LONG, { ...SHORT, checkQuorum: false }],
  ])("the leader has %j, and its followers have %j", (leader, followers) => {
    const network = leased(leader, followers);
    expect(holds(network.server("d"))).toBe(followers.checkQuorum !== false);

    expect(holdersAtNextElection(network.isolate("a", "d"))).toEqual([]);
  });

  test.each<Options>([SHORT, { ...SHORT, checkQuorum: false }])(
    "the followers restart twice with %j, and write in between",
    (options) => {
      const network = leased(LONG, LONG).isolate("d");
      for (const id of "bc") network.server(id).restart(0, options);
      network.server("a").propose("x");
      network.settle().isolate("a");
      for (const id of "bc") network.server(id).restart(0, options);
      expect(holds(network.server("d"))).toBe(true);

      expect(holdersAtNextElection(network)).toEqual([]);
    },
  );

  test.each([LONG, SHORT])("a leader with %j restarts with a short timeout", (leader) => {
    const network = leased(leader, LONG).isolate("d");

    network.server("a").restart(0, SHORT);

    expect(holdersAtNextElection(network)).toEqual([]);
  });
});

describe("rule 111: a server stores the duration of its promises", () => {
  test("a follower makes a longer promise only when its duration is on disk", () => {
    const a = follower({ leader: "b", term: 3 }).hold("writes").restart(0, LONG);

    expect(a.receive(from("b", 3).heartbeat(0, 1, 0, true)).sent()).toEqual([]);

    expect(a.finishWrite().sent()).toMatchObject([{ promiseMs: 800 }]);
    expect(a.disk.hardState.promiseMs).toBe(800);
  });

  test("a follower stores a shorter duration when its longer promise has ended", () => {
    const a = follower({ leader: "b", term: 3, options: LONG }).restart(0, SHORT);
    a.now += 800;

    a.receive(from("c", 4).heartbeat());

    expect(a.disk.hardState.promiseMs).toBe(40);
  });
});
