/** `replicate` on a storage that throws, hangs or is new, in real processes. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { LONG_TIMEOUT_MS, PROGRAM, temporaryFolder } from "../../tools/cli/support.ts";

/** Returns a function that runs Node in a new project. */
async function project() {
  const cwd = await temporaryFolder();
  mkdirSync(join(cwd, "node_modules"));
  symlinkSync(resolve("."), join(cwd, "node_modules/quorate"), "junction");
  symlinkSync(resolve("node_modules/level"), join(cwd, "node_modules/level"), "junction");
  async function node(...args: string[]) {
    const child = spawn(process.execPath, args, { cwd, timeout: LONG_TIMEOUT_MS });
    onTestFinished(() => void child.kill("SIGKILL"));
    const ended = { code: -1, output: "", log: "" };
    child.stdout.on("data", (text) => (ended.output += String(text)));
    child.stderr.on("data", (text) => (ended.log += String(text)));
    [ended.code] = (await once(child, "close")) as [number];
    return ended;
  }
  const run = (program: string) => {
    writeFileSync(join(cwd, "main.mts"), program);
    return node("main.mts");
  };
  return { node, run };
}

/** Each method of the database first waits for its function in `faults`. The timer stands for the server of a service. */
const SERVICE = `
  import { keyValueStorage, memoryStorage, replicate } from "quorate/raft";
  const [values, faults, server] = [new Map(), {}, setInterval(() => {}, 1000)];
  const method = (name, work) => async (given) => (await faults[name]?.(), work?.(given));
  const database = {
    open: method("open"),
    get: method("get", (keys) => keys.map((key) => values.get(key))),
    write: method("write", (changes) => changes.forEach((value, key) => values.set(key, value))),
    close: method("close", () => console.log("unlocked")),
  };
  let release, warned;
  const hang = () => new Promise((done) => (release = () => (delete faults.write, delete faults.get, delete faults.open, done())));
  const fail = () => { throw new Error("no route to the database"); };
  const warning = new Promise((done) => (warned = done));
  const logger = { info() {}, error: console.error, warn: (line) => line.includes("storage's") && (console.log(line), warned()) };
  const start = (options = { storage: keyValueStorage(database) }) =>
    replicate({ name: "counter", initial: { n: 0 }, commands: { add: (state) => (state.n += 1) }, logger, timeoutMs: 60_000, ...options });
  const health = async ({ handler }) => (await handler.fetch(new Request("http://localhost/healthz"))).status;
  const report = (error) => console.log(error.code, error.outcome, error.message);`;

const STARTED = `const counter = await start(); await counter.propose("add");`;
const serve = async (program: string) => (await project()).run(SERVICE + program);

test.each([
  ["throws", "faults.write = fail"],
  ["throws, and close hangs", "faults.write = fail; faults.close = hang"],
])("the process exits if a write %s, and open calls name the cause", async (_, faults) => {
  const { code, output } = await serve(
    `${STARTED} ${faults}; await counter.propose("add").catch(report);`,
  );

  expect(output).toMatch(/^RAFT_STOPPED unknown .*no route to the database/m);
  expect(code).toBe(1);
});

test.each(["counter", "counter.node"])("the process stays if %s has a listener", async (on) => {
  const { code, output } = await serve(`${STARTED} faults.write = fail;
    counter.propose("add").catch(() => {});
    const error = await new Promise((done) => ${on}.on("error", done));
    console.log(error.code, await health(counter));
    await counter.close();
    clearInterval(server);`);

  expect([code, output]).toEqual([0, "unlocked\nRAFT_STORAGE_FAILED 503\n"]);
});

test.each(["open", "stageChunk", "dropSnapshot", "recordBootstrap"])(
  "an exception in %s of a whole storage counts as a failure of the storage",
  async (name) => {
    const { code, log } = await serve(`
      const counter = await start({ storage: Object.assign(memoryStorage(), { ${name}: fail }), snapshot: { everyEntries: 1 } });
      for (;;) await counter.propose("add").catch(() => new Promise(() => {}));`);

    expect([code, log]).toEqual([1, expect.stringContaining("code: 'RAFT_STORAGE_FAILED'")]);
  },
);

test("the process stays without a listener if the member holds deleted files", async () => {
  const { code, output } = await serve(`
    const counter = await start({});
    await counter.propose("add");
    const { errorMonitor } = await import("node:events");
    (await import("node:fs")).rmSync("quorate-data", { recursive: true });
    await new Promise((done) => counter.node.on(errorMonitor, done));
    console.log(await health(counter));
    await counter.close();
    clearInterval(server);`);

  expect([code, output]).toEqual([0, "200\n"]);
});

test.each(["write", "close"])("an exception in %s during close is only logged", async (name) => {
  const { code, log } = await serve(
    `${STARTED} faults.${name} = fail; await counter.close(); clearInterval(server);`,
  );

  expect([code, log]).toEqual([0, expect.stringContaining("no route to the database")]);
});

test.each(["open", "get", "write"])("the log names %s if it holds up the start", async (name) => {
  const { output } = await serve(`faults.${name} = hang; warning.then(() => release());
    ${STARTED} console.log("started"); process.exit();`);

  expect(output).toBe(
    `the storage's call "open" (in "${name}" of its database) has not ended after 3000 ms\nstarted\n`,
  );
});

test("a member stays healthy while a write hangs, and then goes on", async () => {
  const { output } = await serve(`${STARTED} faults.write = hang;
    const adding = counter.propose("add");
    await warning;
    console.log(await health(counter));
    release();
    console.log(await adding);
    process.exit();`);

  expect(output).toMatch(/^the storage's call .*"write".*\n200\n2\n$/);
});

test.each(["write", "close"])(
  "close keeps its limit while %s hangs, and unlocks only after that call",
  async (name) => {
    const { code, output } = await serve(`${STARTED} faults.${name} = hang;
      await counter.close({ timeoutMs: 600 });
      console.log("closed");
      release();
      await counter.close();
      clearInterval(server);`);

    expect(output).toMatch(new RegExp(`^close gives up.*in "${name}".*\nclosed\nunlocked\n$`));
    expect(code).toBe(0);
  },
);

test("a cluster of one moves to another storage and back, as the guide says", async () => {
  const { node, run } = await project();
  const guide = readFileSync("docs/guides/storage-and-transport.md", "utf8");
  const blocks = Array.from(guide.matchAll(/```ts\n([^]*?)```/g), ([, code]) => code ?? "");
  const [own = "", , move, save] = blocks;
  const [myStorage = ""] = own.split(/^const counter/m);
  const builtIn = own.replace(/^ *storage: .*$/m, "");
  const [, bootstrap = ""] = /`quorate (bootstrap [^`]*)`/.exec(guide) ?? [];
  await run(builtIn);

  for (const _ of ["start", "restart"])
    expect((await run(own)).log).toMatch(/Move to another storage[^]*RAFT_CHANGE_UNSAFE/);
  await run(myStorage + move);
  expect((await run(own)).output).toBe("10\n");
  await run(myStorage + save);
  await node(PROGRAM, ...bootstrap.split(" "));

  expect((await run(builtIn)).output).toBe("15\n");
});

test("an empty storage starts next to the folder of another state machine", async () => {
  const { output } = await serve(`await (await start({ name: "other" })).propose("add");
    ${STARTED} console.log("started"); process.exit();`);

  expect(output).toBe("started\n");
});
