/**
 * Keeps the preloads of the process (`--require`, `--import`, `--loader`) out of the member's thread. Node runs them again in each thread,
 * where they would open their ports and start their agents twice.
 */

import { Worker, type WorkerOptions } from "node:worker_threads";
import { codeOf, isRaftError, messageOf, RaftError } from "../../raft/errors.ts";
import type { Settings } from "./options.ts";
import type { Service } from "./run-member.ts";
import { loadFailures } from "./load-failures.ts";

export type NewThread = (code: string, options: WorkerOptions) => Worker;

type Serve = (service: Service, newThread: NewThread) => Promise<void>;

const PRELOAD = /^(?:-r|--require|--import|--(?:experimental[-_])?loader)(=|$)/;

/** The modules that could only be loaded with the preloads. */
const needPreloads = new Set<Settings["modules"]>();

const withAllFlags: NewThread = (code, options) => new Worker(code, options);

/** Calls `serve` without the preloads. Retries with the preloads if the thread cannot load its code, because a preload may be a loader. */
export async function avoidingPreloads(
  settings: Settings,
  service: Service,
  serve: Serve,
): Promise<void> {
  const { preloads, others } = flagsOfProcess();
  if (preloads.length === 0 || needPreloads.has(settings.modules))
    return serve(service, withAllFlags);
  let first: unknown;
  try {
    return await serve(service, (code, options) => withFlags(others, code, options));
  } catch (error) {
    if (!loadFailures.has(error as object) || service.signal.aborted) throw error;
    first = error;
  }
  const onNamed = (id: string): void => {
    needPreloads.add(settings.modules);
    service.onNamed(id);
  };
  await serve({ ...service, onNamed }, withAllFlags).catch((cause: unknown) => {
    if (!loadFailures.has(cause as object) || !isRaftError(cause, "RAFT_INTERNAL")) throw cause;
    const text = `${messageOf(first)}. A second attempt with the preloads of the process (${preloads.join(" ")}) has failed, too: ${messageOf(cause)}. A preload can check isMainThread of node:worker_threads`;
    throw new RaftError("RAFT_INVALID_OPTION", text, { cause });
  });
}

/** Returns the options of Node from `NODE_OPTIONS` and from the command line. */
export function flagsOfProcess(): { preloads: string[]; others: string[] } {
  const words = process.env["NODE_OPTIONS"]?.match(/(?:"(?:\\.|[^"\\])*"|[^\s"])+/g) ?? [];
  const flags = [...words.map((word) => word.replaceAll(/\\(.)|"/g, "$1")), ...process.execArgv];
  const isPreload = (flag: string, at: number): boolean =>
    PRELOAD.test(flag) || PRELOAD.exec(flags[at - 1] ?? "")?.[1] === "";
  return {
    preloads: flags.filter(isPreload),
    others: flags.filter((flag, at) => !isPreload(flag, at)),
  };
}

function withFlags(flags: string[], code: string, options: WorkerOptions): Worker {
  const { NODE_OPTIONS: _, ...env } = process.env;
  // The value of a flag can be a word of its own.
  const groups: string[][] = [];
  for (const word of flags)
    if (word.startsWith("-")) groups.push([word]);
    else groups.at(-1)?.push(word);
  return new Worker(code, { ...options, env, execArgv: groups.filter(isForThreads).flat() });
}

/** Returns whether a thread can have a flag. Node refuses those that apply to the whole process, such as `--max-old-space-size`. */
function isForThreads(execArgv: string[]): boolean {
  try {
    // Node checks the flags first, and then fails to copy the symbol. So no thread starts.
    // oxlint-disable-next-line no-new -- The constructor always throws.
    new Worker("", { eval: true, env: {}, execArgv, workerData: Symbol() });
  } catch (error) {
    if (codeOf(error) === "ERR_WORKER_INVALID_EXEC_ARGV") return false;
  }
  return true;
}
