/** The three members of a test cluster. They do not run in the simulator, because the handlers of a service may wait for real I/O. */

import { isDeepStrictEqual } from "node:util";
import { RaftError } from "../../raft/errors.ts";
import type { Announcer } from "../../raft/interfaces/hooks/announcer.ts";
import type { ExtendedMachine } from "../../raft/interfaces/hooks/hooks.ts";
import type { StateTable, Tables, ValueCodec } from "../../raft/interfaces/tables.ts";
import { Deadlines } from "../state/deadlines.ts";
import type { Index } from "../modules/state/indexes.ts";
import type { ScheduleStatus } from "../jobs/protocol/schedules.ts";
import { kvStore, type StoreOptions } from "../member/kv-store.ts";
import { SECOND_RUN_AFTER_MS } from "../releases/member/check.ts";
import { RaftNode } from "../../raft/node/node.ts";
import { MemoryDisk, memoryStorage } from "../../raft/storage/memory.ts";
import { memoryTables } from "../../tables/memory.ts";
import { MemoryNetwork } from "../../raft/transport/memory.ts";
import { TestClock, type TestLoop } from "./test-clock.ts";
import type { Pass } from "../releases/state/releases.ts";
import type { ReleaseRecord } from "../releases/protocol.ts";

export const MEMBERS: readonly { readonly id: string; readonly address: string }[] = [1, 2, 3].map(
  (number) => ({ id: `n${number}`, address: `n${number}:7000` }),
);

/** Timing options of the members. An election takes 10 to 20 ms, so it hardly moves the time of a test. */
const TIMING = {
  heartbeatIntervalMs: 1,
  electionTimeoutMs: 10,
  verifyEveryMs: 0,
  // After a jump of its clock, the leader would step down.
  tuning: { checkQuorum: false },
};

const MAX_ELECTION_MS = 1000;

interface Member {
  readonly node: Pick<RaftNode, "id" | "state" | "failure" | "submitBarrier">;
  readonly disk: MemoryDisk;
  readonly clock: TestClock;
  readonly storeClock: TestClock;
  readonly agenda: Agenda;
  readonly own: Announcer | undefined;
  /** The difference between cluster time and `clock`, while this member leads. */
  readonly time: { offset: number };
}

const isStarting = ({ own }: Member): boolean => own?.isReady === false && !own.waitingFor;

export class TestMembers {
  readonly network: MemoryNetwork;
  readonly #loop: TestLoop;
  readonly #random: () => number;
  readonly #store: StoreOptions;
  /** The modules of the members that `deploy` has restarted. */
  readonly #deployed = new Map<string, StoreOptions["modules"]>();
  readonly #running = new Set<Member>();
  /** The last commit index for which the leader was asked to send heartbeats. */
  #announced = 0;

