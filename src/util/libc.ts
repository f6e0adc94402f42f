/** Calls functions of the C library that Node lacks. Linux, macOS and the BSDs have them, but Windows does not. */

import { createRequire } from "node:module";
import type koffiModule from "koffi";
import { cannotLoad } from "../errors.ts";

/**
 * Calls the function with this declaration. Returns 0 if it succeeds, otherwise the error number (errno). The module `koffi`
 * is loaded at the first call, because clients do not need it. Throws `RAFT_UNSUPPORTED` if that fails.
 */
export function callLibc(declaration: string, ...values: readonly unknown[]): number {
  const koffi = loadKoffi();
  return koffi.load(null).func(declaration)(...values) === 0 ? 0 : koffi.errno();
}

function loadKoffi(): typeof koffiModule {
  try {
    return createRequire(import.meta.url)("koffi") as typeof koffiModule;
  } catch (cause) {
    throw cannotLoad("koffi", cause);
  }
}
