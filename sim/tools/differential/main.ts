/**
 * `npm run tool -- differential`: applies one log of odd commands on members that differ in everything else, and compares their results and their
 * records byte by byte. Exit code 0: all are equal; 1: they differ, or a member has failed; 2: bad usage.
 */

import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { Command } from "commander";
import { Worker } from "node:worker_threads";
import { messageOf } from "../../../src/raft/errors.ts";
import { parseInteger } from "../../simulator/util/parse-integer.ts";
import { parseOptions } from "../../simulator/util/parse-options.ts";
import { scratchFolder } from "../../simulator/util/scratch.ts";
import type { Habits, Task } from "./member.ts";

const USAGE = `usage: npm run tool -- differential [options]

  --seed N      the seed of the log (1)
  --commands N  the length of the log (2000)
  --every N     number of commands between two comparisons (400)
`;

interface Setup extends Habits {
  readonly place: "process" | "thread";
  readonly stackKb: number;
}

type Options = Pick<Task, "seed" | "commands" | "every">;
type Checksums = Readonly<Record<string, string>>;

/** The first one is the reference. */
const SETUPS: readonly Setup[] = [
  { place: "process", stackKb: 984, maxBatch: 500, isRestless: false },
  { place: "thread", stackKb: 16_384, maxBatch: 1, isRestless: true },
  { place: "process", stackKb: 250, maxBatch: 50, maxChangedBytes: 2 ** 24, isRestless: true },
  { place: "thread", stackKb: 500, maxBatch: 10, maxChangedBytes: 2000, isRestless: true },
];

const PROGRAM = join(import.meta.dirname, "member.js");

process.exitCode = await main(process.argv.slice(2));

async function main(args: readonly string[]): Promise<number> {
  let options: Options;
  try {
    options = optionsFrom(args);
  } catch (error) {
    process.stderr.write(`${messageOf(error)}\n${USAGE}`);
    return 2;
  }
  const { seed, commands, every } = options;
  const folder = scratchFolder("differential");
  let reference: readonly Checksums[] | undefined;
  try {
    for (const [at, setup] of SETUPS.entries()) {
      const found = await run(setup, { ...setup, ...options, folder: join(folder, String(at)) });
      compare((reference ??= found), found, options);
    }
  } catch (error) {
    print(
      `${messageOf(error)}\nRepeat it with: npm run tool -- differential --seed ${seed} --commands ${commands} --every ${every}`,
    );
    return 1;
  }
  const checksum = createHash("sha1").update(JSON.stringify(reference)).digest("hex");
  print(`seed ${seed}, ${commands} commands: all members have the checksum ${checksum}`);
  return 0;
}

/** Runs a member, and returns its checksums. */
async function run(setup: Setup, task: Task): Promise<readonly Checksums[]> {
  const { place, stackKb, maxBatch, maxChangedBytes } = setup;
  const argv = [JSON.stringify(task)];
  const resourceLimits = { stackSizeMb: stackKb / 1024 };
  const member =
    place === "thread"
      ? new Worker(PROGRAM, { argv, resourceLimits, stdout: true })
      : spawn(process.execPath, [`--stack-size=${stackKb}`, PROGRAM, ...argv], {
          stdio: ["ignore", "pipe", "inherit"],
        });
  member.once("error", (error: Error) => process.stderr.write(`${error.stack}\n`));
  const exit = new Promise((resolve) => member.once("exit", resolve));
  const [output, code] = await Promise.all([text(member.stdout), exit]);
  const lines = output.split("\n").slice(0, -1);
  const tables =
    maxChangedBytes === undefined ? "memory" : `LevelDB with ${maxChangedBytes} bytes of changes`;
  print(`${place}, stack of ${stackKb} KiB, batches of up to ${maxBatch}, ${tables}`);
  if (code !== 0)
    throw new Error(`this member has failed after ${lines.length * task.every} commands`);
  return lines.map((line) => JSON.parse(line) as Checksums);
}

/** Throws an error that names the first difference. */
function compare(
  reference: readonly Checksums[],
  found: readonly Checksums[],
  { commands, every }: Options,
): void {
  for (let at = 0; at * every < commands; at += 1) {
    const [left = {}, right = {}] = [reference[at], found[at]];
    const names = Object.keys({ ...left, ...right }).filter((name) => left[name] !== right[name]);
    if (names.length === 0) continue;
    const index = Math.min(commands, (at + 1) * every);
    throw new Error(
      `after ${index} commands, this member differs from the first one in ${names.join(", ")}`,
    );
  }
}

function optionsFrom(args: readonly string[]): Options {
  const command = new Command()
    .option("--seed <n>", "", "1")
    .option("--commands <n>", "", "2000")
    .option("--every <n>", "", "400");
  const values = parseOptions(command, args);
  return {
    seed: parseInteger("seed", values.seed, 0, Number.MAX_SAFE_INTEGER),
    commands: parseInteger("commands", values.commands, 1, 100_000_000),
    every: parseInteger("every", values.every, 1, 10_000),
  };
}

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}
