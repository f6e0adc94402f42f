/** `quorate kv`: a single call to the key-value store, or a watch. */

import { isUtf8 } from "node:buffer";
import type { Command } from "commander";
import { connect, MAX_KEY_TTL_MS, valueToJson } from "../../../index.ts";
import type {
  Expectation,
  Client,
  WatchEvent,
  PlainValue,
  WriteResult,
  PutOptions,
  VersionedValue,
} from "../../../index.ts";
import { visible } from "../../../raft/util/logging.ts";
import { asClient, dataFrom, integerOption } from "../arguments.ts";
import { call, type Answer } from "../call.ts";
import { UsageError } from "../failures.ts";
import { abortOn, printEach, readInput, tabbed } from "../terminal.ts";

/** Options of the actions that write a value. */
interface WriteFlags {
  readonly jsonValue?: true;
  readonly ttl?: number;
  readonly delete?: true;
  readonly expect?: string;
  readonly expectAbsent?: true;
  readonly expectIndex?: number;
}

type Run = (work: (client: Client) => Promise<Answer | undefined>) => Promise<void>;

/** Number of bytes from which the standard input is not read further. JSON can need six times the size of the largest value. */
const INPUT_BYTES = 8 * 2 ** 20;

const LOCAL = "read what the responding member has applied, which may be out of date";
const JSON_VALUE = "the value is JSON: a number, an object, an array, true, false or null";
const TTL = "the key expires after this time in milliseconds; without it, the key is permanent";

export function kv(command: Command): void {
  const parent = asClient(command).description(`Reads and writes keys.

A write is applied at most once, even if it is sent several times because a connection is lost. If the command cannot
find out whether the write was applied, it says so. Put a key or a value that begins with a dash after --.`);
  const run: Run = (work) => call(parent.opts(), connect, work);
  const ttl = integerOption("--ttl <MS>", TTL, { min: 1, max: MAX_KEY_TTL_MS });
  parent
    .command("get <KEY>")
    .description(
      "print the value; a pipe or a file gets its exact bytes, without a line end; exit code 1 if the key does not exist",
    )
    .option("--local", LOCAL)
    .action((key, { local }) => run((client) => get(client, key, local)));
  parent
    .command("put <KEY> <VALUE>")
    .description("set the value; - reads it from the standard input")
    .option("--json-value", JSON_VALUE)
    .addOption(ttl)
    .action((key, text, flags) =>
      run(async (client) =>
        written(key, await client.put(key, await newValueFrom(text, flags), putOptions(flags))),
      ),
    );
  parent
    .command("delete <KEY>")
    .description("remove the key")
    .option("--prefix", "remove all keys that begin with KEY, in parts")
    .action((key, { prefix }) => run((client) => (prefix ? removeAll : remove)(client, key)));
  parent
    .command("cas <KEY> [VALUE]")
    .description("set the value if one of the --expect options holds, otherwise exit code 1")
    .option("--expect <VALUE>", "the key must have this value")
    .option("--expect-absent", "the key must not exist")
    .addOption(
      integerOption("--expect-index <N>", "the last write of the key must have this log index", {
        min: 1,
      }),
    )
    .option("--delete", "remove the key instead of setting a VALUE")
    .option("--json-value", JSON_VALUE)
    .addOption(ttl)
    .action((key, text, flags) => run((client) => compareAndSet(client, key, text, flags)));
  addRangeAndWatch(parent, run);
}

function addRangeAndWatch(parent: ReturnType<typeof asClient>, run: Run): void {
  parent
    .command("range [START] [END]")
    .description("print the keys from START to END, without END itself, and their values")
    .addOption(
      integerOption("--limit <N>", "maximum number of keys, up to 1000 (default: 100)", {
        min: 1,
        max: 1000,
      }),
    )
    .option("--prefix <TEXT>", "print only the keys that begin with TEXT")
    .option("--after <KEY>", "print the page that follows this key, which can be a JSON string")
    .option("--reverse", "print the keys in descending order")
    .option("--local", LOCAL)
    .action((start, end, { local, ...rest }) =>
      run((client) => range(client, { start, end, ...rest }, local)),
    );
  const after = "print only the changes after this log index, if a member still has them";
  parent
    .command("watch [PREFIX]")
    .description(
      "print the keys that begin with PREFIX, and then every change until Ctrl-C: its log index, its type, the key and the value",
    )
    .addOption(integerOption("--after <INDEX>", after, { min: 0 }))
    .action((prefix, flags) =>
      run((client) => watch(client, prefix, flags.after, parent.opts().json)),
    );
}

/** Requests the previous value, because the user sees the result. */
const PREVIOUS = { previous: true };

async function get(client: Client, key: string, isLocal = false): Promise<Answer> {
  const read = await client.get(key, consistencyOf(isLocal));
  const { index, value, modifiedIndex = null, expiresInMs } = read;
  if (value === undefined) {
    const problem = `the key ${JSON.stringify(key)} does not exist`;
    return { problem, json: { key, value: null, modifiedIndex, index } };
  }
  const json = { key, value: jsonOf(value), modifiedIndex, expiresInMs, index };
  return { text: textOf(value), exact: value instanceof Uint8Array ? value : textOf(value), json };
}

async function remove(client: Client, key: string): Promise<Answer> {
  const write = await client.delete(key, PREVIOUS);
  const answer = written(key, write);
  const wasThere = write.previous !== undefined;
  return wasThere ? answer : { ...answer, text: `${answer.text}; the key did not exist` };
}

async function removeAll(client: Client, prefix: string): Promise<Answer> {
  const count = await client.deletePrefix(prefix);
  return { text: `removed keys: ${count}`, json: { prefix, count } };
}

