/** The storages and the class of the recorded members. They use only the public names of the build that they get. */

import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Level } from "level";
import type * as Raft from "../../src/raft/index.ts";

export type Build = typeof Raft;

/** A member keeps its log in its data folder, in `levelStorage` or in `keyValueStorage`. */
export const PLACES = ["folder", "level", "key-value"] as const;
export type Place = (typeof PLACES)[number];

/** Returns the options of `replicate` that keep the log at `path`. */
export function placeIn(
  build: Pick<Build, "levelStorage" | "keyValueStorage">,
  place: Place,
  path: string,
): { data: string } | { storage: Raft.Storage } {
  if (place === "folder") return { data: path };
  if (place === "level") return { storage: build.levelStorage(new Level(path)) };
  return { storage: build.keyValueStorage(databaseIn(path)) };
}

/** A database in one file of JSON. It survives a kill, but not a loss of power. */
function databaseIn(folder: string): Raft.KeyValueDatabase {
  const file = join(folder, "values.json");
  let values: Record<string, string | undefined> = {};
  return {
    open() {
      mkdirSync(folder, { recursive: true });
      if (existsSync(file)) values = JSON.parse(readFileSync(file, "utf8")) as typeof values;
    },
    get: (keys) => keys.map((key) => values[key]).map((text) => bytesIn(text)),
    write(changes) {
      for (const [key, bytes] of changes)
        values[key] = bytes && Buffer.from(bytes).toString("base64");
      writeFileSync(`${file}.new`, JSON.stringify(values, undefined, 1));
      renameSync(`${file}.new`, file);
    },
    close() {},
  };
}

const bytesIn = (text: string | undefined) =>
  text === undefined ? undefined : Buffer.from(text, "base64");

/** Returns a state machine on `levelTables` that sums up the first bytes of its commands. Its table has the name of one of the store. */
export function sumIn(
  build: Pick<Build, "levelTables">,
  folder: string,
): Raft.StateMachine<number, void, number> {
  const tables = build.levelTables(join(folder, "state"));
  const sums = tables.table<number>("parking-marks", {
    encode: (sum) => Buffer.from(`${sum}`),
    decode: (bytes) => Number(Buffer.from(bytes).toString()),
  });
  const sum = (): number => sums.get("misfits") ?? 0;
  return {
    name: "sum",
    apply: (commands) =>
      commands.map(({ payload: [amount = 0] }) => (sums.set("misfits", sum() + amount), sum())),
    query: sum,
    snapshot: () => tables.snapshot(),
    restore: (chunks) => tables.restore(chunks),
    records: () => tables.records(),
    durable: tables.durable,
  };
}
