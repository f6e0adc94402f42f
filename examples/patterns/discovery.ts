// Service discovery and load balancing: instances register themselves, and a caller picks one.

import { testCluster } from "quorate/testing";

const db = await testCluster();
const [busy, idle] = [db.connect(), db.connect()];    // two instances of the service "thumbnails"
await busy.register("thumbnails", { address: "10.0.0.1:8080", load: () => 9 });
await idle.register("thumbnails", { address: "10.0.0.2:8080", load: () => 1 });

const thumbnails = await db.service("thumbnails");    // follows the registry
console.log("the less loaded instance:", thumbnails.pick()?.address);

await idle.crash();
await db.advance(15_000);
console.log("after its crash:", thumbnails.pick()?.address);
await db.close();
