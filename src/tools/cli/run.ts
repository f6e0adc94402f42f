/** Selects and runs a command. Only the selected command's module is loaded, so that small commands start fast. */

import { Command, type CommanderError, type CommandUnknownOpts } from "commander";
import { version } from "../../raft/util/environment.ts";
import { describeFailure, Exit, exitCodeOf, UsageError } from "./failures.ts";
import { counted, printError } from "./terminal.ts";

/** Adds the description, the operands, the options and the action to a command. */
type Declare = (command: Command) => void;

export const COMMANDS: Readonly<
  Record<string, readonly [summary: string, () => Promise<Declare>]>
> = {
  start: [
    "run a cluster on this host, with a dashboard",
    async () => (await import("./commands/start.ts")).start,
  ],
  playground: [
    "write a page on which you can watch and disturb Raft in a browser",
    async () => (await import("./commands/playground.ts")).playground,
  ],
  node: [
    "run one member, for a cluster of several hosts",
    async () => (await import("./commands/node.ts")).node,
  ],
  secret: [
    "create a secret for a cluster",
    async () => (await import("./commands/secret.ts")).secret,
  ],
  token: [
    "derive the credential of an application from the secret",
    async () => (await import("./commands/secret.ts")).token,
  ],
  dashboard: [
    "show a running cluster in the browser",
    async () => (await import("./commands/dashboard.ts")).dashboard,
  ],
  http: [
    "serve the store over HTTP and JSON, for programs in any language",
    async () => (await import("./commands/http.ts")).http,
  ],
  status: [
    "show the leader and the state of each member",
    async () => (await import("./commands/status.ts")).status,
  ],
  bootstrap: [
    "create a new cluster, empty or from a backup",
    async () => (await import("./commands/bootstrap.ts")).bootstrap,
  ],
  members: [
    "list, add, remove and replace the members of a running cluster",
    async () => (await import("./commands/members.ts")).members,
  ],
  release: [
    "show the releases and migrations of your service, and check new code",
    async () => (await import("./commands/release.ts")).release,
  ],
  tables: [
    "show the rows and bytes of each table, index and queue",
    async () => (await import("./commands/tables.ts")).tables,
  ],
  kv: [
    "read and write keys: get, put, delete, cas, range, watch",
    async () => (await import("./commands/kv.ts")).kv,
  ],
  locks: [
    "show who holds locks and who waits for them",
    async () => (await import("./commands/locks.ts")).locks,
  ],
  jobs: [
    "show and pause queues, and handle their jobs and dead letters",
    async () => (await import("./commands/jobs.ts")).jobs,
  ],
  schedules: [
    "show the schedules of jobs and their next occurrences",
    async () => (await import("./commands/jobs.ts")).schedules,
  ],
  "two-phase": [
    "show transactions across databases that are decided, but not finished",
    async () => (await import("./commands/two-phase.ts")).twoPhase,
  ],
  verify: [
    "check that all members have the same state",
    async () => (await import("./commands/verify.ts")).verify,
  ],
  repair: [
    "replace a member's wrong state with a copy from the others",
    async () => (await import("./commands/verify.ts")).repair,
  ],
  state: [
    "print the state of replicate, or a part of it, from a cluster or a backup",
    async () => (await import("./commands/state.ts")).state,
  ],
  log: [
    "show the log of a stopped member, and check it for damage",
    async () => (await import("./commands/log.ts")).log,
  ],
  report: [
    "write a file for a bug report, without keys and values",
    async () => (await import("./commands/status.ts")).report,
  ],
  backup: [
    "save a cluster to a file, recover what is left of a lost one, or check such a file",
    async () => (await import("./commands/backup.ts")).backup,
  ],
  export: [
    "write keys, jobs and schedules as JSON Lines",
    async () => (await import("./commands/export.ts")).exportData,
  ],
  import: [
    "read an export into a running cluster",
    async () => (await import("./commands/export.ts")).importData,
  ],
};

/** The summaries of the programs in the folders next to `src`. Each reads `process.argv`, has its own help, and sets the exit code. */
export const PROGRAMS: Readonly<Record<string, string>> = {
  sim: "test quorate in simulated clusters with random faults",
  bench: "measure writes, reads and failover, on this host or in a running cluster",
};

/** The commands under each heading of the help. */
const GROUPS: Readonly<Record<string, string>> = {
  "Try Raft:": "start playground sim bench",
  "Operate a cluster:":
    "secret token bootstrap status dashboard members verify repair backup state log report",
  "Use the store:": "node http kv tables locks jobs schedules two-phase release export import",
};

const EPILOGUE = `
"quorate help COMMAND" shows all options of a command.

Exit codes:
  0  success
  1  failure, with an error code on standard error, or a negative result, such
     as a key that does not exist
  2  invalid arguments
  3  "quorate members" has timed out, and its change continues
  4  the member that "quorate node" runs was removed, or its data is a copy: do
     not restart it`;

