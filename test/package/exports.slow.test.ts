/** Tests that programs with strict compiler settings can use everything that the package exports. */

import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, test } from "vitest";

const root = fileURLToPath(new URL("../..", import.meta.url));

/**
 * Its exports have no type annotations, so the compiler must be able to name the types of the library in the
 * declarations.
 */
const PROGRAM = `
import { decodeMessage, fileStorage, jsonState, MemoryDisk, MemoryNetwork, memoryStorage, RaftNode, TcpTransport } from "quorate/raft";
import type { OpenedStorage, StateMachine } from "quorate/raft";
import { readBackup, readLog, verifyLog } from "quorate/admin";
import { jsonCommand, MemberClient, RaftClient, TcpClientLink, withClients } from "quorate/raft/client";
import { Raft, defaultRaftOptions } from "quorate/core";
import { defineState, replicate } from "quorate/raft";
import { connect, defineModule, isRaftError, table } from "quorate";
import { kvStore } from "quorate/store/state-machine";
import { Metrics, onEvent } from "quorate/integrations";
import type { MonitoringEvents } from "quorate/integrations";
import { simulate } from "quorate/sim";
import type { SimulateOptions } from "quorate/sim";

export const network = new MemoryNetwork({ clock: undefined });
export const link = network.clientLink("client");
export const transport = network.transport("a:1");
export const disk = new MemoryDisk();
export const storage = memoryStorage(disk);
export const files = (): object => fileStorage("data", { inlineWrites: undefined });
export const tcp = new TcpTransport({ listen: "127.0.0.1:0", maxClients: undefined });
export const start = () =>
  RaftNode.start({ id: "a", members: [{ id: "a", address: "a:1" }], storage, transport, ...kvStore() });
export const status = async () => (await start()).status();
export const client = connect({ endpoints: ["a:1"], link: new TcpClientLink() });
export const put = client.put("key", 1);
export const count = async (): Promise<number> =>
  (await replicate({ name: "n", initial: { n: 0 }, commands: { add: (state, add: number) => (state.n += add) } })).propose("add", 1);
export const till = defineState({ name: "till", initial: { n: 0 }, commands: { sell: (state, n: number) => (state.n += n) } });
export const nextTill = defineState({ name: "till", version: 2, previous: till, initial: { n: 0 }, commands: { count: ({ n }) => n } });
export const replica = replicate(nextTill);
export const { propose, read, watch: watchTill } = await replica;
export const tillMachine = jsonState(nextTill);
export const tillClient = RaftClient.connect<typeof nextTill>("a:1");
export const sold = tillClient.propose(jsonCommand("sell", 1));
export const issues = (error: unknown) => isRaftError(error, "RAFT_JOB_FAILED") && error.issues;
// @ts-expect-error
export const misspelled = (error: unknown) => isRaftError(error, "RAFT_JOB_FAILS");
export const people = defineModule("people", {
  tables: { users: table<{ email: string; age: number }>().unique("byEmail", "email").index("byAge", "age").count("all") },
  queries: {
    one: ({ users }, email: string) => users.byEmail.get(email),
    some: ({ users }, after?: string) => users.byAge.range({ start: 18, end: undefined, after }),
  },
});
export const users = client.table(people, "users");
export const { byEmail, byAge } = users;
export const watch = client.watch({ prefix: "key", after: undefined, signal: undefined });
export const cache = client.cache({ prefix: "key", timeoutMs: undefined });
export const served = (machine: StateMachine<number>) => withClients(machine, { tables: undefined });
export const counter = RaftClient.connect<StateMachine<number>>("a:1");
export const total = async (): Promise<number> => (await counter.propose(new Uint8Array())).result;
export const answer = counter.read(undefined, { timeoutMs: undefined });
export const raft = ({ state }: OpenedStorage) =>
  Raft.open({ ...defaultRaftOptions, id: "a", seed: 1 }, state, 0);
export const encoded = (opened: OpenedStorage) => raft(opened).takeReady().write?.entries[0]?.encoded;
export const member = MemberClient.connect("a:1", { timeoutMs: undefined });
export const backups = [member.backup(), readBackup("file")] as const;
export const logs = [readLog("data", { from: undefined, limit: 1 }), verifyLog("data")] as const;
export const metrics = new Metrics();
export const stopListening = onEvent("quorate:job", ({ queue }) => queue.length);
export const turn = (event: MonitoringEvents["quorate:turn"]) => event.role;
export const message = decodeMessage(new Uint8Array());
export const run = <Machine extends StateMachine>(options: SimulateOptions<Machine>) =>
  simulate({ ...options, profile: undefined });
export const digest = (options: SimulateOptions<StateMachine>) => options.digest;
`;

const OPTIONS = {
  strict: true,
  exactOptionalPropertyTypes: true,
  declaration: true,
  emitDeclarationOnly: true,
  skipLibCheck: true,
  // Treats the package as installed. Otherwise the declarations could refer to its files outside of `node_modules`.
  preserveSymlinks: true,
  target: "es2022",
  module: "nodenext",
  outDir: "out",
  rootDir: ".",
  typeRoots: [join(root, "node_modules", "@types")],
  types: ["node"],
};

test("a strict program can export values of the library without type annotations, and pass undefined for optional options", async () => {
  const folder = mkdtempSync(join(tmpdir(), "quorate-exports-"));
  try {
    mkdirSync(join(folder, "node_modules"));
    symlinkSync(root, join(folder, "node_modules", "quorate"));
    writeFileSync(join(folder, "program.mts"), PROGRAM);
    writeFileSync(
      join(folder, "tsconfig.json"),
      JSON.stringify({ compilerOptions: OPTIONS, files: ["program.mts"] }),
    );
    const tsc = join(root, "node_modules", "typescript", "bin", "tsc");
    const run = promisify(execFile)(process.execPath, [tsc, "-p", folder]);
    expect(await run.catch((error: unknown) => error)).toEqual({ stdout: "", stderr: "" });
  } finally {
    rmSync(folder, { recursive: true });
  }
});
