// Starts and closes a member twice. After each time, it prints whether the process still has LevelDB's code.
/* oxlint-disable no-console */

import { embed } from "quorate";

for (let round = 0; round < 2; round += 1) {
  const db = await embed({ data: "restarts" });
  await db.ready();
  await db.close();
  const libraries = process.report.getReport().sharedObjects;
  console.log(`is loaded: ${libraries.some((path) => path.endsWith("classic-level.node"))}`);
}
