/** Helpers for the commands that write or read backups. */

import { lookup } from "node:dns";
import { createReadStream, createWriteStream, existsSync, mkdtempSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { pipeline } from "node:stream/promises";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { MemberClient, TcpClientLink, type CapturedState } from "../../raft/client/index.ts";
import { isRaftError, RaftError, storageFailure } from "../../raft/errors.ts";
import { formatAddress, parseAddress } from "../../raft/util/address.ts";
import { removeAtExit, rm } from "../../raft/util/folders.ts";
import { onAbort } from "../../raft/util/scope.ts";
import { STORE_NAME } from "../../index.ts";
import { STATE } from "../../replicate/member/data-folder.ts";
import { storeIn } from "../../store/embed/member.ts";
import {
  describeBackup,
  encodeBackup,
  readBackup,
  rescueRunning,
  rescueStopped,
  restoreBackup,
  writeBackup,
  type RescueSource,
} from "../admin/index.ts";
import { clientSettings, type ClientFlags } from "./arguments.ts";
import { describeFailure, Exit, UsageError } from "./failures.ts";
import { printError, showProgress, withStop, writeAll } from "./terminal.ts";

/** The file name that stands for the standard input or output. */
export const STANDARD = "-";

/** A client for each address to ask. */
type Clients = ReadonlyMap<string, MemberClient>;

type CaptureFlags = ClientFlags & { readonly withoutLeader?: true };

/** A backup that was written. */
export interface Saved extends Pick<CapturedState, "stateMachine" | "clusterUid" | "index"> {
  readonly createdAt: number;
  readonly bytes: number;
  /** Only for a backup from survivors. */
  readonly source: RescueSource | undefined;
}

/**
 * Writes the state of a cluster to a file or to the standard output. Replaces an existing file only if `force` is set. Calls `makeRoom` before
 * it writes.
 */
export function saveState(
  flags: CaptureFlags,
  path: string,
  force = false,
  makeRoom?: (clusterUid: string) => Promise<void>,
): Promise<Saved> {
  return withCapture(flags, path, async (captured) => {
    await makeRoom?.(captured.clusterUid);
    return await write(captured, path, force);
  });
}

/** Calls `use` with the state of a cluster, which a member sends while `use` reads it. `path` is the place to which `use` writes. */
export async function withCapture<Value>(
  flags: CaptureFlags,
  path: string,
  use: (captured: CapturedState) => Promise<Value>,
): Promise<Value> {
  const { endpoints, timeoutMs, credentials } = clientSettings(flags);
  const clients: MemberClient[] = [];
  const clientAt = (address: string): MemberClient => {
    const link = new TcpClientLink(credentials);
    const client = MemberClient.connect(address, { timeoutMs, link });
    clients.push(client);
    return client;
  };
  const close = () => Promise.all(clients.map((client) => client.close()));
  return await withStop(async (stop) => {
    // On Ctrl-C, close the clients: the backup then fails, and deletes its incomplete file. With a pipe, exit, because the write may block forever.
    onAbort(stop, () => (path === STANDARD ? process.exit(1) : void close()));
    try {
      const reach = (addresses: readonly string[]): Clients => {
        stop.throwIfAborted();
        return new Map(addresses.map((address) => [address, clientAt(address)]));
      };
      const given = reach(endpoints);
      const others = async () => reach(await addressesBehind(endpoints, timeoutMs));
      const captured = flags.withoutLeader
        ? await rescueRunning(new Map([...(await others()), ...given]))
        : await captureAt([() => given, others]);
      return await use(captured);
    } catch (error) {
      if (!stop.aborted) throw error;
      printError("The backup was interrupted.");
      throw new Exit(1);
    } finally {
      await close();
    }
  });
}

/** Like `saveState`, but reads the data folders of stopped members. */
export function saveFolders(
  folders: readonly string[],
  lost: readonly string[] | "all",
  path: string,
  force = false,
): Promise<Saved> {
  return withStop((stop) => {
    onAbort(stop, () => process.exit(130));
    return rescueStopped(folders, { lost, stateMachineOf }, (state) => write(state, path, force));
  });
}

function stateMachineOf(copyOf: (path: string) => string, name: string) {
  return name === STORE_NAME ? storeIn(dirname(copyOf(STATE))).stateMachine : undefined;
}

async function write(
  captured: CapturedState & Partial<Pick<Saved, "source">>,
  path: string,
  force: boolean,
): Promise<Saved> {
  const backup = { ...captured, chunks: withProgress(captured.chunks), createdAt: Date.now() };
  const bytes = await (path === STANDARD
    ? writeAll(encodeBackup(backup))
    : writeBackup(path, backup, { force }));
  const { stateMachine, clusterUid, index, createdAt, source } = backup;
  return { stateMachine, clusterUid, index, createdAt, bytes, source };
}

/** Like `withInput`. If a backup of the store has log entries, passes a copy in which they are applied, so that all its records show. */
export function withBackup<Value>(
  file: string,
  use: (path: string) => Promise<Value>,
): Promise<Value> {
  return withInput(file, async (path) => {
    const { logBytes, ...description } = await describeBackup(path);
    if (!logBytes || description.stateMachine !== STORE_NAME) return await use(path);
    return await withTemporaryFile(async (copy) => {
      const { stateMachine: store } = storeIn(dirname(copy));
      await store.durable?.open("backup");
      try {
        await restoreBackup(store, await readBackup(path), (await readBackup(path)).chunks);
        await writeBackup(copy, { ...description, chunks: store.snapshot() });
      } finally {
        await store.durable?.close();
      }
      return await use(copy);
    });
  });
}

/**
 * Calls `use` with the path of the input. Copies the standard input or a pipe to a temporary file first, because commands read their input
 * more than once.
 */
export function withInput<Value>(
  path: string,
  use: (path: string) => Promise<Value>,
): Promise<Value> {
  if (path !== STANDARD && !(existsSync(path) && statSync(path).isFIFO())) return use(path);
  if (path === STANDARD && process.stdin.isTTY)
    throw new UsageError("the standard input must be a file or a pipe");
  return withTemporaryFile(async (copy) => {
    const input = path === STANDARD ? process.stdin : createReadStream(path);
    await pipeline(input, createWriteStream(copy)).catch((error: unknown) => {
      throw storageFailure(error, `cannot copy the input to ${copy}`);
    });
    const source = path === STANDARD ? "the standard input" : path;
    const name = `(${statSync(copy).size} bytes from ${source})`;
    return await use(copy).catch((error: unknown) => {
      // Name the input instead of the temporary copy. Its size helps to notice a failed download.
      if (isRaftError(error)) error.message = error.message.replaceAll(copy, () => name);
      throw error;
    });
  });
}

/** Calls `use` with the path of a temporary file. The file holds user data, so it is deleted afterwards, even after Ctrl-C. */
export async function withTemporaryFile<Value>(
  use: (path: string) => Promise<Value>,
): Promise<Value> {
  let folder: string;
  try {
    folder = mkdtempSync(join(tmpdir(), "quorate-"));
  } catch (error) {
    throw storageFailure(
      error,
      "cannot create a temporary file, so set TMPDIR (TEMP on Windows) to a folder with room",
    );
  }
  const remove = (): void => removeAtExit(folder);
  process.once("exit", remove);
  try {
    return await withStop((stop) => {
      onAbort(stop, () => process.exit(130));
      return use(join(folder, "data"));
    });
  } finally {
    await rm(folder, { recursive: true, force: true });
    process.off("exit", remove);
  }
}

/** Returns the addresses of those endpoints that stand for several, such as the name in the option `discover`. Never rejects. */
async function addressesBehind(endpoints: readonly string[], timeoutMs: number): Promise<string[]> {
  const lists = endpoints.map(async (endpoint) => {
    const { host, port } = parseAddress(endpoint);
    const late = delay(timeoutMs, [], { ref: false });
    const found = await Promise.race([promisify(lookup)(host, { all: true }), late]);
    return found.length > 1
      ? found.map(({ address }) => formatAddress({ host: address, port }))
      : [];
  });
  return (await Promise.all(lists.map((list) => list.catch(() => [])))).flat();
}

/** Asks one address after the other until a member starts a backup. */
async function captureAt(
  groups: readonly (() => Clients | Promise<Clients>)[],
): Promise<CapturedState> {
  const failures: RaftError[] = [];
  for (const group of groups)
    for (const [endpoint, member] of await group()) {
      try {
        return await member.backup();
      } catch (error) {
        if (!isRaftError(error) || error.code === "RAFT_FORBIDDEN") throw error;
        failures.push(new RaftError(error.code, `${endpoint}: ${error.message}`, { cause: error }));
      }
    }
  const isLeaderless = failures.some(({ code }) => code === "RAFT_NOT_LEADER");
  const hint = isLeaderless
    ? '. If the majority is lost, run "quorate backup --without-leader"'
    : "";
  const text = `no member can make a backup now: ${failures.map(describeFailure).join("; ")}${hint}`;
  throw new RaftError(failures[0]?.code ?? "RAFT_CONNECTION_LOST", text);
}

/** Passes on the chunks, and shows their total size in a terminal. */
export async function* withProgress(
  chunks: AsyncIterable<Uint8Array>,
  verb: "received" | "sent" = "received",
): AsyncGenerator<Uint8Array> {
  let bytes = 0;
  for await (const chunk of chunks) {
    showProgress(`${((bytes += chunk.length) / 2 ** 20).toFixed(1)} MiB ${verb}`);
    yield chunk;
  }
  showProgress("");
}
