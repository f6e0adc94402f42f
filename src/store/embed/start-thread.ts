/** Starts the thread of a member, and receives its reports. */

import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { fileURLToPath, pathToFileURL } from "node:url";
import { MessageChannel, MessagePort, receiveMessageOnPort } from "node:worker_threads";
import { codeOf, isRaftError, messageOf, RaftError } from "../../raft/errors.ts";
import type { RaftErrorCode } from "../../raft/errors.ts";
import { systemClock, type Timer } from "../../raft/interfaces/clock.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import type { MemberCredentials } from "../../raft/transport/authentication.ts";
import { onAbort } from "../../raft/util/scope.ts";
import { heapAdvice, heapLimits } from "./heap.ts";
import type { StoreMemberInfo } from "./member-info.ts";
import type { Settings } from "./options.ts";
import { flagsOfProcess, type NewThread } from "./preloads.ts";
import type { Service } from "./run-member.ts";
import { loadFailures } from "./load-failures.ts";

export interface ThreadData {
  readonly quorateMember: Settings;
  /** Carries orders and reports. The port of the worker is not private: `node --watch` and monitoring agents also use it (nodejs/node#65044). */
  readonly port: MessagePort;
  /** URL of the thread's program. */
  readonly entry: string;
  /** URL of the API of tsx, if the thread must register it. */
  readonly tsx: string | undefined;
  /** Says how to get a larger heap. */
  readonly advice: string;
}

/**
 * A message to the thread. After `"read"`, the thread may send more reports. The thread closes `done` to confirm that it uses the new
 * credentials.
 */
export type Order =
  "read" | "stop" | { readonly credentials: MemberCredentials; readonly done: MessagePort };

export type Report =
  | { readonly type: "log"; readonly level: keyof Logger; readonly text: string }
  | { readonly type: "named"; readonly id: string }
  | { readonly type: "info"; readonly info: StoreMemberInfo }
  | {
      readonly type: "failed";
      readonly code: RaftErrorCode;
      readonly text: string;
      readonly isOfLoading: boolean;
    };

/** Maximum time in milliseconds for a member to stop. Then its thread is terminated, which is as safe as a crash. */
const STOP_WITHIN_MS = 10_000;

/**
 * The thread's startup code, which registers tsx before the first import. It must be valid both as CommonJS and as an ES module, because
 * the thread inherits `--input-type`.
 */
const BOOTSTRAP = `import("node:worker_threads").then(async ({ workerData: { entry, tsx } }) => {
  if (tsx !== undefined) (await import(tsx)).register();
  await import(entry);
}).catch((error) => process.nextTick(() => { throw error; }));`;

/** Like `serve`, in a new thread. Settles when the thread has ended, and so has closed all its files. */
export async function serveInThread(
  settings: Settings,
  service: Service,
  newThread: NewThread,
): Promise<void> {
  const entry = entryOfThread();
  const files = typeof settings.modules === "string" ? [settings.modules, entry] : [entry];
  const { port1: port, port2 } = new MessageChannel();
  const resourceLimits = heapLimits(settings.maxHeapBytes);
  const [tsx, advice] = [tsxFor(files), heapAdvice(resourceLimits)];
  const data: ThreadData = { quorateMember: settings, port: port2, entry, tsx, advice };
  const thread = newThread(BOOTSTRAP, {
    eval: true,
    workerData: data,
    transferList: [port2, settings.own?.port, settings.own?.host].filter(
      (each) => each instanceof MessagePort,
    ),
    name: "quorate",
    resourceLimits,
  });
  const order = (message: Order): void => port.postMessage(message, []);
  let failure: RaftError | undefined;
  let timer: Timer | undefined;
  /** The member gets its name after the modules were loaded. */
  let isNamed = false;

  const onReports = (reports: readonly Report[]): void => {
    order("read");
    for (const report of reports) {
      if (report.type === "log") service.logger[report.level](report.text);
      else if (report.type === "named") {
        isNamed = true;
        service.onNamed(report.id);
      } else if (report.type === "info") service.onInfo(report.info);
      else {
        failure = new RaftError(report.code, report.text);
        if (report.isOfLoading) loadFailures.add(failure);
      }
    }
  };
  port.on("message", onReports);
  let crash: RaftError | undefined;
  thread.on("error", (cause: unknown) => {
    const code = isRaftError(cause, "RAFT_INVALID_OPTION") ? cause.code : "RAFT_INTERNAL";
    const text =
      codeOf(cause) === "ERR_WORKER_OUT_OF_MEMORY"
        ? `has reached the limit of its heap: ${advice}`
        : `has crashed: ${messageOf(cause)}`;
    crash ??= new RaftError(code, `the member's thread ${text}`, { cause });
  });
  const ignore = onAbort(service.signal, () => {
    order("stop");
    timer = systemClock.setTimer(STOP_WITHIN_MS, () => void thread.terminate());
  });
  const exited = new Promise<number>((resolve) => thread.once("exit", resolve));
  service.onRenewable(async (credentials) => {
    const { port1: answer, port2: done } = new MessageChannel();
    const closed = new Promise((resolve) => answer.once("close", resolve));
    port.postMessage({ credentials, done } satisfies Order, [done]);
    await Promise.race([closed, exited]);
    answer.close();
  });
  const exitCode = await exited;
  // The event "exit" can overtake the last reports.
  for (let last; (last = receiveMessageOnPort(port));) onReports(last.message as Report[]);
  port.close();
  ignore();
  timer?.cancel();
  if (failure !== undefined) throw failure;
  if (crash === undefined && service.signal.aborted) return;
  crash ??= new RaftError("RAFT_INTERNAL", `the member's thread has ended with code ${exitCode}`);
  if (!isNamed) loadFailures.add(crash);
  throw crash;
}

function entryOfThread(): string {
  // A bundle in the format CommonJS has no `import.meta.url`.
  if ((import.meta.url as string | undefined) !== undefined) {
    // In this form, tools that collect the files of a deployment find the program.
    const { href } = new URL("./thread-main.js", import.meta.url);
    const entry = import.meta.url.endsWith(".ts") ? href.replace(/js$/, "ts") : href;
    if (existsSync(fileURLToPath(entry))) return entry;
  }
  throw new RaftError(
    "RAFT_UNSUPPORTED",
    "cannot find the program of the member's thread. If this program is a bundle, leave quorate out of it, or set thread: false",
  );
}

/**
 * Returns the URL of the tsx API if the thread must register tsx. This is the case if the process runs under tsx, whose hooks do not apply
 * to threads (privatenumber/tsx #354).
 */
function tsxFor(files: readonly string[]): string | undefined {
  const flags = flagsOfProcess().preloads;
  const loader = flags.find((flag) => /(?:^|[=/])tsx(?:$|\/(?:esm|dist\/loader\.mjs)$)/.test(flag));
  if (loader === undefined) return undefined;
  // The command `tsx` names its loader by a URL, because it need not be a dependency of the service.
  for (const base of [...(loader.match(/file:.*/) ?? []), ...files]) {
    try {
      const manifest = pathToFileURL(createRequire(base).resolve("tsx/package.json"));
      return new URL("dist/esm/api/index.mjs", manifest).href;
    } catch {
      // It may be installed next to another file.
    }
  }
  return undefined;
}
