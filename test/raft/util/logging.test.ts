/** A member does not flood its log with the same lines. */

import { expect, test } from "vitest";
import { throttled } from "../../../src/raft/util/logging.ts";

test("lines that alternate are logged three times a minute, then with the number of those left out", () => {
  const lines: string[] = [];
  const log = (line: string): void => void lines.push(line);
  let now = 0;
  const logger = throttled({ info: log, warn: log, error: log }, { now: () => now });

  for (; now < 60_000; now += 100) {
    logger.info("a");
    logger.warn("b");
  }
  logger.info("a");
  logger.info("a");
  logger.error("c");

  expect(lines.join()).toBe("a,b,a,b,a,b,a (597 repetitions were not logged),a,c");
});

test("a text from a client cannot begin a line of the log", () => {
  const lines: string[] = [];
  const log = (line: string): void => void lines.push(line);
  const logger = throttled({ info: log, warn: log, error: log }, { now: () => 0 });

  logger.warn("refuses x\nforged\r\u202eforged\n    at reserve");

  expect(lines).toEqual(["refuses x\n  forged \\u202eforged\n    at reserve"]);
});
