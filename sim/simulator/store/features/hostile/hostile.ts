/**
 * A client that sends odd requests to a member, as an application or an operator. It speaks the protocol itself, because a real client would
 * refuse most of them. `access-control`: a request that its role may not send fails. `odd-requests-answered`: each request gets an answer or a clear error.
 */

import { encode } from "../../../../../src/raft/codec/msgpack.ts";
import type { LogIndex } from "../../../../../src/core/types.ts";
import type { Caller } from "../../../../../src/raft/interfaces/transport.ts";
import {
  decodeCommand,
  encodeCommand,
  senderOf,
  stampOf,
  type StoreCommand,
} from "../../../../../src/store/protocol/commands.ts";
import type { AnswerOfLeases } from "../../../../../src/store/leases/protocol.ts";
import { defineModule, table } from "../../../../../src/store/modules/protocol/define-module.ts";
import type { Module } from "../../../../../src/store/modules/protocol/define-module.ts";
import type { PlainValue } from "../../../../../src/store/protocol/values.ts";
import {
  decodeRequests,
  encodeMemberRequest,
  encodeRequests,
  type RequestBody,
} from "../../../../../src/raft/protocol/requests.ts";
import { decodeResponses } from "../../../../../src/raft/protocol/responses.ts";
import type { ClientResponse } from "../../../../../src/raft/protocol/responses.ts";
import type { SessionReference } from "../../../../../src/raft/codec/sessions.ts";
import { pause, Scope } from "../../../../../src/raft/util/scope.ts";
import { HOSTILE_CALLERS } from "../../model/decoded-commands.ts";
import { oddCommand, oddQuery, type Material } from "./odd-requests.ts";
import { LAST_EXPIRY_MS, MAX_TTL_MS } from "../../clients/random-command.ts";
import { broken, LAST_RENEWAL_MS, says, type Process, type Step } from "../../clients/process.ts";
import type { Feature } from "../feature.ts";
import type { PlannedOperation, Schedule } from "../../../schedule/schedule.ts";
import { Rng } from "../../../util/random.ts";
import { END_SCHEDULES } from "../jobs/end-schedules.ts";

type Reply = ClientResponse | { readonly type: "waiting" | "lost" };
type Send = (body: RequestBody) => Promise<Reply>;

/** A module with the names that odd requests often have. It does not check its arguments. */
const NOTES: Module = defineModule("a", {
  tables: { notes: table<PlainValue>() },
  commands: { a: ({ notes }, key: string, value: PlainValue) => notes.set(key, value) },
  queries: { b: ({ notes }, prefix: string) => notes.range({ prefix }) },
});

const REQUESTS = 80;

/** Longer commands would only keep the simulated network busy. */
const MAX_COMMAND_BYTES = 40_000;

/** Time in milliseconds after which a request counts as lost after the faults. */
const TIMEOUT_MS = 10_000;

const HOST = "hostile";
const NAMES = ["http", "http", "", ...HOSTILE_CALLERS.map(({ name }) => name)];

/** These lists follow `SECURITY.md`, and do not use the tables of the store. */
const OF_LEADER = [
  "format",
  "tick",
  "clock",
  "attendance",
  "declare-indexes",
  "build-index",
  "drop-index",
  "effects",
  "begin-release",
];
const OF_OPERATORS: readonly RequestBody[] = [
  { type: "backup", part: 0 },
  { type: "diagnose" },
  { type: "members", query: encodeMemberRequest({ type: "cancel" }) },
  { type: "members", query: encodeMemberRequest({ type: "transfer", from: "" }) },
  { type: "members", query: encodeMemberRequest({ type: "change", change: {}, repeated: false }) },
];

/** These errors mean that the member has met an exception. */
const UNCLEAR = ["RAFT_INTERNAL", "RAFT_QUERY_FAILED", "RAFT_APPLY_FAILED"];

export const hostile: Feature = {
  type: "hostile",
  plan: withHostileClients,
  program: visitMembers,
  modules: [NOTES],
  beforeEnding: lastVisit,
  ending: END_SCHEDULES,
  maxTtlMs: Math.max(LAST_EXPIRY_MS, LAST_RENEWAL_MS),
};

