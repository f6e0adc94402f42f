/** Answers the questions and the changes of the page. The page can send anything, so everything is checked. */

import type { Client } from "../../index.ts";
import { isRaftError, messageOf, rejection } from "../../raft/errors.ts";
import { isObject } from "../../raft/util/objects.ts";
import type { Answers, Change, Outcome, PageSettings, View } from "./api.ts";
import * as jobs from "./jobs.ts";
import { CALL, Unchanged, type Fields } from "./reading.ts";
import { MEMBER_ACTIONS, type DashboardState, type Demo } from "./state.ts";
import { describeRollout } from "./rollout.ts";
import * as tables from "./tables.ts";
import { listCalls, listSizes } from "./usage.ts";

export interface Context extends PageSettings {
  readonly client: Client;
  /** Returns the state of the cluster, or `undefined` if the client is closed. */
  readonly state: () => Promise<DashboardState | undefined>;
  /** Controls the member processes. Only set for a cluster on this host. */
  readonly demo?: Demo | undefined;
}

export interface Answer {
  readonly status: number;
  readonly json: unknown;
}

/** The view that a request belongs to, and the function that answers it. */
type Route<Result> = readonly [
  view: View,
  run: (client: Client, fields: Fields, context: Context) => Promise<Result> | Result,
];

const QUESTIONS: { readonly [Name in keyof Answers]: Route<Answers[Name]> } = {
  state: ["cluster", (_client, _fields, context) => stateOf(context)],
  queues: ["queues", jobs.listQueues],
  jobs: ["queues", jobs.listJobs],
  job: ["queues", jobs.readJob],
  schedules: ["schedules", jobs.listSchedules],
  tables: ["tables", (client) => tables.listTables(client, CALL)],
  sizes: ["usage", (client) => listSizes(client, CALL)],
  calls: ["usage", callsOf],
  indexes: ["tables", tables.listIndexes],
  releases: ["releases", (client) => describeRollout(client, CALL)],
  rows: ["tables", tables.listRows],
  key: ["tables", tables.readKey],
};

/** The handler of each change. A handler returns a sentence that describes its effect. */
const CHANGES: Readonly<Record<Change, Route<string>>> = {
  member: ["cluster", (_client, fields, { demo }) => actOnMember(fields, demo)],
  pause: ["queues", (client, fields) => setPaused(client, fields, true)],
  resume: ["queues", (client, fields) => setPaused(client, fields, false)],
  "retry-dead": ["queues", jobs.retryDeadLetters],
  "delete-dead": ["queues", jobs.deleteDeadLetters],
  "add-job": ["queues", jobs.addJob],
  "retry-job": ["queues", jobs.retryJob],
  "send-signal": ["queues", jobs.sendSignal],
  "cancel-job": ["queues", jobs.cancelJob],
  "delete-job": ["queues", jobs.deleteJob],
  "run-schedule": ["schedules", jobs.runSchedule],
  "save-key": ["tables", tables.saveKey],
  "delete-key": ["tables", tables.deleteKey],
};

export async function answerQuestion(context: Context, query: URLSearchParams): Promise<Answer> {
  const run = routeOf<unknown>(context, QUESTIONS, query.get("ask") ?? "");
  if (run === undefined) return UNKNOWN;
  try {
    const fields = fieldsOf(Object.fromEntries(query));
    return { status: 200, json: await run(context.client, fields, context) };
  } catch (error) {
    return failureOf(error, "");
  }
}

/** Executes a change and returns the response. Calls `readBody` only if the change is allowed. */
export async function answerChange(
  context: Context,
  name: string,
  readBody: () => Promise<unknown>,
): Promise<Answer> {
  const run = routeOf(context, CHANGES, name);
  if (run === undefined) return UNKNOWN;
  if (!context.allowsChanges) return refusal(403, "This page is read-only.");
  try {
    const text = await run(context.client, fieldsOf(await readBody()), context);
    return { status: 200, json: { text } satisfies Outcome };
  } catch (error) {
    if (error instanceof Unchanged) return refusal(409, `Nothing was changed: ${error.message}.`);
    return failureOf(error, isRaftError(error) && error.outcome ? EFFECTS[error.outcome] : "");
  }
}

const EFFECTS = {
  rejected: "Nothing was changed. ",
  unknown: "The change may have been applied, or a part of it. ",
};

const NO_ANSWER: readonly string[] = ["RAFT_TIMEOUT", "RAFT_NOT_LEADER", "RAFT_CONNECTION_LOST"];
const DOWN =
  'The cluster does not answer. It may have lost its majority, or be overloaded: "quorate status" shows each member.';

export function refusal(status: number, text: string): Answer {
  return { status, json: { text } satisfies Outcome };
}

const UNKNOWN = refusal(404, "The dashboard does not know this request. Reload the page.");

function routeOf<Result>(
  { views }: Context,
  routes: Readonly<Record<string, Route<Result>>>,
  name: string,
): Route<Result>[1] | undefined {
  const route = Object.hasOwn(routes, name) ? routes[name] : undefined;
  return route !== undefined && views.includes(route[0]) ? route[1] : undefined;
}

function fieldsOf(given: unknown): Fields {
  const optional = (name: string): string | undefined => {
    const value = isObject(given) ? given[name] : undefined;
    return value === undefined || typeof value === "string" ? value : invalid(name);
  };
  return { optional, text: (name) => optional(name) ?? invalid(name) };
}

function invalid(name: string): never {
  throw rejection("RAFT_INVALID_COMMAND", `the field ${name} must be a text`);
}

function failureOf(error: unknown, preface: string): Answer {
  if (error instanceof SyntaxError) return refusal(400, `This is not valid JSON: ${error.message}`);
  if (!isRaftError(error)) return refusal(500, messageOf(error));
  if (NO_ANSWER.includes(error.code))
    return { status: 503, json: { text: preface + DOWN, isClusterDown: true } satisfies Outcome };
  const isInvalid = /INVALID|TOO_LARGE/.test(error.code);
  return refusal(isInvalid ? 400 : 503, `${preface}${error.code}: ${error.message}`);
}

/** Members count their calls without a leader, too, but the view must not look healthy then. */
async function callsOf(client: Client): Promise<Answers["calls"]> {
  await client.waitForLeader(CALL);
  return await listCalls(client);
}

async function stateOf(context: Context): Promise<DashboardState> {
  const state = await context.state();
  if (state === undefined) throw rejection("RAFT_STOPPED", "the client is closed");
  return state;
}

function actOnMember({ text }: Fields, demo: Demo | undefined): string {
  const action = MEMBER_ACTIONS.find((name) => name === text("action"));
  if (action !== undefined && demo?.act(text("id"), action) === true) return "";
  throw new Unchanged(`the state of ${text("id")} does not allow this`);
}

async function setPaused(client: Client, { text }: Fields, isPaused: boolean): Promise<string> {
  if (!isPaused) await jobs.refuseIfAllPaused(client);
  await client.queue(text("queue"))[isPaused ? "pause" : "resume"](CALL);
  return isPaused ? "The queue is paused. Running jobs go on." : "The queue is no longer paused.";
}
