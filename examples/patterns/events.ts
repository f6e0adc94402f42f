// Events: a topic keeps them for each subscribed queue, and a channel reaches the processes that listen now.

import { testCluster } from "quorate/testing";

const db = await testCluster();

const signUps = db.topic("signed-up");
for (const queue of ["welcome", "billing"]) await signUps.subscribe(queue);
await signUps.publish({ user: "ann" });

// These workers start after the event, and still get it.
for (const queue of ["welcome", "billing"]) {
  void db.queue<{ user: string }>(queue).work(({ data }) => console.log(`${queue} handles ${data.user}`));
  await db.advance(0);
}

const events = await db.connect().channel<{ user: string }>("online").subscribe();    // in another instance
await db.channel("online").publish({ user: "ann" });
for await (const event of events) {
  console.log(event.type === "gap" ? "some events are missing" : `${event.data.user} is online`);
  break;
}
await db.close();
