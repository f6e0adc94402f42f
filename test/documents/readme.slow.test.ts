/** Tests the README, the guides and the examples: their programs run, and their links, paths, scripts, exports and error codes exist. */

import { execFile, spawn, type ChildProcess } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { runInThisContext } from "node:vm";
import { transformSync } from "esbuild";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import type { Leader } from "../../src/store/locks/client/election.ts";
import { kvStore } from "../../src/store/member/kv-store.ts";
import { RaftNode } from "../../src/raft/node/node.ts";
import { memoryStorage } from "../../src/raft/storage/memory.ts";
import { TcpTransport } from "../../src/raft/transport/tcp.ts";
import { freePorts, LONG_TIMEOUT_MS } from "../tools/cli/support.ts";
import { World } from "../store/support/world.ts";
import { guideText } from "../support/guides.ts";
import {
  ownStorage,
  ownTransport,
  workingFolder,
  outputOfFile,
  outputInFolder,
} from "./readme.support.ts";
import { ROOT } from "../support/paths.ts";

const textOf = (path: string): string => readFileSync(join(ROOT, path), "utf8");
const readme = textOf("README.md");
const machines = guideText("state-machine", "raft-clients", "test-state-machine");
const jobs = guideText("jobs", "cron");
const exampleOf = (name: string): string => textOf(`examples/${name}.ts`);
const filesIn = (folder: string): readonly string[] =>
  readdirSync(join(ROOT, folder), { withFileTypes: true }).flatMap((entry) => {
    // An example can have been installed and built.
    if (/^(?:node_modules|build|dist|\.next|\.react-router|\.svelte-kit)$/.test(entry.name))
      return [];
    const path = `${folder}/${entry.name}`;
    return entry.isDirectory() ? [path, ...filesIn(path)] : [path];
  });
const FOLDERS = ["src", "sim", "bench", "test", "docs", "examples", "deploy"];
const paths = FOLDERS.flatMap(filesIn);
const documents = [
  "README.md",
  "CHANGELOG.md",
  "CONTRIBUTING.md",
  "SECURITY.md",
  ...paths.filter((path) => path.endsWith(".md")),
];
const manifest = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8")) as {
  readonly scripts: Record<string, string>;
  readonly exports: Record<string, { readonly default?: string }>;
};

/** Returns a program as JavaScript without comments, in a layout that does not depend on its types. */
function withoutTypes(program: string): string {
  const tsconfigRaw = { compilerOptions: { verbatimModuleSyntax: true } };
  return transformSync(program, { loader: "ts", tsconfigRaw }).code;
}

const programsIn = (text: string): readonly string[] =>
  [...text.matchAll(/```[jt]s\n([\s\S]*?)```/g)].map(([, program = ""]) => withoutTypes(program));

/** Returns the first program in the guides of the store and its jobs that contains `text`. */
function storeProgram(text: string): string {
  const store = guideText("keys", "modules", "locks");
  const program = programsIn(store + jobs).find((each) => each.includes(text));
  if (program === undefined) throw new Error(`no documented program contains ${text}`);
  return program;
}

/** Returns the program of the README that contains `text`. */
function readmeProgram(text: string): string {
  const program = programsIn(readme).find((each) => each.includes(text));
  if (program === undefined) throw new Error(`no program of the README contains ${text}`);
  return program;
}

test("each example is linked, and a program that follows the link to an example is a part of it", () => {
  const quote =
    /\]\((?:\.\.\/)*examples\/((?:patterns\/|recipes\/)?[\w-]+)\.ts\)(?:.+\n)+\n```[jt]s\n([\s\S]*?)```/g;
  const quotes = documents.flatMap((document) => [...textOf(document).matchAll(quote)]);
  for (const [, name = "", program = ""] of quotes) {
    // A quote can leave out what follows the imports.
    const parts = withoutTypes(program).split(/(?<=^import .*\n)(?!import )/m);
    for (const part of parts) expect(withoutTypes(exampleOf(name))).toContain(part);
  }
  const linked = documents.flatMap(
    (document) =>
      textOf(document).match(/examples\/(?:patterns\/|recipes\/)?[\w-]+\.ts(?=\))/g) ?? [],
  );
  expect(new Set(linked)).toEqual(
    new Set(
      filesIn("examples").filter((path) =>
        /^examples\/(?:patterns\/|recipes\/)?[\w-]+\.ts$/.test(path),
      ),
    ),
  );
});