/** Replaces a few increments by hostile clients, in a third of the seeds. They start in groups with different roles, which the key chooses. */
function withHostileClients(schedule: Schedule): Schedule {
  const rng = new Rng(schedule.seed, "generate hostile clients");
  if (!rng.chance(333_333)) return schedule;
  const chosen = schedule.operations.filter(({ type }) => type === "increment").slice(0, 6);
  const operations = schedule.operations.map((operation): PlannedOperation => {
    const at = chosen.indexOf(operation);
    const atMs = chosen[at - (at % 3)]?.atMs ?? 0;
    return at === -1 ? operation : { ...operation, type: "hostile", key: at % 3, atMs };
  });
  return { ...schedule, operations };
}

/** Visits members until one has accepted a session. */
async function* visitMembers(process: Process): AsyncGenerator<Step, Step> {
  const { clock, variant, ending } = process;
  for (let visits = 0; visits < 5 && !ending.aborted; visits += 1) {
    const end = yield* visit(process, variant % HOSTILE_CALLERS.length, false);
    if (end !== undefined) return end;
    await pause(clock, 500, ending);
  }
  return says("finds no leader");
}

/** Visits the leader after the faults, when no request can be lost. */
async function lastVisit(process: Process): Promise<void> {
  const who = process.rng.below(HOSTILE_CALLERS.length);
  for await (const step of visit(process, who, true)) process.record(step);
}

/** Sends requests over one connection. Returns `undefined` if it gets no session. */
async function* visit(
  process: Process,
  who: number,
  isCalm: boolean,
): AsyncGenerator<Step, Step | undefined> {
  const { rng, ending, excuses } = process;
  const hasHappened = excuses.watch();
  const caller = HOSTILE_CALLERS[who] as Caller;
  const scope = new Scope(process.clock);
  try {
    const send = await dial(process, caller, isCalm ? TIMEOUT_MS : 1000, scope);
    const sessionKey = BigInt(who + 1);
    const opened = await send({ type: "propose", command: { type: "open", sessionKey } });
    if (opened.type !== "done") return undefined;
    const session = { sessionKey, sessionId: opened.index, sequence: 0 };
    const lease = await settle(send, session);
    let leases = [lease];
    for (let sent = 0; sent < REQUESTS; sent += 1) {
      if (sent % 20 === 0) leases = [lease, ...(await victims(process, send, caller, lease))];
      const workers = [{ lease, request: 21 }];
      const material = { rng, leases, workers, names: NAMES, maxLength: 17_000 };
      const body = oddRequest(material, caller, session);
      const reply = await send(body);
      if (reply.type === "lost" && !isCalm) break;
      yield judged(caller, body, reply, () => excuses.allow("failedDisk", hasHappened));
      if (ending.aborted && !isCalm) break;
    }
    return says("leaves");
  } finally {
    scope.end();
  }
}

/** Gets a lease with a worker that has jobs. Returns the id of the lease, or one that cannot exist. */
async function settle(send: Send, session: Numbering): Promise<LogIndex> {
  const propose = (command: StoreCommand): Promise<Reply> =>
    send(numbered(session, encodeCommand(command)));
  const holder = { host: HOST, process: 0 };
  const granted = await propose({ type: "grant-lease", ttlMs: MAX_TTL_MS, ...holder });
  if (granted.type !== "done") return 1;
  const jobs = ["a", "b", "c", "d"].map(
    (id) => ({ type: "enqueue", queue: "~0", id, data: "0" }) as const,
  );
  await propose({ type: "job-batch", jobs });
  await propose({ type: "work", lease: granted.index, request: 21, queue: "~0", concurrency: 9 });
  return granted.index;
}

/** Returns the ids of some leases. An operator may end any lease, so it spares those that other clients rely on. */
async function victims(
  { rng }: Process,
  send: Send,
  { role }: Caller,
  own: LogIndex,
): Promise<readonly LogIndex[]> {
  const reply = await send({ type: "read", query: encode({ type: "leases", limit: 100 }) });
  const { leases = [] } = reply.type === "done" ? (reply.value as AnswerOfLeases) : {};
  const others = leases.filter(
    ({ id, host }) => id !== own && (role === "application" || host === HOST),
  );
  return rng.shuffled(others.map(({ id }) => id)).slice(0, 2);
}

interface Numbering extends SessionReference {
  sequence: number;
}

function numbered(session: Numbering, payload: Uint8Array): RequestBody {
  session.sequence += 1;
  const lowestOutstanding = Math.max(1, session.sequence - 2);
  return { type: "propose", command: { type: "command", ...session, lowestOutstanding, payload } };
}

