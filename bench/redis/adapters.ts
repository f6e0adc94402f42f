/** The usual adapters for Redis, with their default settings. */

import { library } from "../libraries.ts";
import type { Adapters } from "../load/adapters.ts";

const { default: KeyvRedis } = library("@keyv/redis");
const { createAdapter } = library("@socket.io/redis-adapter");
const { RedisStore: SessionStore } = library("connect-redis");
const { Keyv } = library("keyv");
const { RedisStore: LimitStore } = library("rate-limit-redis");
const { createClient } = library("redis");
const { Server } = library("socket.io");

export async function adaptersOf(url: string): Promise<Adapters> {
  const open = () => createClient({ url }).connect();
  const client = await open();
  const newServer = async () => {
    const subscriber = await open();
    const server = new Server({ adapter: createAdapter(client, subscriber) });
    // Redis answers this after the subscriptions.
    await subscriber.ping();
    return server;
  };
  const pair = [await newServer(), await newServer()] as const;
  return {
    sessions: new SessionStore({ client }),
    limits: new LimitStore({ sendCommand: (...command) => client.sendCommand(command) }),
    keyv: new Keyv({ store: new KeyvRedis(url), throwOnErrors: true }),
    servers: async () => pair,
  };
}
