/**
 * The program of a process or a thread that applies the log, and prints its checksums. It makes at random all choices in which members may
 * differ.
 */

import { createHash } from "node:crypto";
import { encode } from "../../../src/raft/codec/msgpack.ts";
import type { LogIndex } from "../../../src/core/types.ts";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import type { AppliedCommand } from "../../../src/raft/interfaces/state-machine.ts";
import { BOUNDS } from "../../../src/raft/util/bounds.ts";
import { kvStore } from "../../../src/store/member/kv-store.ts";
import { durableTables } from "../../../src/tables/durable.ts";
import { LevelTableStore } from "../../../src/tables/leveldb/level.ts";
import { memoryTables } from "../../../src/tables/memory.ts";
import { decodeSnapshot, splitPath } from "../../../src/tables/records.ts";
import { Rng } from "../../simulator/util/random.ts";
import { oddLog, SESSION_LIMITS } from "./log.ts";
import type { ExtendedMachine } from "../../../src/raft/interfaces/hooks/hooks.ts";

export interface Habits {
  /** Maximum number of commands in a batch. */
  readonly maxBatch: number;
  /** Maximum size in bytes of the changes in memory. Without it, the tables are not on disk. */
  readonly maxChangedBytes?: number;
  /** Whether the member restarts, and restores snapshots. */
  readonly isRestless: boolean;
}

export interface Task extends Habits {
  readonly seed: number;
  readonly commands: number;
  /** Number of commands between two lines of checksums. Restarts and restores are about as frequent. */
  readonly every: number;
  readonly folder: string;
}

class Member {
  readonly #task: Task;
  readonly #rng: Rng;
  #machine: ExtendedMachine;
  #flushing: Promise<void> | undefined;
  /** The commands since the last flush began. */
  #unflushed: AppliedCommand[] = [];

  constructor(task: Task) {
    this.#task = task;
    this.#rng = new Rng(task.seed, `member ${task.maxBatch}`);
    this.#machine = machineFor(task);
  }

  async open(): Promise<void> {
    await this.#machine.durable?.open("differential");
  }

  async close(): Promise<void> {
    await this.#flushing;
    await this.#machine.durable?.close();
  }

  /** Applies commands in batches, and passes on each result. */
  async apply(commands: AppliedCommand[], onResult: (result: unknown) => void): Promise<void> {
    const rng = this.#rng;
    const { maxBatch, isRestless, every } = this.#task;
    while (commands.length > 0) {
      const batch = commands.slice(0, rng.between(1, maxBatch));
      const maxBytes = isRestless ? rng.pick([100, 10_000, Infinity]) : undefined;
      const results = await this.#machine.apply(batch, maxBytes);
      for (const result of results) onResult(result);
      const applied = commands.splice(0, results.length);
      const index = applied.at(-1)?.index ?? 0;
      if (this.#machine.durable !== undefined) this.#unflushed.push(...applied);
      const onceIn = (count: number): boolean => rng.below(count) < applied.length;
      if (onceIn(100)) await this.#flush(index);
      if (isRestless && onceIn(every)) await this.#restart();
      if (isRestless && onceIn(every)) await this.#restore(index);
    }
  }

  /** Returns a checksum of the records of each table. */
  async checksums(): Promise<Record<string, string>> {
    const hashes = new Map<string, ReturnType<typeof createHash>>();
    for await (const records of decodeSnapshot(this.#machine.snapshot())) {
      for (const record of records) {
        const name = `the table ${splitPath(record[0])[0]}`;
        hashes.set(name, (hashes.get(name) ?? createHash("sha1")).update(encode(record)));
      }
    }
    return Object.fromEntries([...hashes].map(([name, hash]) => [name, hash.digest("hex")]));
  }

  /** Like a node, it goes on with the next commands while the state is being written. */
  async #flush(index: LogIndex): Promise<void> {
    await this.#flushing;
    this.#flushing = this.#machine.durable?.flush(index, []);
    this.#unflushed = [];
  }

  /** Loses what was not flushed, and applies these commands again. */
  async #restart(): Promise<void> {
    if (this.#machine.durable === undefined) return;
    await this.#replaceMachine();
    await this.#machine.apply(this.#unflushed);
  }

  async #restore(index: LogIndex): Promise<void> {
    const chunks: Uint8Array[] = [];
    for await (const chunk of this.#machine.snapshot()) chunks.push(chunk);
    if (this.#rng.chance(500_000)) await this.#replaceMachine();
    await this.#machine.restore(ReadableStream.from(chunks));
    await this.#flush(index);
  }

  async #replaceMachine(): Promise<void> {
    await this.close();
    this.#machine = machineFor(this.#task);
    await this.open();
  }
}

function machineFor({ folder, maxChangedBytes }: Task): ExtendedMachine {
  const tables =
    maxChangedBytes === undefined
      ? memoryTables()
      : durableTables(new LevelTableStore(folder), systemClock, {
          ...BOUNDS,
          changedBytes: maxChangedBytes,
        });
  return kvStore({ ...SESSION_LIMITS, tables }).stateMachine;
}

async function run(task: Task): Promise<void> {
  const member = new Member(task);
  const [log, results] = [createHash("sha1"), createHash("sha1")];
  const commands: AppliedCommand[] = [];
  await member.open();
  for (const command of oddLog(task.seed, task.commands)) {
    const { index, payload } = command;
    commands.push(command);
    log.update(payload);
    if (index % task.every !== 0 && index !== task.commands) continue;
    await member.apply(commands, (result) => results.update(encode(result)));
    const hashes = {
      "the log": log.copy().digest("hex"),
      "the results": results.copy().digest("hex"),
    };
    print({ ...hashes, ...(await member.checksums()) });
  }
  await member.close();
}

function print(value: unknown): void {
  process.stdout.write(`${JSON.stringify(value)}\n`);
}

await run(JSON.parse(process.argv.at(-1) ?? "") as Task);
