// Starts the key-value store with one member, and uses it. Its data is in ./data/kv.
// Run it: node examples/store.mjs

import { fileStorage, RaftNode, TcpTransport } from "quorate/raft";
import { connect } from "quorate";
import { kvStore } from "quorate/kv";

const address = "127.0.0.1:7301";
const node = await RaftNode.start({
  id: "n1", members: [{ id: "n1", address }], ...kvStore(),
  storage: fileStorage("data/kv/n1"), transport: new TcpTransport(),
});
const db = connect(address);

await db.put("greeting", "hello");
const { value } = await db.get("greeting");                                             // linearizable
const { status, index } = await db.compareAndSet("stock/7", { type: "absent" }, 5);     // "ok" or "mismatch"
console.log(`${value}; the stock: ${status}, at log index ${index}`);
await db.close();
await node.stop();