test("the README's program for the store prints what its comment says, and ends after Ctrl-C", async () => {
  const output = await outputInFolder(`${readmeProgram("await embed(")} process.emit("SIGINT");`);
  expect(readme).toContain(`// ${output.trim()}, on every instance`);
});

test("the README's program for Raft alone prints what its comment says", async () => {
  const output = await outputInFolder(readmeProgram("await replicate("));
  expect(readme).toContain(`state.total));    // ${output.trim()}, next time`);
});

test("the README's scenario prints what its comment says", async () => {
  const output = await outputInFolder(readmeProgram("await scenario("));
  expect(readme).toMatch(new RegExp(`next\\.propose\\("add", 2\\)\\); +// ${output.trim()}\n`));
});

test("each row of figures in the README is a part of a row on the page of figures", () => {
  const [speed = ""] = /^## Speed.*?^## /ms.exec(readme) ?? [];
  // The first two lines of a table are its head.
  const rows = speed.match(/(?<=^\|.*\n\|.*\n)\|.*/gm) ?? [];
  expect(rows).not.toEqual([]);
  const guide = textOf("docs/reference/figures.md").replaceAll(/ +/g, " ");
  for (const row of rows) {
    const figures = row.split("|").slice(2);
    expect(guide).toMatch(new RegExp(figures.filter((cell) => cell.trim() !== "").join(".*")));
  }
});

test("the example of a counter prints what its guide says, and continues after a restart", async () => {
  const [, output = ""] = /^```\n(entry .*\n)```/m.exec(machines) ?? [];
  const folder = workingFolder();
  const first = await outputOfFile("examples/counter.ts", folder);
  expect(first.replace(/\d+/, "0")).toBe(output.replace(/\d+/, "0"));
  expect(await outputOfFile("examples/counter.ts", folder)).toMatch(/total 10; read back: 10\n$/);
});

test("the example of the store prints its keys", async () => {
  expect(await outputOfFile("examples/store.ts")).toMatch(
    /^hello; the stock: ok, at log index \d+\n$/,
  );
});

test("the example of a service's tests passes with node:test, and its process ends by itself", async () => {
  expect(await outputOfFile("examples/test-service.ts")).toMatch(/pass 2\n. fail 0\n/);
});

test("the example of scenarios loses a write, reads a stale value, interrupts a transfer, and plays Figure 8", async () => {
  expect(await outputOfFile("examples/scenarios.ts")).toMatch(
    /interrupted transfer[^]*not safe on a majority/,
  );
});

test("the example of a waiting query receives its letter", async () => {
  expect(await outputOfFile("examples/mailboxes.ts")).toBe("ann has received: hello\n");
});

test("the example of the core lets a server that was cut off catch up from a snapshot", async () => {
  expect(await outputOfFile("examples/core-snapshots.ts")).toMatch(
    /^c restores a total of \d+\na has 25\nb has 25\nc has 25\nc restarts, and its first task is to restore\n$/,
  );
});

test("the guide's Unix sockets work again after a kill", async () => {
  const [, program = ""] = /```ts\n([^]*?)```/.exec(ownTransport) ?? [];
  const [folder, script] = [workingFolder(), "dist/unix-sockets.ts"];
  onTestFinished(() => rmSync(join(ROOT, script)));
  writeFileSync(
    join(ROOT, script),
    program.replace("console.log(", "process.kill(process.pid, 9), ("),
  );
  await expect(outputOfFile(script, folder)).rejects.toMatchObject({ signal: "SIGKILL" });
  expect(readdirSync(folder)).toContain("n1:1.sock");

  writeFileSync(join(ROOT, script), program);

  expect(await outputOfFile(script, folder)).toBe("5\n");
});

