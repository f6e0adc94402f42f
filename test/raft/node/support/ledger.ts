/** A cluster whose state is a table, in memory or on a disk that a test can change behind the back of its member. */

import type { StateMachine } from "../../../../src/raft/interfaces/state-machine.ts";
import type { Tables } from "../../../../src/raft/interfaces/tables.ts";
import type { Verification } from "../../../../src/raft/interfaces/verification.ts";
import { durableTables } from "../../../../src/tables/durable.ts";
import { memoryTables } from "../../../../src/tables/memory.ts";
import { Cluster, type ClusterOptions, type JournalOptions } from "../../../support/cluster.ts";
import { numberCodec, TestDisk } from "../../../tables/support.ts";

interface LedgerOptions extends Omit<ClusterOptions, "node"> {
  readonly inMemory?: boolean;
  readonly node?: JournalOptions;
  /** Changes the state machine of a member. */
  readonly change?: (machine: Ledger, id: string) => Ledger;
}

export type Ledger = StateMachine<number, undefined, readonly string[]>;

export class Ledgers {
  readonly cluster: Cluster;
  /** These members apply commands wrongly: they add this number instead of 1. */
  readonly steps: Map<string, number> = new Map();
  readonly #disks = new Map<string, TestDisk>();

  private constructor({ inMemory = false, node, change, ...options }: LedgerOptions) {
    this.cluster = Cluster.prepare({
      ...options,
      node: (id) => {
        const tables = inMemory
          ? memoryTables()
          : durableTables(this.disk(id).store(), this.cluster.clock);
        const machine = ledger(tables, () => this.steps.get(id) ?? 1);
        const snapshot = { everyEntries: 50, keepEntries: 10 };
        return {
          stateMachine: change?.(machine, id) ?? machine,
          snapshot,
          verifyEveryMs: 0,
          ...node,
        };
      },
    });
  }

  /** Starts a cluster with the keys k000 to k299. The first 200 are on the disks. */
  static async start(options: LedgerOptions = {}): Promise<Ledgers> {
    const ledgers = new Ledgers(options);
    for (const id of ledgers.cluster.ids) await ledgers.cluster.boot(id);
    for (let first = 0; first < 300; first += 50)
      await ledgers.add(
        ...Array.from({ length: 50 }, (_, at) => `k${String(first + at).padStart(3, "0")}`),
      );
    return ledgers;
  }

  disk(id: string): TestDisk {
    const disk = this.#disks.get(id) ?? new TestDisk();
    this.#disks.set(id, disk);
    return disk;
  }

  /** Returns the record of a key on the disk of a member. */
  recordOf(id: string, key: string): readonly [path: string, value: Uint8Array] {
    const all = [...this.disk(id).records.pages({ start: "data/", end: "data0", reverse: false })];
    const found = all.flat().findLast(([path]) => path.endsWith(`/counts/${key}`));
    if (found === undefined) throw new Error(`${key} is not on the disk of ${id}`);
    return found;
  }

  /** Adds 1 to each key, and waits until all running members have done so. */
  async add(...keys: readonly string[]): Promise<void> {
    const leader = await this.cluster.leader();
    await this.cluster.clock.settle(
      Promise.all(keys.map((key) => leader.propose(Buffer.from(key)))),
    );
    await this.cluster.agreement();
    await this.cluster.clock.advance(10);
  }

  /** Lets these members apply one command wrongly. */
  async fork(steps: Readonly<Record<string, number>>, key = "k100"): Promise<void> {
    for (const [id, step] of Object.entries(steps)) this.steps.set(id, step);
    await this.add(key);
    this.steps.clear();
  }

  /** Runs a check, and waits until its consequences have taken place. */
  async verify(): Promise<Verification> {
    const { clock } = this.cluster;
    const result = await clock.settle((await this.cluster.leader()).verify());
    await clock.advance(2000);
    return result;
  }

  /** The members that answer no clients. */
  get quarantined(): readonly string[] {
    const { running } = this.cluster;
    return running
      .filter(({ node }) => node.status().waitingFor?.includes("answers no clients"))
      .map(({ id }) => id);
  }
}

/** Returns the result of each member, by its name. */
export function resultsOf({ members }: Verification): Record<string, string> {
  return Object.fromEntries(members.map(({ id, result, reason }) => [id, reason ?? result]));
}

/** Its answer is the value of k100. */
function ledger(tables: Tables, step: () => number): Ledger {
  const counts = tables.table("counts", numberCodec);
  return {
    apply: (commands) =>
      commands.map(({ payload }) => {
        const key = Buffer.from(payload).toString();
        const count = (counts.get(key) ?? 0) + step();
        counts.set(key, count);
        return count;
      }),
    query: () => [String(counts.get("k100"))],
    snapshot: () => tables.snapshot(),
    restore: (chunks) => tables.restore(chunks),
    records: () => tables.records(),
    durable: tables.durable,
  };
}
