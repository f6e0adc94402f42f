/** The credentials of members and clients in the section `security`. They are public, and members only listen on loopback. */

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createToken } from "../../src/raft/transport/tokens.ts";
import type { Credentials } from "../../src/raft/transport/authentication.ts";
import { THIS_BUILD } from "./build.ts";

export type Protection = "none" | "secret" | "certificates";

const SECRET = "0".repeat(64);

/** Returns options of `quorate node`. The file of a secret is written to `folder`. */
export function memberArguments(protection: Protection, id: string, folder: string): string[] {
  if (protection === "none") return [];
  if (protection === "certificates")
    return [
      "--tls-cert",
      pathOf(`${id}.crt`),
      "--tls-key",
      pathOf(`${id}.key`),
      "--tls-ca",
      pathOf("ca.crt"),
    ];
  const file = join(folder, `${id}.secret`);
  writeFileSync(file, SECRET);
  return ["--secret-file", file];
}

export function clientCredentials(protection: Protection): Credentials {
  if (protection === "none") return {};
  if (protection === "secret") return { secret: createToken(SECRET, "client") };
  return { tls: { cert: read("client.crt"), key: read("client.key"), ca: read("ca.crt") } };
}

function read(name: string): Buffer {
  return readFileSync(pathOf(name));
}

function pathOf(name: string): string {
  return join(THIS_BUILD.folder, "test/transport/certificates", name);
}