test("no guide and no file for deployments serves the health checks without limits", () => {
  const served = paths.filter((path) => /^(docs|deploy|examples)\/.*\.(md|m?js|ts)$/.test(path));

  expect(served.filter((path) => /createServer\(\w+\.handler\)/.test(textOf(path)))).toEqual([]);
});

test("the example runs a cluster through WebSockets", async () => {
  expect(await outputOfFile("examples/websocket.ts")).toBe("n3 reads 5\n");
});

test.each([
  ["storage", ownStorage, "5\n"],
  ["transport", ownTransport, "5\n"],
  [
    "core",
    guideText("core"),
    "a applies 42\nb applies 42\nc applies 42\na restarts with 3 entries\n",
  ],
])("the documented program for the %s prints its result", async (_, guide, output) => {
  const [, code = ""] = /```ts\n([^]*?)```/.exec(guide) ?? [];

  expect(await outputInFolder(code)).toBe(output);
});

describe("the programs in the guides of the store and its jobs", () => {
  const [store = "", changes, transaction, locks, services, table] = [
    "embed()",
    "db.cache(",
    "sold out",
    "db.lock(",
    "db.register(",
    'db.table("users',
  ].map(storeProgram);
  const end = "await db.close();";

  test("the first program of the guide to jobs runs its job", async () => {
    const program = `${storeProgram("sending the mail")} await mail.result("order-7"); ${end}`;
    expect(await outputInFolder(program)).toBe("sending the mail for order 7\n");
  });

  test("the documented store on a node of one's own serves its client", async () => {
    const program = storeProgram("kvStore()");
    const use = `console.log((await db.put("a", 1)).status); ${end} for (const node of nodes) await node.stop();`;
    expect(await outputInFolder(program + use)).toBe("ok\n");
  });

  test("the first program runs, and all other documented calls of the store work in one program", async () => {
    const [errors, mail, topic, schedule] = [
      '"quorate:job"',
      "/mailed",
      "db.topic(",
      "db.schedule(",
    ].map(storeProgram);
    const stopAfterChange = `
      const ending = new AbortController();
      const { signal } = ending;
      const { log } = console;
      console.log = (...values) => {
        log(...values);
        if (values.includes("color/sky")) ending.abort();
      };`;
    const setUp = `
      const stopping = new AbortController();
      const shutdown = stopping.signal;
      await db.queue("mail").enqueue({ order: 7 });
      const send = async (order, { idempotencyKey }) => {
        console.log(order, idempotencyKey);
        stopping.abort();
      };`;
    const setUpLocks = `
      const storage = { write: async (rows, { token }) => console.log(rows, token > index) };
      const running = 3;`;
    const steps = [
      table,
      stopAfterChange,
      changes,
      `await db.put("stock/7", 1);`,
      transaction,
      "console.log(answer);",
      setUp,
      errors,
      mail,
      topic,
      `console.log((await db.get("order/7/mailed")).value);`,
      schedule,
      `console.log("scheduled");`,
      setUpLocks,
      locks,
      services,
      "console.log(printer.signal.aborted, instance, other);",
      end,
    ];
    const output = await outputInFolder(store.replace(end, steps.join("\n")));
    expect(output.split("\n")).toEqual([
      expect.stringMatching(/^hello; the stock: ok, at log index \d+$/),
      "[ 'admin' ]",
      "blue",
      expect.stringMatching(/^the keys at log index \d+:$/),
      "put color/sky blue",
      "ordered",
      expect.stringMatching(/^7 [0-9a-f-]{36}$/),
      "1",
      "scheduled",
      "paid true",
      "false { address: '10.0.0.7:8080', load: 3 } undefined",
      "",
    ]);
  });
});

