/** `quorate log`: shows the log of a stopped member, and checks it for damage. */

import { isUtf8 } from "node:buffer";
import { styleText } from "node:util";
import type { Command } from "commander";
import { nameOf } from "../../core/founding.ts";
import { has, membersOf } from "../../core/membership.ts";
import type { Configuration, Entry } from "../../core/types.ts";
import type { RaftError } from "../../errors.ts";
import { inspectCommand, STORE_NAME } from "../../kv/index.ts";
import { decodeSessionCommand } from "../../protocol/session-command.ts";
import { LogInspection } from "../../storage/log/inspection.ts";
import type { Damage } from "../../storage/log/inspection.ts";
import { readOnlyFolder } from "../../storage/log/file-folder.ts";
import { isObject } from "../../util/check-options.ts";
import { integerOption } from "../arguments.ts";
import { assertNotHalfReplaced, hasData } from "../data-folder/data-folder.ts";
import { describeFailure, Exit, UsageError } from "../failures.ts";
import { print, table } from "../terminal.ts";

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
of the key-value store are decoded. Nothing in the folder is changed. If the log is damaged, everything that is intact is printed,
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
  assertNotHalfReplaced(path);

  const folder = readOnlyFolder(path);
  await folder.open();
  try {
    const found = new LogInspection(folder);
    await found.read();
    if (flags.verify) return await verify(found, flags.json);
    const { lastIndex } = found.state;
    const entries = await found.entries(from ?? Math.max(1, lastIndex - limit + 1), limit);
    const described = entries.map((entry) => describeEntry(entry, found.header.stateMachine));
    if (flags.json) print(JSON.stringify({ ...summaryOf(found), entries: described }));
    else print([...headOf(found), "", ...rowsOf(described)].join("\n"));
    if (found.damage.length === 0) return;
    process.stderr.write(`The log is damaged: quorate log ${path} --verify\n`);
    throw new Exit(1);
  } finally {
    await folder.close();
  }
}

/** Returns what a start of the member would know, as plain data. */
function summaryOf({ header, state, damage }: LogInspection) {
  const { hardState, snapshot, compacted, lastIndex, configurations } = state;
  const { configuration } = configurations.at(-1) ?? snapshot.meta.configuration;
  const { votedFor, currentTerm, commitIndex } = hardState;
  return {
    id: header.name,
    clusterId: header.clusterId,
    stateMachine: header.stateMachine ?? null,
    currentTerm,
    votedFor: votedFor === undefined ? null : nameOf(votedFor),
    commitIndex,
    members: namesIn(configuration),
    snapshotIndex: snapshot.meta.lastIncluded.index,
    firstIndex: compacted.index + 1,
    lastIndex,
    damage,
  };
}

function headOf(found: LogInspection): readonly string[] {
  const { id, clusterId, stateMachine, currentTerm, votedFor, members, ...indexes } =
    summaryOf(found);
  const { firstIndex, lastIndex, commitIndex, snapshotIndex } = indexes;
  const range = lastIndex < firstIndex ? "none" : `${firstIndex} to ${lastIndex}`;
  return table([
    ["member", `${id} of the cluster ${JSON.stringify(clusterId)}`],
    ["state machine", stateMachine ?? "unknown"],
    ["term", `${currentTerm}, ${votedFor === null ? "without a vote" : `voted for ${votedFor}`}`],
    ["members", members.length === 0 ? "none yet" : members.join(", ")],
    ["snapshot", snapshotIndex === 0 ? "none" : `up to entry ${snapshotIndex}`],
    ["entries", `${range}, known to be committed up to ${commitIndex}`],
  ]).split("\n");
}

function rowsOf(entries: readonly DescribedEntry[]): readonly string[] {
  const rows = entries.map((entry) => [String(entry.index), String(entry.term), lineOf(entry)]);
  const [headings = "", ...lines] = table([["INDEX", "TERM", "ENTRY"], ...rows]).split("\n");
  return [styleText("bold", headings), ...lines];
}

