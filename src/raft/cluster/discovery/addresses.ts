/** Turns the option `discover` into addresses, and judges the answers at them. */

import { codeOf, messageOf } from "../../errors.ts";
import type { Discover, PeerIdentity, Transport } from "../../interfaces/transport.ts";
import { familyOf } from "../../util/address.ts";
import { hostAndPort, throwIfInvalid } from "../../util/check-options.ts";

/** The instance that has answered at an address, or an error text. */
export type Answer = PeerIdentity | string;

export interface Addresses {
  readonly found: readonly string[];
  /** A text for each name that leads to no address. Like a silent address, it may hide a cluster. */
  readonly problems: readonly string[];
}

/** Gives a call its time limit. */
type InTime = <Value>(call: (signal: AbortSignal) => Promise<Value>) => Promise<Value>;

/** Looks up each name with a time limit of its own, so that a slow one hides no other. Rejects if all of them fail. */
export async function lookUp(
  discover: Discover,
  transport: Transport,
  inTime: InTime,
): Promise<Addresses> {
  const sources = typeof discover === "function" ? [discover] : [discover].flat();
  const resolve = async (source: (typeof sources)[number], signal: AbortSignal) =>
    typeof source === "function"
      ? await source(signal)
      : ((await transport.resolve?.(source)) ?? [source]);
  const results = await Promise.all(
    sources.map((source) =>
      inTime((signal) => resolve(source, signal)).catch(
        (cause: unknown) =>
          new Error(`${nameIn(source)} leads to no address: ${messageOf(cause)}`, { cause }),
      ),
    ),
  );
  const failures = results.filter((each) => each instanceof Error);
  const found = results.flatMap((each) => (each instanceof Error ? [] : each));
  const [failure] = failures;
  if (found.length === 0 && failure !== undefined) throw failure;
  throwIfInvalid(found.flatMap((each) => hostAndPort("each result of discover", each)));
  return { found, problems: failures.map(({ message }) => message) };
}

/** Whether an error shows that no instance of this service is at an address: the port is closed, or another service has it. */
export function isAbsence(error: unknown): boolean {
  const codes = ["ECONNREFUSED", "RAFT_WRONG_CLUSTER"];
  return [error, Object(error).cause].some((each) => codes.includes(codeOf(each) ?? ""));
}

/**
 * Leaves out the silent addresses of IPv4 or IPv6 if the other family is complete: all its addresses answer, and they lead to all instances
 * that were found. A name can have records of both families, while each instance listens on one.
 */
export function withoutUnusedFamily(
  addresses: readonly string[],
  answers: readonly Answer[],
  ownId: string,
): readonly Answer[] {
  const families = addresses.map(familyOf);
  const ids = answers.map((each) => (typeof each === "string" ? undefined : each.nodeId));
  const hasCompleteFamily = [4, 6].some((family) => {
    const reached = ids.filter((_, at) => families[at] === family);
    const hasAll = ids.every((id) => id === undefined || id === ownId || reached.includes(id));
    return reached.length > 0 && !reached.includes(undefined) && hasAll;
  });
  return answers.filter(
    (_, at) => !hasCompleteFamily || ids[at] !== undefined || families[at] === 0,
  );
}

export function nameIn(discover: Discover): string {
  return typeof discover === "function" ? "the function discover" : [discover].flat().join();
}
