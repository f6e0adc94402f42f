/** The credentials of members and clients in the section `security`. Members only listen on loopback. */

import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { scratchFolder } from "../../sim/simulator/util/scratch.ts";
import { createSecret, createToken } from "../../src/raft/transport/tokens.ts";
import type { Credentials } from "../../src/raft/transport/authentication.ts";

export interface Protection {
  /** Options of `quorate node`. */
  readonly memberArguments: readonly string[];
  readonly clientCredentials: Credentials;
}

export const UNPROTECTED: Protection = { memberArguments: [], clientCredentials: {} };

export function withSecret(): Protection {
  const secret = createSecret();
  const file = join(scratchFolder("bench-secret"), "secret");
  writeFileSync(file, secret);
  return {
    memberArguments: ["--secret-file", file],
    clientCredentials: { secret: createToken(secret, "client") },
  };
}

/** Three members and their clients share one certificate, which is its own authority. Resolves with `undefined` if `openssl` cannot make it. */
export async function withCertificates(): Promise<Protection | undefined> {
  const folder = scratchFolder("bench-certificate");
  const request = [
    "req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout key -out cert",
    "-subj /CN=quorate/OU=quorate-member -addext subjectAltName=DNS:n1,DNS:n2,DNS:n3",
  ];
  try {
    await promisify(execFile)("openssl", request.join(" ").split(" "), { cwd: folder });
  } catch {
    return undefined;
  }
  const [certFile, keyFile] = [join(folder, "cert"), join(folder, "key")];
  const [cert, key] = [readFileSync(certFile, "utf8"), readFileSync(keyFile, "utf8")];
  return {
    memberArguments: ["--tls-cert", certFile, "--tls-key", keyFile, "--tls-ca", certFile],
    clientCredentials: { tls: { cert, key, ca: cert } },
  };
}
