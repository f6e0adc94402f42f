/** The peers of a member, and the order in which their addresses are tried. */

import { expect, test } from "vitest";
import type { RaftState } from "../../../src/core/state.ts";
import type { PeerStatus } from "../../../src/core/status.ts";
import type { LogIndex, LoggedConfiguration } from "../../../src/core/types.ts";
import { Members } from "../../../src/raft/cluster/peer-addresses.ts";

const ELECTION_TIMEOUT_MS = 500;
const SELF = { id: "n9/1", address: "n9:1", formatVersion: 1 };
const PEER = { clusterUid: "x", formatVersion: 1, stateMachine: "counter" };

function configurationAt(index: LogIndex, ...names: readonly string[]): LoggedConfiguration {
  const voters = names.map((name) => ({ id: `${name}/1`, address: `${name}:old` }));
  return { index, configuration: { clusterUid: "x", voters, votersOutgoing: [], learners: [] } };
}

function stateOf(
  configurations: readonly LoggedConfiguration[],
  commitIndex: LogIndex,
  now: number,
): RaftState {
  return { configurations, commitIndex, now } as Partial<RaftState> as RaftState;
}

function namesIn(members: Members): string[] {
  return members.peers().map(({ name }) => name);
}

test("a new member is a peer as soon as it is in the log, and a removed one for another election timeout", () => {
  const members = new Members(SELF, new Map(), ELECTION_TIMEOUT_MS);
  const [first, second] = [configurationAt(1, "n1", "n2"), configurationAt(5, "n1", "n3")];
  members.onTurn(stateOf([first], 1, 0));
  expect(members.onTurn(stateOf([first, second], 4, 1000))).toBe(true);
  expect(namesIn(members)).toEqual(["n1", "n3", "n2"]);

  // The snapshot of this member no longer needs the first configuration.
  expect(members.onTurn(stateOf([second], 5, 2000))).toBe(true);
  expect(members.onTurn(stateOf([second], 6, 2499))).toBe(false);
  expect(namesIn(members)).toEqual(["n1", "n3", "n2"]);
  expect(members.peers().map(({ isOptional }) => isOptional)).toEqual([undefined, undefined, true]);
  expect(members.onTurn(stateOf([second], 6, 2500))).toBe(true);
  expect(namesIn(members)).toEqual(["n1", "n3"]);
});

test("a new member treats the peers in old configurations as optional while it hears from a leader", () => {
  const members = new Members(SELF, new Map(), ELECTION_TIMEOUT_MS);
  const [first, second] = [configurationAt(1, "n1", "n2"), configurationAt(5, "n1", "n9")];
  const needed = () => members.peers().flatMap(({ name, isOptional }) => (isOptional ? [] : name));

  for (const now of [0, 600]) members.onTurn({ ...stateOf([first], 1, now), leaderContact: now });
  expect(needed()).toEqual([]);

  expect(members.onTurn({ ...stateOf([first], 1, 1100), leaderContact: 600 })).toBe(true);
  expect(needed()).toEqual(["n1", "n2"]);

  members.onTurn({ ...stateOf([first, second], 5, 1200), leaderContact: 1200 });
  expect(needed()).toEqual(["n1"]);
});

test("rule 93: the addresses in a snapshot come after those that a peer has announced and those in the options", () => {
  const members = new Members(SELF, new Map([["n2", "n2:new"]]), ELECTION_TIMEOUT_MS);
  const peer = { name: "n3", nodeId: "n3/1", address: "n3:new", ...PEER };
  const logged = configurationAt(1, "n2", "n3");
  members.announce(peer, logged.configuration);
  members.onTurn(stateOf([logged], 1, 0));
  members.onTurn(stateOf([configurationAt(9, "n2", "n3")], 9, 1000));

  expect(members.peers()).toEqual([
    { name: "n2", addresses: ["n2:new", "n2:old"] },
    { name: "n3", addresses: ["n3:new", "n3:old"] },
  ]);
  expect(members.hint("n3/1", logged.configuration)).toEqual({ id: "n3", address: "n3:new" });
});

test("rule 93: an announced address is the newest unless the log has changed it since and the member is silent", () => {
  const members = new Members(SELF, new Map([["n1", "n1:oldest"]]), ELECTION_TIMEOUT_MS);
  const { configuration } = configurationAt(1, "n1", "n2");
  const peer = { name: "n1", nodeId: "n1/1", address: "n1:new", ...PEER };
  members.announce(peer, configuration);
  const moved = { id: "n1/1", address: "n1:other" };
  const changed = { ...configuration, voters: [moved] };
  const responds = { id: "n1/1", lastContactMs: 5 } as Partial<PeerStatus> as PeerStatus;
  const silent = { ...responds, lastContactMs: undefined };

  const addressIn = (...known: Parameters<Members["addresses"]>): string | undefined =>
    members.addresses(...known).get("n1/1");
  expect(addressIn(configuration, [responds])).toBe("n1:old");
  members.onTurn(stateOf([{ index: 1, configuration }], 1, 0));
  members.onReached({ id: "n1/1", address: "n1:new" });
  expect(addressIn(configuration, [silent])).toBe("n1:new");
  expect(addressIn(changed, [responds])).toBe("n1:new");
  expect(addressIn(changed, [silent])).toBe("n1:other");
  expect(members.list(changed, [])).toMatchObject([{ id: "n1", address: "n1:other" }]);

  members.announce({ ...peer }, changed);
  expect(addressIn(changed, [silent])).toBe("n1:new");
});

test("rule 93: an old connection that is still open does not bring the old address back", () => {
  const members = new Members(SELF, new Map(), ELECTION_TIMEOUT_MS);
  const { configuration } = configurationAt(1, "n1");
  const before = { name: "n1", nodeId: "n1/1", address: "n1:1", ...PEER };
  const after = { ...before, address: "n1:2" };
  expect(members.announce(before, configuration)).toBe(true);
  expect(members.announce(after, configuration)).toBe(true);
  expect(members.announce(before, configuration)).toBe(false);
  expect(members.hint("n1/1", configuration)).toEqual({ id: "n1", address: "n1:2" });
});

test("a member stays known, however many other instances have come and gone", () => {
  const members = new Members(SELF, new Map(), ELECTION_TIMEOUT_MS);
  const { configuration } = configurationAt(1, "n1", "n9");
  const announce = (name: string) =>
    members.announce({ ...PEER, name, nodeId: `${name}/1`, address: `${name}:1` }, configuration);

  announce("n1");
  for (let instance = 0; instance < 300; instance += 1) announce(`i${instance}`);

  expect(["n1/1", "i0/1"].map((id) => members.isKnown(id))).toEqual([true, false]);
});
