/** Asks the health server of the member of a data folder, which may run in another process. */

import type { IncomingMessage } from "node:http";
import { buffer } from "node:stream/consumers";
import { isDeepStrictEqual } from "node:util";
import type { RaftError } from "../../raft/errors.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import { CLOSING, healthHandler, liveness } from "../../raft/util/http-responses.ts";
import type { Answer, HealthHandler } from "../../raft/util/http-responses.ts";
import { pause, Scope } from "../../raft/util/scope.ts";
import { sharedWork } from "../util/shared-work.ts";
import type { StoreMemberInfo } from "./member-info.ts";

/** Time in milliseconds for an attempt, and for another process to take the member over. A member that hangs gets two attempts. */
const ANSWER_WITHIN_MS = 3000;

/** Pause in milliseconds between two attempts. */
const RETRY_MS = 50;

/** The parts of a `Supervisor` that say where its member is. */
interface Supervised {
  readonly info: StoreMemberInfo | undefined;
  readonly failure: RaftError | undefined;
  readonly stoppedWith: string | undefined;
  readonly isClosing: boolean;
}

export type Ask = (path: string) => Promise<Answer>;

/** Returns a function that queries the member. Concurrent requests for the same path share one answer, to keep load off the member. */
export function askingOnce(supervisor: Supervised): Ask {
  const open = new Map<string, Promise<Answer>>();
  return (path) => {
    return open.getOrInsertComputed(path, () =>
      askMember(supervisor, path).finally(() => open.delete(path)),
    );
  };
}

/** Implements `Embedded.handler`. */
export function handlerFor(supervisor: Supervised, ask: Ask): HealthHandler {
  return healthHandler(systemClock, {
    // A service whose member is just moving to another process must not be restarted.
    "/healthz": () => liveness(supervisor.stoppedWith),
    "/readyz": () => (supervisor.isClosing ? CLOSING : ask("/readyz")),
    "/metrics": sharedMetrics(supervisor),
  });
}

/** Returns a function that fetches the member's metrics. An unchanged answer reuses the previous buffer, so slow readers share memory. */
function sharedMetrics(supervisor: Supervised): () => Promise<Answer> {
  let last: Answer | undefined;
  return sharedWork(systemClock, async () => {
    const answer = await askMember(supervisor, "/metrics");
    if (last === undefined || !isDeepStrictEqual(answer, last)) last = answer;
    return last;
  });
}

/** Asks the health server of the member, in whichever process it runs. Never rejects. */
async function askMember(supervisor: Supervised, path: string): Promise<Answer> {
  // Counts attempts and not time, so that a blocked event loop does not count against the member.
  for (let waitedMs = 0; waitedMs < ANSWER_WITHIN_MS; waitedMs += RETRY_MS) {
    const { info, failure } = supervisor;
    // The answer has only the error's code. Anyone may ask, and the message could contain text from the application's modules.
    if (failure !== undefined)
      return {
        code: 503,
        text: `not ready: the member has stopped with ${failure.code}: see its log\n`,
      };
    const attempt = new Scope(systemClock).endAfter(ANSWER_WITHIN_MS);
    const { signal } = attempt;
    const answer = info && (await answerAt(info.health + path, signal).catch(() => undefined));
    attempt.dispose();
    // Another program may have the port of a member that has ended.
    if (answer !== undefined && answer.code !== 404) return answer;
    if (signal.aborted) waitedMs += ANSWER_WITHIN_MS / 2;
    await pause(systemClock, RETRY_MS);
  }
  return { code: 503, text: "not ready: the member does not answer\n" };
}

async function answerAt(url: string, signal: AbortSignal): Promise<Answer> {
  // No `import`, for the same reason as in `health-server.ts`.
  const { get } = process.getBuiltinModule("node:http");
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    get(url, { agent: false, signal }, resolve).on("error", reject);
  });
  const { statusCode: code = 503, headers } = response;
  return { code, text: await buffer(response), type: headers["content-type"] };
}
