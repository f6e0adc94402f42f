/** Members with real disks, connections and time, and clients that check every answer while a test changes the cluster. */

import assert from "node:assert/strict";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { expect, onTestFinished } from "vitest";
import { freeBasePort } from "../../../bench/ports.ts";
import { isRaftError } from "../../../src/raft/errors.ts";
import type { MemberChange, MembersChanged } from "../../../src/raft/interfaces/members.ts";
import { LONG_TIMEOUT_MS, quorate, temporaryFolder } from "../../tools/cli/support.ts";
import { Member, type MemberSettings } from "./member.ts";
import { Workload } from "./workload.ts";

/** Long enough to tell an election from a busy host. */
export const ELECTION_TIMEOUT_MS = 1000;

/** Number of writes that clients make between two changes. */
const WRITES = 25;

/** Leaves time for the members that start meanwhile, and is much shorter than an election timeout. */
const REST_MS = 60;

/** Maximum number of members in a test. */
const PORTS = 6;

export interface HostsOptions {
  /** Ids of the members that run in their own processes, so that a test can kill them. */
  readonly killable?: readonly string[];
  readonly snapshot?: MemberSettings["snapshot"];
}

/** Members on free ports of this host. Member n1 has the first port, and so on. */
export class Hosts {
  /** The last start of each member. It may have ended. */
  readonly #members = new Map<string, Member>();
  readonly #disks = new Map<string, string>();
  readonly #ports = new Map<string, number>();
  readonly #killable: readonly string[];
  readonly #snapshot: MemberSettings["snapshot"];
  readonly #folder: string;
  #basePort: number;
  /** The last clients. */
  #load: Workload | undefined;

  private constructor(folder: string, basePort: number, { killable = [], snapshot }: HostsOptions) {
    this.#killable = killable;
    this.#snapshot = snapshot;
    this.#folder = folder;
    this.#basePort = basePort;
  }

