/** A worker process for two queues of workflows. Uses the built package, and ends when its parent disconnects. */

import { connect, workflow } from "../../../dist/bundles/src/index.js";

const { application, server, ttlMs, endpoints } = JSON.parse(process.argv[2]);
const client = connect({ endpoints, leaseTtlMs: ttlMs });
const stopping = new AbortController();
process.on("disconnect", () => stopping.abort());
// The parent may have disconnected while the imports were loaded.
if (!process.connected) stopping.abort();

/** Each call of the server returns another number, so a result shows which run of its step was recorded. */
const order = workflow(async (isDeclined, flow) => {
  const seen = [];
  const call = (name) => async (step) => {
    const body = JSON.stringify({ application, id: flow.id, seen });
    step.tx.increment(`count/${flow.id}/${name}`);
    return (await fetch(server, { method: "POST", body })).json();
  };
  const step = (name, options) => flow.step(name, call(name), options);
  seen.push(await step("reserve", { undo: call("release") }));
  const offers = [step("left"), step("right")];
  seen.push(await Promise.race([...offers, flow.sleep("deadline", 30).then(() => "late")]));
  seen.push(await Promise.all(offers));
  seen.push([await flow.receive("paid"), await flow.receive("paid")]);
  await flow.sleep("cool-off", 100);
  if (isDeclined) flow.fail("declined");
  await step("book");
});

const early = workflow((_, flow) => flow.receive("go"));

const options = { concurrency: 10, signal: stopping.signal };
await Promise.all([
  client.queue("orders").work(order, options),
  client.queue("early").work(early, options),
]);
await client.close();
