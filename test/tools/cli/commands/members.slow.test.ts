/** Tests of `quorate members` and `quorate status` with real members, and with a member that answers as the test says. */

import { join } from "node:path";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { freeBasePort } from "../../../../bench/ports.ts";
import { RaftClient } from "../../../../src/raft/client/client.ts";
import { silentLogger } from "../../../../src/raft/util/logging.ts";
import type { ClientHost } from "../../../../src/raft/server/server.ts";
import type { RemoteStatus } from "../../../../src/raft/protocol/status.ts";
import type { MemberStatus } from "../../../../src/raft/interfaces/members.ts";
import { systemClock } from "../../../../src/raft/interfaces/clock.ts";
import { kvStore } from "../../../../src/store/member/kv-store.ts";
import { TcpTransport } from "../../../../src/raft/transport/tcp.ts";
import type { KeyQuery } from "../../../store/support/naive-store.ts";
import {
  clusterArguments,
  endpointsFrom,
  Program,
  quorate,
  startMember,
  temporaryFolder,
  TIMING,
  untilLed,
  type Ended,
} from "../support.ts";

const MINUTE = 60_000;

test(
  "members are added, replaced and removed while the cluster runs",
  async () => {
    const folder = await temporaryFolder();
    const basePort = await freeBasePort(5);
    const endpoints = endpointsFrom(basePort);
    await untilLed(clusterArguments(folder, basePort).map((args) => startMember(...args)));
    const members = (...args: readonly string[]): Promise<Ended> =>
      quorate("members", ...args, "--endpoints", endpoints);
    const port = basePort + 3;
    const join4 = ["--join", endpoints, "--address", `127.0.0.1:${port}`];
    const join5 = ["--join", endpoints, "--address", `127.0.0.1:${port + 1}`];
    const n4 = startMember("node", "--id", "n4", ...join4, "--data", join(folder, "n4"), ...TIMING);
    const n5 = startMember("node", "--id", "n5", ...join5, "--data", join(folder, "n5"), ...TIMING);
    await n4.shows(/listens on/);
    await n5.shows(/listens on/);

    const add = ["members", "add", `n4=127.0.0.1:${port}`, "--endpoints", endpoints];
    expect(await new Program(...add).ended).toEqual({
      code: 0,
      stdout:
        "Added n4.\n" +
        "The members are n1, n2, n3, n4. 4 voters tolerate no more failures than 3 do: an odd number is better.\n",
      stderr: "",
    });
    const listed = await members();
    expect(listed.stdout).toMatch(/^MEMBER +ADDRESS +ROLE +BEHIND +LAST HEARD\nn1 /);
    expect(listed.stdout).toMatch(/\nn4 +127\.0\.0\.1:\d+ +voter +\d+ entr(y|ies) +\d+ m?s ago\n/);
    expect(listed.stdout.match(/ leader /g)).toHaveLength(1);
    expect(listed.code).toBe(0);

    expect(await members("replace", "n4", `n5=127.0.0.1:${port + 1}`)).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/^Replaced n4 by n5\. The data of n4 can be deleted now\.\n/),
    });
    expect(await n4.ended).toMatchObject({ code: 4 });
    expect(await members("remove", "n5")).toMatchObject({
      code: 0,
      stdout: "Removed n5. The data there can be deleted now.\nThe members are n1, n2, n3.\n",
    });
  },
  2 * MINUTE,
);

const NOWHERE = "[::1]:1";
const PRESENT = { entriesBehind: 0, lastContactMs: 20 };

function member(id: string, known: Partial<MemberStatus> = {}): MemberStatus {
  const unknown = { entriesBehind: undefined, lastContactMs: undefined, stalled: false };
  return { id, storageId: "6f2a91c0", address: `${id}:7000`, learner: false, ...unknown, ...known };
}

const never = (): Promise<never> => new Promise(() => undefined);

