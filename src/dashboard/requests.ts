/** Answers the requests of the page, except for its files and events. The page can send anything, so everything is checked. */

import type { Calls } from "../client/calls.ts";
import { isRaftError, messageOf } from "../errors.ts";
import type { KvClient } from "../kv/client/client.ts";
import { changeKey, listKeys, readKey } from "./keys.ts";
import { MEMBER_ACTIONS } from "./playground.ts";
import type { Playground } from "./playground.ts";
import { readJobs } from "./queues.ts";
import type { KeyChange } from "./state.ts";

/** The HTTP status and the JSON of an answer. An answer to a refused request has the property `problem`. */
export interface PageAnswer {
  readonly status: number;
  readonly body: unknown;
}

export interface PageRequests {
  readonly calls: Calls;
  readonly client: KvClient;
  readonly allowsChanges: boolean;
  readonly playground: Playground | undefined;
}

/** Answers a request that reads. Returns `undefined` if the path is unknown. */
export function answerGet(
  { calls, client }: PageRequests,
  path: string,
  query: URLSearchParams,
): Promise<PageAnswer> | undefined {
  const field = (name: string): string => query.get(name) ?? "";
  switch (path) {
    case "keys":
      return answer(() => listKeys(client, field("prefix"), field("after")));
    case "key":
      return answer(async () => (await readKey(client, field("key"))) ?? null);
    case "jobs":
      return answer(() => readJobs(calls, field("queue")));
    default:
      return undefined;
  }
}

/** Answers a request that changes something. Returns `undefined` if the path is unknown. */
export function answerPost(
  { client, allowsChanges, playground }: PageRequests,
  path: string,
  body: unknown,
): Promise<PageAnswer> | undefined {
  if (path === "key") {
    if (!allowsChanges) return refuse(403, "This page is read-only.");
    const change = keyChangeFrom(body);
    if (change === undefined) return refuse(400, "Expected the change of a key.");
    return answer(async () => ({ problem: await changeKey(client, change) }));
  }
  if (path === "member" && playground !== undefined) {
    const { id, action } = fieldsOf(body);
    const known = MEMBER_ACTIONS.find((name) => name === action);
    if (typeof id !== "string" || known === undefined)
      return refuse(400, `Expected an id and one of ${MEMBER_ACTIONS.join(", ")}.`);
    const isDone = playground.act(id, known);
    return isDone
      ? answer(() => ({}))
      : refuse(409, `The state of ${id} has changed, so this is not possible now.`);
  }
  return undefined;
}

async function answer(call: () => unknown): Promise<PageAnswer> {
  try {
    return { status: 200, body: await call() };
  } catch (error) {
    if (!isRaftError(error)) throw error;
    const effect = error.outcome === "unknown" ? "The change may have been applied. " : "";
    return { status: 503, body: { problem: `${effect}${error.code}: ${messageOf(error)}` } };
  }
}

function refuse(status: number, problem: string): Promise<PageAnswer> {
  return Promise.resolve({ status, body: { problem } });
}

function fieldsOf(value: unknown): Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null ? { ...value } : {};
}

function keyChangeFrom(body: unknown): KeyChange | undefined {
  const { key, value, index } = fieldsOf(body);
  const { type, text } = fieldsOf(value);
  if (typeof key !== "string") return undefined;
  if (index !== undefined && !Number.isSafeInteger(index)) return undefined;
  const known = { key, index: index as number | undefined };
  if (value === undefined) return { ...known, value: undefined };
  const isValue = (type === "text" || type === "number") && typeof text === "string";
  return isValue ? { ...known, value: { type, text } } : undefined;
}
