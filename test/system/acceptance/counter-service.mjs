/** An instance for `commands.separate.test.ts`. */

import { embed } from "../../../dist/bundles/src/index.js";

const db = await embed({ modules: new URL("counter-module.mjs", import.meta.url) });
await db.ready();
process.send({});