test("the documented workflow ships and books each paid order once, and cancels an unpaid one", async () => {
  const setUp = `
    import { defineQueue, workflow } from "quorate";
    import { testCluster } from "quorate/testing";
    const db = await testCluster();
    const requests = new Map();
    const payments = {
      request: (order, cents, key) => void requests.set(key, order),
      cancelOrRefund: (key) => console.log("cancelled", requests.get(key)),
    };
    const ship = (order) => "parcel of " + order;`;
  const use = `
    const queue = db.queue(orders);
    for (const id of ["cash", "late"]) await queue.enqueue({ cents: 5 }, { id });
    for (const id of ["e1", "e1"]) await onWebhook({ id, order: "order-7", cents: 1200 });
    await payInCash("cash", 5);
    await db.advance(3_601_000);
    await payInCash("late", 5).catch(({ code }) => console.log(code));
    console.log(await queue.result("order-7"), (await db.get("revenue")).value, (await queue.get("late")).state);
    await db.close();`;
  const page = guideText("workflows");
  // The blocks repeat the import that the set-up has.
  const blocks = programsIn(page.replaceAll(/^import .* from "quorate";$/gm, ""));
  const program = [setUp, ...blocks, use].join("\n");

  expect(await simulationOf(program, 1)).toBe(
    "tea\nfalse\ncancelled late\nRAFT_UNKNOWN_JOB\nparcel of order-7 1205 undone\n",
  );
});

test("the documented ranges of an index return the rows that their comments name", async () => {
  const guide = guideText("modules");
  const [module, calls = ""] = programsIn(guide).filter((program) => program.includes("byCity"));
  const program = `${module}
    import { testCluster } from "quorate/testing";
    const db = await testCluster({ modules: [people] });
    const show = ({ entries }) => console.log(entries.map(({ key }) => key).join(", "));
    ${calls.replaceAll(/^(await users.*);/gm, "show($1);")}
    await db.close();`;

  expect(await simulationOf(program, 1)).toBe(
    guide.match(/(?<=^await users\.byCity.*\/\/ ).*\n/gm)?.join(""),
  );
});

/** A process that runs jobs, and what it has printed. */
interface Worker {
  readonly child: ChildProcess;
  readonly output: string;
}

/** Starts a store with one member. Returns its address. */
async function startStore(): Promise<string> {
  const address = `127.0.0.1:${await freePorts()}`;
  const [members, storage] = [[{ id: "n1", address }], memoryStorage()];
  const transport = new TcpTransport();
  const node = await RaftNode.start({ id: "n1", members, storage, transport, ...kvStore() });
  onTestFinished(() => node.stop());
  return address;
}

function startWorker(address: string, args: readonly string[]): Worker {
  const env = { ...process.env, QUORATE_ENDPOINTS: address };
  const child = spawn(process.execPath, args, { env });
  onTestFinished(() => void child.kill("SIGKILL"));
  const worker = { child, output: "" };
  child.stdout.setEncoding("utf8").on("data", (text: string) => (worker.output += text));
  return worker;
}

test("the order service continues the jobs of a process that is killed", async () => {
  const address = await startStore();
  const script = join(ROOT, "dist", "readme-orders.ts");
  // The same program with a shorter lease.
  const options = "{ endpoints: [$&], leaseTtlMs: 2_000 }";
  writeFileSync(script, exampleOf("orders").replace(/(?<=connect\()[^)]*/, options));
  onTestFinished(() => rmSync(script));

  const start = (...args: readonly string[]): Worker => startWorker(address, [script, ...args]);
  const [first, second] = [start(), start("7")];
  const job = "mail { order: '7' } attempt";
  const [killed, other] = await vi.waitFor(() => {
    if (first.output.includes(`${job} 1`)) return [first, second];
    expect(second.output).toContain(`${job} 1`);
    return [second, first];
  }, LONG_TIMEOUT_MS);
  killed.child.kill("SIGKILL");
  await vi.waitFor(() => expect(other.output).toContain(`${job} 2`), LONG_TIMEOUT_MS);
  other.child.kill("SIGINT");
  expect(await once(other.child, "exit")).toEqual([0, null]);
});

