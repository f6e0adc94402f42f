/**
 * Looks up host names, and keeps working while the name server does not.
 *
 * A look-up cannot be cancelled, keeps the process alive, and occupies one of the few threads that all look-ups share. So each name has
 * at most one in flight. An error never proves that a name is gone: some runtimes report a failing server as a missing name.
 *
 * A client connects to one of the addresses of a name. A name is no list of instances: a stale record can lead to nothing, or to
 * another cluster, which may even have the same secret.
 */

import { ADDRCONFIG, lookup, type LookupAddress } from "node:dns";
import { promisify } from "node:util";
import { isRaftError, messageOf, RaftError } from "../errors.ts";
import type { Clock } from "../interfaces/clock.ts";
import { onAbort, Scope } from "../util/scope.ts";

/** Time in milliseconds for which a caller waits for new addresses if earlier ones are known. */
const LOOK_UP_TIMEOUT_MS = 50;

/** Maximum number of names whose addresses are kept. */
const MAX_NAMES = 1024;

/** The last good addresses by name, from the oldest answer to the newest. */
const known = new Map<string, LookupAddress[]>();
const inFlight = new Map<string, Promise<LookupAddress[]>>();

/**
 * Resolves with all addresses of `host`. If the look-up fails or takes longer than `LOOK_UP_TIMEOUT_MS`, these are the last good ones, and a late
 * answer serves the next call. If the name never had addresses, this waits for the system's resolver, and rejects with its error.
 */
export function addressesOf(host: string, clock: Clock): Promise<LookupAddress[]> {
  const fresh = inFlight.getOrInsertComputed(host, () =>
    lookUp(host).finally(() => inFlight.delete(host)),
  );
  const last = known.get(host);
  if (last === undefined) return fresh;
  return new Promise((resolve) => {
    const timer = clock.setTimer(LOOK_UP_TIMEOUT_MS, () => resolve(last));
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

/** The part of `DialOptions` that the choice of an address needs. */
interface ChoiceOptions {
  readonly clock: Clock;
  readonly controller: AbortController;
  readonly onProgress?: () => void;
}

/** Waits are counted in steps of this many milliseconds, so that a pause of this process does not make an address look silent. */
const STEP_MS = 50;

/** If the cluster is known, the first address is tried alone for `ALONE_STEPS`. After one address has answered, the others get `SILENT_STEPS`. */
const ALONE_STEPS = 2;
const SILENT_STEPS = 10;

/** Maximum number of addresses that are tried. */
const MAX_ADDRESSES = 128;

/**
 * Resolves with the first connection to the cluster `knownUid`. Without one, hears all addresses, and prefers an instance that has a
 * cluster. Rejects with `RAFT_WRONG_CLUSTER` if two clusters accept the client. Closes all other connections.
 */
export async function chooseAddress<Accepted extends { readonly clusterUid: string }>(
  name: string,
  addresses: readonly LookupAddress[],
  knownUid: string,
  { clock, controller: all, onProgress }: ChoiceOptions,
  open: (host: LookupAddress, controller: AbortController) => Promise<Accepted>,
): Promise<Accepted> {
  type Attempt = LookupAddress & {
    controller: AbortController;
    accepted?: Accepted;
    error?: Error;
  };
  const attempts = addresses
    .slice(0, MAX_ADDRESSES)
    .map((each): Attempt => ({ ...each, controller: new AbortController() }));
  all.signal.throwIfAborted();
  const waiting = new Scope(clock, all.signal);
  const isKnown = ({ accepted }: Attempt): boolean =>
    knownUid !== "" && accepted?.clusterUid === knownUid;
  const start = async (attempt: Attempt): Promise<void> => {
    const { address, family, controller } = attempt;
    onAbort(all.signal, () => controller.abort(all.signal.reason));
    await open({ address, family }, controller).then(
      (accepted) => (attempt.accepted = accepted),
      (error: Error) => (attempt.error = error),
    );
    if (isKnown(attempt) || attempts.every((each) => each.accepted ?? each.error)) waiting.end();
  };
  const first = Promise.all(attempts.slice(0, 1).map(start));
  if (knownUid !== "") await Promise.race([first, waiting.sleep(ALONE_STEPS * STEP_MS)]);
  if (!waiting.hasEnded) for (const attempt of attempts.slice(1)) void start(attempt);
  for (let steps = 0; steps < SILENT_STEPS && !waiting.hasEnded; await waiting.sleep(STEP_MS)) {
    const isDecided =
      attempts.some(({ accepted }) => accepted) || refusalIn(attempts) !== undefined;
    if (!isDecided && !attempts.some(({ error }) => isRefusal(error))) continue;
    // A single refusal may come from a stale DNS record, so the other addresses get four times as long. After that, the refusal is reported.
    steps += isDecided ? 1 : 1 / 4;
    onProgress?.();
  }
  waiting.end();
  waiting.dispose();
  all.signal.throwIfAborted();

  const members = attempts.filter(({ accepted }) => accepted?.clusterUid);
  const clusters = new Map(members.map(({ accepted, address }) => [accepted?.clusterUid, address]));
  const best = members[0] ?? attempts.find(({ accepted }) => accepted);
  const chosen = attempts.find(isKnown) ?? (clusters.size > 1 ? undefined : best);
  for (const attempt of attempts) if (attempt !== chosen) attempt.controller.abort();
  if (chosen?.accepted !== undefined) return chosen.accepted;
  if (clusters.size === 0)
    throw refusalIn(attempts) ?? failureOf(attempts.filter(({ error }) => error));
  const places = [...clusters].map(([uid, address]) => `${uid} at ${address}`).join(" and ");
  const text = `${name} leads to the clusters ${places}: remove the stale records, or stop the instances of one cluster`;
  throw new RaftError("RAFT_WRONG_CLUSTER", text);
}

type Outcome = LookupAddress & { readonly error?: Error };

/** Returns a refusal only if all addresses of the larger family agree on it. Otherwise, the right cluster may just be starting. */
function refusalIn(outcomes: readonly Outcome[]): Error | undefined {
  return outcomes.find(
    ({ error, family }) =>
      isRefusal(error) &&
      2 * outcomes.filter((other) => other.family === family).length >= outcomes.length &&
      outcomes.every((other) => other.family !== family || isRaftError(other.error, error.code)),
  )?.error;
}

function isRefusal(error: unknown): error is RaftError {
  return isRaftError(error) && error.code !== "RAFT_CONNECTION_LOST";
}

function failureOf(outcomes: readonly Outcome[]): RaftError {
  const texts = new Set(outcomes.map(({ error }) => messageOf(error)));
  const cause = outcomes[0]?.error;
  return new RaftError("RAFT_CONNECTION_LOST", [...texts].slice(0, 3).join("; "), { cause });
}