  constructor(loop: TestLoop, random: () => number, store: StoreOptions) {
    this.network = new MemoryNetwork({ clock: new TestClock(loop, false) });
    this.#loop = loop;
    this.#random = random;
    this.#store = store;
    // A call may wait for another release, about which the leader only decides when time passes.
    loop.onPauseEnd = () => {
      const [first, ...others] = MEMBERS.map(({ id }) => this.#deployed.get(id) ?? store.modules);
      if (others.some((each) => !isDeepStrictEqual(each, first))) this.pass(1);
    };
    loop.onIdle = () => {
      // The leader needs heartbeats for this work, and calls wait for its end.
      if (loop.endsPauses && this.#leader?.agenda.isBusy === true) this.pass(1);
      this.#announceCommit();
    };
  }

  async start(): Promise<void> {
    for (const { id } of MEMBERS) await this.#start(id, new MemoryDisk());
    await this.#settle();
  }

  async killLeader(): Promise<void> {
    await this.#restart(this.#leader ?? (await this.#elect()));
  }

  async deploy(modules: StoreOptions["modules"], count: number): Promise<void> {
    // Invalid modules must stop no member.
    kvStore({ modules });
    const wanted = MEMBERS.slice(0, count);
    // A canary keeps running when its rollout goes on, but no rollout gets past a held member.
    const whyHeld = (id: string) =>
      [...this.#running].find(({ node }) => node.id === id)?.own?.waitingFor;
    const others = wanted.filter(
      ({ id }) => !isDeepStrictEqual(this.#deployed.get(id), modules) || whyHeld(id) !== undefined,
    );
    for (const { id } of others.length > 0 ? others : wanted) {
      this.#deployed.set(id, modules);
      const member = [...this.#running].find(({ node }) => node.id === id);
      if (member !== undefined) await this.#restart(member);
      const why = whyHeld(id);
      if (why !== undefined)
        throw new RaftError("RAFT_VERSION_MISMATCH", `the rollout halts at ${id}, because ${why}`);
    }
  }

  async #restart(member: Member): Promise<void> {
    const { node, disk, clock, storeClock } = member;
    this.#running.delete(member);
    clock.stop();
    storeClock.stop();
    disk.crash();
    this.network.crash(node.id);
    await this.#elect();
    await this.#start(node.id, disk);
    await this.#settle();
  }

  /** Lets time pass until each member is ready or held, and the leader has counted it. */
  async #settle(): Promise<void> {
    for (let step = 1; step < MAX_ELECTION_MS && [...this.#running].some(isStarting); step += 1) {
      if (step % 10 === 0) this.pass(SECOND_RUN_AFTER_MS);
      await this.#elect();
    }
    for (let step = 0; step < 2; step += 1) await this.#elect();
  }

  /**
   * Advances time in one jump. The followers' clocks move only 1 ms, so they start no election. Cluster time follows the leader's clock.
   */
  pass(ms: number): void {
    const leader = this.#leader;
    const followers = [...this.#running].filter((member) => member !== leader);
    this.#loop.wallTime += ms;
    for (const clock of this.#loop.clocks)
      clock.pass(followers.some((member) => member.clock === clock) ? 1 : ms);
  }

  /** Returns the times in milliseconds until something is due by cluster time, and by the wall clock. */
  async idleMs(): Promise<{ readonly cluster: number; readonly wall: number }> {
    const { agenda, clock, time } = this.#leader ?? (await this.#elect());
    return agenda.idleMs(clock.now() + time.offset, this.#loop.wallTime);
  }

  get #leader(): Member | undefined {
    return [...this.#running].find(({ node }) => node.state.role === "leader");
  }

  /** Starts a read to make the leader send heartbeats. Otherwise followers would not learn of the last commit while time stands still. */
  #announceCommit(): void {
    const node = this.#leader?.node;
    if (node === undefined || node.state.commitIndex === this.#announced) return;
    this.#announced = node.state.commitIndex;
    node.submitBarrier({ completed: () => undefined, failed: () => undefined }, 0);
  }

  async #start(id: string, disk: MemoryDisk): Promise<void> {
    const clock = new TestClock(this.#loop, false);
    const storeClock = new TestClock(this.#loop, true);
    const agenda = new Agenda();
    const store = kvStore({
      ...this.#store,
      modules: this.#deployed.get(id) ?? this.#store.modules,
      clock: storeClock,
      tables: agenda.tables,
      sessionTimeoutMs: Number.MAX_SAFE_INTEGER,
    });
    const time = { offset: 0 };
    const node = await RaftNode.start({
      ...TIMING,
      id,
      members: MEMBERS,
      storage: memoryStorage(disk),
      transport: this.network.transport(),
      clock,
      random: this.#random,
      stateMachine: store.stateMachine,
      onClient: store.onClient,
      whileLeading: (cluster) => {
        time.offset = cluster.time - clock.now();
        return store.whileLeading(cluster);
      },
    });
    // `failure` has the error.
    node.on("error", () => undefined);
    this.#running.add({
      node,
      disk,
      clock,
      storeClock,
      agenda,
      time,
      own: (store.stateMachine as ExtendedMachine).raftHooks?.announcer,
    });
  }

  /** Lets time pass until all members follow a leader that has nothing to do. */
  async #elect(): Promise<Member> {
    this.#loop.endsPauses = false;
    for (let ms = 0; ms < MAX_ELECTION_MS; ms += 1) {
      const lastIndex = this.#leader?.node.state.log.lastIndex;
      this.pass(1);
      await this.#loop.run();
      const leader = this.#leader;
      const isQuiet = [...this.#running].every(
        ({ node: { state } }) => state.leader !== undefined && state.lastApplied === lastIndex,
      );
      if (leader === undefined || !isQuiet) continue;
      this.#loop.endsPauses = true;
      await this.#loop.run();
      return leader;
    }
    const cause = [...this.#running].find(({ node }) => node.failure !== undefined)?.node.failure;
    throw new RaftError("RAFT_TIMEOUT", "the test cluster has elected no leader", { cause });
  }
}

/** Reads a store's tables to find out when its next deadline or schedule is due. */
class Agenda {
  readonly #opened = new Map<string, StateTable<unknown>>();
  readonly #memory = memoryTables();
  /** The tables for the store. A table can be opened more than once. */
  readonly tables: Tables = {
    table: <Value>(name: string, codec: ValueCodec<Value>) => {
      const table = this.#opened.getOrInsertComputed(name, () => this.#memory.table(name, codec));
      return table as StateTable<Value>;
    },
    snapshot: () => this.#memory.snapshot(),
    restore: (chunks) => this.#memory.restore(chunks),
    records: () => this.#memory.records(),
  };

  /** Whether things are overdue, a table is being migrated, or an index is being built. */
  get isBusy(): boolean {
    if (Object.hasOwn(this.#opened.get("budget")?.get("spending") ?? {}, "behindAt")) return true;
    const { active } = (this.#opened.get("releases")?.get("all") ?? {}) as Partial<ReleaseRecord>;
    const passes = (this.#opened.get("migrations")?.get("all") ?? []) as Pass[];
    const prefixes = active?.tables.map(({ prefix }) => prefix);
    if (passes.some(({ prefix, next }) => next && prefixes?.includes(prefix))) return true;
    const [, all = []] = (this.#opened.get("indexes")?.get("all") ?? []) as [number?, Index[]?];
    return all.some(({ state }) => state === "building");
  }

  async idleMs(time: number, wallTime: number): Promise<{ cluster: number; wall: number }> {
    const nextIn = async (name: string, now: number, prefix?: string): Promise<number> => {
      const list = new Deadlines(this.#opened.get(name) as StateTable<true>, 0, prefix);
      await list.load(now + 1);
      return list.next - now;
    };
    const groups = [""];
    for await (const [group] of this.#opened.get("key-groups")?.range() ?? []) groups.push(group);
    const rests = await Promise.all([
      ...["lease-deadlines", "job-delays", "queue-wake-ups"].map((name) => nextIn(name, time)),
      ...groups.map((group) => nextIn("key-deadlines", time, `${group}\0c`)),
      ...groups.map((group) => nextIn("key-deadlines", wallTime, `${group}\0w`)),
    ]);
    let first = wallTime + (await nextIn("job-appointments", wallTime));
    for await (const [, schedule] of this.#opened.get("schedules")?.range() ?? []) {
      const { next = 0 } = schedule as ScheduleStatus;
      if (next > wallTime) first = Math.min(first, next);
    }
    return { cluster: Math.min(...rests), wall: first - wallTime };
  }
}