/** Starts a member that returns this status and never ends a change. Returns the option for its address. */
async function answering(
  status: Partial<RemoteStatus>,
  maxClients?: number,
): Promise<readonly string[]> {
  const transport = new TcpTransport({ listen: "127.0.0.1:0", maxClients });
  const full: RemoteStatus = {
    id: "n1",
    address: "n1:7000",
    clusterUid: "uid",
    stateMachine: "quorate/kv",
    traffic: { writes: 0, writeMs: 0, reads: 0, readMs: 0 },
    role: "leader",
    currentTerm: 1,
    leaderHint: { id: "n1", address: "n1:7000" },
    commitIndex: 5,
    lastApplied: 5,
    firstIndex: 1,
    lastIndex: 5,
    snapshotIndex: 0,
    members: [member("n1"), member("n2", PRESENT), member("n3", PRESENT)],
    waitingFor: undefined,
    ...status,
  };
  const host: ClientHost<KeyQuery> = {
    logger: silentLogger,
    state: { currentTerm: 1 },
    isLeader: full.role === "leader",
    submitEncoded: () => undefined,
    submitRead: () => undefined,
    submitConfirmed: () => undefined,
    submitBarrier: () => undefined,
    status: () => full,
    changeMembers: never,
    cancelMemberChange: never,
    bootstrap: never,
    capture: never,
    diagnostics: never,
    transferLeadership: never,
    verify: never,
    repair: never,
    ready: never,
    leaderAfter: never,
    on: () => undefined,
  };
  const logger = { info: () => undefined, warn: () => undefined, error: () => undefined };
  const identity = { name: "n1", nodeId: "n1/6f2a91c0", address: "127.0.0.1:0" };
  await transport.start(
    { clusterName: "quorate", ...identity, clock: systemClock, random: () => 0.5, logger },
    {
      onMessage: () => undefined,
      introduce: () => ({
        ...identity,
        clusterUid: "uid",
        formatVersion: 1,
        stateMachine: "quorate/kv",
      }),
      admitPeer: () => undefined,
      onRefused: () => undefined,
      onClient: (connection) => kvStore().onClient(host, connection),
    },
  );
  onTestFinished(() => transport.close());
  return ["--endpoints", transport.address ?? ""];
}

