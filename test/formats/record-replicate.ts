/**
 * Records the data and the messages of `replicate`, with any build: `node test/formats/record-replicate.ts PACKAGE TARGET [KIND]`.
 * `PACKAGE` is a built checkout, and `TARGET` must not exist. `KIND` is `preview` for that build, or `with-faults` to add the folders that
 * only 0.4.0 can write. Each life of a member is a process, which runs this file again.
 */

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import { join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import type * as Clients from "../../src/raft/client/index.ts";
import type { Storage } from "../../src/raft/index.ts";
import type * as Admin from "../../src/tools/admin/index.ts";
import { applyOf, archives, BATCH, eachValue, faulty } from "./definitions.ts";
import { placeIn, PLACES, sumIn, type Build, type Place } from "./programs.ts";

/** The content of `replicate.json`. */
export interface ReplicateRecording {
  /** The number of the last acknowledged `add`, by the name of the folder. */
  readonly fences: Readonly<Record<string, number>>;
  /** What the command `crash` has left in the total. Recordings without this field have 1000. */
  readonly crashed?: number;
  /** The commands that a remote client has sent to a new member, and the answers. */
  readonly messages: readonly Readonly<Record<"name" | "command" | "result", string>>[];
}

/** One life of a member. */
interface Life {
  readonly task: keyof typeof TASKS;
  readonly place: Place;
  readonly path: string;
  readonly isKilled: boolean;
}

/** The part of a member that is the same in all builds. */
interface Member {
  readonly node: { status(): { address: string }; verify(): Promise<unknown> };
  propose(...call: unknown[]): Promise<unknown>;
  read(select: (state: { total: number }) => number): Promise<number>;
  version(): Promise<number>;
  ready(): Promise<void>;
  close(): Promise<void>;
}

const [from = "", target = "", kind = "named", life] = process.argv.slice(2);
const isPreview = kind === "preview";
const load = async <Module>(entry: string): Promise<Module> =>
  (await import(
    pathToFileURL(resolve(from, "dist/bundles/src", entry, "index.js")).href
  )) as Module;
const build = await load<Build>("raft");
const { first, second } = archives(build.Refusal);

/** The files that a start creates again. */
const WITHOUT_DATA = /^(?:ballast.*|.*\.new|LOCK|LOG|LOG\.old|flock|member|\.gitignore)$/;
const SEGMENT_BYTES = 64 * 1024;

/** Each task returns its member, and prints what the recording must remember. */
const TASKS = {
  async "without-field"(at: Life) {
    const { late: _, ...initial } = first.initial;
    const member = await start({ ...first, initial }, at);
    await call(member, "add", 0);
    return member;
  },
  async first(at: Life) {
    const member = await start(first, at);
    await call(member, "share");
    await fill(member, "first");
    return member;
  },
  async second(at: Life) {
    const member = await start(second, at);
    await member.ready();
    assert.equal(await member.version(), 2);
    await assert.rejects(call(member, "crash"), { code: "RAFT_APPLY_FAILED" });
    const crashed = (await member.read(({ total }) => total)) - BATCH;
    fs.writeSync(1, JSON.stringify([await fill(member, "second"), crashed]));
    if (at.place === "folder" && !at.isKilled) await backUp(member);
    return member;
  },
  async class(at: Life) {
    const member = await start({ stateMachine: sumIn(build, at.path) }, at);
    await member.propose(Uint8Array.of(at.isKilled ? 2 : 40));
    await member.node.verify();
    // The next flush saves the result of the verification.
    await member.propose(Uint8Array.of(0));
    return member;
  },
  async "class-instance"(at: Life) {
    const member = await start(faulty, at);
    await call(member, "add", 5);
    await call(member, "setPrice", 250);
    await call(member, "add", 2);
    return member;
  },
  async "thrown-tail"(at: Life) {
    const member = await start(faulty, at);
    await call(member, "add", 5);
    await assert.rejects(call(member, "crash"), { code: "RAFT_APPLY_FAILED" });
    await call(member, "add", 2);
    return member;
  },
  /** The process ends within the command, so the log has no confirmation of its exception. */
  async "unconfirmed-tail"(at: Life) {
    const member = await start({ ...faulty, commands: { ...faulty.commands, crash: kill } }, at);
    await call(member, "add", 5);
    await call(member, "crash");
    return member;
  },
  async messages(at: Life) {
    const member = await start(first, at);
    const { RaftClient } = await load<typeof Clients>("raft/client");
    await member.ready();
    const client = RaftClient.connect({
      endpoints: [member.node.status().address],
      stateMachine: first.name,
    });
    const calls = [["put", ["all", eachValue()]], ["share"], ["touch"], ["refuse"]] as const;
    const messages = [];
    for (const [name, input] of calls) {
      // A copy of the bytes gets the encoded result.
      const command = Buffer.from(build.jsonCommand(name, input));
      const { result } = await client.propose(command);
      messages.push({ name, command: command.toString(), result });
    }
    await client.close();
    fs.writeSync(1, JSON.stringify(messages));
    return member;
  },
};

async function start(definition: object, { place, path, isKilled }: Life): Promise<Member> {
  const options = placeIn(build, place, path);
  if (isKilled) holdSnapshots(options);
  const given = isPreview ? unnamed(definition) : definition;
  return (await build.replicate({ ...given, ...options, id: "n1" } as never)) as never;
}

/** Returns a definition as the preview takes it. */
function unnamed({
  commands,
  previous,
  ...rest
}: {
  commands?: object;
  previous?: object;
}): object {
  if (commands === undefined) return rest;
  return { ...rest, apply: applyOf(commands), ...(previous && { previous: unnamed(previous) }) };
}

function call(member: Member, name: string, input?: unknown): Promise<unknown> {
  return isPreview ? member.propose([name, input]) : member.propose(name, input);
}

/** Resolves with the number of the last `add`. */
async function fill(member: Member, key: string): Promise<unknown> {
  await call(member, "put", [key, eachValue()]);
  await call(member, "touch");
  await assert.rejects(call(member, "refuse"), { code: "SOLD_OUT" });
  const adds = Array.from({ length: BATCH }, () => call(member, "add", 1));
  return (await Promise.all(adds)).at(-1);
}

async function backUp(member: Member): Promise<void> {
  const { MemberClient } = await load<typeof Clients>("raft/client");
  const { writeBackup } = await load<typeof Admin>("tools/admin");
  const state = await MemberClient.connect(member.node.status().address).backup();
  await writeBackup(join(target, "archive.backup"), { ...state, createdAt: Date.UTC(2030, 0, 15) });
}

/** Lets the disk hang when a snapshot begins. So the log keeps all commands, also those after which a member takes a snapshot at once. */
function holdSnapshots(options: ReturnType<typeof placeIn>): void {
  const storage =
    "storage" in options
      ? options.storage
      : (Object.getPrototypeOf(build.fileStorage(options.data)) as Storage);
  storage.stageChunk = () => new Promise(() => {});
}

function kill(): void {
  process.kill(process.pid, "SIGKILL");
}

/** Runs a life in a process, and returns what it has printed. */
function run(
  name: string,
  task: Life["task"],
  isKilled: boolean,
  place: Place = "folder",
): unknown {
  const at: Life = { task, place, path: resolve(target, name), isKilled };
  const args = [import.meta.filename, resolve(from), resolve(target), kind, JSON.stringify(at)];
  const ended = spawnSync(process.execPath, args, { cwd: target, encoding: "utf8" });
  assert.equal(ended.signal ?? ended.status, isKilled ? "SIGKILL" : 0, ended.stderr);
  return ended.stdout && JSON.parse(ended.stdout);
}

/** Removes the files without data, and most of the zeros at the end of the segments. */
function shrink(): void {
  for (const entry of fs.readdirSync(target, { recursive: true, withFileTypes: true })) {
    const path = join(entry.parentPath, entry.name);
    if (WITHOUT_DATA.test(entry.name)) fs.rmSync(path);
    if (!/^segment-\w+$/.test(entry.name)) continue;
    const rest = fs.readFileSync(path).subarray(SEGMENT_BYTES);
    assert.ok(rest.equals(Buffer.alloc(rest.length)), `${path} is too large`);
    fs.truncateSync(path, SEGMENT_BYTES);
  }
}

function record(): void {
  assert.ok(!fs.existsSync(target), `${target} exists, and a recording is never replaced`);
  fs.mkdirSync(target, { recursive: true });
  const fences: Record<string, unknown> = {};
  let crashed: unknown;
  for (const place of PLACES)
    for (const isKilled of [false, true]) {
      const name = `${place}-${isKilled ? "killed" : "closed"}`;
      if (isPreview) run(name, "without-field", isKilled, place);
      run(name, "first", isKilled, place);
      [fences[name], crashed] = run(name, "second", isKilled, place) as unknown[];
    }
  for (const isKilled of [false, true]) run("class", "class", isKilled);
  const messages = isPreview ? [] : run("messages", "messages", false);
  fs.rmSync(join(target, "messages"), { recursive: true, force: true });
  if (kind === "with-faults")
    for (const task of ["class-instance", "thrown-tail", "unconfirmed-tail"] as const) {
      run(task, task, true);
      // A member does not trust this file after a reboot.
      fs.rmSync(join(target, task, "log/watermark"));
    }
  shrink();
  const text = JSON.stringify({ fences, crashed, messages }, undefined, 2);
  fs.writeFileSync(join(target, "replicate.json"), `${text}\n`);
}

if (life === undefined) record();
else {
  const at = JSON.parse(life) as Life;
  const member = await TASKS[at.task](at);
  if (at.isKilled) kill();
  await member.close();
  process.exit();
}
