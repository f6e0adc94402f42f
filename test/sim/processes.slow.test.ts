/** Tests of the built programs in processes of their own, without the test framework. */

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { dirname, extname, join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { runSchedule } from "../../sim/simulator/store/run.ts";
import { generate } from "../../sim/simulator/profiles/generate.ts";
import { PROGRAM, temporaryFolder } from "../tools/cli/support.ts";
import { installedCopy } from "../package/bundles.ts";

const run = promisify(execFile);
const built = (file: string): string =>
  fileURLToPath(new URL(`../../dist/sim/${file}`, import.meta.url));

async function evaluate(script: string): Promise<unknown> {
  const { stdout } = await run(process.execPath, ["--input-type=module", "-e", script]);
  return JSON.parse(stdout);
}

/** Prints the leaks of a run, and those of a part of it with a real timer. */
const LEAKS = `
  import { generate } from ${JSON.stringify(built("simulator/profiles/generate.js"))};
  import { guardAgainstLeaks } from ${JSON.stringify(built("simulator/engine/leak-guard.js"))};
  import { runSchedule } from ${JSON.stringify(built("simulator/store/run.js"))};
  const schedule = generate(7, { durationMs: 2000 });
  const leaksOf = async (liveness, onEvent) => {
    const guard = guardAgainstLeaks();
    await runSchedule({ ...schedule, liveness }, { enter: guard.enter, onEvent });
    guard.stop();
    return [...guard.leaks];
  };
  const clean = await leaksOf(true, undefined);
  const leaking = await leaksOf(false, ({ type }) => {
    if (type === "commit") setTimeout(() => undefined, 1);
  });
  console.log(JSON.stringify({ clean, leaking }));`;

test("the same seeds give the same hashes in this process and in two workers of quorate sim", async () => {
  const seeds = [46, 47];
  const options = "--seed 46 --runs 2 --seconds 1 --nodes 3 --rate 5 --workers 2 --json";
  const { stdout } = await run(process.execPath, [PROGRAM, "sim", ...options.split(" ")]);
  const lines = stdout.trim().split("\n");
  const results = lines.map((line) => JSON.parse(line) as { seed?: number; hash?: string });
  for (const seed of seeds) {
    const { hash } = await runSchedule(
      generate(seed, { durationMs: 1000, nodes: 3, operationsPerSecond: 5 }),
    );
    const command = `npx quorate sim --seed ${seed} --profile default --seconds 1 --nodes 3 --rate 5`;
    expect(results).toContainEqual(expect.objectContaining({ seed, hash, command }));
  }
});

test("quorate sim shrinks a violation, writes below the current folder, and prints a command that replays it", async () => {
  // In this copy of the package, a single member counts as a majority.
  const program = await installedCopy();
  // The name of a bundle depends on the sizes of its modules.
  const core = join(dirname(program), "../../core");
  for (const path of (await readdir(core)).map((name) => join(core, name)))
    await writeFile(path, (await readFile(path, "utf8")).replace("Math.floor(count / 2) + 1", "1"));
  const cwd = await temporaryFolder();
  const sim = (args: string) =>
    run(process.execPath, [program, "sim", ...args.split(" ")], { cwd }).catch(
      (error: unknown) => error,
    ) as Promise<{ readonly code?: number; readonly stdout: string }>;

  const found = await sim("--profile raft --seed 1 --nodes 3 --seconds 1 --shrink 1");
  const [, args = "", hash] =
    /replay: +npx quorate sim (--schedule \S+) +\((hash \w+)/.exec(found.stdout) ?? [];
  const replayed = await sim(`${args} --shrink 0`);

  expect([found.code, replayed.code]).toEqual([1, 1]);
  expect(replayed.stdout).toContain(hash);
  expect(found.stdout).not.toMatch(/npm run|test\/sim/);
  const files = await readdir(join(cwd, "sim-failures"));
  expect(files.map((name) => extname(name)).toSorted()).toEqual([".html", ".json"]);
  // The other commands of quorate write private files.
  await writeFile(join(cwd, "ordinary"), "");
  const { mode } = await stat(join(cwd, "ordinary"));
  for (const name of files) expect((await stat(join(cwd, "sim-failures", name))).mode).toBe(mode);
});

test("Ctrl-C ends a batch of runs, which prints its summary, also if npm repeats the signal", async () => {
  const options = "--runs 100000 --seconds 1 --nodes 1 --workers 1 --json";
  const args = [built("main.js"), ...options.split(" ")];
  const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "ignore"] });
  const exit = once(child, "exit");
  const lines: string[] = [];
  for await (const line of createInterface(child.stdout)) {
    lines.push(line);
    if (lines.length > 1) continue;
    // The repeated signal can come at any moment, also when the program has nothing left to do.
    const until = performance.now() + 200;
    child.kill("SIGINT");
    const timer = setInterval(
      () => (performance.now() < until ? child.kill("SIGINT") : clearInterval(timer)),
      1,
    );
  }
  const summary = JSON.parse(lines.at(-1) ?? "") as { seeds: number; verdict: string };
  expect(summary).toMatchObject({ seeds: lines.length - 1, verdict: "ok" });
  expect(await exit).toEqual([130, null]);
});

