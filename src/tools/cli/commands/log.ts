/** `quorate log`: shows the log of a stopped member, and checks it for damage. */

import type { Command } from "commander";
import { readLog, verifyLog } from "../../admin/index.ts";
import type { Damage, DescribedEntry, LogContent, LogVerdict } from "../../admin/index.ts";
import type { RaftError } from "../../../raft/errors.ts";
import { integerOption } from "../arguments.ts";
import { hasData } from "../../../replicate/member/data-folder.ts";
import { describeFailure, Exit, UsageError } from "../failures.ts";
import { counted, print, printError, table, tableWithHeadings } from "../terminal.ts";

/** Maximum length of the description of an entry. */
const MAX_LENGTH = 160;

interface LogFlags {
  readonly from?: number;
  readonly limit: number;
  readonly verify?: true;
  readonly json?: true;
}

export function log(command: Command): void {
  command
    .description(
      `Prints the term, the vote, the members, the snapshot and the last entries in the data folder of a stopped member. Commands
of the key-value store are decoded, and those of a definition are counted by name. Nothing in the folder is changed. If the log is damaged, everything that is intact is printed,
and the exit code is 1.`,
    )
    .argument("<DIR>", "data folder of the member")
    .addOption(
      integerOption(
        "--from <INDEX>",
        "first entry to print (default: so that the last entry is printed)",
        { min: 1 },
      ),
    )
    .addOption(
      integerOption("--limit <N>", "maximum number of entries", { min: 1, max: 1e6 }).default(20),
    )
    .option(
      "--verify",
      "print no entries, but check all checksums of the log and the snapshot, and say what is damaged and what to do",
    )
    .option("--json", "print JSON, without shortening long commands")
    .action(show);
}

async function show(path: string, { from, limit, ...flags }: LogFlags): Promise<void> {
  if (!hasData(path)) throw new UsageError(`${path} contains no data of a member`);

  if (flags.verify) return showVerdict(await verifyLog(path), flags.json);
  const content = await readLog(path, { from, limit });
  if (flags.json) print(JSON.stringify(content, (_, value: unknown) => value ?? null));
  else print([...headOf(content), "", rowsOf(content.entries)].join("\n"));
  if (content.damage.length === 0) return;
  printError(`The log is damaged: quorate log ${path} --verify`);
  throw new Exit(1);
}

function headOf(content: LogContent): readonly string[] {
  const { id, clusterName, stateMachine, currentTerm, votedFor, members } = content;
  const { firstIndex, lastIndex, commitIndex, snapshotIndex } = content;
  const range = lastIndex < firstIndex ? "none" : `${firstIndex} to ${lastIndex}`;
  return table([
    ["member", `${id} of the cluster ${JSON.stringify(clusterName)}`],
    ["state machine", stateMachine ?? "unknown"],
    [
      "term",
      `${currentTerm}, ${votedFor === undefined ? "without a vote" : `voted for ${votedFor}`}`,
    ],
    ["members", members.length === 0 ? "none yet" : members.join(", ")],
    ["snapshot", snapshotIndex === 0 ? "none" : `up to entry ${snapshotIndex}`],
    ["entries", `${range}, known to be committed up to ${commitIndex}`],
  ]).split("\n");
}

function rowsOf(entries: readonly DescribedEntry[]): string {
  const rows = entries.map((entry) => [String(entry.index), String(entry.term), lineOf(entry)]);
  return tableWithHeadings(["INDEX", "TERM", "ENTRY"], rows);
}

function showVerdict({ id, records, chunks, damage, failure }: LogVerdict, isJson = false): void {
  const isIntact = damage.length === 0 && failure === undefined;
  if (isJson) {
    const startFailure = failure === undefined ? null : describeFailure(failure);
    print(JSON.stringify({ id, isIntact, records, damage, startFailure }));
  } else if (isIntact) {
    const parts = counted(chunks, "chunk");
    print(`All checksums are correct: ${records} records, ${parts} of the snapshot.`);
  } else print([...damage.map(placeOf), ...adviceFor(id, failure)].join("\n"));
  if (!isIntact) throw new Exit(1);
}

function placeOf({ file, position, text }: Damage): string {
  return `${file}, byte ${position}: ${text}`;
}

/** Says what the damage means for the operator. */
function adviceFor(name: string, failure: RaftError | undefined): readonly string[] {
  const member = name === "" ? "The member" : name;
  const effect =
    failure === undefined
      ? `${member} can start, but stops with RAFT_CORRUPT when it needs the damaged data.`
      : `${member} cannot start: ${describeFailure(failure)}`;
  return [
    "",
    effect,
    "The data cannot be repaired. If a majority of the members still works, nothing is lost: delete this folder, start the",
    `member again, and run "quorate members replace ${name || "ID"}". Otherwise, see "quorate help backup".`,
  ];
}

/** Returns one line, which is shortened if it is long. */
function lineOf({ type, content }: DescribedEntry): string {
  const fields = Object.entries(content).map(([name, value]) => `${name}=${JSON.stringify(value)}`);
  const line = [type, ...fields].join(" ");
  return line.length > MAX_LENGTH
    ? `${line.slice(0, MAX_LENGTH)}... (${line.length} characters)`
    : line;
}
