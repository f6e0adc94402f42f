/** Runs the code of the guides about live updates, webhooks and releases. */
// @module-tag slow

import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { transformSync } from "esbuild";
import { expect, onTestFinished, test } from "vitest";
import { temporaryFolder } from "../tools/cli/support.ts";

function programOf(name: string): string {
  const guide = readFileSync(`docs/guides/${name}.md`, "utf8");
  return [...guide.matchAll(/^```ts\n([^]*?)^```/gm)].map(([, code]) => code).join("");
}

const live = programOf("replicate-live").replace("120_000", "300");

function run(data: string, program: string) {
  const { code } = transformSync(program, { loader: "ts" });
  const env = { ...process.env, QUORATE_DATA: data };
  const child = spawn(process.execPath, ["--input-type=module", "--eval", code], { env });
  onTestFinished(() => void child.kill("SIGKILL"));
  return child;
}

test("a webhook is repeated with the same key after a kill and an error, and a hold expires", async () => {
  const [data, keys] = [await temporaryFolder(), [] as unknown[]];
  const partner = createServer((request, response) => {
    if (keys.push(request.headers["idempotency-key"]) === 1) first.kill("SIGKILL");
    else response.writeHead(keys.length === 2 ? 500 : 200).end();
  });
  await once(partner.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void partner.close());
  const delivering = `const end = new AbortController();
    deliver("http://127.0.0.1:${(partner.address() as AddressInfo).port}", end.signal);`;
  const first = run(
    data,
    `${live} ${delivering} for (const call of [["hold", "B"], ["hold", "A"], ["buy", "A"]]) shop.propose(...call);`,
  );
  await once(first, "exit");

  const second = run(
    data,
    `${live} ${delivering}
    for await (const size of shop.watch(({ outbox }) => outbox.size)) if (size === 0) break;
    await showSeats((taken) => taken.length === 1 && end.abort(console.log(taken.join())), end.signal);
    await shop.close();`,
  );

  expect(await text(second.stdout)).toBe("A\n");
  expect(keys).toEqual([expect.stringMatching(/^seats-\d+$/), keys[0], keys[0]]);
});

test("the programs of the guide about releases print what their comments say", async () => {
  const data = await temporaryFolder();
  const program = programOf("replicate-releases");
  const [beforeRelease = ""] = program.split("const till");
  const old = `${beforeRelease} const till = await replicate(v1); await till.propose("sell", 1); await till.close();`;
  await once(run(data, old), "exit");
  const counter = JSON.stringify(await temporaryFolder());

  const output = await text(
    run(data, program.replace('data: "counter"', `data: ${counter}`)).stdout,
  );

  // Version 1 has sold for one euro.
  const [cents, total] = [...program.matchAll(/\/\/ (\d+)$/gm)].map(([, number]) => Number(number));
  expect(output).toBe(`${Number(cents) + 100}\n${total}\n`);
});
