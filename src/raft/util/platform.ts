/** The differences of processes between operating systems, above all on Windows, and calls of the C library. `folders.ts` has the differences of files. */

import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { addressFrom, isLoopback } from "./address.ts";
import type { LogOnce } from "./logging.ts";
import { createRequire } from "node:module";
import { arch, platform, totalmem } from "node:os";
import { isMainThread } from "node:worker_threads";
import type koffiModule from "koffi";
import { cannotLoad } from "../errors.ts";

export const IS_WINDOWS: boolean = process.platform === "win32";

/** Whether SIGSTOP and SIGCONT exist. */
export const CAN_PAUSE: boolean = !IS_WINDOWS;

/** Whether `callLibc` works. */
const HAS_LIBC: boolean = !IS_WINDOWS;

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

// Calls functions of the C library that Node lacks, and finds the spare memory. Linux, macOS and the BSDs have these functions, but Windows does not.

/** A flag of dlopen(3). */
const RTLD_LAZY = 1;

/** Cache of the loaded C functions, by declaration. A process that waits for a folder calls one of them many times a second. */
const functions = new Map<string, (...values: readonly unknown[]) => unknown>();

/**
 * Calls the function with this declaration. Returns 0 if it succeeds, otherwise the error number (errno). The module `koffi`
 * is loaded at the first call, because clients do not need it. Throws `RAFT_UNSUPPORTED` if that fails.
 */
export function callLibc(declaration: string, ...values: readonly unknown[]): number {
  const koffi = loadKoffi();
  return libcFunction(declaration)(...values) === 0 ? 0 : koffi.errno();
}

/** Returns the function with this declaration. Throws like `callLibc`. */
export function libcFunction(declaration: string): (...values: readonly unknown[]) => unknown {
  return functions.getOrInsertComputed(declaration, () => loadKoffi().load(null).func(declaration));
}

function loadKoffi(): typeof koffiModule {
  try {
    // In this form, tools that collect the files of a deployment find the package.
    const require = createRequire(import.meta.url);
    // This never runs. It names the binaries for @vercel/nft 1.11, which misses them in koffi's loader, and cannot evaluate `process.arch`.
    // Next.js follows the first form. Nitro 2.14 runs the tracer without `mixedModules`, and so follows only the second one.
    // oxlint-disable-next-line no-meaningless-void-operator -- The tracer must see this function, and nothing calls it.
    void (() => [
      require.resolve(`@koromix/koffi-${platform()}-${arch()}/${platform()}_${arch()}/koffi.node`),
      require.resolve(`@koromix/koffi-${platform()}-${arch()}/musl_${arch()}/koffi.node`),
      import.meta.resolve(
        `@koromix/koffi-${platform()}-${arch()}/${platform()}_${arch()}/koffi.node`,
      ),
      import.meta.resolve(`@koromix/koffi-${platform()}-${arch()}/musl_${arch()}/koffi.node`),
    ]);
    return require("koffi") as typeof koffiModule;
  } catch (cause) {
    throw cannotLoad("koffi", cause);
  }
}

/**
 * Keeps the addons whose paths match in memory until the process ends. Node unloads an addon when the last worker thread that has loaded it
 * ends (nodejs/node#25577). That crashes the process if a native thread of the addon is still running. Never throws.
 */
export function keepLoaded(addon: RegExp): void {
  if (isMainThread) return;
  try {
    for (const path of Object.keys(createRequire(import.meta.url).cache)) {
      if (!addon.test(path)) continue;
      // The system counts the references to a library, and this one is never released.
      if (HAS_LIBC) callLibc("void *dlopen(const char *, int)", path, RTLD_LAZY);
      else loadKoffi().load("kernel32.dll").func("void *LoadLibraryW(str16)")(path);
    }
  } catch {
    // Windows needs koffi only for this. A rare crash when a thread ends is less harmful than a member that cannot start.
  }
}

/** Ends the process with the code 0. Except on Windows, it does not wait for a name lookup that hangs. */
export function exitNow(): void {
  if (!HAS_LIBC) process.exit(0);
  callLibc("void _exit(int)", 0);
}

/** Returns the bytes of memory above the 256 MiB that a member with the smallest caches needs. */
export function spareMemory(): number {
  return Math.min(totalmem(), process.constrainedMemory() || Infinity) - 256 * 2 ** 20;
}

/** Returns the size for a cache: an eighth in a container of 256 MiB, and all of it from 384 MiB on. */
export function fittedCache(bytes: number): number {
  return Math.floor(bytes * Math.min(1, Math.max(1 / 8, spareMemory() / 2 ** 27)));
}

/** Makes glibc return all freed memory to the system now. */
export function returnFreedMemory(): void {
  callGlibc("int malloc_trim(size_t)", 0);
}

/** Like `callLibc`, for a function that only glibc has. */
export function callGlibc(declaration: string, ...values: readonly number[]): void {
  try {
    if (process.platform === "linux") callLibc(declaration, ...values);
  } catch {
    // Other C libraries lack the function.
  }
}
