/**
 * `npm run tool -- explore`: explores all states that a few servers can reach within bounds. Exit code 0: no property was
 * violated; 1: a property was violated, and the output shows the shortest path to it; 2: bad usage.
 */

import { Command } from "commander";
import { messageOf } from "../../../src/raft/errors.ts";
import { parseInteger } from "../../simulator/util/parse-integer.ts";
import { parseOptions } from "../../simulator/util/parse-options.ts";
import { explore, type Exploration } from "./explore.ts";
import { exploreBootstrap } from "./bootstrap.ts";
import { storyOf } from "./story.ts";
import type { Setup } from "./beginning.ts";

const USAGE = `usage: npm run tool -- explore [options]

  --nodes N        number of nodes, 2 to 4 (3)
  --timeouts N     election timeouts of all nodes together (2)
  --heartbeats N   heartbeats of leaders, each with the check of CheckQuorum (0)
  --proposals N    commands (0)
  --crashes N      crashes, each with a restart (1)
  --wipes N        lost disks; the cluster does not admit the new ones (0)
  --slow-writes N  moves whose writes are not durable at once (0)
  --snapshots N    snapshots (0)
  --transfers N    requested transfers of the leadership (0)
  --change OLD-NEW begin with a change of the voters: 123-124 replaces n3 by n4
  --cancels N      cancellations of that change (0)
  --pre-vote       with PreVote, so that an election takes another round
  --check-quorum   with CheckQuorum, so that leaders refuse candidates. With both
                   options, a follower may be told at any time that its leader is gone
  --eager          leave out moves that only delay others, such as the flow control
                   of leaders: far fewer states, but not with --check-quorum
  --max-states N   stop after this many states (5000000)
  --seconds N      stop after this time (3600)
  --json           print one JSON object

To explore how a cluster is bootstrapped instead of a running one:

  --bootstrap LISTS the list of each member, one letter per name: abc,abc,abc.
                    ab/abc is a member that may have the other list after a crash
  --discover        the lists are requests of "quorate bootstrap", which may race,
                    with any number of crashes: abc,abc/bcd,abc/bcd,bcd
  --crashes N       crashes, each with a restart (1)
  --wipes N         lost disks (0)
  --attempts N      bootstrap records that one member may make (2)
  --max-states N    stop after this many states (5000000)
`;

interface Options {
  readonly setup: Setup;
  /** Maximum number of states to explore. */
  readonly states: number;
  readonly seconds: number;
  readonly json: boolean;
}

process.exitCode = main(process.argv.slice(2));

function main(args: readonly string[]): number {
  if (args.includes("--help")) {
    process.stdout.write(USAGE);
    return 0;
  }
  let options: Options;
  try {
    if (args.includes("--bootstrap")) return mainOfBootstrap(args);
    options = optionsFrom(args);
  } catch (error) {
    process.stderr.write(`${messageOf(error)}\nTry "npm run tool -- explore --help".\n`);
    return 2;
  }
  const begin = performance.now();
  const elapsed = (): number => (performance.now() - begin) / 1000;
  const result = explore(options.setup, ({ states, depth }) => {
    if (process.stderr.isTTY) process.stderr.write(`\r${states} states, ${depth} moves deep `);
    return states < options.states && elapsed() < options.seconds;
  });
  const seconds = elapsed();
  if (options.json) process.stdout.write(`${JSON.stringify(summaryOf(result, seconds))}\n`);
  else process.stdout.write(`${textOf(options.setup, result, seconds)}\n`);
  return result.found === undefined ? 0 : 1;
}

