/**
 * Looks up host names, and keeps working while the name server does not.
 *
 * A look-up cannot be cancelled, keeps the process alive, and occupies one of the few threads that all look-ups share. So each name has
 * at most one in flight. An error never proves that a name is gone: some runtimes report a failing server as a missing name.
 */

import { ADDRCONFIG, lookup, type LookupAddress } from "node:dns";
import { promisify } from "node:util";
import type { Clock } from "../interfaces/clock.ts";

/** Time in milliseconds for which a caller waits for new addresses if earlier ones are known. */
const PATIENCE_MS = 50;

/** Maximum number of names whose addresses are kept. */
const MAX_NAMES = 1024;

/** The last good addresses by name, from the oldest answer to the newest. */
const known = new Map<string, LookupAddress[]>();
const inFlight = new Map<string, Promise<LookupAddress[]>>();

/**
 * Resolves with all addresses of `host`. If the look-up fails or takes longer than `PATIENCE_MS`, these are the last good ones, and a late
 * answer serves the next call. If the name never had addresses, this waits for the system's resolver, and rejects with its error.
 */
export function addressesOf(host: string, clock: Clock): Promise<LookupAddress[]> {
  const fresh = inFlight.get(host) ?? lookUp(host).finally(() => inFlight.delete(host));
  inFlight.set(host, fresh);
  const last = known.get(host);
  if (last === undefined) return fresh;
  return new Promise((resolve) => {
    const timer = clock.setTimer(PATIENCE_MS, () => resolve(last));
    void fresh.then(resolve, () => resolve(last)).finally(() => timer.cancel());
  });
}

/** Looks up `host` in the background, unless it already has addresses. */
export function learn(host: string, clock: Clock): void {
  if (!known.has(host)) addressesOf(host, clock).catch(() => undefined);
}

async function lookUp(host: string): Promise<LookupAddress[]> {
  // The same as `net.connect`. Clients do not load `platform.ts`.
  const hints = process.platform === "win32" ? 0 : ADDRCONFIG;
  const found = await promisify(lookup)(host, { all: true, hints });
  known.delete(host);
  known.set(host, found);
  const [oldest = ""] = known.keys();
  if (known.size > MAX_NAMES) known.delete(oldest);
  return found;
}