test("the example of a cron job runs its job, and ends after Ctrl-C", async () => {
  const worker = startWorker(await startStore(), [join(ROOT, "examples/cron.ts")]);
  await vi.waitFor(
    () => expect(worker.output).toMatch(/^the job runs with token \d+\n/),
    LONG_TIMEOUT_MS,
  );
  worker.child.kill("SIGINT");
  expect(await once(worker.child, "exit")).toEqual([0, null]);
});

test("the documented cron job starts once per minute, although the leader changes between processes with different clocks", async () => {
  const MINUTE = 60_000;
  const [text = ""] =
    /^async function everyMinute[\s\S]*stopping\.signal.*/m.exec(exampleOf("cron")) ?? [];
  const program = runInThisContext(
    `async (db, job, console, stopping, Date, setTimeout) => { ${withoutTypes(text)} }`,
  ) as (...environment: readonly unknown[]) => Promise<void>;
  const world = await World.start();
  const { clock } = world.cluster;
  const wait = (ms: number): Promise<void> =>
    new Promise((resolve) => void clock.setTimer(ms, resolve));
  const runs: { readonly minute: number; readonly token: number; readonly process: number }[] = [];
  const processes = [0, 1, 2].map((process) => {
    const client = world.client(`n${process + 1}`);
    // The wall clocks differ by up to 10 seconds.
    const date = { now: () => 1_000 * MINUTE + clock.now() + 5_000 * process };
    const job = async ({ token }: Leader): Promise<void> => {
      runs.push({ minute: Math.floor(date.now() / MINUTE), token, process });
    };
    const start = (shutdown: AbortSignal): Promise<void> =>
      program(client, job, { error: () => undefined }, { signal: shutdown }, date, wait);
    return { client, start, shutdown: new AbortController() };
  });
  for (const { start, shutdown } of processes) void start(shutdown.signal);
  // The leader changes at a different time of each minute, in turn because it shuts down and because it is cut off.
  for (let change = 0; change < 4; change += 1) {
    await clock.advance(0.85 * MINUTE);
    const leader = processes[runs.at(-1)?.process ?? 0];
    if (leader === undefined) continue;
    if (change % 2 === 0) {
      leader.shutdown.abort();
      leader.shutdown = new AbortController();
      await clock.advance(2_000);
      void leader.start(leader.shutdown.signal);
    } else {
      world.kill(leader.client);
      await clock.advance(20_000);
      world.cluster.network.healAll();
    }
  }
  await world.stop();
  const minutes = runs.map(({ minute }) => minute);
  expect(minutes).toEqual(Array.from(minutes, (_, at) => 1_000 + at));
  expect(minutes.length).toBeGreaterThan(3);
  const tokens = runs.map(({ token }) => token);
  expect(tokens).toEqual(tokens.toSorted((a, b) => a - b));
  expect(new Set(runs.map(({ process }) => process)).size).toBe(3);
});

describe("the documented test of a state machine", () => {
  const program =
    programsIn(machines).find((each) => each.includes("stateMachineConformance")) ?? "";
  const counter = programsIn(machines).find((each) => each.includes("class Counter")) ?? "";

  test("the documented test of a state machine passes with the documented counter", async () => {
    expect(await outputOf(`${program}\n${counter}`)).toMatch(/\bpass [1-9][\s\S]*\bfail 0\b/);
  });

  test("the documented test of a state machine fails if later commands change the snapshot", async () => {
    const snapshot = "yield Buffer.from(String(this.total));";
    const wrong = counter.replace(snapshot, `yield Buffer.alloc(0); ${snapshot}`);
    expect(await outputOf(`${program}\n${wrong}`)).toMatch(
      /^(?:not ok|✖) .*commands that are applied while a snapshot/m,
    );
  });
});

