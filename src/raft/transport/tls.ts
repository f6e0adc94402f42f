/**
 * Mutual TLS. Everyone with a certificate of the cluster's own certificate authority may connect. A member's certificate contains the
 * member's name and not a host name, so a member can run on any host.
 */

import { createPrivateKey, X509Certificate } from "node:crypto";
import { createSecureContext, type SecureContext, type SecureContextOptions } from "node:tls";
import { messageOf, RaftError } from "../errors.ts";
import type { Caller } from "../interfaces/transport.ts";
import { group, type Rule } from "../util/check-options.ts";

/** A certificate with its key and its authority, each in PEM format. */
export interface TlsOptions {
  /**
   * The certificate. A member's certificate must contain the member's name as a subjectAltName of type DNS, or as the common name if there
   * is no subjectAltName.
   */
  readonly cert: string | Buffer;
  /** The private key of the certificate. */
  readonly key: string | Buffer;
  /**
   * The authority that has signed the certificates of all members and clients. The authorities of the operating system are
   * not trusted.
   */
  readonly ca: string | Buffer;
}

/**
 * Returns the name and the role that a certificate states. The name is the common name, or else the first DNS name. The role is in an
 * organizational unit. A certificate that states no role gets the lowest role, because it may have been issued without roles in mind.
 */
export function callerIn(certificate: X509Certificate): Caller {
  // Unlike the text of the subject, its fields cannot be confused by separators in a value.
  const { CN, OU }: Record<string, unknown> = { ...certificate.toLegacyObject().subject };
  const [name] = [CN, /^DNS:([^,]+)/.exec(certificate.subjectAltName ?? "")?.[1]]
    .flat()
    .filter((each) => typeof each === "string");
  const units = [OU].flat();
  const role = (["member", "operator"] as const).find((each) => units.includes(`quorate-${each}`));
  return { name: name ?? certificate.serialNumber, role: role ?? "application" };
}

/** The rule for a PEM option. Its error message does not show the value, because the value could be a private key. */
const pem: Rule = (name, value) =>
  (typeof value === "string" || Buffer.isBuffer(value)) && value.length > 0
    ? []
    : [`${name} must be PEM, as a string or a Buffer that is not empty, not ${typeof value}`];

export const tlsRule: Rule = group({ cert: pem, key: pem, ca: pem }, ["cert", "key", "ca"]);

/** Returns the certificates as options for the TLS functions of Node. */
export function secureContextOptions({ cert, key, ca }: TlsOptions): SecureContextOptions {
  return { cert, key, ca, minVersion: "TLSv1.2" };
}

/**
 * Parses the certificates. This takes more than a millisecond, so it should not be done for each connection. Throws
 * `RAFT_INVALID_OPTION` if a part is not in PEM format, or if the key does not belong to the certificate.
 */
export function secureContextFrom(options: TlsOptions): SecureContext {
  try {
    const context = createSecureContext(secureContextOptions(options));
    // OpenSSL compares only a key and a certificate of the same type.
    if (new X509Certificate(options.cert).checkPrivateKey(createPrivateKey(options.key)))
      return context;
    throw new Error("the key does not belong to the certificate");
  } catch (cause) {
    throw unusable(cause);
  }
}

/** Returns whether the certificate contains the name of a member. */
export function hasName(certificate: X509Certificate, name: string): boolean {
  // `checkHost` ignores case, but the names of members are case-sensitive. It returns the matching name from the certificate.
  return !name.includes("\0") && certificate.checkHost(name, { wildcards: false }) === name;
}

/** Returns all certificates in a PEM text. Throws `RAFT_INVALID_OPTION` if one is damaged. */
export function certificatesIn(text: string | Buffer): readonly X509Certificate[] {
  try {
    return blocksIn(text).map((block) => new X509Certificate(block));
  } catch (cause) {
    throw unusable(cause);
  }
}

/** Returns the options as texts in which each PEM block has its own lines. OpenSSL silently stops at two blocks that share a line. */
export function cleanPem({ cert, key, ca }: TlsOptions): Record<keyof TlsOptions, string> {
  return { cert: inLines(cert), key: inLines(key), ca: inLines(ca) };
}