async function verify(found: LogInspection, isJson = false): Promise<void> {
  const failure = await found.verify();
  const { damage, records, header } = found;
  const isIntact = damage.length === 0 && failure === undefined;
  if (isJson) {
    const startFailure = failure === undefined ? null : describeFailure(failure);
    print(JSON.stringify({ id: header.name, isIntact, records, damage, startFailure }));
  } else if (isIntact) {
    const { chunks } = found.state.snapshot;
    const parts = chunks === 1 ? "1 chunk" : `${chunks} chunks`;
    print(`All checksums are correct: ${records} records, ${parts} of the snapshot.`);
  } else print([...damage.map(placeOf), ...adviceFor(header.name, failure)].join("\n"));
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
    `member again, and run "quorate members replace ${name || "NAME"}". Otherwise, see "quorate help recover".`,
  ];
}

// Describes the entries of a log for people. Commands of the key-value store are decoded.

/** Maximum length of the description of an entry. */
const MAX_LENGTH = 160;

/** An entry as plain data. Bytes are objects with the property `hex`. */
export interface DescribedEntry {
  readonly index: number;
  readonly term: number;
  /** Says what the entry is, for example `put` or `configuration`. */
  readonly type: string;
  /** The other fields of the command, or the content of the entry. */
  readonly content: Readonly<Record<string, unknown>>;
}

/** `stateMachine` is the name in the log. The command of another state machine can look like one of the store. */
export function describeEntry(entry: Entry, stateMachine: string = STORE_NAME): DescribedEntry {
  const { index, term, kind } = entry;
  switch (kind) {
    case "no-op":
      return { index, term, type: "no-op", content: {} };
    case "configuration":
      return { index, term, type: kind, content: { members: namesIn(entry.configuration) } };
    case "command":
      return { index, term, ...describeCommand(entry.payload, stateMachine === STORE_NAME) };
  }
}

/** Returns one line, which is shortened if it is long. */
export function lineOf({ type, content }: DescribedEntry): string {
  const fields = Object.entries(content).map(([name, value]) => `${name}=${JSON.stringify(value)}`);
  const line = [type, ...fields].join(" ");
  return line.length > MAX_LENGTH
    ? `${line.slice(0, MAX_LENGTH)}... (${line.length} characters)`
    : line;
}

/** Returns the members with their addresses. Members without a vote are marked. */
export function namesIn(configuration: Configuration): readonly string[] {
  const voters = [...configuration.voters, ...configuration.votersOutgoing];
  return membersOf(configuration).map(
    ({ id, address }) => `${nameOf(id)}=${address}${has(voters, id) ? "" : " (does not vote)"}`,
  );
}

/** The payload is a command of the store, another command of a client, or has been proposed without `withClients`. */
function describeCommand(
  payload: Uint8Array,
  isStore: boolean,
): Pick<DescribedEntry, "type" | "content"> {
  const session = decodeSessionCommand(payload);
  if (session?.type === "open") return { type: "open-session", content: {} };
  if (session?.type === "close")
    return { type: "close-session", content: { session: session.sessionId } };
  const bytes = session?.payload ?? payload;
  const command = isStore ? inspectCommand(bytes) : undefined;
  if (command === undefined) return { type: "command", content: { bytes: plain(bytes) } };
  const { type, ...fields } = command;
  return { type, content: plain(fields) as DescribedEntry["content"] };
}

/** Converts bytes to text if they are text, and otherwise to hexadecimal digits. Leaves out properties that are `undefined`. */
function plain(value: unknown): unknown {
  if (value instanceof Uint8Array) {
    const bytes = Buffer.from(value);
    return isUtf8(bytes) && !bytes.some((byte) => byte < 32)
      ? bytes.toString()
      : { hex: bytes.toString("hex") };
  }
  if (Array.isArray(value)) return value.map(plain);
  if (!isObject(value)) return value;
  const fields = Object.entries(value).filter(([, field]) => field !== undefined);
  return Object.fromEntries(fields.map(([name, field]) => [name, plain(field)]));
}
