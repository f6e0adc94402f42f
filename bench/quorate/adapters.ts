/** The adapters of quorate. */

import { setTimeout as sleep } from "node:timers/promises";
import type { Client } from "../../src/index.ts";
import { library } from "../libraries.ts";
import type { Adapters } from "../load/adapters.ts";
import { importFrom } from "./build.ts";

const { Keyv } = library("keyv");
const { Server } = library("socket.io");
const { ClusterAdapterWithHeartbeat } = library("socket.io-adapter");

export async function adaptersOf(db: Client, build: string): Promise<Adapters> {
  const { keyvStore, rateLimitStore, sessionStore, socketIoAdapter } = await importFrom(
    build,
    "quorate/integrations",
  );
  return {
    sessions: sessionStore(db),
    limits: rateLimitStore(db, "bench", { timeoutMs: 10_000 }),
    keyv: new Keyv({ store: keyvStore(db), throwOnErrors: true }),
    async servers(durable) {
      const newServer = () =>
        new Server({ adapter: socketIoAdapter(db, ClusterAdapterWithHeartbeat, { durable }) });
      const servers = [newServer(), newServer()] as const;
      for (const { sockets } of servers)
        while ((await sockets.adapter.serverCount()) < 2) await sleep(5);
      return servers;
    },
  };
}
