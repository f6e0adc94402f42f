/** The differences of processes between operating systems, above all on Windows. `folders.ts` has the differences of files. */

import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { addressFrom, isLoopback } from "./address.ts";
import type { LogOnce } from "./logging.ts";

export const IS_WINDOWS: boolean = process.platform === "win32";

/** Whether SIGSTOP and SIGCONT exist. */
export const CAN_PAUSE: boolean = !IS_WINDOWS;

/** Whether the functions in `libc.ts` exist. */
export const HAS_LIBC: boolean = !IS_WINDOWS;

/** Names what makes a command read its credentials again, at the start of a sentence of its help. */
export const RELOAD: string = IS_WINDOWS ? "Only a restart" : "SIGHUP";

/** The command with which a user kills a process. The process id follows it. */
export const KILL_COMMAND: string = IS_WINDOWS ? "taskkill /F /PID" : "kill -9";

/** Calls `reload` at each SIGHUP, except on Windows, where this signal means that the window of the process closes. */
export function onReload(reload: () => void): void {
  if (!IS_WINDOWS) process.on("SIGHUP", reload);
}

/** Whether a kill can cause this exit code. Windows reports no signal, but 1 after `taskkill` and -1 after `Stop-Process`. */
export function isCodeOfKill(code: number | null): boolean {
  return IS_WINDOWS && (code === 1 || code === 0xffff_ffff);
}

/** Logs a warning if a member with peers at these addresses seems to be in production on Windows. */
export function warnIfUntested(log: LogOnce, addresses: readonly string[]): void {
  if (IS_WINDOWS && addresses.some((address) => !isLoopback(addressFrom(address)?.host ?? "")))
    log.warn(
      "platform",
      "has peers on other hosts, but quorate on Windows is for development; tested under Wine; not tested against a loss of power. Use Linux in production",
    );
}

/**
 * Returns how many files and sockets this process may have open at once, or `Infinity` if that is unknown. `process.report` has this
 * number, too, but not in Deno, and by default it blocks the process for DNS lookups of all open sockets.
 */
export function openFileLimit(): number {
  // Windows has no such limit, and there any user could create the program `/bin/sh`.
  if (IS_WINDOWS) return Infinity;
  try {
    const limit =
      process.platform === "linux"
        ? /^Max open files +(\d+)/m.exec(readFileSync("/proc/self/limits", "utf8"))?.[1]
        : execFileSync("/bin/sh", ["-c", "ulimit -n"], { encoding: "utf8" });
    return Number(limit) > 0 ? Number(limit) : Infinity;
  } catch {
    // A sandbox may hide the limit.
    return Infinity;
  }
}
