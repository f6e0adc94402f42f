/**
 * `npm run tool -- record-formats` records the formats of this build in a new folder, which `recording-name.ts` names. It never replaces a
 * recording.
 */

import { execFile } from "node:child_process";
import { cp, mkdtemp, rm, writeFile } from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import os from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { readBackup, writeBackup } from "../../src/raft/storage/backup-file.ts";
import { bootstrapCluster } from "../../src/tools/admin/bootstrap.ts";
import { MemberClient } from "../../src/raft/client/member-client.ts";
import { encode } from "../../src/raft/codec/msgpack.ts";
import { storeIn } from "../../src/store/embed/member.ts";
import type { AppliedCommand } from "../../src/raft/interfaces/state-machine.ts";
import { Client } from "../../src/store/client/client.ts";
import { encodeCommand } from "../../src/store/protocol/commands.ts";
import type { MachineQuery } from "../../src/store/protocol/queries.ts";
import { RaftNode } from "../../src/raft/node/node.ts";
import { encodeSessionCommand } from "../../src/raft/codec/sessions.ts";
import { fileStorage } from "../../src/raft/storage/file-storage.ts";
import { createToken } from "../../src/raft/transport/tokens.ts";
import { TcpClientLink } from "../../src/raft/transport/tcp-client.ts";
import { TcpTransport } from "../../src/raft/transport/tcp.ts";
import { version } from "../../src/raft/util/environment.ts";
import { closeAll } from "../raft/transport/fixtures.ts";
import { captureHandshakes, fieldsIn, withServer } from "./handshakes.ts";
import { FORMATS } from "./messages.ts";
import {
  askMember,
  BACKUP,
  clockAt,
  commandOf,
  hexOf,
  IDENTITY,
  MEMBER,
  plain,
  RECORDED_AT,
  Replay,
  ROOT,
  seats,
  SECRET,
  SEGMENT_BYTES,
} from "./recording.ts";
import type { Recording } from "./recording.ts";
import { freeName } from "./recording-name.ts";
import { fillStore } from "./scenario.ts";
import type { Propose } from "./scenario.ts";

type Commands = readonly Omit<Recording["history"][0], "result">[];

/** A query with all of its fields. Members ignore unknown fields, so each optional one must change the answer. */
type Full<Query> = { readonly [Name in Exclude<keyof Query, "type">]-?: NonNullable<Query[Name]> };

/** For each type of query, an example with all fields, and any others. */
type QueryExamples = {
  readonly [
    Each in Exclude<
      MachineQuery,
      { readonly type: "call" | "call-counts" | "broadcasts" | "releases" }
    > as Each["type"]
  ]: readonly [Full<Each>, ...Omit<Each, "type">[]];
};

/** The queries that only a running member answers. */
const CALLS: readonly MachineQuery[] = [
  { type: "call-counts" },
  { type: "call", module: "seats", name: "owner", arguments: ["A1"] },
  { type: "call", module: "seats", name: "price", arguments: [] },
  { type: "releases", waitFor: "" },
  { type: "broadcasts", channel: "news", after: { stream: "past", offset: 1 } },
];

/** The files that a start creates again. */
const WITHOUT_DATA = /\/(ballast.*|LOCK|LOG|LOG\.old|flock)$/;

const storageIn = (folder: string) => fileStorage(folder, { segmentBytes: SEGMENT_BYTES });

