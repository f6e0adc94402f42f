/** Tests of the validation of the options of `npm run sim`. */

import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { optionsFrom } from "../../../../sim/simulator/batch/command-line.ts";
import { generate } from "../../../../sim/simulator/profiles/generate.ts";
import { PROFILES } from "../../../../sim/simulator/schedule/schedule.ts";
import { workersFor } from "../../../../sim/simulator/util/parse-integer.ts";

let folder = "";

beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), "quorate-sim-"));
});
afterAll(() => rmSync(folder, { recursive: true }));

function file(name: string, text: string): string {
  const path = join(folder, name);
  writeFileSync(path, text);
  return path;
}

function withCall(part: object): object {
  const calm = generate(3, { profile: "calm" });
  return { ...calm, operations: [{ ...calm.operations[0], ...part }] };
}

function refusalOf(args: readonly string[]): string {
  try {
    optionsFrom(args);
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
  return "no error";
}

describe("npm run sim refuses numbers that are out of range or not in decimal digits:", () => {
  test.each([
    [["--runs", "0"], "--runs must be a whole number from 1 to 10000000, not 0"],
    [["--seed", "1e3"], /--seed must be a whole number from 0 to \d+, not 1e3/],
    [["--seed", "0x10"], /--seed must be .* not 0x10/],
    [["--seed", ""], /--seed must be .* not an empty text/],
    [["--seed", " "], /--seed must be /],
    [["--seed=-1"], /--seed must be .* not -1/],
    [
      ["--seed", "9007199254740991", "--runs", "2"],
      /--seed must be a whole number from 0 to 9007199254740990/,
    ],
    [["--workers", "99"], "--workers must be a whole number from 1 to 64, not 99"],
    [["--nodes", "8"], "--nodes must be a whole number from 1 to 7, not 8"],
    [["--seconds", "2.5"], "--seconds must be a whole number from 1 to 3600, not 2.5"],
    [["--rate", "0"], "--rate must be a whole number from 1 to 1000, not 0"],
    [["--shard", "0/4"], '--shard must be I/N with I from 1 to N, not "0/4"'],
    [["--shard", "5/4"], 'not "5/4"'],
    [["--shard", "2"], 'not "2"'],
    [["--shard", "1/2/3"], 'not "1/2/3"'],
    [["--shard", ""], 'not ""'],
    [["--seed", "9", "--shard", "1/2"], "needs a seed for each shard, but --runs is 1"],
  ])("%j", (args, text) => {
    expect(refusalOf(args)).toMatch(text);
  });
});

test.each([1, 3, 7, 10])(
  "%i shards together run each seed once, and have almost the same size",
  (count) => {
    const shards = Array.from({ length: count }, (_, at) =>
      optionsFrom(`--seed 5 --runs 10 --shard ${at + 1}/${count}`.split(" ")),
    );

    const seeds = shards.flatMap(({ seed, runs }) =>
      Array.from({ length: runs }, (_, n) => seed + n),
    );
    expect(seeds).toEqual([5, 6, 7, 8, 9, 10, 11, 12, 13, 14]);
    expect(shards.filter(({ runs }) => Math.abs(runs - 10 / count) >= 1)).toEqual([]);
  },
);

test("the default number of workers is at most 64, even with more processors", () => {
  expect([2, 64, 96].map(workersFor)).toEqual([2, 64, 64]);
});

test.each([
  ["", { time: 60, profiles: expect.arrayContaining(["default", "members", "platform"]) }],
  ["--time 5 --seed 9 --profile raft", { time: 5, seed: 9, runs: 10_000_000, profiles: ["raft"] }],
  ["--runs 20", { time: undefined, runs: 20, profiles: ["default"] }],
  [
    "--runs 20 --profile mixed",
    { time: undefined, runs: 20, profiles: expect.arrayContaining(["raft", "definitions"]) },
  ],
  ["--seed 9", { time: undefined, runs: 1, profiles: ["default"] }],
])("the options %j choose the time and the profiles", (args, options) => {
  expect(optionsFrom(args.match(/\S+/g) ?? [])).toMatchObject(options);
});

test("an unknown option is refused", () => {
  expect(refusalOf(["--nonsense"])).toContain("unknown option '--nonsense'");
  expect(refusalOf(["--secret=hidden"])).not.toContain("hidden");
});

test("an option is not taken as the value of another one", () => {
  expect(refusalOf(["--report", "--json"])).toContain("option '--report' needs a value");
});

test("an unknown profile is refused with the list of profiles", () => {
  expect(refusalOf(["--profile", "calmm"])).toMatch(
    /--profile must be one of default, calm, .*, not "calmm"/,
  );
  expect(refusalOf(["--profile", ""])).toMatch(/not ""$/);
});

describe("--schedule", () => {
  test("--schedule cannot be combined with options that the schedule defines", () => {
    const path = file("right.json", JSON.stringify(generate(3, { nodes: 3, profile: "calm" })));
    expect(optionsFrom(["--schedule", path])).toMatchObject({ schedule: path, runs: 1 });
    expect(refusalOf(["--schedule", path, "--seed", "5", "--nodes", "3"])).toBe(
      "--schedule already defines the whole run: remove --seed and --nodes",
    );
  });

  test.each([
    ["text", "not JSON", "cannot be read: "],
    ["null", "null", "is not a valid schedule: seed must be of type number, not undefined"],
    [
      "missing fields",
      JSON.stringify({ faults: [], operations: [] }),
      "is not a valid schedule: seed must be of type number, not undefined",
    ],
    [
      "a number instead of an array",
      JSON.stringify({ ...generate(3, { profile: "calm" }), clocks: 5 }),
      "is not a valid schedule: clocks must be of type array, not number",
    ],
    [
      "a segment without room for records",
      JSON.stringify({ ...generate(3), disk: { ...generate(3).disk, segmentBytes: 4096 } }),
      "is not a valid schedule: disk.segmentBytes must be at least 8192",
    ],
    [
      "more than 7 nodes",
      JSON.stringify({ ...generate(3, { profile: "calm" }), nodes: 8 }),
      "is not a valid schedule: nodes must be a whole number from 1 to 7, not 8",
    ],
    [
      "a disk without latencies",
      JSON.stringify({ ...generate(3, { profile: "calm" }), disk: {} }),
      "is not a valid schedule: disk.readMinUs must be of type number, not undefined",
    ],
    [
      "an operation without a time",
      JSON.stringify({ ...generate(3, { profile: "calm" }), operations: [{ id: 1 }] }),
      "is not a valid schedule: operations[0].atMs must be of type number, not undefined",
    ],
    [
      "an operation of an unknown type",
      JSON.stringify(withCall({ type: "swap" })),
      "is not a valid schedule: operations[0].type must be one of get, put, ",
    ],
    [
      "a fault without a time",
      JSON.stringify({ ...generate(3, { profile: "calm" }), faults: [{ id: 0, when: {} }] }),
      "is not a valid schedule: faults[0].when.type must be of type string, not undefined",
    ],
    [
      "a fault without an action",
      JSON.stringify({
        ...generate(3, { profile: "calm" }),
        faults: [{ id: 0, when: { type: "at", atMs: 5 } }],
      }),
      "is not a valid schedule: faults[0].action must be of type object, not undefined",
    ],
  ])("a schedule file with %s is refused with the reason", (_, text, refusal) => {
    const path = file("wrong.json", text);
    expect(refusalOf(["--schedule", path])).toContain(`--schedule ${path} ${refusal}`);
  });

  test("generated schedules of all profiles are accepted", () => {
    for (const profile of PROFILES)
      for (let seed = 1; seed <= 12; seed += 1) {
        const path = file("made.json", JSON.stringify(generate(seed, { profile })));
        expect(refusalOf(["--schedule", path])).toBe("no error");
      }
  });

  test("a missing schedule file is refused", () => {
    expect(refusalOf(["--schedule", join(folder, "nope.json")])).toContain(
      "nope.json cannot be read: ENOENT",
    );
  });
});

describe("output files", () => {
  test("a report of several runs is refused", () => {
    expect(refusalOf(["--report", "a.html"])).toBe(
      "--report and --history need a single run: use --seed without --runs",
    );
  });

  test.each([
    ["--history", "/nonexistent/folder/file", "--history cannot be written: ENOENT"],
    ["--history", "-", '--history must be the name of a file, not "-"'],
    ["--report", "", '--report must be the name of a file, not ""'],
    ["--report", join(process.execPath, "a.html"), "--report cannot be written: "],
    ["--out", "", '--out must be the name of a folder, not ""'],
    [
      "--out",
      join(process.execPath, "failures"),
      `--out cannot be a folder: ${process.execPath} is a file`,
    ],
  ])("%s %j is refused", (option, name, text) => {
    expect(refusalOf(["--seed", "1", option, name])).toContain(text);
  });

  test("the check of --report leaves no empty file, and keeps an existing one", () => {
    writeFileSync(join(folder, "old"), "text");

    optionsFrom(["--seed", "1", "--report", join(folder, "new"), "--history", join(folder, "old")]);

    expect(existsSync(join(folder, "new"))).toBe(false);
    expect(readFileSync(join(folder, "old"), "utf8")).toBe("text");
  });

  test("the same file for the report and the history is refused", () => {
    const path = join(folder, "both");
    expect(refusalOf(["--seed", "1", "--report", path, "--history", path])).toBe(
      `--report and --history must be different files, not both ${path}`,
    );
  });
});
