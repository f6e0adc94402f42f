import { inspect } from "node:util";
import type { Logger } from "../../raft/interfaces/logger.ts";

/**
 * Logs each rejected promise that nothing awaits, for the rest of this thread's life. The code of a module can leave one behind. If that
 * ended the member, the client's retries would end one leader after the other.
 */
export function logUnawaited(logger: Logger): void {
  process.on("unhandledRejection", (error) =>
    logger.error(
      `a promise in the member's thread was rejected, and not awaited: ${inspect(error)}`,
    ),
  );
}
