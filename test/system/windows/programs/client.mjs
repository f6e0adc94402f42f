// Reserves a seat for a user through a member.
/* oxlint-disable no-console */

import { connect } from "quorate";

// The set-up copies this file from the examples.
const { seats } = await import(`${new URL(".", import.meta.url).href}seats.ts`);
const [endpoint, user] = process.argv.slice(2);
const db = connect({ endpoints: [endpoint], timeoutMs: 60_000 });
console.log("A1 belongs to", await db.use(seats).reserve("A1", user));
await db.close();
