/** `quorate kv`: a single call to the key-value store, or a watch. */

import { isRaftError } from "../errors.ts";
import type { KvValue } from "../kv/protocol/values.ts";
import { MAX_KEY_TTL_MS } from "../kv/protocol/keys.ts";
import type { Expectation } from "../kv/protocol/keys.ts";
import { KvClient } from "../kv/client/client.ts";
import type { KvWrite, PutOptions } from "../kv/client/keys.ts";
import type { VersionedValue } from "../kv/protocol/results.ts";
import { TcpClientLink } from "../transport/tcp-client.ts";
import type { KvEvent } from "../kv/client/watch.ts";
import { CLIENT_OPTIONS, clientOptions, integer, parse } from "./arguments.ts";
import { reportFailedCall, UsageError } from "./failures.ts";
import { abortOn } from "./signals.ts";
import { print } from "./terminal.ts";

const OPTIONS = {
  ...CLIENT_OPTIONS,
  delete: { type: "boolean" },
  expect: { type: "string" },
  "expect-absent": { type: "boolean" },
  "expect-index": { type: "string" },
  number: { type: "boolean" },
  ttl: { type: "string" },
  limit: { type: "string" },
  reverse: { type: "boolean" },
  local: { type: "boolean" },
  after: { type: "string" },
} as const;

type Options = ReturnType<typeof parseOptions>["values"];

/** Result of a call, as text, as JSON and as an exit code. */
interface Answer {
  /** `undefined` prints nothing. The same applies to `json`. */
  readonly text: string | undefined;
  readonly json: unknown;
  readonly exitCode: number;
}

interface Action {
  /** Names of its operands. Those in brackets are optional. */
  readonly operands: string;
  /** Options in addition to those that all clients have. */
  readonly options: readonly (keyof typeof OPTIONS)[];
  run(client: KvClient, operands: readonly string[], options: Options): Promise<Answer>;
}

const ACTIONS: Readonly<Record<string, Action>> = {
  get: { operands: "KEY", options: ["local"], run: get },
  put: { operands: "KEY VALUE", options: ["number", "ttl"], run: put },
  delete: { operands: "KEY", options: [], run: remove },
  cas: {
    operands: "KEY VALUE",
    options: ["delete", "expect", "expect-absent", "expect-index", "number", "ttl"],
    run: compareAndSet,
  },
  range: { operands: "[START [END]]", options: ["limit", "reverse", "local"], run: range },
  watch: { operands: "[PREFIX]", options: ["after"], run: watch },
};

export async function kv(args: readonly string[]): Promise<number> {
  const { values, positionals } = parseOptions(args);
  const [name, ...operands] = positionals;
  const action = actionFrom(name, operands, values);
  const { tls, ...options } = clientOptions(values);
  const client = KvClient.connect({ ...options, link: new TcpClientLink({ tls }) });
  try {
    const { text, json, exitCode } = await action.run(client, operands, values);
    if (json === undefined) return exitCode;
    if (values.json === true) print(JSON.stringify(json));
    else if (exitCode > 0) process.stderr.write(`${text}\n`);
    else if (text !== undefined) print(text);
    return exitCode;
  } catch (error) {
    const isUnknown = isRaftError(error) && error.outcome === "unknown";
    return reportFailedCall(error, values.json === true, isUnknown ? UNKNOWN : "");
  } finally {
    await client.close();
  }
}

const UNKNOWN =
  "The outcome is unknown: the write may have been applied, or may still be applied later.\n";

function parseOptions(args: readonly string[]) {
  return parse({ args: [...args], options: OPTIONS, allowPositionals: true });
}

/** Returns the action, and checks the number of its operands and the names of its options. */
function actionFrom(
  name: string | undefined,
  operands: readonly string[],
  values: Options,
): Action {
  const names = Object.keys(ACTIONS).join(", ");
  if (name === undefined) throw new UsageError(`kv needs an action: ${names}`);
  const action = Object.hasOwn(ACTIONS, name) ? ACTIONS[name] : undefined;
  if (action === undefined) {
    throw new UsageError(`unknown action ${JSON.stringify(name)}: the actions of kv are ${names}`);
  }
  const known: readonly string[] = [...Object.keys(CLIENT_OPTIONS), ...action.options];
  const foreign = Object.keys(values).find((option) => !known.includes(option));
  if (foreign !== undefined) throw new UsageError(`kv ${name} does not take --${foreign}`);
  const expected = values.delete === true ? "KEY" : action.operands;
  const max = expected.split(" ").length;
  const min = expected.startsWith("[") ? 0 : max;
  if (operands.length >= min && operands.length <= max) return action;
  const got = operands.length === 1 ? "1 argument" : `${operands.length} arguments`;
  throw new UsageError(`kv ${name} takes ${expected}, got ${got}`);
}

/** Requests the previous value, because the user sees the result. */
const PREVIOUS = { previous: true };

async function get(
  client: KvClient,
  [key = ""]: readonly string[],
  options: Options,
): Promise<Answer> {
  const { index, value, modifiedIndex = null } = await client.get(key, consistencyOf(options));
  if (value === undefined) {
    const text = `the key ${JSON.stringify(key)} does not exist`;
    return { text, json: { key, value: null, modifiedIndex, index }, exitCode: 1 };
  }
  const json = { key, value: jsonOf(value), modifiedIndex, index };
  return { text: textOf(value), json, exitCode: 0 };
}

