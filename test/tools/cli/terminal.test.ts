/** Tests the output of commands that take long. */

import { expect, onTestFinished, test, vi } from "vitest";
import { withSignsOfLife } from "../../../src/tools/cli/terminal.ts";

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
