/** The addresses and names of members, and the errors of all transports when an address does not lead to the wanted member. */

import { isIPv6 } from "node:net";
import { rejection, RaftError } from "../errors.ts";
import type { NodeId } from "../../core/types.ts";
import type { PeerRefusal, TransportContext } from "../interfaces/transport.ts";

export interface Address {
  /** A name, an IPv4 address, or an IPv6 address without its brackets. */
  readonly host: string;
  /** 0 to 65535. A server that listens on port 0 gets a free port from the system. */
  readonly port: number;
}

/** Maximum length of a host name in the DNS (RFC 1035). It also keeps addresses short enough for the log. */
const MAX_HOST_LENGTH = 253;

/** Parses `host:port` or `[ipv6]:port`. Returns `undefined` if `text` is neither. */
export function addressFrom(text: string): Address | undefined {
  const match = /^(?:\[([^[\]]+)\]|([^\s:[\]]+)):(\d{1,5})$/.exec(text);
  const [, bracketed, name, digits] = match ?? [];
  const host = bracketed ?? name;
  const port = Number(digits);
  if (host === undefined || host.length > MAX_HOST_LENGTH || port > 65_535) return undefined;
  if (bracketed !== undefined && !isIPv6(bracketed)) return undefined;
  return { host, port };
}

/** Like `addressFrom`, but throws `RAFT_INVALID_OPTION` instead of returning `undefined`. */
export function parseAddress(text: string): Address {
  const address = addressFrom(text);
  if (address !== undefined) return address;
  throw rejection(
    "RAFT_INVALID_OPTION",
    `an address is "host:port" or "[ipv6]:port" with a port up to 65535, not ${JSON.stringify(text)}`,
  );
}

/** Returns whether `value` is an address that can be dialled. A server that listens at port 0 gets another port from the system. */
export function isReachable(value: unknown): boolean {
  const address = typeof value === "string" ? addressFrom(value) : undefined;
  return address !== undefined && address.port > 0 && !/[=@/;,"'“‘]/.test(address.host);
}

/** Returns what an error message demands in place of a `value` that is not reachable. */
export function expectedAddress(value: unknown): string {
  const [, rest] = (typeof value === "string" && /^[^=]+=(.*)$/.exec(value)) || [];
  return isReachable(rest)
    ? `host:port without an id, such as "${rest}"`
    : "host:port with a port from 1 to 65535";
}

/** Formats an address so that `parseAddress` can read it. */
export function formatAddress({ host, port }: Address): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Returns 4 or 6 if `text` has an IP address of that family, and 0 if it has a host name. */
export function familyOf(text: string): 0 | 4 | 6 {
  return text.startsWith("[") ? 6 : /^[\d.]+:/.test(text) ? 4 : 0;
}

/** Returns whether only local programs can connect to `host`. */
export function isLoopback(host: string): boolean {
  return host === "localhost" || host === "::1" || /^127(?:\.\d{1,3}){3}$/.test(host);
}

/** Returns whether `text` stands for all interfaces, like `0.0.0.0:7000` and `[::]:7000`. A caller that dials it reaches its own host. */
export function isWildcard(text: string): boolean {
  const host = addressFrom(text)?.host ?? "";
  return /^(?:[0.:]+|[0:]+ffff:[0.:]+)$/i.test(host);
}

/** Prefix of a `relayTo` that asks for a specific member instead of the leader. Names never contain a slash. */
export const TO_MEMBER = "member/";

/** Returns the name in a full id such as `n1/6f2a91c0`. Returns a text without a storage id unchanged. */
export function nameIn(id: NodeId): string {
  const end = id.lastIndexOf("/");
  return end === -1 ? id : id.slice(0, end);
}

/** Returns the refusal for a caller that expects the cluster `expected`, while this member belongs to a different cluster. */
export function wrongCluster(
  { name, clusterName }: Pick<TransportContext, "name" | "clusterName">,
  expected: string | undefined,
): PeerRefusal {
  const reason = `${name} belongs to cluster ${clusterName}, not ${expected}`;
  return { code: "RAFT_WRONG_CLUSTER", reason };
}

export function connectAborted(address: string, { reason }: AbortSignal): RaftError {
  const problem = `the attempt to connect to ${address} was aborted`;
  return new RaftError("RAFT_ABORTED", problem, { cause: reason });
}
