/** A damaged record can end a command at any read. The repair restores the same state machine, which must keep nothing of that command. */

import { expect, test } from "vitest";
import { randomCommand } from "../../../sim/simulator/store/clients/random-command.ts";
import { Rng } from "../../../sim/simulator/util/random.ts";
import type { Tables } from "../../../src/raft/interfaces/tables.ts";
import { memoryTables } from "../../../src/tables/memory.ts";
import { StoreMachine } from "../../../src/store/member/state-machine.ts";
import { STORE_BOUNDS } from "../../../src/store/protocol/bounds.ts";
import { encodeCommand, type StoreCommand } from "../../../src/store/protocol/commands.ts";
import { toStored } from "../../../src/store/protocol/values.ts";
import { seed } from "../../support/seed.ts";

const bounds = { ...STORE_BOUNDS, agendaNames: 1, bytesPerTurn: 3, draftBytes: 500 };
const DAMAGE = new Error("a damaged record");

/** Returns tables whose read with the number `failsAt` throws. Each read counts as a byte, so that long commands pause. */
function fragileTables() {
  const tables: Tables = memoryTables();
  const memory = { usedBytes: 0, isFull: false, keep: () => undefined, failsAt: -1 };
  const open = tables.table.bind(tables);
  tables.table = (name, codec) => {
    const table = open(name, codec);
    const get = table.get.bind(table);
    table.get = (key) => {
      if ((memory.usedBytes += 1) === memory.failsAt) throw DAMAGE;
      return get(key);
    };
    return table;
  };
  return Object.assign(tables, { memory });
}

function commandAt(rng: Rng, index: number): StoreCommand {
  const lease = index - (index % 50) + 2;
  const declared = { module: "m", table: "t", isEnforced: true, awaitsMigration: false };
  const put = () =>
    ({ type: "put", key: `m/t/${rng.below(5)}`, value: toStored({ a: rng.below(9) }) }) as const;
  if (index === 1)
    return {
      type: "declare-indexes",
      indexes: [{ ...declared, name: "a", kind: "unique", fields: ["a"] }],
    };
  if (index === lease) return { type: "grant-lease", ttlMs: 3000, host: "h", process: 1 };
  if (index === lease + 1) return { type: "work", lease, request: 21, queue: "a", concurrency: 3 };
  if (rng.chance(100_000)) return put();
  if (rng.chance(100_000))
    return { type: "transaction", when: [], then: [put(), put(), put()], else: [] };
  return randomCommand(rng, [lease], [{ lease, request: 21 }]);
}

async function chunksOf(machine: StoreMachine): Promise<Uint8Array[]> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of machine.snapshot()) chunks.push(chunk);
  return chunks;
}

const textOf = (chunks: readonly Uint8Array[]) => Buffer.concat(chunks).toString("latin1");

test("a member that is restored after a command has met damage goes on like an intact one", async () => {
  const [rng, tables] = [new Rng(seed, "damaged commands"), fragileTables()];
  const intact = new StoreMachine(memoryTables(), { bounds });
  const repaired = new StoreMachine(tables, { bounds });
  let [before, repairs] = [await chunksOf(intact), 0];

  for (let index = 1; index <= 1500; index += 1) {
    const payload = encodeCommand(commandAt(rng, index));
    const entries = [{ index, term: 1, time: 20 * index, payload }];
    const expected = await intact.apply(entries);
    const after = await chunksOf(intact);
    tables.memory.failsAt = tables.memory.usedBytes + rng.between(1, 30);
    let results: unknown = expected;
    try {
      results = await repaired.apply(entries);
    } catch (error) {
      if (error !== DAMAGE) throw error;
      repairs += 1;
      // An operator's repair first keeps the old state aside, which must not read the damaged record again.
      tables.memory.failsAt = tables.memory.usedBytes + 1;
      await chunksOf(repaired);
      tables.memory.failsAt = -1;
      const isBefore = rng.chance(500_000);
      await repaired.restore(ReadableStream.from(isBefore ? before : after));
      if (isBefore) results = await repaired.apply(entries);
    }
    tables.memory.failsAt = -1;

    expect(results, `the result of command ${index}`).toEqual(expected);
    expect(textOf(await chunksOf(repaired)), `the state at ${index}`).toBe(textOf(after));
    before = after;
  }
  expect(repairs).toBeGreaterThan(100);
});
