// A saga: if the card is declined, the bookings are undone in reverse order.

import { workflow } from "quorate";
import { testCluster } from "quorate/testing";

const db = await testCluster();
const trips = db.queue<{ city: string }>("trips");

// A real step calls another service, and passes `s.idempotencyKey` to it.
void trips.work(workflow(async ({ city }, flow) => {
  await flow.step("flight", () => console.log(`booking a flight to ${city}`), {
    undo: () => console.log("cancelling the flight"),
  });
  await flow.step("hotel", () => console.log(`booking a hotel in ${city}`), {
    undo: () => console.log("cancelling the hotel"),
  });
  await flow.step("pay", (s) => s.fail("card declined"));
}));

await trips.enqueue({ city: "Oslo" }, { id: "trip-7" });
await db.advance(1_000);
console.log("the trip is", (await trips.get("trip-7"))?.state);
await db.close();