/** Writes the folder of a member and its backup. Returns the commands that the member has applied. */
async function runMember(
  target: string,
): Promise<Pick<Recording, "ids" | "calls"> & { commands: Commands }> {
  const folder = join(target, "member");
  const [steady, jump] = [clockAt(RECORDED_AT), { ms: 0 }];
  const clock = { ...steady, wallTime: () => steady.wallTime() + jump.ms };
  const store = storeIn(folder, { clock, modules: [seats] });
  const applied: AppliedCommand[] = [];
  const apply = store.stateMachine.apply.bind(store.stateMachine);
  store.stateMachine.apply = (commands) => {
    applied.push(...commands.map((each) => ({ ...each, payload: Buffer.from(each.payload) })));
    return apply(commands);
  };
  const { id } = MEMBER;
  // The port is free again when the server has ended.
  const address = await withServer(
    () => undefined,
    async (free) => free,
  );
  const node = await RaftNode.start({
    id,
    members: [{ id, address }],
    storage: storageIn(folder),
    transport: new TcpTransport({ secret: SECRET }),
    snapshot: { everyEntries: 60, keepEntries: 5 },
    clock,
    ...store,
  });
  const link = new TcpClientLink({ secret: createToken(SECRET, "shop") });
  const client = Client.connect({ endpoints: [address], link, clock, leaseTtlMs: 86_400_000 });
  const propose: Propose = (command) =>
    new Promise((resolve, reject) => {
      const bytes = encodeSessionCommand({ type: "plain", payload: encodeCommand(command) });
      node.submitEncoded(
        bytes,
        { completed: (_, index) => resolve(index), failed: (_, error) => reject(error) },
        0,
      );
    });
  const ids = await fillStore(client, propose);
  // The store keeps a history of the wall time only after its origin has changed.
  jump.ms = 5000;
  await propose({ type: "tick" });
  const calls = [];
  for (const call of CALLS) {
    const bytes = hexOf(encode(call));
    calls.push({ kind: call.type, bytes, answer: await askMember(address, link, bytes) });
  }

  const operator = MemberClient.connect(address, {
    link: new TcpClientLink({ secret: SECRET }),
    clock,
  });
  const state = await operator.backup();
  await writeBackup(join(target, BACKUP), { ...state, createdAt: clock.wallTime() });
  await node.stop();
  if (applied.some(({ index }) => index > state.index))
    throw new Error("the member has applied a command after the backup: run this again");
  const commands = applied.map(({ index, term, time, payload }) => ({
    index,
    term,
    time,
    bytes: hexOf(payload),
  }));
  return { ids, calls, commands };
}

/** Adds the traces of two events that a single member never has: an entry that was replaced, and a restart of LevelDB, which writes a table file. */
async function age(folder: string): Promise<void> {
  const storage = storageIn(folder);
  const { state, storageId } = await storage.open(IDENTITY);
  const [index, term, time] = [state.lastIndex + 1, state.hardState.currentTerm, state.lastTime];
  const nothing = {
    hardState: undefined,
    truncateFrom: undefined,
    entries: [],
    snapshot: undefined,
    compactTo: undefined,
  };
  const entry = { kind: "no-op", index, term, time, encoded: undefined } as const;
  await storage.write({ ...nothing, sequence: 1, entries: [entry] });
  await storage.write({ ...nothing, sequence: 2, truncateFrom: index });
  await storage.close();
  const { durable } = storeIn(folder).stateMachine;
  await durable?.open(storageId);
  await durable?.close();
}

