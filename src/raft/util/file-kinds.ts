/** Explains why a file cannot be read, if its first bytes show that it is of another kind. */

import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { buffer } from "node:stream/consumers";

const packed = (program: string): string =>
  `is compressed with ${program}: unpack it first, with "${program} -dc"`;

/** Each pattern matches the first bytes in Latin-1. */
const KINDS = {
  // oxlint-disable no-control-regex -- These are the signatures of binary formats.
  gzip: [/^\x1f\x8b\x08/, packed("gzip")],
  zstd: [/^\x28\xb5\x2f\xfd/, packed("zstd")],
  xz: [/^\xfd7zXZ/, packed("xz")],
  bzip2: [/^BZh\d1AY/, packed("bzip2")],
  archive: [/^PK\x03\x04|^.{257}ustar/s, "is a ZIP or tar archive: unpack it first"],
  // oxlint-enable no-control-regex
  backup: [/^.{10}quorate/s, 'is a backup: "quorate export --backup" turns it into an export'],
  export: [/^\{"type":"header"/, 'is an export, which only "quorate import" reads'],
  etcd: [
    /^\s*\{\s*"header":\s*\{\s*"cluster_id"/,
    "is the JSON of etcdctl: convert it to the lines that docs/guides/backups.md describes",
  ],
} as const;

/** Returns a sentence such as "PATH is compressed with gzip: ...", or `undefined` if the kind is `expected` or unknown. Never rejects. */
export async function otherKindOf(
  path: string,
  expected: "backup" | "export",
): Promise<string | undefined> {
  try {
    // Opening a pipe for the second time can block forever.
    if (!(await stat(path)).isFile()) return undefined;
    const start = (await buffer(createReadStream(path, { end: 511 }))).toString("latin1");
    const found = Object.entries(KINDS).find(([, [pattern]]) => pattern.test(start));
    return found === undefined || found[0] === expected ? undefined : `${path} ${found[1][1]}`;
  } catch {
    return undefined;
  }
}
