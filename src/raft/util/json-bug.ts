/** Detects a bug of V8: after a field that is named by a backslash, `JSON.parse` gives that name to other fields of the same shape. */

import type { Logger } from "../interfaces/logger.ts";

let hasWarned = false;

/** Leaves the warning to another thread. */
export function skipJsonWarning(): void {
  hasWarned = true;
}

/** Logs once in each thread if this runtime has the bug. */
export function warnOfJsonBug(logger: Pick<Logger, "warn"> = console): void {
  // The bug needs two calls. The first field gives these objects a shape of their own, so later parses are not affected.
  const texts = ["\\", "\n"].map((name) => `{"quorate probe":0,${JSON.stringify(name)}:0}`);
  const [, second = {}] = texts.map((text) => JSON.parse(text) as object);
  if (hasWarned || "\n" in second) return;
  hasWarned = true;
  logger.warn(
    "JSON.parse of this runtime can return wrong field names, so data can come back changed. Install Node 24.24 or a later 24.x, or Node 26.15.1 or later",
  );
}
