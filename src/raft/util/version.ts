/** The version of this package. */

import { createRequire } from "node:module";

let known: string | undefined;

/** Returns the version in `package.json`, or "unknown" if a bundler has put this code into another package. */
export function version(): string {
  return (known ??= read());
}

function read(): string {
  try {
    const manifest: unknown = createRequire(import.meta.url)("quorate/package.json");
    return (manifest as { readonly version: string }).version;
  } catch {
    return "unknown";
  }
}