test("--time ends a run that is not finished, and a batch without a finished run fails", async () => {
  const args = [
    built("main.js"),
    ..."--time 1 --seconds 3600 --runs 1 --out".split(" "),
    "my runs",
  ];

  await expect(run(process.execPath, args)).rejects.toMatchObject({
    code: 1,
    stdout: expect.stringMatching(
      /not count: 1\n.*shows nothing.*--profile default --seconds 3600 --out .my runs. --time 10\n/s,
    ),
  });
});

test("quorate sim --bug shows the change, the story of its violation, and that the bug is the cause", async () => {
  const { stdout } = await run(process.execPath, [PROGRAM, "sim", "--bug", "acknowledge-early"]);

  expect(stdout).toMatch(
    /\+ send\(state, message\);.*store-before-send is violated:.*the same run passes/s,
  );
});

test("a run uses no real timers, immediates, files or random bytes, and the leak guard reports a real timer", async () => {
  expect(await evaluate(LEAKS)).toEqual({
    clean: [],
    leaking: expect.arrayContaining(["Timeout"]),
  });
});

test("promises settle and unhandled rejections are reported before the next event runs", async () => {
  const settled = `
    import { Scheduler } from ${JSON.stringify(built("simulator/engine/scheduler.js"))};
    const seen = [];
    const scheduler = new Scheduler({ onStep: () => seen.push("end " + scheduler.steps) });
    process.on("unhandledRejection", () => seen.push("unhandled in " + scheduler.steps));
    scheduler.after(1, 1, undefined, async () => {
      for (let n = 0; n < 1000; n += 1) await undefined;
      seen.push("settled in " + scheduler.steps);
      void Promise.reject(new Error("not handled"));
    });
    scheduler.after(2, 1, undefined, () => undefined);
    await scheduler.run(10);
    console.log(JSON.stringify(seen));`;
  expect(await evaluate(settled)).toEqual(["settled in 1", "unhandled in 1", "end 1", "end 2"]);
});

test("a wrong option ends a program with exit code 2, what is expected, and a hint at --help", async () => {
  const nowhere = "/nonexistent/folder/file";
  const wrong: readonly (readonly [file: string, args: string, sentence: string])[] = [
    ["main.js", `--seed 1 --report ${nowhere}`, "--report cannot be written: ENOENT"],
    [
      "tools/model-checker/main.js",
      "--nodes 5",
      "--nodes must be a whole number from 2 to 4, not 5",
    ],
    [
      "tools/model-checker/main.js",
      "--crashes some",
      "--crashes must be a whole number from 0 to 9, not some",
    ],
    ["tools/mutants/main.js", "--only Q", "there is no mutant Q"],
    ["../bench/main.js", `--quick --report ${nowhere}`, "--report cannot be written: ENOENT"],
  ];
  for (const [file, args, sentence] of wrong) {
    const failure = await run(process.execPath, [built(file), ...args.split(" ")]).catch(
      (error: unknown) => error,
    );
    expect(failure).toMatchObject({ code: 2, stdout: "" });
    const { stderr } = failure as { readonly stderr: string };
    expect(stderr).toContain(sentence);
    expect(stderr).toMatch(/\nTry "npm run ((sim|mutants|bench) --|tool -- explore) --help"\.\n$/);
    expect(stderr.trimEnd().split("\n")).toHaveLength(2);
  }
});

const explored = async (...args: string[]): Promise<string> =>
  (await run(process.execPath, [built("tools/model-checker/main.js"), "--nodes", "2", ...args]))
    .stdout;

test("explore prints the number of states, and whether all were explored", async () => {
  expect(await explored("--timeouts", "1")).toMatch(
    /^states    \d+, up to \d+ moves from the beginning: all within these bounds\nservers .*\ntime .*\nverdict   no property is violated\n$/,
  );
  expect(await explored("--timeouts", "6", "--max-states", "1")).toMatch(
    /: not all were explored\n/,
  );
});

test("a single run prints the path of its report, and that it used one thread", async () => {
  const page = join(await temporaryFolder(), "run.html");
  const args = ["--seed", "20", "--seconds", "1", "--workers", "2", "--report", page];
  const { stdout } = await run(process.execPath, [built("main.js"), ...args]);
  expect(stdout).toContain(" on one thread\n");
  expect(stdout).toContain(`report    ${page}\n`);
  expect(await readFile(page, "utf8")).toContain("</html>");
  await rm(dirname(page), { recursive: true });
});

test("a full disk ends a single run with a message instead of a stack", async () => {
  const args = ["--seed", "20", "--seconds", "1", "--report", "/dev/full"];
  const failure = await run(process.execPath, [built("main.js"), ...args]).catch(
    (error: unknown) => error,
  );
  expect(failure).toMatchObject({
    code: 2,
    stdout: expect.stringContaining("all properties held"),
    stderr: "/dev/full cannot be written: ENOSPC: no space left on device, write\n",
  });
});

test("--help prints the usage of the simulator, the mutants and the benchmark", async () => {
  for (const file of ["main.js", "tools/mutants/main.js", "../bench/main.js"]) {
    const { stdout } = await run(process.execPath, [built(file), "--help"]);
    expect(stdout).toMatch(/npm run (sim|mutants|bench) -- \[options\]/);
  }
});
