/** Tests the option `reload` of `embed`, and the warnings without it. */

import assert from "node:assert/strict";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { defineModule, table } from "../../../src/index.ts";
import { LONG_TIMEOUT_MS, temporaryFolder } from "../../tools/cli/support.ts";
import { run } from "./application.ts";
import { Lines, start } from "./members.ts";

const first = defineModule("shop", { commands: { version: () => "v1" } });
const second = defineModule("shop", { commands: { version: () => "v2" } });

const FILES = {
  "version.js": 'export const version = "v1";',
  "shop.js": `
    import { defineModule } from "quorate";
    import { version } from "./version.js";
    export const shop = defineModule("shop", { commands: { version: () => version } });`,
};

describe("a reload", () => {
  test("a thread runs the new imports of the modules, also after a broken one and if only their file runs again", async () => {
    const program = `
      import { writeFileSync } from "node:fs";
      import { embed } from "quorate";
      import { shop } from "./shop.js";

      const load = () => embed({ modules: "shop.js", reload: true });
      const db = await load();
      await db.put("key", await db.use(shop).version());

      writeFileSync("version.js", "broken(");
      console.log(await load().catch(({ code }) => code));
      writeFileSync("version.js", 'export const version = "v2";');
      console.log((await load()) === db, await db.use(shop).version(), (await db.get("key")).value);

      await db.use((await import("./shop.js?copy")).shop).version();
      writeFileSync("version.js", 'export const version = "v3";');
      console.log(await db.use((await import("./shop.js?again")).shop).version());
      await db.close();`;

    expect(await run({ ...FILES, "main.js": program }, "main.js")).toBe(
      "RAFT_INVALID_OPTION\ntrue v2 v1\nv3",
    );
  });

  test("a module whose import changes after a reload of another file is loaded again", async () => {
    const program = `
      import { writeFileSync } from "node:fs";
      import { embed } from "quorate";
      import { shop } from "./shop.js";

      const load = () => embed({ modules: "shop.js", reload: true });
      await (await load()).use(shop).version();
      const db = await load();
      await db.use(shop).version();

      writeFileSync("version.js", 'export const version = "v2";');
      console.log(await db.use((await import("./shop.js?again")).shop).version());
      await db.close();`;

    expect(await run({ ...FILES, "main.js": program }, "main.js")).toBe("v2");
  });

  test("a file that has not run again gets the new queries, also with a read lease", async () => {
    const [before, after] = ["v1", "v2"].map((version) =>
      defineModule("shop", {
        tables: { owners: table<string>() },
        queries: { owner: ({ owners }) => `${version} ${owners.get("A1")}` },
      }),
    );
    assert(before && after);
    const options = { data: await temporaryFolder(), reload: true, consistency: "lease" } as const;
    const db = await start({ ...options, modules: [before] });
    const shop = db.use(before);
    await db.table(before, "owners").put("A1", "ann");
    expect(await shop.owner()).toBe("v1 ann");

    await start({ ...options, modules: [after] });

    await db.table(after, "owners").put("A1", "bob");
    for (let call = 0; call < 20; call += 1) expect(await shop.owner()).toBe("v2 bob");
  });

  test("a reload refuses a new migration, and accepts it after a restart", async () => {
    const options = { data: await temporaryFolder(), reload: true };
    const prices = table<number>().migrate("cents", (euros: number) => 100 * euros);
    const migrating = { ...options, modules: [defineModule("shop", { tables: { prices } })] };
    const db = await start({ ...options, modules: [first] });
    await db.put("shop/prices/tea", 2);

    await expect(start(migrating)).rejects.toThrow("shop/prices/cents: restart the process");
    await db.close();
    await (await start(migrating)).waitForRelease();

    expect((await (await start(migrating)).get("shop/prices/tea")).value).toBe(200);
  });

  test("a later call replaces the modules, and stops workers, cron jobs and candidates, but no locks", async () => {
    const options = { data: await temporaryFolder(), reload: true };
    const db = await start({ ...options, modules: [first] });
    const lock = await db.lock("report").acquire();
    const { address } = await db.member.status();
    const old = [
      db.queue("mail").work(() => "old"),
      db.cron("report", "0 7 * * *", () => undefined),
      db
        .election("chief")
        .run(({ signal }) => new Promise((resolve) => signal.addEventListener("abort", resolve))),
    ];

    await Promise.all([1, 2].map(() => start({ ...options, modules: [second] })));

    await Promise.all(old);
    expect(await db.use(second).version()).toBe("v2");
    expect([lock.signal.aborted, (await db.member.status()).address]).toEqual([false, address]);
  });

  test("a worker or a cron job replaces the one with its name without a call of embed", async () => {
    const db = await start({ data: await temporaryFolder(), reload: true });
    const handled: string[] = [];
    const load = (version: string): Promise<void>[] => [
      db.queue("mail").work(() => void handled.push(version)),
      db.cron("report", "0 7 * * *", () => undefined),
    ];
    const old = load("v1");

    void load("v2");

    await Promise.all(old);
    for (let job = 0; job < 4; job += 1) await db.queue("mail").enqueue(job);
    await vi.waitFor(() => expect(handled).toEqual(["v2", "v2", "v2", "v2"]), LONG_TIMEOUT_MS);
  });

  test("a later call in production stops nothing, and warns about other modules and options", async () => {
    vi.stubEnv("NODE_ENV", "production");
    onTestFinished(() => void vi.unstubAllEnvs());
    const options = { data: await temporaryFolder(), reload: true, logger: new Lines() };
    const db = await start({ ...options, modules: [first] });
    const handled = new Promise(
      (resolve) => void db.queue("mail").work(({ data }) => resolve(data)),
    );

    expect(await start({ ...options, modules: [first] })).toBe(db);
    expect(options.logger.text).not.toMatch(/ignored|other options/);
    await start({ ...options, modules: [second], timeoutMs: 1234 });

    await db.queue("mail").enqueue(await db.use(first).version());
    expect(await handled).toBe("v1");
    expect(options.logger.text).toMatch(/other options[^]*modules of this call are ignored/);
  });

  test("a call after close returns a new client", async () => {
    const options = { data: await temporaryFolder(), reload: true };
    void (await start({ ...options, modules: [first] })).close();

    const db = await start({ ...options, modules: [second] });

    expect(await db.use(second).version()).toBe("v2");
  });
});

describe("ignored modules", () => {
  test("a second call in a process warns, and names the option reload", async () => {
    const [data, logger] = [await temporaryFolder(), new Lines()];
    await start({ data, modules: [first] });

    await start({ data, modules: [second], logger });

    expect(logger.text).toMatch(/modules of this call are ignored .* reload: true/);
  });

  test("another process warns if its file differs, and otherwise only informs", async () => {
    const files = {
      ...FILES,
      "main.js": `
        import { execFileSync } from "node:child_process";
        import { appendFileSync } from "node:fs";
        import { embed } from "quorate";

        if (process.argv[2] === undefined) {
          const db = await embed({ modules: "shop.js" });
          await db.put("key", 1);
          for (const change of ["", "// changed"]) {
            appendFileSync("shop.js", change);
            execFileSync(process.execPath, ["main.js", "second"], { stdio: "inherit" });
          }
          await db.close();
        } else {
          const log = (level) => (text) => console.log(level, text);
          const logger = { info: log("info"), warn: log("warn"), error: log("error") };
          await (await embed({ modules: "shop.js", logger })).close();
        }`,
    };

    expect(await run(files, "main.js")).toMatch(/^info .* are ignored .*\nwarn .* are ignored .*$/);
  });
});
