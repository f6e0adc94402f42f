// A service that calls `embed` with the options in its argument, and runs until Ctrl-C.
/* oxlint-disable no-console */

import { embed } from "quorate";

const db = await embed({ ...JSON.parse(process.argv[2]), logger: console });
process.once("SIGINT", () => void db.close());
await db.ready();
console.log("is ready");
