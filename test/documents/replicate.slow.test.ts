/** Runs the code of the guides about `replicate`. */

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join, resolve } from "node:path";
import { text } from "node:stream/consumers";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { temporaryFolder } from "../tools/cli/support.ts";

/** Returns the code of a guide, or of the sections whose heading matches. */
function blocksOf(name: string, heading = /^/): string[] {
  const sections = readFileSync(`docs/guides/${name}.md`, "utf8").split(/^## /m);
  const guide = sections.filter((section) => heading.test(section)).join("");
  return [...guide.matchAll(/^```ts\n([^]*?)^```/gm)].map(([, code = ""]) => code);
}

const programOf = (name: string, heading?: RegExp): string => blocksOf(name, heading).join("");

/** Returns a new folder in the package, whose files can import it by name. */
async function projectFolder(): Promise<string> {
  const folder = await mkdtemp(resolve("dist", "documents-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  return folder;
}

async function outputIn(cwd: string, program: string): Promise<string> {
  await writeFile(join(cwd, "main.ts"), program);
  return (await promisify(execFile)(process.execPath, ["main.ts"], { cwd })).stdout;
}

const live = programOf("replicate", /^Expiry/).replace("120_000", "300");

function run(data: string, program: string) {
  const env = { ...process.env, QUORATE_DATA: data };
  const child = spawn(process.execPath, ["--input-type=module-typescript", "--eval", program], {
    env,
  });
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

test("the service of the guide answers at both servers, and ends after SIGTERM", async () => {
  const program = programOf("replicate", /^(?:Start|When a call)/).replaceAll(
    /listen\(\d+\)/g,
    'listen(0, "127.0.0.1")',
  );
  const child = run(
    await temporaryFolder(),
    `${program}
    for (const [at, path] of [[health, "readyz"], [server, "healthz"], [server, "metrics"]]) {
      const response = await fetch("http://127.0.0.1:" + at.address().port + "/" + path);
      console.log(response.status, (await response.text()).includes("quorate_"));
    }
    process.kill(process.pid, "SIGTERM");`,
  );

  const [output, [code]] = await Promise.all([text(child.stdout), once(child, "exit")]);

  expect([output, code]).toEqual(["200 false\n200 false\n200 true\n", 0]);
});

test("the programs of the guide about releases print what their comments say", async () => {
  const data = await temporaryFolder();
  const program = programOf("replicate", /^Release/) + programOf("replicate", /^Write a command/);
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

test.each([
  ["replicate", 0],
  ["a class", 1],
  ["the store", 3],
])("the counter with %s prints 5, and then 10", async (_, block) => {
  const [blocks, folder] = [blocksOf("choose"), await projectFolder()];
  await writeFile(join(folder, "tables.ts"), blocks[2] ?? "");

  const first = await outputIn(folder, blocks[block] ?? "");

  expect([first, await outputIn(folder, blocks[block] ?? "")]).toEqual(["5\n", "10\n"]);
});

test("several groups share a port and a database, and continue after a restart", async () => {
  const program = programOf("storage-and-transport", /^Run several/);
  const folder = await projectFolder();

  const first = await outputIn(folder, program);

  expect([first, await outputIn(folder, program)]).toEqual(["1 2 3\n", "2 4 6\n"]);
});

test("the loop of the guide gives the leadership to the preferred member", async () => {
  const program = programOf("members", /^Prefer/).replace("setInterval(1000", "setInterval(50");

  expect(await outputIn(await projectFolder(), program)).toBe("n3 leads\n");
});

test("a learner joins a fixed list, and reads its own state", async () => {
  const program = programOf("members", /^Add a learner/);

  expect(await outputIn(await projectFolder(), program)).toBe("office\n5\n");
});
