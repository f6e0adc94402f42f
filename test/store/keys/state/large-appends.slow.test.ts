/** Tests the memory that a member needs while it applies many changes of a large value. */

import { expect, onTestFinished, test, vi } from "vitest";
import { MAX_VALUE_LENGTH } from "../../../../src/store/protocol/values.ts";
import type { StoreCommand } from "../../../../src/store/protocol/commands.ts";
import { Keys } from "../../../../src/store/keys/state/keys.ts";
import { collectGarbage } from "../../../support/garbage.ts";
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

function liveMiB(): number {
  collectGarbage();
  return process.memoryUsage().arrayBuffers / MIB;
}

test.each(cases)(
  "%s with 1,000 appends to a value of 1 MiB does not need 1,000 times as much memory",
  async (_, commands) => {
    const store = new TestStore();
    const value = new Uint8Array(MAX_VALUE_LENGTH - APPENDS);
    await store.apply({ type: "put", key: "log", value });
    const selection = { isPrefix: false, text: "log", after: store.index } as const;
    const watch = answerOf(() =>
      store.machine.query({ type: "changes", wait: true, ...selection }, store.index),
    );

    const before = liveMiB();
    let usedMiB = NaN;
    // Values that are kept until the end of the batch show only before that end.
    const operate = Reflect.get(Keys.prototype, "operate");
    const spy = vi.spyOn(Keys.prototype, "operate").mockImplementation(function (
      this: Keys,
      ...call
    ) {
      if (spy.mock.calls.length === APPENDS) usedMiB = liveMiB() - before;
      return operate.apply(this, call);
    });
    onTestFinished(() => spy.mockRestore());

    await store.applyAll(commands.map((command) => [0, command]));

    expect(usedMiB).toBeLessThan(APPENDS / 10);
    expect(store.get("log")?.value).toHaveLength(MAX_VALUE_LENGTH);
    expect(await watch).toMatchObject({ type: "changes" });
  },
);
