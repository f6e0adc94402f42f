/** Tests `embed` in processes of their own, with the built package. */

import { createRequire } from "node:module";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { connect, defineModule } from "../../../src/index.ts";
import { freePorts, Program } from "../../tools/cli/support.ts";
import { application, run, serviceFor, SHOP } from "./application.ts";

test("a process ends by itself after close, and loads native code only for a member", async () => {
  const program = `
    import { embed } from "quorate";
    console.log(process.report.getReport().sharedObjects.filter((name) => /koffi|level/.test(name)));
    const db = await embed();
    await db.lock("report").acquire();
    const working = db.queue("mail").work(() => {});
    await db.ready();
    await db.close();
    await working;
    console.log("closed");`;

  expect(await run({}, "--input-type=module", "--eval", program)).toBe("[]\nclosed");
});

test("no call fails if the worker of node:cluster that runs the member is killed", async () => {
  const program = `
    import cluster from "node:cluster";
    import { once } from "node:events";
    import { embed } from "quorate";

    if (cluster.isPrimary) {
      const first = cluster.fork();
      await once(first, "message");
      const second = cluster.fork();
      await once(second, "message");
      first.process.kill("SIGKILL");
    } else {
      const db = await embed({ timeoutMs: 40_000 });
      await db.ready();
      process.send("ready");
      if (!db.member.isHere) {
        let count = 0;
        const write = async () => {
          while (!db.member.isHere) await db.increment("count").then(() => (count += 1));
        };
        await Promise.all(Array.from({ length: 16 }, write));
        console.log(count > 0 && (await db.get("count")).value === count);
        await db.close();
        process.disconnect();
      }
    }`;

  expect(await run({ "main.js": program }, "main.js")).toBe("true");
});

