// Starts the key-value store with one member, and uses it. Its data is in ./data/kv.
// Run it: node examples/store.mjs

import { RaftNode } from "quorate";
import { KvClient, kvStore } from "quorate/kv";
import { fileStorage } from "quorate/storage";
import { TcpTransport } from "quorate/tcp";

const address = "127.0.0.1:7301";
const node = await RaftNode.start({
  id: "n1", members: [{ id: "n1", address }], ...kvStore(),
  storage: fileStorage("data/kv/n1"), transport: new TcpTransport(),
});
const client = KvClient.connect(address);

await client.put("greeting", "hello");
const { value } = await client.get("greeting");                                             // linearizable
const { status, index } = await client.compareAndSet("stock/7", { type: "absent" }, 5);     // "ok" or "mismatch"
console.log(`${value}; the stock: ${status}, at log index ${index}`);
await client.close();
await node.stop();
