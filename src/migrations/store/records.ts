/** Converts the store's records of the preview, in which some fields and one key have other names. See `migrations/versions.ts`. */

import { decode, encode } from "../../raft/codec/msgpack.ts";
import type { RecordMigration, RecordMigrations } from "../../raft/interfaces/tables.ts";
import { renamed, type Renames } from "../names.ts";

export const STORE_MIGRATIONS: RecordMigrations = new Map<string, RecordMigration>([
  ["indexes", renaming({ machine: "module" })],
  ["jobs", renaming({ isMisfit: "isInvalidRow" })],
  ["parking-marks", (key, value) => (key === "misfits" ? ["invalid-rows", value] : undefined)],
  ["releases", renaming({ inForce: "active", machines: "modules", machine: "module" })],
]);

/** These records hold the data of users only as text or bytes, so no field of a user is renamed. */
function renaming(names: Renames): RecordMigration {
  return (key, value) => {
    const bytes = Buffer.from(value.buffer, value.byteOffset, value.length);
    if (!Object.keys(names).some((name) => bytes.includes(name))) return undefined;
    return [key, encode(renamed(decode(value), names))];
  };
}