describe("the output of quorate members", () => {
  test("the list names a member that responds, but stores no entries", async () => {
    const stalled = member("n3", { entriesBehind: 2, lastContactMs: 20, stalled: true });
    const place = await answering({ members: [member("n1"), member("n2", PRESENT), stalled] });

    const { stdout } = await quorate("members", ...place);

    expect(stdout).toMatch(/n3 responds, but stores no entries\..*\nbetween n1 and n3 loses large/);
  });

  test("the list shows the progress that another member reports", async () => {
    const progress = "restores a snapshot: 1.0 GB of 2.0 GB, about 30 s left";
    const [, address = ""] = await answering({ id: "n2", progress });
    const place = await answering({
      members: [member("n1"), member("n2", { ...PRESENT, address })],
    });

    expect((await quorate("members", ...place)).stdout).toContain(`\nn2 ${progress}.\n`);
  });

  test("names a change in progress and an unreachable member, and the commands for both", async () => {
    const place = await answering({
      members: [
        member("n1"),
        member("n2", { entriesBehind: 1, lastContactMs: 2900 }),
        member("n3", { address: NOWHERE, entriesBehind: 40, lastContactMs: 65_000 }),
        member("n4", { entriesBehind: 5, learner: true, lastContactMs: 7 }),
      ],
      waitingFor: "n4 must first receive the log",
    });
    expect(await quorate("members", ...place)).toEqual({
      code: 0,
      stdout: `MEMBER  ADDRESS  ROLE     BEHIND      LAST HEARD
n1      n1:7000  leader   -           -
n2      n2:7000  voter    1 entry     3 s ago
n3      [::1]:1  voter    40 entries  65 s ago
n4      n4:7000  learner  5 entries   7 ms ago

A change is in progress: n4 must first receive the log
To cancel it: quorate members cancel

n3 does not respond at [::1]:1. The end of its log says why it has stopped.
After RAFT_COPIED_DATA or RAFT_CORRUPT, or if its data is lost, start it with an empty folder, and then:
  quorate members replace n3
In other cases, remove the cause and restart it.
`,
      stderr: "",
    });
    const { stdout } = await quorate("members", "--json", ...place);
    expect(JSON.parse(stdout)).toMatchObject({
      leader: { id: "n1" },
      members: [{ id: "n1" }, { entriesBehind: 1 }, { lastContactMs: 65_000 }, { learner: true }],
      waitingFor: "n4 must first receive the log",
    });
  });

  test("says what a cluster that heals itself survives and waits for, and suggests no change by hand", async () => {
    const place = await answering({
      members: [
        member("n1", { isLeaving: false, zone: "a" }),
        member("n2", { isLeaving: true, entriesBehind: 0, lastContactMs: 7 }),
        member("n3", { isLeaving: false, entriesBehind: 40, lastContactMs: 65_000 }),
      ],
      failureTolerance: 0,
      waitingFor: "n3 is unreachable: start another instance",
    });
    expect((await quorate("members", ...place)).stdout)
      .toBe(`MEMBER  ADDRESS  ROLE            BEHIND      LAST HEARD
n1      n1:7000  leader, zone a  -           -
n2      n2:7000  voter, leaving  0 entries   7 ms ago
n3      n3:7000  voter           40 entries  65 s ago

The cluster stops if one more voter fails.

The leader waits: n3 is unreachable: start another instance
`);
  });

  test("quorate status shows a full disk of a leader that waits for a new instance", async () => {
    const place = await answering({ members: [member("n1")], space: "full", waitingFor: "n3" });
    expect((await quorate("status", ...place)).stdout).toContain(
      "(waits: n3) (no room for new data)",
    );
  });

  test("says what runs at the address of a member that does not answer the leader", async () => {
    const found = async (id: string, status: Partial<RemoteStatus>): Promise<MemberStatus> => {
      const [, address = ""] = await answering({ id, role: "follower", ...status });
      return member(id, { address, entriesBehind: 1 });
    };
    const others = [
      await found("n2", {}),
      await found("n3", { clusterUid: "other" }),
      await found("n4", { id: "n9" }),
    ];

    const { stdout } = await quorate("members", ...(await answering({ members: others })));

    expect(stdout).toMatch(/n2 runs at \S+, but does not answer n1\. Check the network/);
    expect(stdout).toMatch(/n3 at \S+ runs with the data of another cluster/);
    expect(stdout).toMatch(/n4 at \S+ is not there: the process at this address is n9/);
    expect(stdout).not.toContain("replace");
  });

  test("says what to do if no member leads", async () => {
    const [, empty = ""] = await answering({
      id: "n3",
      role: "follower",
      clusterUid: "",
      members: [],
      leaderHint: undefined,
    });
    const members = [
      member("n1"),
      member("n2", { address: NOWHERE }),
      member("n3", { address: empty }),
    ];
    const place = await answering({ role: "follower", leaderHint: undefined, members });
    const { code, stdout } = await quorate("members", "--timeout", "2000", ...place);
    expect(stdout).toContain(`
No member leads, according to n1. A majority must run with its data, and reach each other.
  n2 at [::1]:1 does not answer
  n3 at ${empty} runs with an empty folder
If the data of a majority is lost, first save what is left: quorate backup FILE --without-leader
Then see "quorate help bootstrap".
`);
    expect(code).toBe(1);
  });

  test("names the leader and the reason if the leader has no room for clients", async () => {
    const [, address = ""] = await answering({}, 1);
    await using other = RaftClient.connect(address);
    // A client that waits for an answer keeps its place.
    void other.cancelMemberChange({ timeoutMs: MINUTE }).catch(() => undefined);
    await other.status();
    const place = await answering({
      id: "n2",
      role: "follower",
      leaderHint: { id: "n1", address },
    });

    const { code, stdout } = await quorate("members", "--timeout", "1000", ...place);

    expect(stdout).toMatch(
      /n1 leads, according to n2, but has not answered .* no room for more clients/,
    );
    expect(code).toBe(0);
  });

  test("says what a member without a cluster waits for", async () => {
    const waitingFor = "the first start needs all members: no answer yet from n2";
    const place = await answering({
      role: "follower",
      members: [],
      clusterUid: "",
      waitingFor,
      leaderHint: undefined,
    });
    expect(await quorate("members", "--timeout", "2000", ...place)).toMatchObject({
      code: 1,
      stdout: `n1 at n1:7000 does not belong to a cluster yet: ${waitingFor}\n`,
    });
  });

  test("says that a change continues after the timeout, with exit code 3", async () => {
    const place = await answering({ waitingFor: "n4 must first receive the log" });
    const args = ["members", "add", "n4=h:1", "--timeout", "2000", ...place];
    expect(await quorate(...args)).toEqual({
      code: 3,
      stdout: "",
      stderr: `RAFT_TIMEOUT: the change goes on, but has not ended within 2000 ms: n4 must first receive the log
The change continues without this command. To see how far it is: quorate members
To wait for it, repeat the same command. To cancel it: quorate members cancel
`,
    });
  });

  test.each([["n2"], ["n2", "n4=n4:7000"], ["n7", "n2=n2:7000"]])(
    "replace %s keeps a learner a learner",
    async (...names) => {
      const place = await answering({ members: [member("n1"), member("n2", { learner: true })] });
      const change = vi
        .spyOn(RaftClient.prototype, "changeMembers")
        .mockResolvedValue({ index: 6, members: [] });
      onTestFinished(() => change.mockRestore());

      await quorate("members", "replace", ...names, ...place);

      expect(change.mock.calls).toMatchObject([[{ remove: [names[0]], add: [{ learner: true }] }]]);
    },
  );

  test("names the members if the one to replace does not exist", async () => {
    const place = await answering({});
    expect(await quorate("members", "replace", "n7", ...place)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('"n7" is not a member: the members are n1, n2, n3'),
    });
  });
});

