/**
 * The terminal of a command: its output, and signals such as Ctrl-C.
 *
 * Names, keys and values come from applications, so all output goes through this file, which escapes control characters. Line breaks and
 * tabs are only escaped in table cells. Call `visible` before you put application text into a sentence, unless it is quoted as JSON.
 */

import { randomUUID } from "node:crypto";
import { once, type EventEmitter } from "node:events";
import { styleText } from "node:util";
import { visible } from "../../raft/util/logging.ts";
import { onAbort } from "../../raft/util/scope.ts";
import { UsageError } from "./failures.ts";

const ESCAPE = "\u001b";

/** Stands for the escape character in the results of `styled`. No application can guess it. */
const OWN_ESCAPE = randomUUID();

/** Time in milliseconds between two signs of life. */
const SIGN_OF_LIFE_MS = 10_000;

/** Prints text or JSON to the standard output. */
export function print(text: string): void {
  process.stdout.write(`${forTerminal(text)}\n`);
}

/** Prints lines only as fast as they are read, until they end. If `stop` aborts while some are unread, the process exits without them. */
export async function printEach(lines: AsyncIterable<string>, stop: AbortSignal): Promise<void> {
  onAbort(stop, () => process.stdout.writableLength > 0 && process.exit());
  for await (const line of lines) {
    print(line);
    if (process.stdout.writableNeedDrain) await once(process.stdout, "drain");
  }
}

/** Calls `done` when the standard output has taken all that was printed. */
export function afterOutput(done: () => void): void {
  process.stdout.write("", done);
}

/** Prints to the standard error. */
export function printError(text: string): void {
  printLog(`${text}\n`);
}

/** Prints a line to the standard error. The line must already end with a line break. */
export function printLog(line: string): void {
  process.stderr.write(forTerminal(line));
}

/** Prints a text. If there is an `exact` value, a pipe or a file gets that instead, without a line end. */
export function printValue(text: string, exact?: string | Uint8Array): void {
  if (exact === undefined || process.stdout.isTTY) print(text);
  else process.stdout.write(exact);
}

/** Reads the whole standard input. Throws `UsageError` if it is a terminal, or has more than `maxBytes`. */
export async function readInput(maxBytes: number): Promise<Buffer> {
  if (process.stdin.isTTY)
    throw new UsageError("with -, the standard input must be a file or a pipe");
  const chunks: Buffer[] = [];
  let length = 0;
  for await (const chunk of process.stdin as AsyncIterable<Buffer>) {
    if ((length += chunk.length) > maxBytes)
      throw new UsageError(`the standard input is too large: it has more than ${maxBytes} bytes`);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

/** Writes data unchanged to a pipe or a file, as fast as it is read. Returns its length. The process fails if the reader ends early. */
export async function writeAll(chunks: AsyncIterable<Uint8Array | string>): Promise<number> {
  const { exitCode } = process;
  let length = 0;
  process.exitCode = 1;
  for await (const chunk of chunks) {
    length += chunk.length;
    const isText = typeof chunk === "string" && process.stdout.isTTY;
    if (!process.stdout.write(isText ? forTerminal(chunk) : chunk))
      await once(process.stdout, "drain");
  }
  await new Promise((resolve) => process.stdout.write("", resolve));
  process.exitCode = exitCode;
  return length;
}

/** Shows how far a command has come, if the standard error is a terminal. The empty text removes the line. */
export function showProgress(text: string): void {
  if (process.stderr.isTTY) process.stderr.write(`\r${ESCAPE}[K${text}`);
}

/** Waits for `work`, and meanwhile prints the elapsed time to the standard error, followed by the `details` unless they fail. */
export async function withSignsOfLife<Value>(
  work: Promise<Value>,
  details?: () => Promise<readonly string[]>,
): Promise<Value> {
  const startedAt = Date.now();
  let isOver = false;
  const report = async (): Promise<void> => {
    showProgress("");
    printError(`... still working after ${durationOf(Date.now() - startedAt)}`);
    const lines = await details?.().catch(() => undefined);
    if (!isOver) for (const line of lines ?? []) printError(`... ${visible(line)}`);
  };
  const timer = setInterval(() => void report(), SIGN_OF_LIFE_MS);
  try {
    return await work;
  } finally {
    isOver = true;
    clearInterval(timer);
  }
}

/** Returns a text that this file prints in a style. */
export function styled(style: "bold" | "green" | "yellow" | "red", text: string): string {
  return styleText(style, visible(text, "\n\t")).replaceAll(ESCAPE, OWN_ESCAPE);
}

function forTerminal(text: string): string {
  return visible(text, "\n\t").replaceAll(OWN_ESCAPE, ESCAPE);
}

/** Returns a duration in the unit that fits. */
export function durationOf(ms: number): string {
  if (ms >= 7_200_000) return `${Math.round(ms / 3_600_000)} h`;
  return ms < 1000 ? `${ms} ms` : `${Math.round(ms / 1000)} s`;
}

/** Joins cells with tabs. */
export function tabbed(...cells: readonly string[]): string {
  return cells.map((cell) => visible(cell)).join("\t");
}

/** Aligns rows in columns with two spaces between them. */
export function table(given: readonly (readonly string[])[]): string {
  const rows = given.map((row) => row.map((cell) => visible(cell)));
  const widths = (rows[0] ?? []).map((_, column) =>
    rows.reduce(
      (width, row) => Math.max(width, column < row.length - 1 ? (row[column] ?? "").length : 0),
      0,
    ),
  );
  return rows
    .map((row) => row.map((cell, column) => cell.padEnd(widths[column] ?? 0)).join("  "))
    .map((line) => line.trimEnd())
    .join("\n");
}

/** Aligns rows in columns below their headings. */
export function tableWithHeadings(
  headings: readonly string[],
  rows: readonly (readonly string[])[],
): string {
  const [first = "", ...lines] = table([headings, ...rows]).split("\n");
  return [styled("bold", first), ...lines].join("\n");
}

/**
 * Returns a signal that aborts when the process gets one of these events. Later events are ignored, because a terminal and npm can both
 * deliver the same Ctrl-C.
 */
export function abortOn(...events: readonly (NodeJS.Signals | "disconnect")[]): AbortSignal {
  const controller = new AbortController();
  const emitter: EventEmitter = process;
  for (const event of events) emitter.on(event, () => controller.abort());
  return controller.signal;
}

/** Calls `work` with a signal that aborts on SIGINT, SIGTERM or SIGHUP. After `work` has ended, these signals end the process again. */
export async function withStop<Value>(work: (stop: AbortSignal) => Promise<Value>): Promise<Value> {
  const controller = new AbortController();
  const abort = (): void => controller.abort();
  const events = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
  for (const event of events) process.on(event, abort);
  try {
    return await work(controller.signal);
  } finally {
    for (const event of events) process.off(event, abort);
  }
}

/** Returns a text such as "1 job" or "2 jobs". */
export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}
