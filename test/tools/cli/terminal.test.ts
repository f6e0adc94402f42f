/** Tests the output of commands that take long. */

import { setImmediate } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { inTurn } from "../../../sim/simulator/util/in-turn.ts";
import { printEach, withSignsOfLife } from "../../../src/tools/cli/terminal.ts";

test("a long command gives signs of life until it ends, also if their details fail", async () => {
  vi.useFakeTimers();
  const write = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  onTestFinished(() => void vi.useRealTimers().restoreAllMocks());
  const details = vi.fn<() => Promise<string[]>>();
  details.mockRejectedValueOnce(new Error("busy")).mockResolvedValue(["n1 restores"]);
  const work = new Promise((resolve) => void setTimeout(resolve, 25_000, "done"));

  const result = withSignsOfLife(work, details);
  await vi.advanceTimersByTimeAsync(60_000);

  expect(await result).toBe("done");
  expect(write.mock.calls.flat()).toEqual([
    "... still working after 10 s\n",
    "... still working after 20 s\n",
    "... n1 restores\n",
  ]);
});

test("printEach takes the next line only when the standard output has room", async () => {
  const write = vi.spyOn(process.stdout, "write").mockReturnValue(false);
  const isFull = vi.spyOn(process.stdout, "writableNeedDrain", "get").mockReturnValue(true);
  onTestFinished(() => void vi.restoreAllMocks());

  const printing = printEach(inTurn(["a", "b"]), new AbortController().signal);
  await setImmediate();
  expect(write.mock.calls.flat()).toEqual(["a\n"]);

  isFull.mockReturnValue(false);
  process.stdout.emit("drain");
  await printing;
  expect(write.mock.calls.flat()).toEqual(["a\n", "b\n"]);
});
