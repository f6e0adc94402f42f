/** Reads and checks the log of a stopped member, without changing anything. */

import { isUtf8 } from "node:buffer";
import { nameOf } from "../../core/bootstrap.ts";
import { has, membersOf } from "../../core/membership.ts";
import type { Configuration, Entry } from "../../core/types.ts";
import { storageFailure, type RaftError } from "../../raft/errors.ts";
import { decodeCommand, FORMAT_VERSION, STORE_NAME } from "../../store/protocol/commands.ts";
import { decodeSessionCommand } from "../../raft/codec/sessions.ts";
import { summaryOfRun } from "../../replicate/definition/run-summary.ts";
import { LogInspection, type Damage } from "../../raft/storage/log/inspection.ts";
import { readOnlyFolder } from "../../raft/storage/log/file-folder.ts";
import { isObject } from "../../raft/util/objects.ts";

/** Selects entries of a log. */
export interface LogRange {
  /** Index of the first entry. By default, the range covers the last `limit` entries of the log. */
  readonly from?: number | undefined;
  /** Maximum number of entries. */
  readonly limit: number;
}

/** The result of `readLog`: the state that the member would start with, and the selected log entries. */
export interface LogContent {
  readonly id: string;
  readonly clusterName: string;
  readonly stateMachine: string;
  readonly currentTerm: number;
  readonly votedFor: string | undefined;
  /** The last entry that is known to be committed. Later ones can be committed, too. */
  readonly commitIndex: number;
  /** The members of the cluster, as strings such as `n1=host:port`. */
  readonly members: readonly string[];
  /** The last entry in the snapshot, or 0. */
  readonly snapshotIndex: number;
  readonly firstIndex: number;
  readonly lastIndex: number;
  /** The damaged parts of the log. If there are any, the other fields do not reflect the damaged records. */
  readonly damage: readonly Damage[];
  readonly entries: readonly DescribedEntry[];
}

/** An entry as plain data. Bytes are objects with the property `hex`. */
export interface DescribedEntry {
  readonly index: number;
  readonly term: number;
  /** Says what the entry is, for example `put` or `configuration`. */
  readonly type: string;
  /** The other fields of the command, or the content of the entry. */
  readonly content: Readonly<Record<string, unknown>>;
}

/** The result of `verifyLog`. The data is intact if there is no damage and no failure. */
export interface LogVerdict {
  readonly id: string;
  /** Number of intact records of the log. */
  readonly records: number;
  /** Number of chunks of the snapshot. */
  readonly chunks: number;
  readonly damage: readonly Damage[];
  /** The error that prevents the member from starting, if any. */
  readonly failure: RaftError | undefined;
}

/**
 * Reads the stored state and a range of log entries from the folder of a `fileStorage`, leaving out damaged records. Commands of the
 * key-value store are decoded, and those of a definition are counted by name. Rejects with `RAFT_DATA_IN_USE` while the member runs, with `RAFT_FORMAT_VERSION` if another version has
 * written the log, and with `RAFT_STORAGE_FAILED` if this process may not read it.
 */
export function readLog(path: string, { from, limit }: LogRange): Promise<LogContent> {
  return inspect(path, async (found) => {
    const entries = await found.entries(
      from ?? Math.max(1, found.state.lastIndex - limit + 1),
      limit,
    );
    const described = entries.map((entry) => describeEntry(entry, found.header.stateMachine));
    return { ...summaryOf(found), entries: described };
  });
}

/** Checks all checksums of the log and the snapshot. Rejects like `readLog`. */
export function verifyLog(path: string): Promise<LogVerdict> {
  return inspect(path, async (found) => {
    const failure = await found.verify();
    const { header, records, state, damage } = found;
    return { id: header.name, records, chunks: state.snapshot.chunks, damage, failure };
  });
}

async function inspect<Result>(
  path: string,
  work: (found: LogInspection) => Promise<Result>,
): Promise<Result> {
  using folder = readOnlyFolder(path);
  try {
    await folder.open();
    const found = new LogInspection(folder);
    await found.read();
    return await work(found);
  } catch (error) {
    throw storageFailure(error, `cannot read the log in ${path}`);
  }
}

function summaryOf({ header, state, damage }: LogInspection): Omit<LogContent, "entries"> {
  const { hardState, snapshot, compacted, lastIndex, configurations } = state;
  const { configuration } = configurations.at(-1) ?? snapshot.meta.configuration;
  const { votedFor, currentTerm, commitIndex } = hardState;
  return {
    id: header.name,
    clusterName: header.clusterName,
    stateMachine: header.stateMachine,
    currentTerm,
    votedFor: votedFor === undefined ? undefined : nameOf(votedFor),
    commitIndex,
    members: namesIn(configuration),
    snapshotIndex: snapshot.meta.lastIncluded.index,
    firstIndex: compacted.index + 1,
    lastIndex,
    damage,
  };
}

/**
 * Converts an entry to plain data. Decodes a store command only if `stateMachine` is the store, because the commands of other state
 * machines can look the same.
 */
function describeEntry(entry: Entry, stateMachine: string): DescribedEntry {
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

/** Returns the members with their addresses. Members without a vote are marked. */
function namesIn(configuration: Configuration): readonly string[] {
  const voters = [...configuration.voters, ...configuration.votersOutgoing];
  return membersOf(configuration).map(
    ({ id, address }) => `${nameOf(id)}=${address}${has(voters, id) ? "" : " (does not vote)"}`,
  );
}

/** Describes a payload: a store command, another client command, or bytes that were proposed without `withClients`. */
function describeCommand(
  payload: Uint8Array,
  isStore: boolean,
): Pick<DescribedEntry, "type" | "content"> {
  const session = decodeSessionCommand(payload);
  if (session?.type === "open") return { type: "open-session", content: {} };
  if (session?.type === "close")
    return { type: "close-session", content: { session: session.sessionId } };
  const bytes = session?.payload ?? payload;
  const command = isStore ? decodeCommand(bytes, FORMAT_VERSION) : undefined;
  if (command === undefined)
    return { type: "command", content: { ...summaryOfRun(bytes), bytes: plain(bytes) } };
  const { type, ...fields } = command;
  return { type, content: plain(fields) as DescribedEntry["content"] };
}

/** Converts bytes to text if they are text, and otherwise to hexadecimal digits. Leaves out properties that are `undefined`. */
function plain(value: unknown): unknown {
  if (value instanceof Uint8Array) {
    const bytes = Buffer.from(value);
    return isUtf8(bytes) && !bytes.some((byte) => byte < 32 && byte !== 0x0a && byte !== 0x09)
      ? bytes.toString()
      : { hex: bytes.toString("hex") };
  }
  if (Array.isArray(value)) return value.map(plain);
  if (!isObject(value)) return value;
  const fields = Object.entries(value).filter(([, field]) => field !== undefined);
  return Object.fromEntries(fields.map(([name, field]) => [name, plain(field)]));
}