test("the documented state machine on disk keeps the rules, and continues after a restart", async () => {
  const program = programsIn(machines).find((each) => each.includes("class Phonebook")) ?? "";
  const check = `
    import { mkdtempSync, rmSync } from "node:fs";
    import { tmpdir } from "node:os";
    import { join } from "node:path";
    import { durableStateConformance, stateMachineConformance } from "quorate/testing";

    const fixture = {
      create: () => new Phonebook(memoryTables()),
      commands: (seed) => Array.from({ length: 30 }, (_, n) => Buffer.from(\`\${(seed + n) % 7}=\${n}\`)),
      queries: () => ["0", "1", "2", "3", "4", "5", "6"],
      async createPlace() {
        const folder = mkdtempSync(join(tmpdir(), "quorate-readme-"));
        return {
          create: () => new Phonebook(levelTables(folder)),
          dispose: async () => rmSync(folder, { recursive: true }),
        };
      },
    };
    const cases = [...stateMachineConformance(fixture, 2), ...durableStateConformance(fixture, 1)];
    for (const { run } of cases) await run();
    console.log("passed", cases.length);`;
  expect(await outputOf(`${program}${check}`)).toBe("passed 19\n");
});

test("the documented client gets results and answers of the documented counter", async () => {
  const program = /```js\n(import { RaftClient[\s\S]*?)```/.exec(machines);
  const setUp = `
    import { MemoryDisk, memoryStorage, RaftNode, TcpTransport } from "quorate/raft";

    const endpoints = ["127.0.0.1:7311"];
    const members = [{ id: "n1", address: endpoints[0] }];
    const storage = memoryStorage(new MemoryDisk());
    const options = { id: "n1", members, storage, transport: new TcpTransport() };`;
  const end = `
    console.log(result, answer, next, index);
    await counter.close();
    await node.stop();`;
  const counter = programsIn(machines).find((each) => each.includes("class Counter")) ?? "";
  const output = await outputOf([setUp, counter, program?.[1], end].join("\n"));
  expect(output).toMatch(/^5 5 6 \d+\n$/);
});

describe("the documented simulation of a state machine", () => {
  const program = exampleOf("simulate");

  test("the documented simulation runs unchanged", async () => {
    // Without the seed, it would make 20 runs. The run of this seed is short.
    expect(await simulationOf(program, 10)).toMatch(
      /^1 runs, \d{2,} calls answered, \d+ crashes survived\n$/,
    );
  });

  test("the documented simulation fails with the documented message for the documented mistake", async () => {
    const mistake = /as\s+in\s+`(this\.total = [^`]+)`/.exec(machines)?.[1] ?? "";
    const wrong = program.replace("text += Buffer.from(chunk).toString()", mistake);
    // The documentation does not show the events of the run, so no shorter run is needed.
    const broken = wrong
      .replace("    this.total = Number(text);\n", "")
      .replace("simulate({", "simulate({ shrinkRuns: 0,");
    const [, message = ""] = /would\s+reject\s+with\s+```\n([^]*?)```/.exec(machines) ?? [];
    expect([mistake, message]).not.toContain("");
    expect(withoutNumbers(await simulationOf(broken, 4))).toContain(
      withoutNumbers(message.trimEnd()),
    );
  });
});

test("the documented simulation of a module fails with the documented message", async () => {
  const run = exampleOf("simulate-module").replace("simulate({", "simulate({ shrinkRuns: 0,");
  const [, message = "", seed] =
    /shows it:\s+```\n([^]*?seed (\d+)[^]*?)\n\n/.exec(guideText("testing")) ?? [];
  expect(message).not.toBe("");
  // The guide shows only the first key.
  const output = (await simulationOf(run, Number(seed))).replace(/(state: .*?,).*/, "$1 ... }");
  expect(withoutNumbers(output)).toContain(withoutNumbers(message));
});

