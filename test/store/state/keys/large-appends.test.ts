/** Tests the memory that a member needs while it applies many changes of a large value. */

import { expect, test } from "vitest";
import { MAX_VALUE_LENGTH } from "../../../../src/store/protocol/values.ts";
import type { StoreCommand } from "../../../../src/store/protocol/commands.ts";
import { answerOf } from "../../../support/waits.ts";
import { TestStore } from "../../support/test-store.ts";

const MIB = 2 ** 20;
const APPENDS = 1000;

const append = { type: "append", key: "log", value: Uint8Array.of(1) } as const;
const appends = Array.from({ length: APPENDS }, () => append);
const cases: readonly (readonly [string, readonly StoreCommand[]])[] = [
  ["a transaction", [{ type: "transaction", when: [], then: appends, else: [] }]],
  ["a batch of commands", appends],
];

test.each(cases)(
  "%s with 1,000 appends to a value of 1 MiB does not need 1,000 times as much memory @slow",
  async (_, commands) => {
    const store = new TestStore();
    const value = new Uint8Array(MAX_VALUE_LENGTH - APPENDS);
    await store.apply({ type: "put", key: "log", value });
    const selection = { isPrefix: false, text: "log", after: store.index } as const;
    const watch = answerOf(() =>
      store.machine.query({ type: "changes", wait: true, ...selection }, store.index),
    );

    const bytes = process.memoryUsage().arrayBuffers;
    const applied = store.applyAll(commands.map((command) => [0, command]));
    const usedMiB = (process.memoryUsage().arrayBuffers - bytes) / MIB;

    expect(usedMiB).toBeLessThan(APPENDS / 2);
    await applied;
    expect(store.get("log")?.value).toHaveLength(MAX_VALUE_LENGTH);
    expect(await watch).toMatchObject({ type: "changes" });
  },
);
