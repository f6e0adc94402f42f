/**
 * Processes that talk on a channel of either kind. `channel-order`: subscribers get the messages once and in one order. `channel-gaps-reported`: they get a gap where a
 * message is missing. `channels-deliver`: after the faults, each acknowledged message arrives, or a gap follows its call.
 */

import { isRaftError } from "../../../../src/raft/errors.ts";
import { pause, Scope } from "../../../../src/raft/util/scope.ts";
import type { Client } from "../../../../src/store/client/client.ts";
import type { PlannedOperation, Schedule } from "../../schedule/schedule.ts";
import { Rng } from "../../util/random.ts";
import { broken, says, type Process, type Step, type StepCheck } from "../clients/process.ts";
import type { Feature } from "./feature.ts";

/** The channels of the processes. The first two share a name, and the last two share the leader's memory. */
const CHANNELS = [
  { name: "news", durable: true },
  { name: "news", durable: false },
  { name: "chat", durable: false },
] as const;
const VARIANTS = [1, 1, 1, 1, 0, 0, 2];

/** Time in milliseconds in which a message must arrive after the faults. The poll of a watch ends by itself only later. */
const TIMEOUT_MS = 8000;

/** A message, whose data is its index in `Talk.messages`. Its moments come from `Talk.now`. */
interface Message {
  readonly variant: number;
  readonly publisher: Client;
  readonly calledAt: number;
  acknowledgedAt: number;
  isRejected: boolean;
}

/** The messages that a subscriber has got without a gap, and the moment of the gap or the subscription before them. */
interface Run {
  readonly since: number;
  readonly ids: number[];
}

/** All that the processes of a run have sent and received. */
class Talk {
  readonly messages: Message[] = [];
  readonly subscribers: Run[][] = [];
  #moment = 0;

