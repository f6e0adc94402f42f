// Keys of several parts that sort correctly.
// docs/guides/recipes.md explains it.

import { testCluster } from "quorate/testing";

function keyOf(...parts) {
  const texts = parts.map((part) => {
    if (typeof part !== "string") return String(BigInt(+part) + 2n ** 53n).padStart(17, "0");
    if (part.includes("\0")) throw new RangeError("a part of a key must not contain \\0");
    return part;
  });
  return texts.map((text) => `${text}\0`).join("");
}

const db = await testCluster();
const rows = [
  ["ann-marie", 1],
  ["ann", 10],
  ["anna", 1],
  ["ann", -5],
  ["ann", 9],
];
for (const row of rows) await db.put(keyOf(...row), row.join(" "));
for await (const { value } of db.scan()) console.log(value);
console.log("rows of ann:", (await db.range({ prefix: keyOf("ann") })).entries.length);
await db.close();