/** Returns examples of each query. The compiler asks for an example of a new one. */
function queriesAfter(commands: Commands): readonly (readonly [kind: string, query: unknown])[] {
  const decoded = commands.map(commandOf);
  const lock = decoded
    .filter((each) => each?.type === "acquire")
    .find(({ name }) => name === "held");
  const workers = decoded.filter((each) => each?.type === "work");
  const [away, worker] = ["away", "trips"].map((name) =>
    workers.find(({ queue }) => queue === name),
  );
  if (lock === undefined || away === undefined || worker === undefined)
    throw new Error("a command is missing");
  const request = { name: lock.name, lease: lock.lease, request: lock.request };
  const limit = 100;
  const byCity = {
    module: "people",
    table: "users",
    name: "byCity",
    kind: "index",
    fields: ["city"],
  } as const;
  const examples: QueryExamples = {
    get: [{ key: "json" }],
    range: [{ start: "c", end: "z", limit, reverse: true }],
    leases: [{ after: lock.lease, limit }, { limit }],
    locks: [{ name: lock.name, after: request, limit }, { limit }],
    request: [request],
    migrations: [{}],
    worker: [
      { lease: away.lease, request: away.request, after: 2, aborts: 0 },
      { lease: worker.lease, request: worker.request, after: 0 },
    ],
    "dead-letters": [{ queue: "sums", after: 0, wait: false }],
    queues: [{ after: "mail", queue: "sums", limit }, { limit }],
    jobs: [
      {
        queue: "mail",
        after: "blocked",
        state: "waiting",
        waitingFor: "paid",
        minWaitMs: 0,
        group: "g",
        limit,
      },
      { queue: "mail", limit },
      { queue: "mail", group: "g", limit },
      { queue: "failures", limit },
    ],
    job: [
      { queue: "away", id: "twice", since: 0 },
      { queue: "away", id: "reported" },
      { queue: "sums", id: "done" },
    ],
    journal: [{ id: 1, after: 0, wait: false, withDates: true }],
    schedules: [{ after: "rarely", name: "yearly", limit }, { after: "rarely", limit }, { limit }],
    subscriptions: [{ after: "news" }, {}],
    index: [
      {
        ...byCity,
        equal: "",
        range: { start: "a", end: "t", after: "b", limit, reverse: false },
        migration: "",
      },
    ],
    indexes: [{}],
    "table-sizes": [{ prefixes: ["people/users/"] }],
    "queue-sizes": [{ queues: ["mail", "sums"] }],
    changes: [{ after: commands[1]?.index ?? 0, isPrefix: true, text: "", wait: false }],
  };
  const all = Object.entries<readonly object[]>(examples).flatMap(([type, list]) =>
    list.map((fields) => [type, { type, ...fields }] as const),
  );
  return [...all, ["get", "text"]];
}

async function record(target: string): Promise<void> {
  const { ids, calls, commands } = await runMember(target);
  await age(join(target, "member"));
  await bootstrapCluster(
    storageIn(join(target, "restored")),
    MEMBER,
    await readBackup(join(target, BACKUP)),
  );

  const replay = new Replay();
  const history = [];
  for (const command of commands) history.push({ ...command, result: await replay.apply(command) });
  const queries = [];
  for (const [kind, query] of queriesAfter(commands)) {
    const bytes = hexOf(encode(query));
    queries.push({ kind, bytes, answer: await replay.ask(bytes) });
  }
  const handshakes = (await captureHandshakes()).map((frame) => ({
    kind: fieldsIn(frame)[0] ?? "",
    bytes: hexOf(frame),
  }));
  await closeAll();
  const messages = Object.entries(FORMATS).flatMap(([format, { examples, decode }]) =>
    examples.map(([kind, bytes]) => ({
      format,
      kind,
      bytes: hexOf(bytes),
      value: plain(decode(bytes)),
    })),
  );
  const token = createToken(SECRET, "shop");
  await writeFile(
    join(target, "recording.json"),
    textOf({ token, ids, handshakes, messages, history, queries, calls }),
  );
}

/** Returns JSON with one line for each item of a list. */
function textOf(recording: Recording): string {
  const parts = Object.entries(recording).map(([name, value]) => {
    if (!Array.isArray(value)) return `"${name}": ${JSON.stringify(value)}`;
    return `"${name}": [\n${value.map((item) => JSON.stringify(item)).join(",\n")}\n]`;
  });
  return `{\n${parts.join(",\n")}\n}\n`;
}

const target = join(ROOT, freeName(ROOT, version()));

// Leases contain the name of the host.
os.hostname = () => "recorder";
syncBuiltinESMExports();

const temporary = await mkdtemp(join(os.tmpdir(), "quorate-formats-"));
try {
  await record(temporary);
  const program = [
    join(ROOT, "record-replicate.ts"),
    join(ROOT, "../.."),
    join(temporary, "replicate"),
  ];
  await promisify(execFile)(process.execPath, program);
  await cp(temporary, target, { recursive: true, filter: (path) => !WITHOUT_DATA.test(path) });
} finally {
  await rm(temporary, { recursive: true });
}
process.stdout.write(`recorded ${target}\n`);
// The client still waits for its lock and its job.
process.exit();
