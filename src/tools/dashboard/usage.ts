/** Collects the sizes of tables and the counts of calls, for the page and for `quorate tables`. */

import type { CallOptions, Client } from "../../index.ts";
import { MemberClient } from "../../raft/client/index.ts";
import type { CallCount } from "../../store/protocol/events.ts";
import { partsOf } from "../../store/client/client.ts";
import { nameRule } from "../../store/modules/protocol/indexes.ts";
import { QUEUES_PER_QUERY, type AnswerTo, type SizeInfo } from "../../store/protocol/queries.ts";
import type { Answers } from "./api.ts";
import { borrowed } from "./collector.ts";
import { UNREACHABLE_AFTER_MS } from "./members.ts";
import { CALL } from "./reading.ts";
import { listTables } from "./tables.ts";

/** Returns the rows and bytes of each table, index and queue, the largest first. The options apply to each read. Rejects like a read. */
export async function listSizes(
  client: Client,
  options: CallOptions = {},
): Promise<readonly SizeInfo[]> {
  const { calls } = partsOf(client).leases;
  const [{ groups }, all] = await Promise.all([
    listTables(client, options),
    client.listQueues(options),
  ]);
  const prefixes = groups.flatMap(({ name, tables }) => {
    const isModule = [name, ...tables].every((each) => nameRule("", each).length === 0);
    return [`${name}/`, ...(isModule ? tables.map((table) => `${name}/${table}/`) : [])];
  });
  const sizes = [...(await calls.ask({ type: "table-sizes", prefixes }, options)).answer.sizes];
  for (const names = all.map(({ name }) => name); names.length > 0;) {
    const queues = names.splice(0, QUEUES_PER_QUERY);
    sizes.push(...(await calls.ask({ type: "queue-sizes", queues }, options)).answer.sizes);
  }
  return sizes.toSorted((a, b) => b.bytes - a.bytes);
}

/** Adds up the counts of all members: any of them runs queries, and may have been the leader. @internal */
export async function listCalls(client: Client): Promise<Answers["calls"]> {
  const { members } = await client.status(CALL);
  const answers = await Promise.all(
    members.map(({ id, address }) => countsOf(client, id, address)),
  );
  const sums = new Map<string, CallCount>();
  for (const count of answers.flatMap((counts) => counts ?? [])) {
    const key = `${count.kind}/${count.module}/${count.name}`;
    for (const field of ["calls", "errors", "conflicts", "ms"] as const)
      count[field] += sums.get(key)?.[field] ?? 0;
    sums.set(key, count);
  }
  return {
    calls: [...sums.values()],
    unreachable: members.flatMap(({ id }, at) => (answers[at] ? [] : id)),
  };
}

/** Also asks through an endpoint, because a load balancer can hide the address. Returns `undefined` if the member does not answer. */
async function countsOf(client: Client, id: string, address: string) {
  const { clock, endpoints, link } = partsOf(client).calls.settings;
  const ways = endpoints.includes(address) ? [address] : [address, ...endpoints.slice(0, 2)];
  const asked = ways.map((way) =>
    MemberClient.connect(way, { link: borrowed(link), clock, timeoutMs: UNREACHABLE_AFTER_MS }),
  );
  const query = { type: "call-counts" } as const;
  const answer = await Promise.any(asked.map((each) => each.readLocal(id, query))).catch(
    () => undefined,
  );
  await Promise.all(asked.map((each) => each.close()));
  return (answer as AnswerTo<typeof query> | undefined)?.counts;
}
