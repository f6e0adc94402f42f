import { embed, workflow } from "quorate";
import { orders, seats } from "./seats.ts";

const db = await embed({ modules: new URL("./seats.ts", import.meta.url) });
await db.ready();
process.once("SIGINT", () => db.close());

void db.queue(orders).work(workflow(async (user, flow) => {
  await flow.step("charge", () => console.log("charging", user));
  await flow.sleep("cool-off", 1_000);
  await flow.step("print", () => db.lock("printer").run(() => console.log("ticket for", user)));
}));

console.log("A1 belongs to", await db.use(seats).reserve("A1", process.argv[2] ?? "ann"));
console.log((await db.table(seats, "owners").byUser.range({ equal: ["ann"] })).entries);
