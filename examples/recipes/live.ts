// Sends the answer of a query to a browser whenever it may have changed.
// docs/guides/keys.md explains it.

import { once } from "node:events";
import { createServer, get, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { createInterface } from "node:readline";
import { testCluster } from "quorate/testing";

async function live(response: ServerResponse, prefix: string, query: () => Promise<unknown>) {
  const closed = new AbortController();
  response.on("close", () => closed.abort());
  response.writeHead(200, { "content-type": "text/event-stream", "x-accel-buffering": "no" });
  response.flushHeaders();
  for await (const { type, changes } of db.watch({ prefix, state: false, signal: closed.signal })) {
    if (type === "changes" && changes.length === 0) continue;
    const hasRoom = response.write(`data: ${JSON.stringify((await query()) ?? null)}\n\n`);
    if (!hasRoom) await once(response, "drain", { signal: closed.signal });
  }
}

const db = await testCluster();
const heldSeats = async () =>
  (await db.table("holds").range({ prefix: "A" })).entries.map(({ key }) => key);
const server = createServer((_, response) =>
  live(response, "holds/A", heldSeats)
    .catch(console.error)
    .finally(() => response.end()),
);
await once(server.listen(0, "127.0.0.1"), "listening");

// This part stands for the browser, and for other users who reserve seats.
const { address, port } = server.address() as AddressInfo;
const [events] = await once(get({ host: address, port }), "response");
const seats = ["A1", "A2"];
for await (const line of createInterface({ input: events })) {
  if (line === "") continue;
  console.log(line);
  if (seats.length === 0) break;
  await db.put("holds/B1", "bob");
  await db.put(`holds/${seats.shift()}`, "ann");
  await db.advance(100);
}
events.destroy();
server.close();
await db.close();
