/** The usual adapters for Redis, with their default settings. */

import KeyvRedis from "@keyv/redis";
import { createAdapter } from "@socket.io/redis-adapter";
import { RedisStore as SessionStore } from "connect-redis";
import { Keyv } from "keyv";
import { RedisStore as LimitStore } from "rate-limit-redis";
import { createClient } from "redis";
import { Server } from "socket.io";
import type { Adapters } from "../load/adapters.ts";

export async function adaptersOf(url: string): Promise<Adapters> {
  const open = () => createClient({ url }).connect();
  const client = await open();
  const newServer = async (): Promise<Server> => {
    const subscriber = await open();
    const server = new Server({ adapter: createAdapter(client, subscriber) });
    // Redis answers this after the subscriptions.
    await subscriber.ping();
    return server;
  };
  return {
    sessions: new SessionStore({ client }),
    limits: new LimitStore({ sendCommand: (...command) => client.sendCommand(command) }),
    keyv: new Keyv({ store: new KeyvRedis(url), throwOnErrors: true }),
    servers: [await newServer(), await newServer()],
  };
}
