// A lock whose token protects a file from a holder that has lost the lock.

import { testCluster } from "quorate/testing";

// This stands for the resource. It refuses a token that is lower than one it has seen.
let highest = 0;
function writeFile(text: string, token: number) {
  if (token < highest) return console.log(`refused: ${text}`);
  highest = token;
  console.log(`written: ${text}`);
}

const db = await testCluster();
const other = db.connect();                       // another instance of the service

const { token } = await other.lock("report").acquire();
writeFile("the first draft", token);
await other.crash();

await db.lock("report").run((lock) => writeFile("the final report", lock.token));
writeFile("a late write of the first holder", token);
await db.close();