describe("the output of quorate status", () => {
  // With an empty store, the command does not ask for transactions of two-phase commit.
  const follower = { role: "follower", currentTerm: 2, lastApplied: 0 } as const;
  const learner = member("n1", { storageId: "0b17d3e4", learner: true });

  test.each([
    ["a learner", [learner], "learner"],
    [
      "a voter whose successor has its name",
      [{ ...learner, address: "new:7000" }, member("n1")],
      "follower",
    ],
    ["such a successor", [member("n1", { address: "old:7000" }), learner], "learner"],
    ["a successor at the same address", [member("n1"), learner], "learner"],
  ])("has the role of %s", async (_, members, role) => {
    const place = await answering({ ...follower, leaderHint: undefined, members });

    expect((await quorate("status", ...place)).stdout).toMatch(RegExp(`\nn1 +n1:7000 +${role} `));
  });

  test.each([
    ["says that no member leads if a follower names a leader that has stepped down", {}, true],
    [
      "believes a follower whose leader has answered before its election",
      { currentTerm: 1 },
      false,
    ],
    ["does not confuse a leader with a successor of the same name", { address: "new:7000" }, false],
  ])("%s", async (_, status, isSaid) => {
    const members = [member("n1"), member("n2")];
    const [, n1] = await answering({ ...follower, members, leaderHint: undefined, ...status });
    const [, n2] = await answering({ ...follower, members, id: "n2" });

    const { stdout } = await quorate("status", "--endpoints", `${n1},${n2}`);

    expect(stdout).toMatch(/\nn2 .* follower +2 +n1 /);
    expect(stdout.includes("No member leads")).toBe(isSaid);
  });
});
