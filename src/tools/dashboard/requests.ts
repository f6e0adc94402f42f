/** Answers the requests of the page, except for its files and events. The page can send anything, so everything is checked. */

import { isRaftError, messageOf } from "../../raft/errors.ts";
import { valueFromJson, valueToJson } from "../../index.ts";
import type { Expectation, KvClient, KvValue } from "../../index.ts";
import { changeJob, readJob, readJobs } from "./jobs.ts";
import { MEMBER_ACTIONS } from "./state.ts";
import type { KeyChange, KeyPage, Playground, ShownKey } from "./state.ts";

/** The HTTP status and the JSON of an answer. An answer to a refused request has the property `problem`. */
export interface PageAnswer {
  readonly status: number;
  readonly body: unknown;
}

export interface PageRequests {
  readonly client: KvClient;
  readonly allowsChanges: boolean;
  readonly playground: Playground | undefined;
}

/** Answers a request that reads. Returns `undefined` if the path is unknown. */
export function answerGet(
  { client }: PageRequests,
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
      return answer(() => readJobs(client, field("queue")));
    case "job":
      return answer(async () => (await readJob(client, field("queue"), field("id"))) ?? null);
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
  if (path === "job") {
    if (!allowsChanges) return refuse(403, "This page is read-only.");
    const { queue, id, action } = fieldsOf(body);
    const isAction = action === "retry" || action === "cancel";
    if (typeof queue !== "string" || typeof id !== "string" || !isAction)
      return refuse(400, "Expected a queue, an id, and the action retry or cancel.");
    return answer(async () => ({ problem: await changeJob(client, queue, id, action) }));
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
  const isValue =
    (type === "text" || type === "number" || type === "json") && typeof text === "string";
  return isValue ? { ...known, value: { type, text } } : undefined;
}

// Reads and changes keys for the page. Values are sent as text, because JSON has no bytes.

/** Number of keys that are read at a time. */
const PAGE = 100;

/** Maximum length of a value in a list. The whole value is only read to edit it. */
const MAX_PREVIEW = 200;

/** Lists keys that begin with `prefix`, after the key `after`. */
async function listKeys(client: KvClient, prefix: string, after: string): Promise<KeyPage> {
  const { entries, more } = await client.range({ prefix, after, limit: PAGE });
  const keys = entries.map(({ key, value, index }) => shownKey(key, value, index, MAX_PREVIEW));
  return { keys, hasMore: more };
}

/** Returns a key with its whole value, or `undefined` if it does not exist. */
async function readKey(client: KvClient, key: string): Promise<ShownKey | undefined> {
  const { value, modifiedIndex } = await client.get(key);
  if (value === undefined || modifiedIndex === undefined) return undefined;
  return shownKey(key, value, modifiedIndex, Infinity);
}

/** Returns the reason why nothing was changed, or `undefined`. */
async function changeKey(
  client: KvClient,
  { key, value, index }: KeyChange,
): Promise<string | undefined> {
  const next = value === undefined ? undefined : valueIn(value);
  if (value !== undefined && next === undefined) {
    const wanted = value.type === "number" ? "a number" : "JSON";
    return `Nothing was changed: ${JSON.stringify(value.text)} is not ${wanted}.`;
  }
  const expected: Expectation = index === undefined ? { type: "absent" } : { type: "index", index };
  const { status } = await client.compareAndSet(key, expected, next);
  if (status === "ok") return undefined;
  return index === undefined
    ? "Nothing was changed: the key exists already."
    : "Nothing was changed: another client has written the key in the meantime.";
}

/** Returns `undefined` if the text does not have its type. */
function valueIn({ type, text }: NonNullable<KeyChange["value"]>): KvValue | undefined {
  if (type === "text") return text;
  if (type === "number")
    return text.trim() !== "" && Number.isFinite(Number(text)) ? Number(text) : undefined;
  try {
    return valueFromJson(text);
  } catch {
    return undefined;
  }
}

function shownKey(key: string, value: KvValue, index: number, maxLength: number): ShownKey {
  if (typeof value === "number")
    return { key, type: "number", text: String(value), length: 8, index };
  if (typeof value !== "string" && !(value instanceof Uint8Array)) {
    const json = valueToJson(value);
    return { key, type: "json", text: json.slice(0, maxLength), length: json.length, index };
  }
  const { length } = value;
  if (typeof value === "string")
    return { key, type: "text", text: value.slice(0, maxLength), length, index };
  const text = Buffer.from(value.subarray(0, maxLength / 2)).toString("hex");
  return { key, type: "bytes", text, length, index };
}