function mainOfBootstrap(args: readonly string[]): number {
  const command = new Command()
    .option("--discover", "", false)
    .option("--bootstrap <lists>", "", "")
    .option("--crashes <n>", "", "1")
    .option("--wipes <n>", "", "0")
    .option("--attempts <n>", "", "2")
    .option("--max-states <n>", "", "5000000");
  const values = parseOptions(command, args);
  if (!/^[a-h]+(\/[a-h]+)*(,[a-h]+(\/[a-h]+)*){0,7}$/.test(values.bootstrap))
    throw new TypeError(`--bootstrap must be lists such as abc,abc,abc, not ${values.bootstrap}`);
  const setup = {
    lists: values.bootstrap.split(",").map((lists) => lists.split("/")),
    crashes: parseBound("crashes", values.crashes),
    wipes: parseBound("wipes", values.wipes),
    attempts: parseBound("attempts", values.attempts),
    discover: values.discover,
  };
  const maxStates = parseInteger("max-states", values.maxStates, 1, 16_000_000);
  const { states, isWhole, bootstrapped, found } = exploreBootstrap(setup, maxStates);
  const lines = [
    ...(found?.moves ?? []).map((move, at) => `${String(at + 1).padStart(4)}  ${move}`),
    `states    ${states}: ${isWhole ? "all within these bounds" : "not all were explored"}`,
    `cluster   all members belong to a cluster in ${bootstrapped} of them`,
    `verdict   ${found === undefined ? "no property is violated" : `${found.violation.property}: ${found.violation.message}`}`,
  ];
  process.stdout.write(`${lines.join("\n")}\n`);
  return found === undefined ? 0 : 1;
}

function optionsFrom(args: readonly string[]): Options {
  const command = new Command()
    .option("--nodes <n>", "", "3")
    .option("--timeouts <n>", "", "2")
    .option("--heartbeats <n>", "", "0")
    .option("--proposals <n>", "", "0")
    .option("--crashes <n>", "", "1")
    .option("--wipes <n>", "", "0")
    .option("--slow-writes <n>", "", "0")
    .option("--snapshots <n>", "", "0")
    .option("--transfers <n>", "", "0")
    .option("--change <change>")
    .option("--cancels <n>", "", "0")
    .option("--pre-vote", "", false)
    .option("--check-quorum", "", false)
    .option("--eager", "", false)
    .option("--max-states <n>", "", "5000000")
    .option("--seconds <n>", "", "3600")
    .option("--json", "", false);
  const values = parseOptions(command, args);
  if (values.eager && values.checkQuorum)
    throw new RangeError("--eager cannot be used with --check-quorum");
  return {
    setup: {
      nodes: parseInteger("nodes", values.nodes, 2, 4),
      budget: {
        timeouts: parseBound("timeouts", values.timeouts),
        heartbeats: parseBound("heartbeats", values.heartbeats),
        proposals: parseBound("proposals", values.proposals),
        crashes: parseBound("crashes", values.crashes),
        wipes: parseBound("wipes", values.wipes),
        slowWrites: parseBound("slow-writes", values.slowWrites),
        snapshots: parseBound("snapshots", values.snapshots),
        transfers: parseBound("transfers", values.transfers),
        cancels: parseBound("cancels", values.cancels),
      },
      change: values.change === undefined ? undefined : parseChange(values.change),
      options: { preVote: values.preVote, checkQuorum: values.checkQuorum },
      isEager: values.eager,
    },
    states: parseInteger("max-states", values.maxStates, 1, 16_000_000),
    seconds: parseInteger("seconds", values.seconds, 1, 86_400),
    json: values.json,
  };
}

function parseBound(name: string, text: string): number {
  return parseInteger(name, text, 0, 9);
}

function parseChange(text: string): Setup["change"] {
  const [, before, after] = /^(1[2-4]*)-([1-4]+)$/.exec(text) ?? [];
  if (before === undefined || after === undefined)
    throw new RangeError(`--change must be like 123-124 and begin with n1, got ${text}`);
  return { before: slotsOf(before), after: slotsOf(after) };
}

function slotsOf(digits: string): readonly number[] {
  return digits.split("").map((digit) => Number(digit) - 1);
}

function summaryOf({ found, ...rest }: Exploration, seconds: number): unknown {
  const violation = found && { property: found.violation.property, text: found.violation.message };
  return { ...rest, violation, seconds };
}

function textOf(setup: Setup, result: Exploration, seconds: number): string {
  const { states, depth, isWhole, servers, messages, found } = result;
  const end = isWhole ? "all within these bounds" : "not all were explored";
  return [
    ...(found === undefined ? [] : [storyOf(setup, found), ""]),
    `states    ${states}, up to ${depth} moves from the beginning${found === undefined ? `: ${end}` : ""}`,
    `servers   ${servers} different states of a server, ${messages} different messages`,
    `time      ${seconds.toFixed(1)} s`,
    ...(found === undefined ? ["verdict   no property is violated"] : []),
  ].join("\n");
}