test("the documented simulation of a handler fails with the documented message, and passes without the mistake", async () => {
  const program = exampleOf("simulate-jobs");
  const run = program.replace("simulate({", "simulate({ shrinkRuns: 0,");
  const guide = guideText("testing");
  const message = /customer\s+pays\s+twice:\s+```\n([\s\S]*?)\n\n/.exec(guide)?.[1] ?? "";
  expect(message).not.toBe("");
  // The run of this seed is short.
  expect(withoutNumbers(await simulationOf(run, 4))).toContain(withoutNumbers(message));
  const right = run
    .replace("charges: []", "charges: new Set()")
    .replace("push", "add")
    .replace("charges.length", "charges.size");
  expect(await simulationOf(right, 4)).toBe("");
});

/** Runs a program in this process. Its simulations use only this seed. Returns its output and, if it fails, the error. */
async function simulationOf(text: string, seed: number): Promise<string> {
  // Each program needs its own name, because a module runs only once.
  const script = join(ROOT, "dist", `readme-simulation-${randomUUID()}.ts`);
  writeFileSync(script, text);
  vi.stubEnv("QUORATE_SEED", String(seed));
  const log = vi.spyOn(console, "log").mockReturnValue();
  const output = (): string => log.mock.calls.map((values) => `${values.join(" ")}\n`).join("");
  try {
    await import(script);
    return output();
  } catch (error) {
    return `${output()}${String(error)}`;
  } finally {
    log.mockRestore();
    vi.unstubAllEnvs();
    rmSync(script);
  }
}

/** Runs a program in its own process. Returns its output and, if it fails, the error. */
async function outputOf(text: string): Promise<string> {
  const script = join(ROOT, "dist", "readme-program-2.mjs");
  writeFileSync(script, text);
  try {
    return (await promisify(execFile)(process.execPath, [script])).stdout;
  } catch (error) {
    return `${(error as { readonly stdout: string }).stdout}${String(error)}`;
  } finally {
    rmSync(script);
  }
}

function withoutNumbers(text: string): string {
  return text.replaceAll(/\d+/g, "0");
}

test("all links in the documents lead to existing files and headings", () => {
  const broken = documents.flatMap((document) =>
    [...textOf(document).matchAll(/\]\(([^)]+)\)/g)]
      .map(([, link = ""]) => link)
      .filter((link) => !link.startsWith("https:") && !leadsSomewhere(document, link))
      .map((link) => `${document}: ${link}`),
  );
  expect(broken).toEqual([]);
});

function leadsSomewhere(document: string, link: string): boolean {
  const [path = "", heading] = link.split("#");
  const target = path === "" ? document : join(document, "..", path);
  if (!existsSync(join(ROOT, target))) return false;
  if (heading === undefined) return true;
  const headings = [...textOf(target).matchAll(/^#+ (.*)$/gm)].map(([, text = ""]) => text);
  // The anchors that GitHub creates for headings.
  return headings.some(
    (text) =>
      text
        .toLowerCase()
        .replaceAll(/[^\w\s-]/g, "")
        .replaceAll(" ", "-") === heading,
  );
}

/** Whether the path of a file or folder ends with `name`. */
const exists = (name: string): boolean =>
  paths.some((path) => `/${path}`.endsWith(`/${name.replaceAll(/^\/|\/$/g, "")}`));

test("all files and folders that the documents name exist", () => {
  // A document may leave out the beginning of a path. A command creates the file after ">".
  const named = new RegExp(
    String.raw`(?<![\w./\]-]|\w >>? )(?:\.\./)*((?:${FOLDERS.join("|")})/[\w./-]*\w|[\w/-]+(?:(?:\.\w+)?\.test)?\.(?:ts|yaml)\b|(?<=\`)[a-z/-]+/(?=\`))`,
    "g",
  );
  const missing = documents.flatMap((document) =>
    [...textOf(document).matchAll(named)]
      .filter(
        ([, name = ""]) =>
          !exists(name) &&
          !["", ".slow", ".nightly", ".separate"].some((tier) =>
            exists(`${name}${tier}.test.ts`),
          ) &&
          !existsSync(join(ROOT, name)),
      )
      .map(([name]) => `${document}: ${name}`),
  );
  expect(missing).toEqual([]);
});