/**
 * Returns why no connection could succeed with these authorities. Members must accept each other, so a member's own chain must lead to one
 * of them. A client may have another issuer than the members. Dates are left to `expiryOf`, because the clock can be wrong at a start.
 */
export function problemOfTrust(
  { cert, ca }: TlsOptions,
  side: "member" | "client",
): string | undefined {
  const authorities = certificatesIn(ca);
  const blocks = blocksIn(ca);
  // Only OpenSSL is known to need a root, or a certificate that is marked as trusted.
  const takesAny = "bun" in process.versions || "deno" in process.versions;
  const isAnchor = (each: X509Certificate, at: number): boolean =>
    takesAny || each.subject === each.issuer || blocks[at]?.includes("TRUSTED CERT") === true;
  const chain = certificatesIn(cert);
  const reached = new Set(side === "member" ? chain.slice(0, 1) : authorities);
  for (const each of reached)
    for (const issuer of [...chain, ...authorities])
      if (each.issuer === issuer.subject && each.verify(issuer.publicKey)) reached.add(issuer);
  const isReached = ({ raw }: X509Certificate) => [...reached].some((each) => each.raw.equals(raw));
  if (authorities.some((each, at) => isReached(each) && isAnchor(each, at))) return undefined;
  const top = [...reached].at(-1);
  const intermediate = authorities.findLast((each) => each.ca && isReached(each));
  if (intermediate === undefined)
    return `tls.ca does not contain the authority ${nameIn(top?.issuer)}, which has issued the certificate of this member: add it to tls.ca. If it is an intermediate, append it to tls.cert`;
  return (
    `tls.ca has the intermediate authority ${nameIn(intermediate.subject)}, but not its root ${nameIn(intermediate.issuer)}. To trust only the intermediate, ` +
    'use the output of "openssl x509 -in FILE -addtrust serverAuth -addtrust clientAuth -trustout" as tls.ca. Adding the root would admit everyone who has a certificate under that root'
  );
}

function inLines(text: string | Buffer): string {
  const joints = /(?<=[^\n])(?=-----BEGIN )|(?<=-----END [\w ]+-----)(?=[^\r\n])/g;
  return String(text).replaceAll(joints, "\n");
}

function blocksIn(text: string | Buffer): readonly string[] {
  return (
    String(text).match(/-----BEGIN [\w ]*CERTIFICATE-----[^-]*(?:-----END [\w ]+-----)?/g) ?? []
  );
}

function nameIn(subject = ""): string {
  return JSON.stringify(subject.replaceAll("\n", ", "));
}

/**
 * Returns when the certificate expires (`endsAt`) and when warnings should begin (`warnAt`), in milliseconds since 1970. Warnings begin 30
 * days before the expiry, or after four fifths of the lifetime if that is later. If the authority expires first, its dates are used.
 */
export function expiryOf({ cert, ca }: TlsOptions): {
  readonly endsAt: number;
  readonly warnAt: number;
} {
  const chain = certificatesIn(cert);
  // A renewed authority can be listed next to its former certificate.
  const issuers = certificatesIn(ca).filter((authority) => chain.at(-1)?.checkIssued(authority));
  const [first] = [...chain, ...issuers.toSorted(byEnd).slice(-1)].toSorted(byEnd);
  if (first === undefined) return { endsAt: Infinity, warnAt: Infinity };
  const endsAt = timeIn(first.validTo);
  return {
    endsAt,
    warnAt: endsAt - Math.min(30 * 86_400_000, (endsAt - timeIn(first.validFrom)) / 5),
  };
}

function byEnd(a: X509Certificate, b: X509Certificate): number {
  return timeIn(a.validTo) - timeIn(b.validTo);
}

function timeIn(date: string): number {
  // oxlint-disable-next-line no-restricted-globals -- This parses a date, and reads no clock.
  return Date.parse(date);
}

function unusable(cause: unknown): RaftError {
  const problem = `the certificates in tls cannot be used: ${messageOf(cause)}`;
  return new RaftError("RAFT_INVALID_OPTION", problem, { cause });
}
