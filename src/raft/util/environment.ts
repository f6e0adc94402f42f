/** Reads the environment of a process: the version of this package, and the secret or the token if no credentials were given. */

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { rejection } from "../errors.ts";
import { pathIn } from "./typed-text.ts";

interface Given {
  readonly secret?: unknown;
  readonly tls?: unknown;
}

/**
 * Returns the secret from the file named in `QUORATE_SECRET_FILE`, or else from `QUORATE_SECRET`. Returns `undefined` if `given` already
 * has a secret or a certificate. An empty variable counts as unset, because deployment templates often produce empty variables. Throws
 * `RAFT_INVALID_OPTION`.
 */
export function secretInEnvironment(
  given: Given,
): { readonly variable: string; readonly secret: string } | undefined {
  if (given.secret !== undefined || given.tls !== undefined) return undefined;
  const { QUORATE_SECRET_FILE: file, QUORATE_SECRET: secret = "" } = process.env;
  const path = pathIn("QUORATE_SECRET_FILE", file);
  // A secret that is commented out must be refused as empty, or the member would run without one.
  if (path === undefined)
    return /^[\s"']*$/.test(secret) ? undefined : { variable: "QUORATE_SECRET", secret };
  try {
    return { variable: "QUORATE_SECRET_FILE", secret: readFileSync(path, "utf8") };
  } catch (error) {
    // The error does not contain the path, because a user may pass the secret itself by mistake.
    const { code } = error as NodeJS.ErrnoException;
    const text = `QUORATE_SECRET_FILE must be the path of a file that can be read, got ${code}`;
    throw rejection("RAFT_INVALID_OPTION", text);
  }
}

/** Adds the secret of `secretInEnvironment` to the credentials, if there is one. */
export function withEnvironment<Credentials extends Given>(given: Credentials): Credentials {
  const found = secretInEnvironment(given);
  return found === undefined ? given : { ...given, secret: found.secret };
}

let known: string | undefined;

/** Returns the version in `package.json`, or "unknown" if a bundler has put this code into another package. */
export function version(): string {
  return (known ??= readVersion());
}

function readVersion(): string {
  try {
    const manifest: unknown = createRequire(import.meta.url)("quorate/package.json");
    return (manifest as { readonly version: string }).version;
  } catch {
    return "unknown";
  }
}