  /** Starts a new cluster and waits for its leader. */
  static async cluster(ids: readonly string[], options: HostsOptions = {}): Promise<Hosts> {
    const hosts = new Hosts(await temporaryFolder(), await freeBasePort(PORTS), options);
    onTestFinished(async () => {
      await Promise.all([...hosts.#members.values()].map((member) => member.end()));
    });
    await Promise.all(ids.map((id) => hosts.start(id, ...ids)));
    await hosts.leader();
    return hosts;
  }

  /** Returns the last start of a member. */
  member(id: string): Member {
    const member = this.#members.get(id);
    if (member === undefined) throw new Error(`${id} was never started`);
    return member;
  }

  address(id: string): string {
    return `127.0.0.1:${this.#ports.get(id) ?? this.#basePort + Number(id.slice(1)) - 1}`;
  }

  addressesOf(...ids: readonly string[]): { readonly id: string; readonly address: string }[] {
    return ids.map((id) => ({ id, address: this.address(id) }));
  }

  /** Chooses other ports for all members. */
  async move(): Promise<void> {
    this.#basePort = await freeBasePort(PORTS);
  }

  /** Chooses another port for one member. */
  async moveOne(id: string): Promise<void> {
    this.#ports.set(id, await freeBasePort(1));
  }

  /** Starts a member of a new cluster or on its old disk. */
  async start(id: string, ...members: readonly string[]): Promise<Member> {
    return this.#launch(id, { members: this.addressesOf(...members) });
  }

  /** Starts a member that waits until the cluster of `other` adds it. */
  async join(id: string, other: string): Promise<Member> {
    return this.#launch(id, { join: [this.address(other)], address: this.address(id) });
  }

  /** Returns the data folder of a member. */
  folder(id: string): string {
    return join(this.#folder, id, this.#disks.get(id) ?? "first");
  }

  /** Gives a member another disk at its next start. A disk that was never used is empty. */
  insertDisk(id: string, disk: string): void {
    this.#disks.set(id, disk);
  }

  /** Changes the members. Repeats the same call on the next leader if the leadership ends. */
  async change(change: MemberChange): Promise<readonly string[]> {
    const { members } = (await this.onLeader((leader) =>
      leader.call("changeMembers", change),
    )) as MembersChanged;
    return members.map(({ id }) => id).toSorted();
  }

  async transferLeadership(id: string): Promise<void> {
    await this.onLeader((leader) => leader.call("transferLeadership", id));
  }

  async onLeader<Result>(action: (leader: Member) => Promise<Result>): Promise<Result> {
    const codes = [
      "RAFT_NOT_LEADER",
      "RAFT_LEADERSHIP_LOST",
      "RAFT_TRANSFER_FAILED",
      "RAFT_STOPPED",
    ];
    for (const deadline = Date.now() + LONG_TIMEOUT_MS; ; await delay(20)) {
      try {
        return await action(await this.leader());
      } catch (error) {
        if (!isRaftError(error) || !codes.includes(error.code) || Date.now() > deadline)
          throw error;
      }
    }
  }

  async leader(): Promise<Member> {
    for (const deadline = Date.now() + LONG_TIMEOUT_MS; Date.now() < deadline; await delay(20)) {
      for (const member of this.#members.values()) {
        if (!member.isUp) continue;
        const status = await member.status().catch(() => undefined);
        if (status?.role === "leader") return member;
      }
    }
    throw new Error("there is no leader");
  }

  /**
   * Runs clients during `action`, which can call `progress` to wait for more writes. No call may fail, and all members must have
   * all writes at the end. Returns the longest time in milliseconds without an acknowledged write.
   */
  async underLoad(
    endpoints: readonly string[],
    action: (progress: () => Promise<void>) => Promise<void>,
  ): Promise<number> {
    const load = new Workload({
      endpoints: endpoints.map((id) => this.address(id)),
      writersPerClient: 4,
      seed: 1,
      deadlinesMs: [LONG_TIMEOUT_MS],
      restMs: REST_MS,
      former: this.#load,
    });
    this.#load = load;
    const { ledger } = load;
    const progress = (): Promise<void> =>
      load.untilAcknowledged(ledger.count("acknowledged") + WRITES, LONG_TIMEOUT_MS);
    load.start();
    try {
      await progress();
      load.longestPauseMs = 0;
      await action(progress);
      await progress();
    } finally {
      await load.stop();
    }
    const failed = { unknown: ledger.count("unknown"), rejected: ledger.count("rejected") };
    assert.deepEqual(failed, { unknown: 0, rejected: 0 });
    await this.expectAllWrites();
    return load.longestPauseMs;
  }

  /** Checks that every member has applied the writes of all clients exactly once. */
  async expectAllWrites(): Promise<void> {
    for (const id of await this.memberIds()) {
      const state = await this.#load?.stateAt(this.address(id), LONG_TIMEOUT_MS);
      const problems = this.#load?.ledger.problemsOf(state ?? new Map());
      assert.deepEqual({ id, problems }, { id, problems: [] });
    }
  }

  /** Returns the members of the cluster according to its leader, in ascending order. */
  async memberIds(): Promise<readonly string[]> {
    const { members } = await (await this.leader()).status();
    return members.map(({ id }) => id).toSorted();
  }

  async #launch(
    id: string,
    place: Pick<MemberSettings, "members" | "join" | "address">,
  ): Promise<Member> {
    const timing = { electionTimeoutMs: ELECTION_TIMEOUT_MS, heartbeatIntervalMs: 50 };
    const settings = { id, ...place, ...timing, snapshot: this.#snapshot, folder: this.folder(id) };
    const member = new Member(settings, this.#killable.includes(id));
    this.#members.set(id, member);
    await member.started;
    return member;
  }
}

/** Saves stopped members with these options of `quorate backup`, and bootstraps a cluster on a new disk of `id`. Returns the first output. */
export async function comeBack(
  hosts: Hosts,
  id: string,
  ...options: readonly string[]
): Promise<string> {
  const file = join(await temporaryFolder(), "backup");
  const saved = await quorate("backup", file, ...options);
  expect(saved).toMatchObject({ code: 0, stderr: "" });
  hosts.insertDisk(id, "bootstrapped");
  const member = ["--id", id, "--address", hosts.address(id), "--data", hosts.folder(id)];
  expect(await quorate("bootstrap", "--backup", file, ...member)).toMatchObject({ code: 0 });
  return saved.stdout;
}
