import { embed } from "quorate";
import { seats } from "./seats.ts";

const db = await embed({ machines: new URL("./seats.ts", import.meta.url) });
await db.ready();
process.once("SIGINT", () => db.close());

const owner = await db.use(seats).reserve("A1", process.argv[2] ?? "ann");
console.log(`A1 belongs to ${owner}`);