async function put(
  client: KvClient,
  [key = "", value = ""]: readonly string[],
  options: Options,
): Promise<Answer> {
  return written(key, await client.put(key, valueFrom(value, options), putOptions(options)));
}

async function remove(client: KvClient, [key = ""]: readonly string[]): Promise<Answer> {
  const write = await client.delete(key, PREVIOUS);
  const answer = written(key, write);
  const wasThere = write.previous !== undefined;
  return wasThere ? answer : { ...answer, text: `${answer.text}; the key did not exist` };
}

async function compareAndSet(
  client: KvClient,
  [key = "", text]: readonly string[],
  options: Options,
): Promise<Answer> {
  const value = text === undefined ? undefined : valueFrom(text, options);
  const expectation = expectationFrom(options);
  return written(key, await client.compareAndSet(key, expectation, value, putOptions(options)));
}

async function range(
  client: KvClient,
  [start, end]: readonly string[],
  options: Options,
): Promise<Answer> {
  const limit = integer("limit", options.limit, { min: 1, max: 1000 });
  const { index, entries, more } = await client.range(
    { start, end, limit, reverse: options.reverse },
    consistencyOf(options),
  );
  const lines = entries.map(({ key, value }) => `${key}\t${textOf(value)}`);
  if (more) lines.push("(more keys follow: raise --limit, or continue with another START)");
  const found = entries.map((entry) => ({ key: entry.key, ...versionedJson(entry) }));
  return {
    text: lines.length === 0 ? undefined : lines.join("\n"),
    json: { entries: found, more, index },
    exitCode: 0,
  };
}

/** Prints events until Ctrl-C. */
async function watch(
  client: KvClient,
  [prefix = ""]: readonly string[],
  options: Options,
): Promise<Answer> {
  const after = integer("after", options.after, { min: 0, max: Number.MAX_SAFE_INTEGER });
  // The watch itself waits without a word until a member answers.
  await client.waitForLeader();
  const signal = abortOn("SIGINT", "SIGTERM");
  for await (const event of client.watch({ prefix, after, signal })) {
    const lines = options.json === true ? [JSON.stringify(eventJson(event))] : linesOf(event);
    for (const line of lines) print(line);
  }
  return { text: undefined, json: undefined, exitCode: 0 };
}

function eventJson({ changes, ...event }: KvEvent): object {
  const values = changes.map((change) =>
    change.type === "put" ? { ...change, value: jsonOf(change.value) } : change,
  );
  return { ...event, changes: values };
}

function linesOf({ type, index, changes }: KvEvent): readonly string[] {
  const lines = changes.map((change) => {
    const fields = [change.index, change.type, change.key];
    return [...fields, ...(change.type === "put" ? [textOf(change.value)] : [])].join("\t");
  });
  return type === "state" ? [`keys at log index ${index}: ${lines.length}`, ...lines] : lines;
}

function written(key: string, { index, status, previous }: KvWrite): Answer {
  const json = { key, status, index, previous: versionedJson(previous) };
  if (status === "ok") return { text: `ok, at log index ${index}`, json, exitCode: 0 };
  const found =
    previous === undefined
      ? "it does not exist"
      : `its value is ${textOf(previous.value)}, written at log index ${previous.index}`;
  return {
    text: `${status}: the key ${JSON.stringify(key)} was not changed; ${found}`,
    json,
    exitCode: 1,
  };
}

function putOptions({ ttl }: Options): PutOptions {
  return { ...PREVIOUS, ttlMs: integer("ttl", ttl, { min: 1, max: MAX_KEY_TTL_MS }) };
}

function expectationFrom(options: Options): Expectation {
  const index = integer("expect-index", options["expect-index"], {
    min: 1,
    max: Number.MAX_SAFE_INTEGER,
  });
  const given: Expectation[] = [];
  if (options.expect !== undefined) {
    given.push({ type: "value", value: valueFrom(options.expect, options) });
  }
  if (options["expect-absent"] === true) given.push({ type: "absent" });
  if (index !== undefined) given.push({ type: "index", index });
  const [expectation] = given;
  if (expectation !== undefined && given.length === 1) return expectation;
  throw new UsageError(
    `kv cas needs exactly one of --expect, --expect-absent and --expect-index, got ${given.length}`,
  );
}

function valueFrom(text: string, options: Options): KvValue {
  if (options.number !== true) return text;
  const value = Number(text);
  if (text.trim() === "" || !Number.isFinite(value))
    throw new UsageError(
      `with --number, the value must be a finite number, got ${JSON.stringify(text)}`,
    );
  const isWhole = !/^[^x]*[.e]/i.test(text);
  if (isWhole && !Number.isSafeInteger(value))
    throw new UsageError(
      `with --number, integers must not exceed 2^53 - 1: ${text} would be rounded to ${value}`,
    );
  return value;
}

function consistencyOf(options: Options): { readonly consistency: "linearizable" | "local" } {
  return { consistency: options.local === true ? "local" : "linearizable" };
}

function textOf(value: KvValue): string {
  return value instanceof Uint8Array ? Buffer.from(value).toString("base64") : String(value);
}

/** Converts a value to JSON. Bytes become text in base64. */
function jsonOf(value: KvValue): unknown {
  return value instanceof Uint8Array ? { base64: textOf(value) } : value;
}

function versionedJson(found: VersionedValue | undefined): object | null {
  return found === undefined ? null : { value: jsonOf(found.value), modifiedIndex: found.index };
}