async function compareAndSet(
  client: Client,
  key: string,
  text: string | undefined,
  flags: WriteFlags,
): Promise<Answer> {
  if ((text === undefined) !== (flags.delete === true))
    throw new UsageError("kv cas needs either a VALUE or --delete", "kv cas");
  const value = text === undefined ? undefined : await newValueFrom(text, flags);
  const expectation = expectationFrom(flags);
  return written(key, await client.compareAndSet(key, expectation, value, putOptions(flags)));
}

async function range(
  client: Client,
  keys: Parameters<Client["range"]>[0],
  isLocal = false,
): Promise<Answer> {
  const page = { ...keys, after: keyIn(keys?.after) };
  const { index, entries, next, more } = await client.range(page, consistencyOf(isLocal));
  const lines = entries.map(({ key, value }) => tabbed(key, textOf(value)));
  if (next !== undefined)
    lines.push(`(more keys follow: continue with --after ${argumentFor(next)})`);
  const found = entries.map((entry) => ({
    key: entry.key,
    ...versionedJson(entry),
    expiresInMs: entry.expiresInMs,
  }));
  const text = lines.length === 0 ? undefined : lines.join("\n");
  return { text, json: { entries: found, next: next ?? null, more, index } };
}

/** Returns a key in a form that is safe to paste into a shell. Only JSON can pass the character 0 in an argument. */
function argumentFor(key: string): string {
  if (/^\w[\w./:@-]*$/.test(key)) return key;
  return `'${visible(JSON.stringify(key)).replaceAll("'", String.raw`\u0027`)}'`;
}

/** Decodes a key that `argumentFor` has encoded, after the shell has removed the outer quotes. */
function keyIn(argument: string | undefined): string | undefined {
  try {
    return argument?.startsWith('"') === true ? (JSON.parse(argument) as string) : argument;
  } catch {
    return argument;
  }
}

/** Prints events until Ctrl-C. */
async function watch(
  client: Client,
  prefix = "",
  after?: number,
  isJson = false,
): Promise<undefined> {
  // The watch itself waits without a word until a member answers.
  await client.waitForLeader();
  const signal = abortOn("SIGINT", "SIGTERM");
  async function* lines(): AsyncGenerator<string> {
    for await (const event of client.watch({ prefix, after, signal }))
      yield* isJson ? [JSON.stringify(eventJson(event))] : linesOf(event);
  }
  await printEach(lines(), signal);
}

function eventJson({ changes, ...event }: WatchEvent): object {
  const values = changes.map((change) =>
    change.type === "put" ? { ...change, value: jsonOf(change.value) } : change,
  );
  return { ...event, changes: values };
}

function linesOf({ type, index, changes }: WatchEvent): readonly string[] {
  const lines = changes.map((change) => {
    const fields = [String(change.index), change.type, change.key];
    return tabbed(...fields, ...(change.type === "put" ? [textOf(change.value)] : []));
  });
  return type === "state" ? [`keys at log index ${index}: ${lines.length}`, ...lines] : lines;
}

function written(key: string, { index, status, previous }: WriteResult): Answer {
  const json = { key, status, index, previous: versionedJson(previous) };
  if (status === "ok") return { text: `ok, at log index ${index}`, json };
  const found =
    previous === undefined
      ? "it does not exist"
      : `its value is ${visible(textOf(previous.value))}, written at log index ${previous.modifiedIndex}`;
  return { problem: `${status}: the key ${JSON.stringify(key)} was not changed; ${found}`, json };
}

function putOptions({ ttl }: WriteFlags): PutOptions {
  return { ...PREVIOUS, ttlMs: ttl };
}

function expectationFrom(options: WriteFlags): Expectation {
  const index = options.expectIndex;
  const given: Expectation[] = [];
  if (options.expect !== undefined) {
    given.push({ type: "value", value: valueFrom(options.expect, options) });
  }
  if (options.expectAbsent) given.push({ type: "absent" });
  if (index !== undefined) given.push({ type: "index", modifiedIndex: index });
  const [expectation] = given;
  if (expectation !== undefined && given.length === 1) return expectation;
  throw new UsageError(
    `kv cas needs exactly one of --expect, --expect-absent and --expect-index, got ${given.length}`,
    "kv cas",
  );
}

/** Returns the value that an operand stands for. The standard input becomes a text if it is UTF-8, and bytes otherwise. */
async function newValueFrom(operand: string, options: WriteFlags): Promise<PlainValue> {
  if (operand !== "-") return valueFrom(operand, options);
  const bytes = await readInput(INPUT_BYTES);
  if (options.jsonValue !== true) return isUtf8(bytes) ? bytes.toString() : bytes;
  if (isUtf8(bytes)) return valueFrom(new TextDecoder().decode(bytes), options);
  throw new UsageError("with --json-value, the standard input must be UTF-8 text");
}

function valueFrom(text: string, options: WriteFlags): PlainValue {
  return options.jsonValue === true ? dataFrom("with --json-value, the value", text) : text;
}

function consistencyOf(isLocal: boolean): { readonly consistency: "linearizable" | "local" } {
  return { consistency: isLocal ? "local" : "linearizable" };
}

function textOf(value: PlainValue): string {
  if (value instanceof Uint8Array) return value.toBase64();
  return typeof value === "string" ? value : valueToJson(value);
}

/** Converts a value to JSON. Bytes and dates get the form that `--json-value` accepts. */
function jsonOf(value: PlainValue): unknown {
  return JSON.parse(valueToJson(value));
}

function versionedJson(found: VersionedValue | undefined): object | null {
  return found === undefined
    ? null
    : { value: jsonOf(found.value), modifiedIndex: found.modifiedIndex };
}