describe("the file of the modules", () => {
  const tsx = createRequire(import.meta.url).resolve("tsx/cli");
  const UNTYPED = SHOP.replaceAll(/<number>|: number/g, "");

  test("a thread runs the modules of a JavaScript file", async () => {
    const files = { "shop.js": UNTYPED, "main.js": serviceFor("./shop.js") };

    expect(await run(files, "main.js")).toBe("5");
  });

  test.each(["./shop.js", "./shop.ts"])(
    "tsx runs a TypeScript file that is named %s",
    async (name) => {
      const files = { "shop.ts": SHOP, "main.ts": serviceFor(name) };

      expect(await run(files, tsx, "main.ts")).toBe("5");
    },
  );

  test("a file that cannot be used gives an error with advice", async () => {
    const files = {
      "empty.js": "export const one = 1;",
      "throws.js": "throw new Error('no database');",
      "awaits.js": 'import { embed } from "quorate"; await embed();',
      "floats.js": `${UNTYPED}; import { embed } from "quorate"; void embed();`,
      "main.js": `
        import { embed } from "quorate";
        const report = (error) => console.log(error.code, error.message);
        for (const modules of ["missing.js", "empty.js", "throws.js", "awaits.js", "floats.js"])
          await embed({ modules }).catch(report);
        await embed({ modules: new URL(import.meta.url), thread: false }).catch(report);`,
    };

    expect((await run(files, "main.js")).split("\n")).toEqual(
      [
        /missing\.js.* Name the file that Node runs.* outputFileTracingIncludes/,
        /empty\.js exports no module/,
        /throws\.js: no database/,
        /calls embed: move the modules/,
        /calls embed: move the modules/,
        /calls embed: move the modules/,
      ].map(({ source }): unknown => expect.stringMatching(`^RAFT_INVALID_OPTION .*${source}`)),
    );
  });

  test("commands that loop or reject do not end the thread", async () => {
    const files = {
      "bad.js": `
        import { defineModule } from "quorate";
        export const bad = defineModule("bad", {
          tables: {},
          commands: { loop() { for (;;); }, async reject() { throw new Error("late"); }, one: () => 1 },
        });`,
      "main.js": `
        import { embed } from "quorate";
        import { bad } from "./bad.js";
        const logger = { info() {}, warn() {}, error: console.log };
        const db = await embed({ modules: "bad.js", commandTimeoutMs: 321, logger });
        await db.use(bad).loop().catch(({ message }) => console.log(message));
        await db.use(bad).reject().catch(({ message }) => console.log(message));
        console.log(await db.use(bad).one());
        await db.close();`,
    };

    expect(await run(files, "main.js")).toMatch(/^.*321 ms.*\n.*promise.*\n1$/);
  });

  test("queries with several branches do not end a service that reads with a lease", async () => {
    const files = {
      "shop.js": `
        import { defineModule, table } from "quorate";
        const ordersOf = async (orders) => (await orders.range()).entries.length;
        const both = ({ users, orders }) => Promise.all([ordersOf(orders), users.get("a")]);
        const later = async (tables) => { await 0; return await both(tables); };
        const check = async () => { throw new Error("no id"); };
        const failing = ({ users }) => Promise.all([check(), users.get("uncached")]);
        const nested = async (orders) => await ordersOf(orders);
        const maybe = ({ users, orders }, isOn) => (isOn ? Promise.all([nested(orders), users.get("a")]) : "Ann");
        export const shop = defineModule("shop", {
          tables: { users: table(), orders: table() },
          commands: { add({ users, orders }) { users.set("a", "Ann"); orders.set("a", 5); } },
          queries: { both, failing, maybe, later: (tables) => later(tables), name: ({ users }) => users.get("a") },
        });`,
      "main.js": `
        import { embed } from "quorate";
        import { shop } from "./shop.js";
        process.on("unhandledRejection", (error) => console.log(error.message));
        const db = await embed({ modules: "shop.js", consistency: "lease", logger: { info() {}, warn() {}, error() {} } });
        const [calls, answers] = [db.use(shop), new Set()];
        await calls.add();
        for (let n = 0; n < 200; n += 1)
          for (const name of ["name", "both", "later", "maybe"]) answers.add(String(await calls[name](n > 150)));
        console.log(...answers, await calls.failing().catch(({ message }) => message.includes("no id")));
        await db.close();`,
    };

    expect(await run(files, "main.js")).toBe("Ann 1,Ann true");
  });

  test("quorate node --modules loads a file of modules", async () => {
    const folder = await application({ "shop.js": UNTYPED });
    const [file, address] = [join(folder, "shop.js"), `127.0.0.1:${await freePorts()}`];
    const cluster = ["--id", "n1", "--peers", `n1=${address}`, "--data", join(folder, "data")];
    await new Program("node", ...cluster, "--modules", file).shows(/leader in term/);
    // Only the member runs the code of the command.
    const counter = defineModule("counter", {
      tables: {},
      commands: { add: (_, by: number) => -by },
    });
    const db = connect(address);
    onTestFinished(() => db.close());

    expect(await db.use(counter).add(5)).toBe(5);
  });

  test("quorate node --modules logs a rejected promise that a command has left behind, and goes on", async () => {
    const folder = await application({
      "bad.js": `
        import { defineModule } from "quorate";
        const commands = { stray: () => (Promise.reject(new Error("left behind")), 1) };
        export const bad = defineModule("bad", { tables: {}, commands });`,
    });
    const [file, address] = [join(folder, "bad.js"), `127.0.0.1:${await freePorts()}`];
    const cluster = ["--id", "n1", "--peers", `n1=${address}`, "--data", join(folder, "data")];
    const program = new Program("node", ...cluster, "--modules", file);
    await program.shows(/leader in term/);
    const db = connect(address);
    onTestFinished(() => db.close());
    const bad = db.use(defineModule("bad", { tables: {}, commands: { stray: () => 0 } }));

    expect([await bad.stray(), await bad.stray()]).toEqual([1, 1]);
    await program.shows(/ error .*not awaited: Error: left behind/);
  });
});
