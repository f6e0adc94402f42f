/** Runs `quorate`, but kills the process while it is "staging" or "moving" changes, as `HALT_WHILE` says. A timer can miss both moments. */

import { writeSync } from "node:fs";
import { Database } from "../../../dist/src/tables/database.js";
import { BOUNDS } from "../../../dist/src/raft/util/bounds.js";

// Each large command now needs the stage. With the usual limit, that depends on when the flushes begin.
BOUNDS.changedBytes = 2 ** 19;

/** The kill follows the first batch with a key of the test that lasts. So the other ones are still missing, and a wrong recovery shows. */
const hasLastingKey = ([path]) => /~keys\/\d+語/.test(path);

const write = Reflect.get(Database.prototype, "write");
Database.prototype.write = async function (meta, changes, options) {
  // Only the batches of these two stages keep the last meta record.
  const stage = meta === this.meta && (meta.isMoving ? "moving" : "staging");
  const batch = [...changes];
  await write.call(this, meta, batch, options);
  if (stage !== process.env.HALT_WHILE || !batch.some(hasLastingKey)) return;
  writeSync(2, `halts while ${stage}\n`);
  process.kill(process.pid, "SIGKILL");
};

await import("../../../dist/src/tools/cli/main.js");
