/** An instance for `indexes.separate.test.ts`. It answers each message of its parent with a lease read of the unique index. */

import { embed } from "../../../dist/bundles/src/index.js";
import { people } from "./people-module.mjs";

const modules = new URL("people-module.mjs", import.meta.url);
const db = await embed({ modules, consistency: "lease" });
const answer = async (email) => process.send({ owner: await db.use(people).owner(email) });
process.on("message", (email) => void answer(email));
process.once("SIGTERM", () => db.close().then(() => process.exit(0)));
if (process.argv[2] === "ready") await db.ready();
process.send({});
