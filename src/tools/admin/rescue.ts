/** Makes a backup of a cluster without a leader, from the running or stopped member with the most recent log. No member is changed. */

import { chmodSync, constants, cpSync, existsSync, mkdtempSync, readdirSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import type { MemberClient, RemoteStatus } from "../../raft/client/index.ts";
import { isRaftError, messageOf, RaftError, storageFailure } from "../../raft/errors.ts";
import type { CapturedState, StateMachine } from "../../raft/interfaces/state-machine.ts";
import type { Storage, StorageIdentity } from "../../raft/interfaces/storage.ts";
import { idOf } from "../../raft/cluster/peer-addresses.ts";
import {
  backupOfStorage,
  mostRecent,
  mostRecentCopy,
  withLatestLog,
} from "../../raft/node/survivors.ts";
import { readOnlyFolder } from "../../raft/storage/log/file-folder.ts";
import { LogStorage } from "../../raft/storage/log/storage.ts";
import { removeAtExit, rm } from "../../raft/util/folders.ts";
import { randomId, systemRandom } from "../../raft/util/random.ts";
import type { ExtendedMachine } from "../../raft/interfaces/hooks/hooks.ts";
import { hasData as hasStoredData } from "../../replicate/member/data-folder.ts";
import type { RescuedCopy } from "./mend-state.ts";
import { readLog } from "./log.ts";

/** The member whose state is in a backup, and the members that may have a later one. */
export interface RescueSource {
  readonly member: string;
  readonly unreachable: readonly string[];
  /** The members that have refused, for example because they are in quarantine, and the entries and records that were unreadable, each with its reason. */
  readonly refused: readonly string[];
}

/** A backup from a survivor. It can lack the last acknowledged writes, and can have writes that were never committed. */
export interface Rescued extends CapturedState {
  readonly source: RescueSource;
}

/** The data folder of a stopped member, or a storage of your own with the names that it was opened with. */
export type StoppedMember =
  string | (Omit<StorageIdentity, "newStorageId"> & { readonly storage: Storage });

/** Options for `rescueStopped`. */
export interface RescueOptions<Member> {
  /** The ids of all other members, or `"all"` if the given data are older copies. */
  readonly lost: readonly string[] | "all";
  /**
   * Creates the state machine of the chosen member. Only needed if it is durable. A database changes its files when it opens them, so give
   * it `copyOf(path)`, a temporary copy of the folder with its files. A relative `path` begins at the member's data folder, if it has one.
   * If you use `withClients`, return its `stateMachine`: otherwise the backup is unusable.
   */
  readonly stateMachineOf?: (
    copyOf: (path: string) => string,
    stateMachine: string,
    member: Member,
  ) => StateMachine | undefined;
}

/** Number of attempts to reach a member through another one. */
const RELAY_ATTEMPTS = 3;

/** A member that has answered, and a client that reaches it. */
interface Survivor extends RemoteStatus {
  readonly client: MemberClient;
  /** The member's backup, if an earlier attempt got one that ends before the member's log does. */
  readonly partial?: CapturedState;
}

/**
 * Passes a backup from stopped members to `save`, which must read it before it resolves. Rejects like `Storage.open`, and with
 * `RAFT_CHANGE_UNSAFE` if the members belong to different clusters or the state is lost. If `lost` is a list, it also rejects if the members
 * can still elect a leader, or if a member is in neither list. `members` must not be empty.
 */
export async function rescueStopped<Member extends StoppedMember, Value>(
  members: readonly Member[],
  { lost, stateMachineOf }: RescueOptions<Member>,
  save: (backup: Rescued) => Promise<Value>,
): Promise<Value> {
  const opened: { close(): Promise<void> }[] = [];
  try {
    const survivors = [];
    for (const member of members) {
      const { storage, ...identity } = await storageOf(member);
      const found = await storage
        .open({ ...identity, newStorageId: randomId(systemRandom) })
        .catch((cause: unknown) => {
          if (typeof member !== "string" || !isRaftError(cause, "RAFT_CORRUPT")) throw cause;
          const advice = `leave out this folder${lost === "all" ? "" : ", and declare its member lost"}`;
          const text = `${member}: ${cause.message}. To do without the writes that only it has, ${advice}`;
          throw new RaftError("RAFT_CORRUPT", text, { cause });
        });
      opened.push(storage);
      const id = idOf(identity.name, found.storageId);
      survivors.push({ ...identity, ...found, id, member, storage });
    }
    const best = lost === "all" ? mostRecentCopy(survivors) : mostRecent(survivors, lost);
    const copies = survivors.map((survivor) => {
      const { member, stateMachine } = survivor;
      const paths = new Map<string, string>();
      const copyOf = (path: string): string => {
        const original = resolve(typeof member === "string" ? member : "", path);
        if (!paths.has(original)) paths.set(original, temporaryCopy(original, opened));
        return paths.get(original) as string;
      };
      return { ...survivor, paths, create: () => stateMachineOf?.(copyOf, stateMachine, member) };
    });
    const newest = copies[survivors.indexOf(best)] as RescuedCopy;
    const { flushed, refused } = await openState(newest, copies);
    if (flushed?.machine.durable) opened.unshift(flushed.machine.durable);
    const captured = await backupOfStorage(best.storage, best.state, best.stateMachine, flushed);
    const unreachable = lost === "all" ? [] : lost;
    return await save({
      ...captured,
      source: { member: best.name, unreachable, refused },
    });
  } finally {
    for (const each of opened) await each.close();
  }
}

/**
 * Starts a backup from running members. `clients` has a client for each address to ask. Rejects with `RAFT_WRONG_CLUSTER` if they lead to
 * several clusters, and with `RAFT_CONNECTION_LOST` if no member has a state.
 */
export async function rescueRunning(clients: ReadonlyMap<string, MemberClient>): Promise<Rescued> {
  const problems: string[] = [];
  const answers = await answersAt(clients, problems);
  const survivors = answers.filter(hasData);
  const refused: string[] = [];
  for (let left = survivors; left.length > 0;) {
    const best = withLatestLog(left, ({ terms = [], ...end }) => ({
      ...end,
      terms,
    }));
    const { id, client, members, lastIndex, partial } = best;
    left = left.filter((each) => each.id !== id);
    try {
      // A voter counts as unreachable unless its data has answered: an empty instance with its name has another disk. For a learner, any answer
      // counts, because a leader keeps adding empty instances as learners until it notices that it has lost its majority.
      const unreachable = members
        .filter((each) => !has(each.learner ? answers : survivors, each.id))
        .map((each) => each.id);
      const captured = partial ?? (await client.backup(id, { withoutLeader: true }));
      const { index } = captured;
      if (index >= lastIndex) return { ...captured, source: { member: id, unreachable, refused } };
      refused.push(
        `the entries ${index + 1} to ${lastIndex} of ${id}: it cannot read them from its disk`,
      );
      // Another member may have more than the readable part.
      left = [{ ...best, lastIndex: index, partial: captured }, ...left];
    } catch (error) {
      if (!isRaftError(error) || error.code === "RAFT_FORBIDDEN") throw error;
      refused.push(`${id}: ${error.message}`);
    }
  }
  const text = `no member has a state for a backup: ${[...refused, ...problems].join("; ")}`;
  throw new RaftError("RAFT_CONNECTION_LOST", text);
}

/** Opens a copy of the durable state, if the backup needs one. `refused` describes the records that damage has destroyed. */
async function openState(best: RescuedCopy, all: readonly RescuedCopy[]) {
  let machine: ExtendedMachine | undefined = best.create();
  const files = machine?.raftHooks?.files;
  const { compacted, snapshot } = best.state;
  const hasAll = compacted.index === 0 || (files && (await best.storage.readChunk(snapshot.id, 0)));
  const minIndex = hasAll || (await files?.find(snapshot.id)) ? 0 : compacted.index;
  const mending = files && (await import("./mend-state.ts"));
  const { copy, lost = [] } = (await mending?.mendState(best, all, minIndex)) ?? {};
  if (copy !== undefined) machine = copy.create();
  // If records are lost but the log is complete, do without the durable state: the log can rebuild it.
  if (machine?.durable === undefined || (lost.length > 0 && hasAll)) return { refused: [] };
  const index = await machine.durable.open((copy ?? best).storageId).catch((cause: unknown) => {
    if (lost.length === 0) throw cause;
    const text = `the state is unusable without ${lost.join("; ")}. Use an older backup`;
    throw new RaftError("RAFT_CHANGE_UNSAFE", text, { cause });
  });
  return { flushed: { machine, index }, refused: lost };
}

/** Copies `path` if it exists. The copy is deleted when `opened` is closed, or when the process exits. */
function temporaryCopy(path: string, opened: { close(): Promise<void> }[]): string {
  try {
    const folder = mkdtempSync(join(tmpdir(), "quorate-"));
    const [copy, remove] = [join(folder, basename(path)), () => removeAtExit(folder)];
    process.once("exit", remove);
    const close = () => rm(folder, { recursive: true, force: true });
    opened.push({ close: () => close().then(() => void process.off("exit", remove)) });
    const options = { recursive: true, dereference: true, mode: constants.COPYFILE_FICLONE };
    try {
      if (existsSync(path)) cpSync(path, copy, options);
    } finally {
      // The copy of a write-protected folder could be neither opened nor deleted.
      for (const name of readdirSync(folder, { recursive: true, encoding: "utf8" }))
        chmodSync(join(folder, name), 0o700);
    }
    return copy;
  } catch (error) {
    throw storageFailure(error, `cannot copy the state to ${tmpdir()}, which TMPDIR can change`);
  }
}

async function storageOf(member: StoppedMember): Promise<Exclude<StoppedMember, string>> {
  if (typeof member !== "string") return member;
  const hasLog = hasStoredData(member) && existsSync(join(member, "log"));
  const log = hasLog ? await readLog(member, { limit: 1 }) : undefined;
  if (log === undefined || (log.id === "" && log.damage.length === 0))
    throw new RaftError("RAFT_CHANGE_UNSAFE", `${member} contains no data of a member`);
  const { clusterName, id: name, stateMachine } = log;
  const storage = new LogStorage(readOnlyFolder(member), { segmentBytes: 0 });
  return { clusterName, name, stateMachine, storage };
}

/** Returns the instances that answer. Adds a line to `problems` for each address that leads to no data. */
async function answersAt(
  clients: ReadonlyMap<string, MemberClient>,
  problems: string[],
): Promise<readonly Survivor[]> {
  const asking = [...clients].map(([address, client]) =>
    ask(client).catch((error: unknown) => {
      problems.push(`${address}: ${messageOf(error)}`);
      return [];
    }),
  );
  const direct = (await Promise.all(asking)).flat();
  const full = direct.filter(hasData);
  for (const each of direct)
    if (!hasData(each)) problems.push(`${each.address}: ${each.id} has no data`);
  // Ask the missing members through those that have answered. The addresses in the log may be stale, or unreachable from here.
  const relaying = full.flatMap(({ client, members }) =>
    members.filter(({ id }) => !has(full, id)).map(({ id }) => askThrough(client, id)),
  );
  const all = [...direct, ...(await Promise.all(relaying)).flat()];
  const other = all.filter(hasData).find(({ clusterUid }) => clusterUid !== full[0]?.clusterUid);
  if (other !== undefined) {
    const text = `${full[0]?.address} and ${other.address} belong to different clusters: name the members of one in --endpoints`;
    throw new RaftError("RAFT_WRONG_CLUSTER", text);
  }
  return all;
}

async function ask(client: MemberClient, id?: string): Promise<Survivor> {
  return { ...(await client.status(id)), client };
}

function hasData({ clusterUid }: Survivor): boolean {
  return clusterUid !== "";
}

/** Asks a member through another one. That one waits only a second for the connection, so a busy member gets several chances. */
async function askThrough(client: MemberClient, id: string): Promise<readonly Survivor[]> {
  for (let attempt = 0; attempt < RELAY_ATTEMPTS; attempt += 1) {
    const survivor = await ask(client, id).catch(() => undefined);
    if (survivor !== undefined) return [survivor];
  }
  return [];
}

function has(survivors: readonly Survivor[], name: string): boolean {
  return survivors.some(({ id }) => id === name);
}
