/** A member does not flood its log with the same lines, and survives a log that cannot be written. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { ROOT } from "../../support/paths.ts";
import { temporaryFolder } from "../../tools/cli/support.ts";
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

/** Starts and closes a member, which logs both. Waits for its input first, so that the test can close the log. */
const SERVICE = `
import { text } from "node:stream/consumers";
const [root, kind, data] = process.argv.slice(1);
await text(process.stdin);
const fail = () => { throw new Error("the log is gone"); };
const all = (log) => ({ info: log, warn: log, error: log });
const logger = { console, throwing: all(fail), rejecting: all(async () => fail()) }[kind];
const commands = { add: (state) => (state.total += 1) };
const member = kind === "replicate"
  ? await (await import(root + "/raft/index.js")).replicate({ data, name: "counter", initial: { total: 0 }, commands })
  : await (await import(root + "/index.js")).embed({ data, logger });
await member.ready();
await member.close();
`;

test.each([
  ["embed", "has no reader"],
  ["embed", "is full"],
  ["replicate", "has no reader"],
  ["console", "has no reader"],
  ["throwing", "has no reader"],
  ["rejecting", "has no reader"],
])("a service (%s) goes on if its log %s", async (kind, fault) => {
  const root = pathToFileURL(join(ROOT, "dist/src")).href;
  const log = fault === "is full" ? openSync("/dev/full", "w") : "pipe";
  const given = ["--input-type=module", "--eval", SERVICE, root, kind, await temporaryFolder()];
  const child = spawn(process.execPath, given, { stdio: ["pipe", log, log] });
  onTestFinished(() => void child.kill());
  if (log !== "pipe") closeSync(log);

  for (const stream of [child.stdout, child.stderr])
    if (stream) await once(stream.destroy(), "close");
  child.stdin?.end();

  expect(await once(child, "exit")).toEqual([0, null]);
});