test("all guides that the sources and the deployment files name exist", () => {
  const broken = paths
    .filter((path) => /^deploy\/|\.ts$/.test(path) && statSync(join(ROOT, path)).isFile())
    .flatMap((path) =>
      [...textOf(path).matchAll(/(?<![\w/])docs\/[\w/-]+\.md(?:#[\w-]+)?/g)]
        .filter(([link]) => !leadsSomewhere("README.md", link))
        .map(([link]) => `${path}: ${link}`),
    );
  expect(broken).toEqual([]);
});

test("all npm scripts in the documents exist", () => {
  const texts = documents.map(textOf).join("\n");
  const named = [...texts.matchAll(/npm run ([a-z:]+)/g)].map(([, name]) => name ?? "");
  expect(named.length).toBeGreaterThan(0);
  const { scripts } = JSON.parse(textOf("examples/nextjs/package.json")) as typeof manifest;
  expect(named.filter((name) => (manifest.scripts[name] ?? scripts[name]) === undefined)).toEqual(
    [],
  );
});

test("all tools in the documents exist", () => {
  const texts = documents.map(textOf).join("\n");
  const named = [...texts.matchAll(/npm run tool -- ([a-z-]+)/g)].map(([, name]) => name);
  const known = textOf("scripts/tool.ts").match(/(?<=^ {2}"?)[a-z-]+(?="?: \[)/gm);
  expect(new Set(named)).toEqual(new Set(known));
});

test("the table of entry points matches the exports of the package", async () => {
  const [table = ""] = textOf("docs/reference/compatibility.md").split("## Loading the package");
  const rows = [...table.matchAll(/^\| `(quorate[^`]*)` \| (.*) \|$/gm)];
  const subpaths = rows.map(([, path = ""]) => path.replace("quorate", "."));
  expect(new Set([...subpaths, "./package.json"])).toEqual(new Set(Object.keys(manifest.exports)));
  const node = [RaftNode, RaftNode.prototype].flatMap((each) => Object.getOwnPropertyNames(each));
  const members = new Set([...node, "role", "leader", "members", "error", "stopped", "level"]);
  for (const [, path = "", what = ""] of rows) {
    const file = manifest.exports[path.replace("quorate", ".")]?.default ?? "";
    const exported = (await import(join(ROOT, file))) as object;
    const named = [...what.matchAll(/`(\w+)`/g)].map(([, name = ""]) => name);
    expect(named.filter((name) => !(name in exported) && !members.has(name))).toEqual([]);
  }
});

test("the table of errors lists all error codes", () => {
  const table = textOf("docs/reference/errors.md");
  const rows = table.split("\n").filter((line) => line.startsWith("| `RAFT_"));
  const listed = rows.flatMap((row) =>
    [...(row.split("|")[1] ?? "").matchAll(/RAFT_[A-Z_]+/g)].map(String),
  );
  const declared = ["src/raft/errors.ts", "src/store/protocol/errors.ts"].flatMap(
    (path) => textOf(path).match(/(?<=^ +(?:\| )?")RAFT_\w+/gm) ?? [],
  );
  expect(listed.toSorted()).toEqual(declared.toSorted());
});

test("the functions and tests in the Figure 2 table exist", () => {
  const map = textOf("docs/contributing/development.md");
  const rows = map
    .slice(map.indexOf("| Figure 2 |"), map.indexOf("Beyond Figure 2:"))
    .split("\n")
    .slice(2)
    .filter((line) => line.startsWith("|"))
    .map((line) => line.split("|").map((cell) => cell.trim()));
  expect(rows.length).toBeGreaterThan(20);
  for (const [, line = "", where = "", checked = ""] of rows) {
    for (const [, names = "", file = ""] of where.matchAll(
      /((?:`\w+`(?:, )?)+) \(([^)]+\.ts)\)/g,
    )) {
      const source = readFileSync(join(ROOT, "src/core", file), "utf8");
      for (const [, name] of names.matchAll(/`(\w+)`/g)) {
        expect(source, `${name} of "${line}"`).toMatch(
          new RegExp(`^(export )?(function|class) ${name}\\b`, "m"),
        );
      }
    }
    const [, file = "", name = ""] = /^([\w-]+): (.*)$/.exec(checked) ?? [];
    expect(readFileSync(join(ROOT, "test", "core", `${file}.test.ts`), "utf8"), line).toContain(
      name,
    );
  }
});
