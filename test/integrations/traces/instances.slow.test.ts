/** Tests traces with real processes, the real SDK and its instrumentation of HTTP. */

import { fork } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { connect } from "../../../src/index.ts";
import { freePorts, LONG_TIMEOUT_MS, temporaryFolder } from "../../tools/cli/support.ts";

type Line = Readonly<
  Record<"traceId" | "spanId" | "instance" | "name", string> & { parent?: string }
>;

async function startInstance(settings: object) {
  const child = fork(new URL("instance.mjs", import.meta.url), [JSON.stringify(settings)], {
    silent: true,
  });
  child.stderr?.pipe(process.stderr);
  const exit = once(child, "exit");
  onTestFinished(async () => {
    child.kill("SIGKILL");
    await exit;
  });
  const [port] = (await Promise.race([once(child, "message"), exit])) as [number];
  const get = async (path: string, headers = {}) =>
    (await fetch(`http://127.0.0.1:${port}${path}`, { headers })).text();
  return { get, exit };
}

test("one trace has the request, the command and each step, although an instance is killed between two steps", async () => {
  const [folder, address] = [await temporaryFolder(), `127.0.0.1:${await freePorts()}`];
  const [file, traceId] = [join(folder, "spans"), "a1".repeat(16)];
  writeFileSync(file, "");
  const paths = (): string[] => {
    const lines = readFileSync(file, "utf8").split("\n").slice(0, -1);
    const spans = lines.map((line) => JSON.parse(line) as Line);
    const pathOf = (span: Line | undefined): string =>
      span === undefined
        ? "caller"
        : `${pathOf(spans.find(({ spanId }) => spanId === span.parent))} > ${span.instance}: ${span.name}`;
    return spans.flatMap((span) => (span.traceId === traceId ? pathOf(span) : [])).toSorted();
  };
  const b = await startInstance({ instance: "b", file, address, data: join(folder, "data") });
  const a = await startInstance({ instance: "a", file, address });
  const db = connect({ endpoints: address, timeoutMs: LONG_TIMEOUT_MS });
  onTestFinished(() => db.close());

  await a.get("/order", { traceparent: `00-${traceId}-${"b2".repeat(8)}-01` });
  await expect.poll(paths).toContain("caller > a: /order");
  await a.get("/work");
  expect(await a.exit).toEqual([null, "SIGKILL"]);
  for (const { id } of await db.listLeases()) await db.revokeLease(id);
  await b.get("/work");

  const command = "caller > a: /order > a: command shop.order";
  await expect.poll(paths).toContain(`${command} > b: process orders`);
  expect(paths()).toEqual([
    "caller > a: /order",
    command,
    `${command} > a: step charge`,
    `${command} > a: step charge > a: GET`,
    `${command} > a: step charge > a: GET > a: /bank`,
    `${command} > b: process orders`,
    `${command} > b: step ship`,
    `${command} > b: step ship > b: get`,
    `${command} > b: step ship > b: query shop.find`,
  ]);
});