/** Runs a command and prints its error if it fails. Resolves with the exit code. */
export async function runAndReport(args: readonly string[]): Promise<number> {
  try {
    return await run(args);
  } catch (error) {
    printError(describeFailure(error));
    const code = exitCodeOf(error);
    const [name = ""] = args;
    const page = (error instanceof UsageError && error.command) || name;
    const help = Object.hasOwn(COMMANDS, name) ? `quorate help ${page}` : "quorate --help";
    if (code === 2) printError(`Try "${help}".`);
    return code;
  }
}

/** Resolves with the exit code. Rejects with `UsageError` for invalid arguments, and with other errors if the command fails. */
export async function run(given: readonly string[]): Promise<number> {
  const [first, ...rest] = given;
  // The help command of commander shows neither the page of an action, nor an error for an unknown command.
  const args =
    first === "help" ? [...rest.filter((word) => !word.startsWith("-")), "--help"] : given;
  if (Object.hasOwn(PROGRAMS, args[0] ?? "")) return runProgram(args);
  const program = new Command("quorate")
    .description("Raft consensus for Node: run, inspect and test a cluster and its store.")
    .version(version(), "-v, --version", "print the version")
    // Otherwise `quorate kv put KEY -v` would print the version and succeed.
    .enablePositionalOptions()
    .addHelpText("after", EPILOGUE);
  for (const [heading, names] of Object.entries(GROUPS))
    for (const name of names.split(" ")) {
      const [summary = "", load] = COMMANDS[name] ?? [PROGRAMS[name]];
      const command = new Command(name).summary(summary).helpGroup(heading);
      if (name === args[0]) (await load?.())?.(command);
      program.addCommand(command);
    }
  configure(program, []);
  if (args[0]?.startsWith("-") === false && !Object.hasOwn(COMMANDS, args[0]))
    throw new UsageError(unknown(program, args[0]));
  try {
    await program.parseAsync(args, { from: "user" });
    return 0;
  } catch (error) {
    if (error instanceof Exit) return error.code;
    throw error;
  }
}

/** Runs one of `PROGRAMS` in this process, so that it gets each signal only once. */
async function runProgram([name, ...args]: readonly string[]): Promise<number> {
  process.argv = [...process.argv.slice(0, 2), ...args];
  await import(new URL(`../../../${name}/main.js`, import.meta.url).href);
  return Number(process.exitCode ?? 0);
}

/** Sets how a command and its actions show help and report invalid arguments. `path` has the names after `quorate`. */
function configure(command: CommandUnknownOpts, path: readonly string[]): void {
  const name = path.join(" ");
  command
    .helpCommand(false)
    .helpOption("-h, --help", "show this page")
    .configureHelp({
      showGlobalOptions: true,
      visibleGlobalOptions: ({ parent }) => (path.length > 1 ? [...(parent?.options ?? [])] : []),
      // Line breaks in the source code do not fit the width of the terminal.
      commandDescription: (each) => each.description().replaceAll(/(?<!\n)\n(?!\n)/g, " "),
    })
    .configureOutput({ outputError: () => undefined })
    .exitOverride((error) => {
      // The version or a help page was printed, perhaps because the command or the action is missing.
      if (/^commander\.(help|version)/.test(error.code)) throw new Exit(error.exitCode && 2);
      throw new UsageError(problemOf(command, name, error), name);
    });
  for (const action of command.commands) configure(action, [...path, action.name()]);
}

/** Returns the message for a usage error. Adds what was expected, which commander's own messages leave out. */
function problemOf(command: CommandUnknownOpts, name: string, error: CommanderError): string {
  const { args, commands, registeredArguments: operands } = command;
  if (!/^commander\.(unknownCommand|missingArgument|excessArguments)$/.test(error.code))
    // The value of an unknown option such as --secret=... must not appear in a log.
    return error.message.replace(/^error: /, "").replace(/^(unknown option '[^=']*)=.*'/, "$1'");
  if (commands.length > 0 && operands.length === 0) return unknown(command, args[0]);
  const expected = operands.map((operand) => {
    const text = `${operand.name()}${operand.variadic ? " ..." : ""}`;
    return operand.required ? text : `[${text}]`;
  });
  const got = counted(args.length, "argument");
  return `${name} takes ${expected.join(" ") || "no arguments"}, got ${got}`;
}

function unknown(command: CommandUnknownOpts, given: string | undefined): string {
  const names = command.commands.map((each) => each.name()).join(", ");
  return command.parent === null
    ? `unknown command ${JSON.stringify(given)}: the commands are ${names}`
    : `unknown action ${JSON.stringify(given)}: the actions of ${command.name()} are ${names}`;
}