  now(): number {
    return (this.#moment += 1);
  }
}

/** Lifetime in milliseconds of the key that the publisher of a durable channel writes. */
export const PUBLISHER_TTL_MS = 10_000;

export const channels: Feature = {
  type: "channel",
  plan: withTalks,
  program: talk,
  ending: { type: "channel", call: "end all talks", program: async () => says("all have ended") },
  maxTtlMs: PUBLISHER_TTL_MS,
};

/** Replaces the first reads by processes that talk until the end, in a quarter of the seeds. The key chooses the channel. */
function withTalks(schedule: Schedule): Schedule {
  if (!new Rng(schedule.seed, "generate channels").chance(250_000)) return schedule;
  const reads = schedule.operations.filter(({ type }) => type === "get");
  const operations = schedule.operations.map((operation): PlannedOperation => {
    const key = VARIANTS[reads.indexOf(operation)];
    return key === undefined ? operation : { ...operation, type: "channel", key };
  });
  return { ...schedule, operations };
}

async function* talk(process: Process): AsyncGenerator<Step, Step> {
  const { store, clock, rng, ending, variant, shared } = process;
  const { name, durable } = CHANNELS[variant] ?? CHANNELS[0];
  const all = shared(Talk);
  // Such a client names its member as a confirmation.
  const client = (rng.chance(400_000) ? process.embedded() : undefined) ?? store;
  // A new subscription finds a new leader, while other clients still use the former one.
  const restlessness = rng.pick([0, 300_000]);
  let subscription = await subscribe(process);
  const subscriptions = [subscription];
  yield says(`has subscribed to ${name}, which is ${durable ? "durable" : "not durable"}`);

  while (!ending.aborted) {
    const first = publish(process, client);
    if (rng.chance(100_000)) void publish(process, client);
    if (rng.chance(50_000)) clock.setTimer(rng.below(4), process.disconnect);
    if (rng.chance(300_000)) await pause(clock, rng.below(3)).then(() => publish(process, client));
    await first;
    await pause(clock, rng.below(durable ? 1000 : 300));
    if (!rng.chance(restlessness)) continue;
    subscriptions.at(-2)?.end();
    subscriptions.push((subscription = await subscribe(process)));
  }

  // A gap excuses any loss, so go on until a message arrives.
  let hasHeard = false;
  for (let tries = 0; tries < 20 && !hasHeard; tries += 1) {
    await pause(clock, rng.below(300));
    const id = await publish(process, store);
    const [now, deadline] = [all.now(), clock.now() + TIMEOUT_MS];
    const missing = () =>
      missingIn(all, variant, subscription.run(), (each) => each.acknowledgedAt < now);
    while (missing() !== -1 && clock.now() < deadline) await pause(clock, 50);
    if (missing() !== -1)
      yield broken("channels-deliver", `gets neither message ${missing()} nor a gap`);
    hasHeard = subscription.run().ids.includes(id);
  }
  for (const { end } of subscriptions) end();
  if (!hasHeard) return broken("channels-deliver", "gets none of its last messages");
  return says("gets its last message", ...subscriptions.map(({ check }) => check));
}

/** Subscribes with the other client of the process, which can be connected to another leader. Sometimes reads slowly. */
async function subscribe({ kv, clock, rng, ending, variant, shared, record }: Process) {
  const { name, durable } = CHANNELS[variant] ?? CHANNELS[0];
  const [all, scope] = [shared(Talk), new Scope(clock)];
  const askedAt = all.now();
  const events = await kv.channel<number>(name, { durable }).subscribe({ signal: scope.signal });
  let run: Run = { since: all.now(), ids: [] };
  const runs = [run];
  all.subscribers.push(runs);
  const listen = async (): Promise<void> => {
    for await (const event of events) {
      if (event.type === "gap") runs.push((run = { since: all.now(), ids: [] }));
      else run.ids.push(event.data);
      if (!ending.aborted && rng.chance(durable ? 100_000 : 20_000))
        await pause(clock, rng.below(1000));
    }
  };
  listen().catch((error) =>
    record(broken("channels-deliver", `loses its channel: ${String(error)}`)),
  );
  const check: StepCheck = ({ report }) => {
    report("channel-order", disorderIn(all, variant, idsIn(runs), askedAt));
    for (const each of runs) report("channel-gaps-reported", holeIn(all, variant, each));
  };
  return { run: () => run, end: () => scope.end(), check };
}

/** Publishes a new message, and returns its id whatever the outcome is. */
async function publish({ shared, variant }: Process, publisher: Client): Promise<number> {
  const { name, durable } = CHANNELS[variant] ?? CHANNELS[0];
  const all = shared(Talk);
  const call = { variant, publisher, calledAt: all.now() };
  const message = { ...call, acknowledgedAt: Infinity, isRejected: false };
  const id = all.messages.push(message) - 1;
  try {
    await publisher.channel(name, { durable }).publish(id);
    message.acknowledgedAt = all.now();
  } catch (error) {
    if (!isRaftError(error)) throw error;
    message.isRejected = error.outcome === "rejected";
  }
  return id;
}

function disorderIn(
  all: Talk,
  variant: number,
  ids: number[],
  askedAt: number,
): string | undefined {
  for (const [at, id] of ids.entries()) {
    const message = all.messages[id];
    if (message?.variant !== variant) return `gets message ${id} of another channel`;
    if (message.isRejected) return `gets message ${id}, which was rejected`;
    if (message.acknowledgedAt < askedAt) return `gets message ${id} from before its subscription`;
    if (ids.indexOf(id) < at) return `gets message ${id} twice`;
    const later = ids.slice(0, at).find((each) => precedes(message, all.messages[each] as Message));
    if (later !== undefined) return `gets message ${id} after the later message ${later}`;
  }
  for (const others of all.subscribers.map(idsIn)) {
    const common = others.filter((id) => ids.includes(id));
    const swapped = ids.filter((id) => common.includes(id)).find((id, at) => id !== common[at]);
    if (swapped !== undefined) return `gets message ${swapped} in another order than others`;
  }
  return undefined;
}

function holeIn(all: Talk, variant: number, run: Run): string | undefined {
  const others = all.subscribers.map(idsIn);
  for (const [at, id] of run.ids.entries()) {
    const missing = missingIn(all, variant, run, (each) =>
      precedes(each, all.messages[id] as Message),
    );
    if (missing !== -1) return `gets message ${id} without message ${missing} or a gap`;
    for (const ids of others) {
      const before = ids.indexOf(run.ids[at - 1] ?? -1);
      if (before !== -1 && ids.indexOf(id) > before + 1)
        return `gets message ${id} without a gap, but others get message ${ids[before + 1]} first`;
    }
  }
  return undefined;
}

/** Returns the id of a message that was published during a run and is due, but has not arrived. Returns -1 if there is none. */
function missingIn(
  { messages }: Talk,
  variant: number,
  { since, ids }: Run,
  isDue: (message: Message) => boolean,
): number {
  const arrived = new Set(ids);
  return messages.findIndex(
    (each, id) =>
      each.variant === variant && each.calledAt > since && isDue(each) && !arrived.has(id),
  );
}

/** Returns whether both messages were acknowledged, and must arrive in this order. */
function precedes(first: Message, second: Message): boolean {
  if (first.acknowledgedAt === Infinity || second.acknowledgedAt === Infinity) return false;
  return (
    (first.publisher === second.publisher ? first.calledAt : first.acknowledgedAt) < second.calledAt
  );
}

function idsIn(runs: readonly Run[]): number[] {
  return runs.flatMap(({ ids }) => ids);
}
