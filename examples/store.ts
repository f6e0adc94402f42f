// Starts the key-value store with one member, and uses it. Its data is in ./quorate-data.
// Run it: node examples/store.ts

import { embed } from "quorate";

const db = await embed();

await db.put("greeting", "hello");
const { value } = await db.get("greeting");
const { status, index } = await db.compareAndSet("stock/7", { type: "absent" }, 5);     // "ok" or "mismatch"
console.log(`${value}; the stock: ${status}, at log index ${index}`);
await db.close();
