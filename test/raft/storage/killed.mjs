// The storages that `conformance.slow.test.ts` kills. The query of this module's URL chooses one.

import { Level } from "level";
import { fileStorage, keyValueStorage, levelStorage } from "quorate/raft";

const operationOf = ([key, value]) => ({ type: value ? "put" : "del", key, value });

function carelessStorage(folder, write) {
  const db = new Level(folder, { valueEncoding: "view" });
  return keyValueStorage({
    open: () => db.open(),
    get: (keys) => db.getMany(keys),
    write: (changes) => write(db, [...changes].map(operationOf)),
    close: () => db.close(),
  });
}

let held = [];

// oxlint-disable-next-line import/no-default-export
export default {
  file: (folder) => fileStorage(folder, { segmentBytes: 65_536 }),
  level: (folder) => levelStorage(new Level(folder)),
  piecemeal: (folder) =>
    carelessStorage(folder, async (db, operations) => {
      for (const operation of operations) await db.batch([operation]);
    }),
  late: (folder) =>
    carelessStorage(folder, (db, operations) => db.batch(held).then(() => (held = operations))),
}[new URL(import.meta.url).search.slice(1)];
