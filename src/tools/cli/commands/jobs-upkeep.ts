/** The actions of `quorate jobs` that delete jobs, queues and subscriptions. */

import type { Command } from "commander";
import type { Client } from "../../../index.ts";
import type { Answer } from "../call.ts";
import { counted, tableWithHeadings } from "../terminal.ts";

/** The output of an action. If `isEmpty` is set, the command checks that the queue exists, and fails otherwise. */
export type Output = Answer & { readonly isEmpty?: boolean };

export function addUpkeep(
  parent: Pick<Command, "command">,
  run: (queue: string, work: (client: Client) => Promise<Output>) => Promise<void>,
): void {
  parent
    .command("empty <QUEUE>")
    .description("delete all waiting and delayed jobs, except workflows that have started")
    .action((queue) => run(queue, (client) => empty(client, queue)));
  parent
    .command("destroy <QUEUE>")
    .description("delete a queue with all its jobs, settings, subscriptions and schedules")
    .action((queue) => run(queue, (client) => destroy(client, queue)));
  parent
    .command("subscriptions")
    .description("list which queues get the messages of which topics")
    .action(() => run("", listSubscriptions));
  parent
    .command("unsubscribe <TOPIC> <QUEUE>")
    .description("add no more messages of a topic to a queue")
    .action((topic, queue) => run(queue, (client) => unsubscribe(client, topic, queue)));
}

async function empty(client: Client, queue: string): Promise<Output> {
  const { deleted, kept } = await client.queue(queue).empty();
  const workflows = kept === 0 ? "" : ` Workflows that remain, because they have started: ${kept}.`;
  const text = `Deleted ${counted(deleted, "job")} of the queue ${JSON.stringify(queue)}.${workflows}`;
  return { text, json: { deleted, kept }, isEmpty: deleted + kept === 0 };
}

async function destroy(client: Client, queue: string): Promise<Output> {
  const destroyed = await client.queue(queue).destroy();
  const isUsed = (await client.listQueues()).some(({ name }) => name === queue);
  const remark = isUsed
    ? " A program still uses it, so it exists again, with default settings."
    : "";
  const text = `Destroyed the queue ${JSON.stringify(queue)}.${remark}`;
  return { text, json: { destroyed }, isEmpty: !destroyed };
}

async function listSubscriptions(client: Client): Promise<Output> {
  const json = await client.listSubscriptions();
  if (json.length === 0) return { json, text: "There are no subscriptions." };
  const rows = json.map(({ topic, queue }) => [topic, queue]);
  return { json, text: tableWithHeadings(["TOPIC", "QUEUE"], rows) };
}

async function unsubscribe(client: Client, topic: string, queue: string): Promise<Output> {
  const all = await client.listSubscriptions();
  const names = `the queue ${JSON.stringify(queue)} to the topic ${JSON.stringify(topic)}`;
  if (!all.some((each) => each.topic === topic && each.queue === queue))
    return { problem: `there is no subscription of ${names}`, json: { deleted: false } };
  await client.topic(topic).unsubscribe(queue);
  return { text: `Ended the subscription of ${names}.`, json: { deleted: true } };
}