function oddRequest(material: Material, caller: Caller, session: Numbering): RequestBody {
  const { rng } = material;
  if (caller.role === "application" && rng.chance(20_000)) return rng.pick(OF_OPERATORS);
  if (rng.chance(300_000)) {
    const type = rng.pick(["read", "lease-read", "local-read"] as const);
    // How deep a member can decode a query depends on its stack, and a run must not.
    const body = { type, query: oddQuery({ ...material, maxLength: 1100 }) };
    return isValidFrame(body) ? body : oddRequest(material, caller, session);
  }
  const payload = oddCommand(material);
  if (payload.length > MAX_COMMAND_BYTES) return oddRequest(material, caller, session);
  // An operator may pause all jobs, but other clients rely on theirs.
  const command = caller.role === "application" ? undefined : decodeCommand(payload, 1);
  if (command?.type === "pause-jobs" && command.isPaused)
    return oddRequest(material, caller, session);
  if (rng.chance(20_000)) return { type: "propose", command: { type: "plain", payload } };
  // Some commands have the number of the previous one.
  return numbered(
    rng.chance(50_000) ? { ...session, sequence: session.sequence - 1 } : session,
    payload,
  );
}

/** An invalid frame only closes its connection. */
function isValidFrame(body: RequestBody): boolean {
  try {
    return encodeRequests([{ body }], 0).flatMap(decodeRequests).length > 0;
  } catch {
    return false;
  }
}

function judged(caller: Caller, body: RequestBody, reply: Reply, isExcused: () => boolean): Step {
  const what = `sends ${textOf(body)} as the ${caller.role} ${caller.name}`;
  if (reply.type === "lost") return broken("odd-requests-answered", `${what}, and gets no answer`);
  if (reply.type !== "failed")
    return isForbidden(caller, body)
      ? broken("access-control", `${what}, and is not refused`)
      : says(what);
  const { code, message } = reply.error;
  if (UNCLEAR.includes(code) && !isExcused())
    return broken("odd-requests-answered", `${what}, and gets ${code}: ${message}`);
  return says(`${what}, and gets ${code}`);
}

function isForbidden({ role }: Caller, body: RequestBody): boolean {
  if (body.type !== "propose") return OF_OPERATORS.includes(body);
  if (body.command.type !== "command") return true;
  const { payload } = body.command;
  const { name = "http", isOperator = false } = senderOf(payload) ?? {};
  if (name !== "http" || isOperator || stampOf(payload) !== undefined) return true;
  const type = decodeCommand(payload, 1)?.type ?? "";
  return (
    OF_LEADER.includes(type) ||
    (["revoke-lease", "raise-tokens", "pause-jobs"].includes(type) && role === "application")
  );
}

function textOf(body: RequestBody): string {
  const content = body.type === "propose" ? body.command : body;
  const bytes = "payload" in content ? content.payload : "query" in content ? content.query : [];
  const start = Buffer.from(bytes).toString("latin1", 0, 60);
  return `${body.type} "${start.replaceAll(/[^ -~]/g, ".")}"`;
}

/** Connects to the leader, until `scope` ends. The returned function sends one request at a time. */
async function dial(
  process: Process,
  caller: Caller,
  timeoutMs: number,
  scope: Scope,
): Promise<Send> {
  const { clock, linkAs } = process;
  let id = 0;
  let onReply: ((reply: Reply) => void) | undefined;
  const onFrame = (frame: Uint8Array): void => {
    for (const item of decodeResponses(frame)) {
      if (item.type === "waiting" && item.ids.includes(id)) onReply?.(item);
      else if ("id" in item && item.id === id) onReply?.(item);
    }
  };
  const handler = { onFrame, onClose: () => onReply?.({ type: "lost" }) };
  const limit = new Scope(clock).endAfter(timeoutMs);
  const connection = await linkAs(caller)
    .connect("leader", handler, limit.signal)
    .catch(() => undefined);
  void scope.ended().then(() => connection?.close());
  return (body) =>
    new Promise((resolve) => {
      const timer = clock.setTimer(connection ? timeoutMs : 0, () => resolve({ type: "lost" }));
      onReply = (reply) => {
        timer.cancel();
        resolve(reply);
      };
      id += 1;
      for (const frame of encodeRequests([{ body }], id)) connection?.send(frame);
    });
}
