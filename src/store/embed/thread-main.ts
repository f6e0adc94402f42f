/** The program of a member's thread. It never waits for the thread of the service, which may be blocked. */

import { workerData } from "node:worker_threads";
import { isRaftError, messageOf } from "../../raft/errors.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import { skipJsonWarning } from "../../raft/util/logging.ts";
import { watchHeap } from "./heap.ts";
import { serve, type Renew } from "./run-member.ts";
import type { Order, Report, ThreadData } from "./start-thread.ts";
import { logUnawaited } from "./unawaited.ts";
import { loadFailures } from "./load-failures.ts";

/** Maximum numbers of log lines and of updates of the member info that wait until the service has read the last reports. The oldest are dropped. */
const MAX_LINES = 1000;
const MAX_UPDATES = 100;

const { quorateMember: settings, port, advice } = workerData as ThreadData;
const stopping = new AbortController();
const lines: Report[] = [];
const updates: Report[] = [];
let dropped = 0;
let isUnread = false;
let hasStarted = false;
let renew: Renew | undefined;

/** Sends the waiting reports to the service. Only one message is in flight at a time, because a port's queue is unbounded. */
function send(): void {
  if (isUnread || lines.length + updates.length === 0) return;
  if (dropped > 0) {
    const text = `${dropped} log lines were dropped, because the event loop of the service was blocked`;
    lines.unshift({ type: "log", level: "warn", text });
  }
  dropped = 0;
  isUnread = true;
  port.postMessage([...lines.splice(0), ...updates.splice(0)], []);
}

function log(level: keyof Logger, text: string): void {
  if (lines.push({ type: "log", level, text }) > MAX_LINES) dropped += lines.splice(0, 1).length;
  send();
}

const logger: Logger = {
  info: (text) => log("info", text),
  warn: (text) => log("warn", text),
  error: (text) => log("error", text),
};
watchHeap(logger, advice);
// The client in the thread of the service warns.
skipJsonWarning();

port.on("message", (order: Order) => {
  if (order === "stop") return stopping.abort();
  if (order !== "read") {
    void renew?.(order.credentials);
    return order.done.close();
  }
  isUnread = false;
  send();
});

try {
  await serve(settings, {
    signal: stopping.signal,
    logger,
    onNamed: (id) => {
      lines.push({ type: "named", id });
      send();
    },
    onRenewable: (given) => (renew = given),
    onInfo: (info) => {
      // While the file of the modules is loaded, such an error belongs to the caller of `embed`.
      if (!hasStarted) logUnawaited(logger);
      hasStarted = true;
      if (updates.push({ type: "info", info }) > MAX_UPDATES) updates.shift();
      send();
    },
  });
} catch (error) {
  const code = isRaftError(error) ? error.code : "RAFT_INTERNAL";
  const isOfLoading = loadFailures.has(error as object);
  updates.push({ type: "failed", code, text: messageOf(error), isOfLoading });
}
isUnread = false;
send();
// Ends only this thread. The file of the modules may have timers or connections of its own.
process.exit();
