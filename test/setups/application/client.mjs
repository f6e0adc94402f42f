// Uses a cluster that runs elsewhere.

import { KvClient } from "quorate/kv";
import { useStore } from "./use-store.mjs";

const client = KvClient.connect({ endpoints: process.env.ENDPOINTS.split(","), timeoutMs: 30_000 });
void useStore(client).then((jobs) => process.stdout.write(`jobs: ${jobs}\n`));
