/** Tests of `WritePace`, which decides whether a write may block the event loop. */

import { expect, test } from "vitest";
import { WritePace } from "../../../src/raft/storage/log/file-folder.ts";

/**
 * Returns how long the event loop is blocked within a minute of consecutive writes, whose durations `tookMs` returns.
 */
function heldMs(tookMs: (write: number) => number): number {
  const pace = new WritePace();
  let now = 0;
  let held = 0;
  for (let write = 0; now < 60_000; write += 1) {
    const end = now + tookMs(write);
    if (pace.isInline(500, now)) {
      pace.onWritten(now, end);
      held += end - now;
    }
    now = end;
  }
  return held;
}

test("writes of up to 1 KiB block the event loop", () => {
  const pace = new WritePace();
  expect(pace.isInline(1024, 0)).toBe(true);
  expect(pace.isInline(1025, 0)).toBe(false);
});

test("a write that blocks for half a millisecond does not start a pause", () => {
  const pace = new WritePace();
  pace.onWritten(10, 10.5);
  expect(pace.isInline(100, 10.5)).toBe(true);
});

test("a pause follows each slow blocking write; it grows with each one and shrinks after fast ones", () => {
  const pace = new WritePace();
  pace.onWritten(10, 12);
  expect(pace.isInline(100, 15.9)).toBe(false);
  expect(pace.isInline(100, 16)).toBe(true);
  pace.onWritten(16, 18);
  expect(pace.isInline(100, 25.9)).toBe(false);
  expect(pace.isInline(100, 26)).toBe(true);
  pace.onWritten(26, 26.1);
  pace.onWritten(27, 29);
  expect(pace.isInline(100, 36.9)).toBe(false);
  expect(pace.isInline(100, 37)).toBe(true);
});

test("a disk that is always slow blocks the event loop for less than 1% of the time", () => {
  const held = heldMs(() => 8);
  expect(held).toBeLessThan(600);
  expect(held).toBeGreaterThan(8 * 20);
});

test("a fast disk that is sometimes slow may still block the event loop for most writes", () => {
  expect(heldMs((write) => (write % 200 === 0 ? 2 : 0.1))).toBeGreaterThan(45_000);
});
