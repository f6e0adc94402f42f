/** A logger for standard error and files. */

import type { Logger } from "../interfaces/logger.ts";
import { visible } from "./visible.ts";

/** Returns a logger that writes one line per message, with the time and the name of a member. Control characters are escaped. */
export function lineLogger(id: string, write: (line: string) => void): Logger {
  const log = (level: string, message: string): void =>
    // oxlint-disable-next-line no-restricted-globals -- People compare this time with other logs.
    write(`${new Date().toISOString()} ${visible(`${id} ${level} ${message}`)}\n`);
  return {
    info: (message) => log("info ", message),
    warn: (message) => log("warn ", message),
    error: (message) => log("error", message),
  };
}

/** Returns a logger that escapes control characters, because messages can quote what other applications have stored. */
export function escaping(logger: Logger): Logger {
  return {
    info: (message) => logger.info(visible(message)),
    warn: (message) => logger.warn(visible(message)),
    error: (message) => logger.error(visible(message)),
  };
}
