/**
 * Mutual TLS. Everyone with a certificate of the cluster's own certificate authority may connect. The name in a member's
 * certificate is that of the member and not a host name, so a member can run on any host.
 */

import type { X509Certificate } from "node:crypto";
import { createSecureContext, type SecureContext, type SecureContextOptions } from "node:tls";
import { messageOf, RaftError } from "../errors.ts";
import type { Caller } from "../interfaces/transport.ts";
import { group, type Rule } from "../util/check-options.ts";

/** A certificate with its key and its authority, each in PEM format. */
export interface TlsOptions {
  /**
   * The certificate. That of a member must contain its name as a subjectAltName of type DNS, or as the common name if
   * there is no subjectAltName.
   */
  readonly cert: string | Buffer;
  readonly key: string | Buffer;
  /**
   * The authority that has signed the certificates of all members and clients. The authorities of the operating system are
   * not trusted.
   */
  readonly ca: string | Buffer;
}

/** Returns the name and the role that a certificate states. */
export function callerIn({ subject }: X509Certificate): Caller {
  return { name: /^CN=(.*)$/m.exec(subject)?.[1] ?? subject, role: "member" };
}

/** The error message contains no value, because it could be a private key. */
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
    return createSecureContext(secureContextOptions(options));
  } catch (cause) {
    throw new RaftError(
      "RAFT_INVALID_OPTION",
      `the certificates in tls cannot be used: ${messageOf(cause)}`,
      { cause },
    );
  }
}
